package custody

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/conclave-vault/conclave/transport/vaultpb"
	"github.com/conclave-vault/conclave/vault/ceremony"
)

// attendance is a custodian's side of a hosted ceremony.
type attendance struct {
	dir      string
	words    string
	script   bool // see Options
	declared declarationFlags
	phrase   passphraseFlags
}

func attendCommand(env Env) *cobra.Command {
	var a attendance
	cmd := &cobra.Command{
		Use:   "join NAME.invite",
		Short: "Become a custodian of a new cluster: accept, take part and unseal",
		Long: "Create NAME.identity, which is secret and will hold your share. The command sends your public card to the administrator, " +
			"waits for the other custodians, takes part in generating the master key, and unseals the cluster.\n\n" +
			"Before anything is signed you see the custodians, the nodes, and sixteen verification words, which must be the same for " +
			"everyone. A script stops there: run it again with the words in --roster.\n\n" +
			"If you are interrupted, run the same command in the same folder. See: conclave help new-custodian",
		Args: cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			v, err := readInvitation(args[0])
			if err != nil {
				return err
			}
			if len(v.Code) == 0 {
				return badUsage("this invitation is answered with a card that you send back: conclave custodian accept %s", args[0])
			}
			h, err := a.identity(cmd, env, v)
			if err != nil {
				return err
			}
			defer h.Wipe()
			a.script = !interactive(cmd)
			return a.takePart(cmd.Context(), env, v, h)
		},
	}
	cmd.Flags().StringVar(&a.dir, "out", ".", "`folder` for your identity file")
	registerWords(cmd, &a.words)
	a.declared.register(cmd)
	a.phrase.register(cmd)
	return cmd
}

// identity creates the custodian's identity file, or opens the one from an earlier run.
func (a *attendance) identity(cmd *cobra.Command, env Env, v ceremony.Invitation) (*Holder, error) {
	path := filepath.Join(a.dir, string(v.Name)+identityEnding)
	if _, err := os.Lstat(path); !errors.Is(err, fs.ErrNotExist) {
		return a.reopen(env, v, path)
	}
	id, err := ceremony.NewIdentity(string(v.Name))
	if err != nil {
		return nil, err
	}
	h := &Holder{Identity: id, path: path}
	if err = cmp.Or(os.MkdirAll(a.dir, 0o700), vacant(path), id.Meet(v.Contact)); err == nil {
		err = a.declared.declare(cmd, env, id)
	}
	if err == nil {
		h.passphrase, err = createIdentity(cmd, env, id, path, &a.phrase)
	}
	if err != nil {
		h.Wipe()
		return nil, err
	}
	progress(env).sayf("Your identity is in %s. Never send it to anybody.", path)
	return h, nil
}

func (a *attendance) reopen(env Env, v ceremony.Invitation, path string) (*Holder, error) {
	h, err := a.phrase.openOne(env, path)
	if err != nil {
		return nil, err
	}
	if known := h.Contacts(); h.Name() != v.Name || len(known) != 1 || known[0].ClusterID != v.ClusterID {
		err = badUsage("%s is not for this invitation, and it may hold a share. Keep it, and use another folder: --out FOLDER", path)
	} else if !slices.Equal(known[0].Addresses, v.Addresses) {
		err = h.change(func(id *ceremony.Identity) error { return id.Meet(v.Contact) })
	}
	if err != nil {
		h.Wipe()
		return nil, err
	}
	return h, nil
}

func (a *attendance) takePart(ctx context.Context, env Env, v ceremony.Invitation, h *Holder) error {
	holders, say := []*Holder{h}, progress(env)
	api, err := dialAs(ctx, env, holders)
	if err != nil {
		return err
	}
	if err := awaitSeat(ctx, newTalk(api, Options{Pause: Every(time.Second)}, say), v.Offer(h.Public())); err != nil {
		return err
	}
	held, err := Genesis(ctx, api, holders, Options{Roster: a.words, Confirm: confirmWords(env)}, say)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, unsealTime)
	defer cancel()
	report, err := Unseal(ctx, api, holders, Options{Confirm: confirm(env), Script: a.script}, say)
	if err == nil {
		err = report.leftOut(nil)
	}
	next := "there is nothing to do: you have given your share to the nodes. When you are asked to unseal the cluster again, run:"
	if err != nil { // the share must be kept all the same
		next = "unseal the cluster once the problem below is solved:"
	}
	text := masterMade(ceremonyOf(held).Roster) + whatYouHold([]string{h.path}, next+"\n\n  conclave unseal --identity "+h.path)
	return cmp.Or(err, env.PrintText(newCeremonyView(held), text))
}

// awaitSeat offers a card until a ceremony with it is open.
func awaitSeat(ctx context.Context, t talk, o ceremony.Offer) error {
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
