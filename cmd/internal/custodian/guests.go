package custodian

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
	"time"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/internal/wholefile"
	"github.com/conclave-vault/conclave/transport/vaultpb"
	"github.com/conclave-vault/conclave/vault/custody/ceremony"
)

// guest is a person invited to a hosted ceremony. Their invitation and their card are files, from which the host resumes.
type guest struct {
	base       string // the path of both files, without the ending
	invitation ceremony.Invitation
	card       *fsm.Custodian // nil until it has arrived
}

// inviteGuest reads a person's invitation from dir, or writes v there with a new code.
func inviteGuest(dir string, v ceremony.Invitation, letter func(ceremony.Invitation) string) (_ *guest, err error) {
	g := &guest{base: filepath.Join(dir, string(v.Name))}
	path := g.base + InviteEnding
	if _, err := os.Lstat(path); errors.Is(err, fs.ErrNotExist) {
		if v.Purpose != fsm.PurposeGenesis {
			return nil, fmt.Errorf("%w: the cluster already has a master key, and there is no %s to resume from. To add a custodian: "+
				"conclave help custodians", ErrCeremony, path)
		}
		v.Code = make([]byte, ceremony.CodeSize)
		_, _ = rand.Read(v.Code) // never fails (crypto/rand)
		text, err := v.Encode(letter(v))
		if err != nil {
			return nil, badUsage("%v", err)
		}
		if err := wholefile.Create(path, text, 0o600); err != nil {
			return nil, err
		}
	}
	if g.invitation, err = ReadInvitation(path); err != nil {
		return nil, err
	}
	if have := g.invitation; have.ClusterID != v.ClusterID || have.Name != v.Name || len(have.Code) == 0 {
		return nil, badUsage("%s was not written by this command for %s and this cluster: remove it, or use another --out", path, v.Name)
	}
	return g, nil
}

// receive stores the guest's card if it is among the offers, and loads it. A card that was put into the folder counts too.
func (g *guest) receive(offers []*vaultpb.CardOffer) error {
	path := g.base + CardEnding
	if c, err := ReadCard(path); err == nil && c.Name == g.invitation.Name {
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
		c, err := g.invitation.VerifyOffer(ceremony.Offer{Card: o.GetCard(), Proof: o.GetProof()})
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
				ErrCeremony, c.Name, g.base+InviteEnding, path)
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

// AwaitSeat offers a card until a ceremony with it is open.
func AwaitSeat(ctx context.Context, api vaultpb.CeremoniesClient, o ceremony.Offer, say Progress) error {
	t := newTalk(api, Options{Pause: Every(time.Second)}, say)
	in := &vaultpb.OfferCardRequest{Offer: &vaultpb.CardOffer{Ticket: o.Ticket, Card: o.Card, Proof: o.Proof}}
	return t.until(ctx, func() (string, error) {
		reply, err := persist(ctx, t, t.api.OfferCard, in)
		switch {
		case err != nil:
			return "", fmt.Errorf("sending your card: %w", err)
		case reply.GetSeated():
			return "", nil
		case reply.GetClosed():
			return "", fmt.Errorf("%w: it has started with another card under your name. If you ran this command before, go back to "+
				"that folder. Otherwise somebody else used your invitation: tell the administrator and the other custodians now", ErrCeremony)
		case reply.GetAccepted():
			return "the other custodians to accept, and for the administrator to open the ceremony", nil
		}
		return "the administrator: their \"conclave ceremony host\" is not running, or has replaced this invitation", nil
	})
}
