package custody

import (
	"cmp"
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/spf13/cobra"

	"github.com/conclave-vault/conclave/cmd/internal/cli"
	"github.com/conclave-vault/conclave/cmd/internal/custodian"
	"github.com/conclave-vault/conclave/internal/suggest"
	"github.com/conclave-vault/conclave/vault/custody/ceremony"
)

// attendance is a custodian's side of a hosted ceremony.
type attendance struct {
	dir   string
	words string

	confirmPersistent bool
	declared          declarationFlags
	phrase            passphraseFlags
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
			v, err := custodian.ReadInvitation(args[0])
			if err != nil {
				return err
			}
			if len(v.Code) == 0 {
				return badUsage("this invitation is answered with a card that you send back: %s",
					suggest.Command("conclave custodian accept %s", args[0]))
			}
			h, err := a.identity(cmd, env, v)
			if err != nil {
				return err
			}
			defer h.Wipe()
			return a.takePart(cmd.Context(), env, v, h)
		},
	}
	cmd.Flags().StringVar(&a.dir, "out", ".", "`folder` for your identity file")
	registerWords(cmd, &a.words)
	a.declared.register(cmd)
	a.phrase.registerNew(cmd)
	confirmPersistentFlag(cmd, &a.confirmPersistent)
	return cmd
}

// identity creates the custodian's identity file, or opens the one from an earlier run.
func (a *attendance) identity(cmd *cobra.Command, env Env, v ceremony.Invitation) (*custodian.Holder, error) {
	path := filepath.Join(a.dir, string(v.Name)+custodian.IdentityEnding)
	if _, err := os.Lstat(path); !errors.Is(err, fs.ErrNotExist) {
		return a.reopen(env, v, path)
	}
	h, err := custodian.NewHolder(string(v.Name))
	if err != nil {
		return nil, err
	}
	if err = cmp.Or(os.MkdirAll(a.dir, 0o700), vacant(path), h.Meet(v.Contact)); err == nil {
		err = a.declared.declare(cmd, env, h)
	}
	if err == nil {
		err = createIdentity(cmd, env, h, path, &a.phrase)
	}
	if err != nil {
		h.Wipe()
		return nil, err
	}
	sayf(env, "Your identity is in %s. Never send it to anybody.", path)
	return h, nil
}

func (a *attendance) reopen(env Env, v ceremony.Invitation, path string) (*custodian.Holder, error) {
	h, err := a.phrase.openOne(env, path)
	if err != nil {
		return nil, err
	}
	if err := h.Resume(v); err != nil {
		h.Wipe()
		return nil, err
	}
	return h, nil
}

func (a *attendance) takePart(ctx context.Context, env Env, v ceremony.Invitation, h *custodian.Holder) error {
	holders, say := []*custodian.Holder{h}, progress(env)
	api, err := dialAs(ctx, env, holders)
	if err != nil {
		return err
	}
	if err := custodian.AwaitSeat(ctx, api, v.Offer(h.Public()), say); err != nil {
		return err
	}
	held, err := custodian.Genesis(ctx, api, holders, custodian.Options{Roster: a.words, Confirm: confirmWords(env), Rows: cli.Rows}, say)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, unsealTime)
	defer cancel()
	o := custodian.Options{Confirm: confirm(env), ConfirmPersistent: a.confirmPersistent}
	report, err := custodian.Unseal(ctx, api, holders, o, say)
	if err == nil {
		err = report.LeftOut(nil)
	}
	next := "there is nothing to do: you have given your share to the nodes. When you are asked to unseal the cluster again, run:"
	if err != nil { // the share must be kept all the same
		next = "unseal the cluster once the problem below is solved:"
	}
	text := masterMade(custodian.CeremonyOf(held).Roster) +
		whatYouHold([]string{h.Path()}, destroyCopies, next+"\n\n  "+
			suggest.Command("conclave unseal --identity %s", h.Path()))
	return cmp.Or(err, env.PrintText(newCeremonyView(held), text))
}
