package custody

import (
	"bytes"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/transport/vaultpb"
	"github.com/conclave-vault/conclave/vault/ceremony"
	"github.com/conclave-vault/conclave/vault/wholefile"
)

// guest is a person invited to a hosted ceremony. Their invitation and their card are files, from which the host resumes.
type guest struct {
	base       string // the path of both files, without the ending
	invitation ceremony.Invitation
	card       *fsm.Custodian // nil until it has arrived
}

// inviteGuest reads a person's invitation from dir, or writes v there with a new code.
func inviteGuest(dir string, v ceremony.Invitation, note string) (_ *guest, err error) {
	g := &guest{base: filepath.Join(dir, string(v.Name))}
	path := g.base + inviteEnding
	if _, err := os.Lstat(path); errors.Is(err, fs.ErrNotExist) {
		if v.Purpose != fsm.PurposeGenesis {
			return nil, fmt.Errorf("%w: the cluster already has a master key, and there is no %s to resume from. To add a custodian: "+
				"conclave help custodians", ErrCeremony, path)
		}
		v.Code = make([]byte, ceremony.CodeSize)
		_, _ = rand.Read(v.Code) // never fails (crypto/rand)
		text, err := v.Encode(letter(v, note))
		if err != nil {
			return nil, badUsage("%v", err)
		}
		if err := wholefile.Create(path, text, 0o600); err != nil {
			return nil, err
		}
	}
	if g.invitation, err = readInvitation(path); err != nil {
		return nil, err
	}
	if have := g.invitation; have.ClusterID != v.ClusterID || have.Name != v.Name || len(have.Code) == 0 {
		return nil, badUsage("%s was not written by this command for %s and this cluster: remove it, or use another --out", path, v.Name)
	}
	return g, nil
}

// receive stores the guest's card if it is among the offers, and loads it. A card that was put into the folder counts too.
func (g *guest) receive(offers []*vaultpb.CardOffer) error {
	path := g.base + cardEnding
	if c, err := readCard(path); err == nil && c.Name == g.invitation.Name {
		g.card = &c
	} else if err == nil {
		return badUsage("%s is the card of %s", path, c.Name)
	} else if !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	for _, o := range offers {
		if !bytes.Equal(o.GetTicket(), g.invitation.Ticket()) {
			continue
		}
		c, err := g.invitation.CardOf(ceremony.Offer{Card: o.GetCard(), Proof: o.GetProof()})
		switch {
		case err != nil:
			return fmt.Errorf("%w: %w", ErrShown, err)
		case g.card == nil:
			if err := wholefile.Create(path, []byte(ceremony.EncodePublic(c)+"\n"), 0o644); err != nil {
				return err
			}
			g.card = &c
		case !g.card.Equal(c):
			return fmt.Errorf("%w: there are two different cards for %s. Either they created a second identity, or somebody else has "+
				"their invitation. Call them, delete %s and %s, and run this command again for a new invitation",
				ErrCeremony, c.Name, g.base+inviteEnding, path)
		}
	}
	return nil
}

// collectCards asks the nodes once, and returns the names of the guests whose cards are still missing.
func collectCards(ctx context.Context, t talk, guests []*guest) (missing []string, _ error) {
	tickets := each(guests, func(g *guest) []byte { return g.invitation.Ticket() })
	reply, err := persist(ctx, t, t.api.CollectCards, &vaultpb.CollectCardsRequest{Tickets: tickets})
	if err != nil {
		return nil, fmt.Errorf("collecting the cards: %w", err)
	}
	for _, g := range guests {
		had := g.card != nil
		if err := g.receive(reply.GetOffers()); err != nil {
			return nil, err
		}
		if g.card == nil {
			missing = append(missing, string(g.invitation.Name))
		} else if !had {
			t.say.sayf("accepted by %s", strings.TrimSpace(introduce([]fsm.Custodian{*g.card})))
		}
	}
	return missing, nil
}
