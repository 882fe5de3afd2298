package custody

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"github.com/spf13/cobra"

	"github.com/conclave-vault/conclave/cmd/internal/custodian"
	"github.com/conclave-vault/conclave/cmd/internal/listflag"
	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/internal/quote"
	"github.com/conclave-vault/conclave/internal/suggest"
	"github.com/conclave-vault/conclave/internal/wholefile"
	"github.com/conclave-vault/conclave/vault/custody/ceremony"
)

// inviteFlags say where invitations go, and what they say.
type inviteFlags struct {
	dir, note string
	addresses []string
}

func (f *inviteFlags) register(cmd *cobra.Command) {
	cmd.Flags().StringVar(&f.dir, "out", ".", "`folder` for the files")
	cmd.Flags().StringVar(&f.note, "note", "", "when and where the ceremony is, and whom to call")
	listflag.Var(cmd.Flags(), &f.addresses, "reach-at",
		"`addresses` at which custodians reach the nodes, if different from the advertised ones")
}

func inviteCommand(env Env) *cobra.Command {
	var f identityFlags
	var letters inviteFlags
	cmd := &cobra.Command{
		Use:   "invite NAME…",
		Short: "Write an invitation file for each new custodian",
		Long: "Write NAME.invite for each person. The file contains the cluster's addresses and instructions. It has no secrets, so you " +
			"can send it by email. Each person sends back a card.\n\n" +
			"Run this as an administrator, or as a custodian with --identity. NAME is a short lower-case name that identifies the custodian " +
			"from then on.",
		Example: `  conclave ceremony invite alice bob carol --note "Tuesday at 10, by telephone: 555 0100"`,
		Args:    cobra.MinimumNArgs(1),
		RunE: func(cmd *cobra.Command, names []string) error {
			files := each(names, func(name string) string { return filepath.Join(letters.dir, name+custodian.InviteEnding) })
			for _, name := range names {
				if err := ceremony.CheckName(fsm.CustodianName(name)); err != nil {
					return badUsage("%v", err)
				}
			}
			if err := cmp.Or(os.MkdirAll(letters.dir, 0o700), vacant(files...)); err != nil {
				return err
			}
			v, err := f.invitation(cmd.Context(), env)
			if err != nil {
				return f.orAsCustodian(err, "conclave ceremony invite NAME")
			}
			if len(letters.addresses) > 0 {
				v.Addresses = letters.addresses
			}
			for i, name := range names {
				v.Name = fsm.CustodianName(name)
				text, err := v.Encode(letter(v, letters.note))
				if err != nil {
					return badUsage("%v", err)
				}
				if err := wholefile.Create(files[i], text, 0o644); err != nil {
					return err
				}
			}
			next := suggest.Command("conclave ceremony generate --threshold K %s", suggest.Each("--custodian %s"+custodian.CardEnding, names))
			also := ""
			if v.Purpose != fsm.PurposeGenesis {
				also = "\nIf somebody leaves, add: --remove NAME\n"
				next = suggest.Command("conclave ceremony change-custodians --identity FILE --reason TEXT %s",
					suggest.Each("--add %s"+custodian.CardEnding, names))
			}
			return env.PrintText(map[string]any{"invitations": files, "addresses": v.Addresses},
				fmt.Sprintf("Send each person their file: %s. They must be able to reach %s.\n\nWhen all have sent back a card:\n\n  %s\n",
					strings.Join(files, ", "), strings.Join(v.Addresses, ", "), next)+also)
		},
	}
	letters.register(cmd)
	f.register(cmd)
	return cmd
}

// invitation asks the cluster for what all its invitations say.
func (f *identityFlags) invitation(ctx context.Context, env Env) (v ceremony.Invitation, err error) {
	holders, wipe, err := f.open(env)
	defer wipe()
	if err != nil {
		return v, err
	}
	conn, err := connect(ctx, env, holders)
	if err != nil {
		return v, err
	}
	return custodian.InvitationOf(ctx, conn)
}

// joinCommand is what an invited custodian runs on the day.
func joinCommand(p fsm.Purpose, identity string) string {
	return suggest.Command("conclave ceremony %s --identity %s", cmp.Or(commandOf[p], string(p)), identity)
}

// letter is the part of an invitation that people read.
func letter(v ceremony.Invitation, note string) string {
	if note != "" {
		note = "From the person who invites you: " + quote.Line(note) + "\n\n"
	}
	return fmt.Sprintf(`You are asked to be a custodian of a key vault, under the name %[1]s.

You will hold one share of its master key. Your share alone opens nothing.
Together with other custodians you open the vault after all its machines were
off, which may be at night. You need the program conclave, and this file.

%[2]s%[3]s

   It shows sixteen words. Say yes only if everybody reads you the same ones.

To read first: conclave help new-custodian
To practise on Linux, with nothing at stake: conclave rehearse

Cluster: %[4]s
Nodes: %[5]s
`, v.Name, note, letterSteps(v), v.ClusterID, strings.Join(v.Addresses, " "))
}

func letterSteps(v ceremony.Invitation) string {
	if len(v.Code) > 0 {
		return fmt.Sprintf(`1. Do not pass this file on: it lets its holder apply under your name.

2. At the agreed time, call the other custodians. Then run this on your own
   computer. It asks who you are, and for a passphrase:

     %s`, suggest.Command("conclave custodian join %s%s", v.Name, custodian.InviteEnding))
	}
	return fmt.Sprintf(`1. Run this now, on your own computer. It asks who you are, and for a passphrase:

     %[2]s

2. Send %[1]s%[3]s back. Never send %[1]s%[4]s to anybody.

3. When you are told that the ceremony is open, call the others, and run:

     %[5]s`, v.Name, suggest.Command("conclave custodian accept %s%s", v.Name, custodian.InviteEnding),
		custodian.CardEnding, custodian.IdentityEnding, joinCommand(v.Purpose, string(v.Name)+custodian.IdentityEnding))
}

// declarationFlags are what a custodian says of himself.
type declarationFlags struct{ fsm.Declaration }

// nobody is the superior of who has none.
const nobody = "nobody"

func (f *declarationFlags) register(cmd *cobra.Command) {
	cmd.Flags().StringVar(&f.Person, "person", "", "your full `name`")
	cmd.Flags().StringVar(&f.Organisation, "organisation", "", "the `name` of the company or organisation that you work for")
	cmd.Flags().StringVar(&f.Superior, "superior", "", "the full `name` of the person to whom you report, or "+nobody)
}

// declare asks for what the flags have not said, and puts it on the identity's card.
func (f *declarationFlags) declare(cmd *cobra.Command, env Env, id *custodian.Holder) error {
	if err := f.settle(cmd, env); err != nil {
		return err
	}
	return f.set(id)
}

// settle has a person say who he is, and read it once more: a card is hard to change.
func (f *declarationFlags) settle(cmd *cobra.Command, env Env) error {
	for given := *f; ; *f = given {
		if err := f.ask(cmd, env); err != nil || *f == given {
			return err
		}
		err := confirm(env)(cmd.Context(), fmt.Sprintf("The other custodians will see this about you:\n\n  %s, of %s, reports to %s\n\nIs "+
			"that right?", f.Person, f.Organisation, f.Superior))
		if !errors.Is(err, custodian.SaidNo{}) {
			return err
		}
	}
}

// ask has a person say what no flag has said.
func (f *declarationFlags) ask(cmd *cobra.Command, env Env) (err error) {
	for _, q := range []struct {
		answer   *string
		question string
	}{
		{&f.Person, "Your full name"},
		{&f.Organisation, "The company or body that you work for"},
		{&f.Superior, "The full name of the person you report to, or the word " + nobody},
	} {
		for try := 0; *q.answer == ""; try++ {
			if !interactive(cmd) || try == maxTries {
				return badUsage("the other custodians must know who you are: give --person, --organisation and --superior")
			}
			if *q.answer, err = env.Ask(cmd.Context(), q.question); err != nil {
				return err
			}
			if err := (fsm.Declaration{Person: *q.answer}).Valid(); err != nil {
				warn(env.Stderr(), "%v", err)
				*q.answer = ""
			}
		}
	}
	return nil
}

func (f *declarationFlags) set(id *custodian.Holder) error {
	if strings.EqualFold(f.Superior, nobody) {
		f.Superior = ""
	}
	if err := id.Declare(f.Declaration); err != nil {
		return badUsage("%v", err)
	}
	return nil
}

func acceptCommand(env Env) *cobra.Command {
	var dir, existing string
	var declared declarationFlags
	var phrase passphraseFlags
	cmd := &cobra.Command{
		Use:   "accept NAME.invite",
		Short: "Accept an invitation: create your identity file and your card",
		Long: "Create NAME.identity, which is secret and will hold your share, and NAME.card, which you send back. The identity stores " +
			"the cluster's addresses, so you need no other file.\n\n" +
			"You are asked for your name, your organisation and your superior. The other custodians see these before they sign. A ceremony " +
			"is refused if one person would have two shares, or be the superior of enough custodians to unseal the cluster.\n\n" +
			"If the nodes have moved, get a new invitation, and give your identity with --identity. This updates only the addresses.",
		Args: cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			v, err := custodian.ReadInvitation(args[0])
			if err != nil {
				return err
			}
			if existing != "" {
				return meet(env, existing, &phrase, v)
			}
			base := filepath.Join(dir, string(v.Name))
			if _, err := os.Stat(base + custodian.IdentityEnding); err == nil {
				return badUsage("you have %s already, and it may hold a share. To replace it, create the new one in another folder: --out FOLDER",
					base+custodian.IdentityEnding)
			}
			id, err := custodian.NewHolder(string(v.Name))
			if err != nil {
				return err
			}
			defer id.Wipe()
			if err := cmp.Or(os.MkdirAll(dir, 0o700), vacant(base+custodian.IdentityEnding, base+custodian.CardEnding),
				id.Meet(v.Contact)); err != nil {
				return err
			}
			if err := declared.declare(cmd, env, id); err != nil {
				return err
			}
			view, err := writeIdentity(cmd, env, id, base+custodian.IdentityEnding, base+custodian.CardEnding, &phrase)
			if err != nil {
				return err
			}
			return env.PrintText(view, fmt.Sprintf("\n1. Send %s to the person who invited you. It has no secret.\n\n"+
				"2. Keep %s to yourself. It has no share yet, so do not copy it yet.\n\n"+
				"3. When you are told that the ceremony is open:\n\n  %s\n", view.Public, view.Identity, joinCommand(v.Purpose, view.Identity)))
		},
	}
	cmd.Flags().StringVar(&dir, "out", ".", "`folder` for the two files")
	cmd.Flags().StringVar(&existing, "identity", "", "existing identity `file` to update with the cluster's addresses")
	declared.register(cmd)
	phrase.registerNew(cmd)
	return cmd
}

// meet tells an identity where its cluster is.
func meet(env Env, path string, phrase *passphraseFlags, v ceremony.Invitation) error {
	h, err := phrase.openOne(env, path)
	if err != nil {
		return err
	}
	defer h.Wipe()
	if err := h.Accept(v); err != nil {
		return err
	}
	return env.PrintText(identityView(h), fmt.Sprintf("%s now finds the cluster at %s.\n", path, strings.Join(v.Addresses, ", ")))
}
