package custody

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/conclave-vault/conclave/cmd/internal/custodian"
	"github.com/conclave-vault/conclave/cmd/internal/terminal"
	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/internal/quote"
	"github.com/conclave-vault/conclave/internal/textfile"
	"github.com/conclave-vault/conclave/transport/vaultpb"
	"github.com/conclave-vault/conclave/vault/custody/ceremony"
	"github.com/conclave-vault/conclave/vault/custody/epoch"
)

// recoveredView is the result of "ceremony recover".
type recoveredView struct {
	RosterVersion uint32   `json:"roster_version"`
	Nodes         []string `json:"nodes"`
}

type recoverFlags struct {
	identity IdentityFlag
	known    custodian.Knowledge
	keys     []string
	out      string
}

func recoverCommand(env Env) *cobra.Command {
	var f recoverFlags
	var confirmPersistent, acceptWeaker bool
	cmd := &cobra.Command{
		Use:   "recover REQUEST --identity FILE",
		Short: "Take part in a recovery: answer, unseal, appoint the administrator and admit the new nodes",
		Long: "Take part in a recovery as a custodian. The operator starts it on a node's machine: with conclave recover if a node has " +
			"survived, and with conclave restore if only a backup is left.\n\nREQUEST is the file that \"conclave recover --guide\" or " +
			"\"conclave restore --guide\" writes. A threshold of custodians run " +
			"this command, and leave it running until it ends.\n\n" +
			"It shows the request, asks you to confirm the verification words that the operator reads to you, and writes your answer, " +
			"which you send back. When the first node runs, it gives your share to that node and appoints the administrator. When the new " +
			"nodes have joined, it asks you to confirm the words of each, and gives them your share too.\n\n" +
			"It connects to the address in the request, unless you set another. If it is interrupted, run it again. If you missed the " +
			"recovery, run it afterwards, so that your identity file learns the new addresses.\n\n" +
			"If you have answered with \"conclave custodian answer\", you can also pass the guide's plan.txt instead of the request.",
		Args: cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			r, err := f.read(env, args[0])
			if err != nil {
				return err
			}
			r.Options = custodian.Options{
				Confirm: confirm(env), Keys: f.keys, Script: !interactive(cmd), ConfirmPersistent: confirmPersistent,
			}
			r.Interrupted, r.AcceptWeaker = terminal.ErrInterrupted, acceptWeaker
			h, err := f.identity.Open(env)
			if err != nil {
				return err
			}
			if h == nil {
				return badUsage("--identity is needed")
			}
			defer h.Wipe()
			return f.hold(cmd.Context(), env, r, h)
		},
	}
	f.identity.Register(cmd, "the custodian's identity `file`")
	cmd.Flags().StringVar(&f.out, "out", "", "`file` for the answer (default: NAME.answer); an earlier answer there is renamed")
	cmd.Flags().StringVar(&f.known.Fingerprint, "fingerprint", "",
		"verification words of the request or, with plan.txt, SHA-256 of the new administrator's key (prompts if omitted)")
	cmd.Flags().StringArrayVar(&f.keys, "key", nil,
		"words or `fingerprint` of a new node, or of a key that the administrator generated (repeatable) (prompts if omitted)")
	registerKnowledge(cmd, &f.known)
	confirmPersistentFlag(cmd, &confirmPersistent)
	acceptWeakerFlag(cmd, &acceptWeaker)
	return cmd
}

// read takes a request with a plan, or a plan alone.
func (f *recoverFlags) read(env Env, path string) (r custodian.Recovery, err error) {
	text, err := readRequest(path)
	if err != nil {
		return r, err
	}
	adminKey := f.known.Fingerprint
	if r.Plan, err = epoch.ParsePlan(text); err != nil {
		if r.Request, err = f.readPlanned(path, text, err); err != nil {
			return r, err
		}
		r.Plan, r.Compared, adminKey = *r.Request.Plan, f.known.Fingerprint != "", ""
	}
	if len(r.Plan.Administrator) == 0 {
		return r, nil
	}
	who, err := custodian.ReadCandidate(r.Plan.Administrator)
	if err != nil {
		return r, badUsage("%s: %v", path, err)
	}
	r.Administrator = &who
	if r.Compared && r.Plan.KeyMaker == epoch.ByOperator {
		adminKey = fsm.Fingerprint(who.Key).String()
	}
	if at := slices.IndexFunc(f.keys, func(k string) bool { return ceremony.IsFingerprint(k, who.Key) }); at >= 0 && r.Request != nil {
		adminKey = f.keys[at]
		f.keys = slices.Delete(f.keys, at, at+1)
	}
	r.Appointing, err = appointOptions(env, who, path, adminKey)
	if adminKey == "" && r.Request != nil && r.Plan.KeyMaker != epoch.ByOperator {
		r.Appointing.Confirm = func(ctx context.Context, question string) error {
			return custodian.InScripts(confirm(env)(ctx, question), "--key")
		}
	}
	return r, err
}

// readPlanned reads a file that is no plan as a request that has one.
func (f *recoverFlags) readPlanned(path string, text []byte, noPlan error) (*epoch.Request, error) {
	request, err := epoch.ParseRequest(text)
	switch {
	case err != nil && bytes.Contains(textfile.Unmarked(text), []byte("RECOVERY PLAN")):
		return nil, badUsage("%s: %v", path, noPlan)
	case err != nil:
		return nil, badUsage("%s: %v", path, err)
	case request.Plan == nil:
		return nil, badUsage("%s is a request without a plan. If you copied it from a message, copy all of it, down to [end]. "+
			"Otherwise the plan comes later, or there is none. Answer it with: conclave custodian answer", path)
	case f.known.Fingerprint != "" && !ceremony.IsFingerprint(f.known.Fingerprint, request.Digest()):
		// A node's fingerprint would not cover the administrator's key.
		return nil, fmt.Errorf("%w: %s has the verification words %q, not %s as you gave them: nothing was signed",
			custodian.ErrShown, path, ceremony.Words(request.Digest(), " "), f.known.Fingerprint)
	}
	return &request, nil
}

func (f *recoverFlags) hold(ctx context.Context, env Env, r custodian.Recovery, h *custodian.Holder) error {
	contact := r.Plan.Contact
	conn, err := env.DialAs(ctx, string(h.Name()), h.SignerFor(contact), custodian.Follow(h))
	if err != nil {
		return err
	}
	answered := r.Request != nil && !r.Begun(ctx, conn, h)
	if answered {
		if err := f.answer(ctx, env, *r.Request, h); err != nil {
			return err
		}
		r.Compared = true
	}
	sayf(env, "Leave this command running until it says that your part is done.")
	if answered {
		if err := r.AwaitBegin(ctx, conn, h, progress(env)); err != nil {
			return err
		}
	}
	roster, err := r.Complete(ctx, custodianConn{conn, h}, h, progress(env))
	if err != nil {
		return err
	}
	if err := h.LearnAddresses(ctx, vaultpb.NewClusterClient(conn), contact.ClusterID); err != nil {
		sayf(env, "Warning: your identity file keeps the former nodes' addresses, so you may need --addr next time: %v", err)
	}
	if r.Request != nil && r.Request.Generation != 0 {
		if _, done, _ := f.answerFile(*r.Request, h); done { // an error means that there is no answer
			sayf(env, "Delete %s and every copy that you sent, because they contain your share.", f.out)
		}
	}
	view := recoveredView{roster.Version, each(roster.Nodes, func(n fsm.RosterNode) string { return string(n.ID) })}
	return env.PrintText(view, fmt.Sprintf("Unsealed: %s. Your part is done.\n", strings.Join(view.Nodes, ", ")))
}

// answerFile also reports whether the file has this custodian's answer to this request.
func (f *recoverFlags) answerFile(request epoch.Request, h *custodian.Holder) (_ answerFile, done bool, _ error) {
	f.out = cmp.Or(f.out, string(h.Name())+".answer")
	file, err := openAnswerFile(f.out)
	return file, file.earlier != nil && file.earlier.Custodian == h.Name() && request.AnsweredBy(*file.earlier), err
}

// answer has the words compared, and writes the answer unless an earlier run did.
func (f *recoverFlags) answer(ctx context.Context, env Env, request epoch.Request, h *custodian.Holder) error {
	file, done, err := f.answerFile(request, h)
	if err != nil {
		return err
	}
	f.known.Ask = func(question string) error { return confirm(env)(ctx, question) }
	if err := f.known.Compare(request, progress(env)); err != nil {
		return err
	}
	if done && h.HasAgreed(request) {
		sayf(env, "You have answered already. Send %s to the operator, unless you have done so.", f.out)
		return nil
	}
	answer, err := f.known.Sign(h, request, progress(env))
	if err == nil {
		err = file.write(env, answer)
	}
	if err == nil {
		warn(env.Stderr(), "\nSend %s to the operator now.\n", quote.Line(f.out))
	}
	return err
}
