package custody

import (
	"fmt"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/conclave-vault/conclave/cmd/internal/listflag"
	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/vault/ceremony"
	"github.com/conclave-vault/conclave/vault/epoch"
	"github.com/conclave-vault/conclave/vault/wholefile"
)

// answerCommand needs no cluster: there may be none any more.
func answerCommand(env Env) *cobra.Command {
	var identity IdentityFlag
	var known Knowledge
	var out string
	cmd := &cobra.Command{
		Use:   "answer REQUEST --identity FILE --out FILE",
		Short: "Answer a request to recover, restore or migrate a cluster, or to rehearse a restore",
		Long: "A cluster that has lost most or all of its nodes can continue from one node if a threshold of custodians sign a request. " +
			"REQUEST is the file that \"conclave recover\", \"conclave restore\" or \"conclave migrate\" wrote on that node's machine.\n\n" +
			"This command shows the request and asks you to confirm two things that it cannot check:\n\n" +
			"  - The machine itself shows the same key fingerprint. Have it read to you by telephone.\n  - The abandoned nodes are " +
			"permanently off. If they still run, two clusters sign with the same keys.\n\n" +
			"It also asks if your identity file knows of nodes that joined after the request's state was saved, or if you have already " +
			"signed for a new epoch on another node.\n\n" +
			"For a rehearsal (conclave restore --rehearse), it signs nothing and only gives your share to that machine. Such an answer " +
			"cannot start a cluster. The same holds for \"conclave wallet recover\", which takes wallets' private keys from a backup.\n\n" +
			"In scripts, answer with --fingerprint, --give-up, --instead-of and, if the request requires it, --complete. The command does " +
			"not contact a cluster.",
		Args: cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			text, err := readRequest(args[0])
			if err != nil {
				return err
			}
			who, err := identity.Open(env)
			if err != nil {
				return err
			}
			if who == nil || out == "" {
				return badUsage("--identity and --out are needed")
			}
			defer who.Wipe()
			if err := wholefile.Vacant(out); err != nil {
				return badUsage("%v", err)
			}
			known.ask = func(question string) error { return confirm(env)(cmd.Context(), question) }
			answer, err := Answer(who, text, known, func(text string) { warn(env.Stderr(), "%s", text) })
			if err != nil {
				return err
			}
			if err := wholefile.Create(out, answer, 0o600); err != nil {
				return err
			}
			warn(env.Stderr(), "Give %s to the person who sent the request.", out)
			return nil
		},
	}
	identity.Register(cmd, "the custodian's identity `file`")
	cmd.Flags().StringVar(&out, "out", "", "new `file` for the answer")
	cmd.Flags().StringVar(&known.Fingerprint, "fingerprint", "", "`fingerprint` that the node's machine shows (prompts if omitted)")
	listflag.Var(cmd.Flags(), &known.GivenUp, "give-up",
		"the nodes that are permanently off, exactly as the request lists them (prompts if omitted)")
	cmd.Flags().StringVar(&known.InsteadOf, "instead-of", "",
		"the `node` that you signed for earlier, and that does not and will not use that answer (prompts if omitted)")
	cmd.Flags().BoolVar(&known.Complete, "complete", false, "confirm that the request includes every revocation (prompts if omitted)")
	return cmd
}

func readRequest(path string) ([]byte, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	return wholefile.ReadLimited(f, epoch.MaxFile)
}

// Knowledge is what a request for a new epoch is compared with. What is not given is asked for.
type Knowledge struct {
	Fingerprint string
	GivenUp     []string
	InsteadOf   string
	Complete    bool
	ask         func(question string) error
}

// Answer signs a request for a new epoch as a custodian, and saves the identity, which follows that epoch's roster from then on.
func Answer(who *Holder, request []byte, known Knowledge, say Progress) ([]byte, error) {
	r, err := epoch.ParseRequest(request)
	if err != nil {
		return nil, err
	}
	say.lines(r.Describe())
	if err := r.Timely(time.Now()); err != nil {
		return nil, err
	}
	if err := known.agrees(r, who.Identity, say); err != nil {
		return nil, err
	}
	if r.Migrates() {
		if err := who.keepForRollback(r.Roster().ClusterID, say); err != nil {
			return nil, err
		}
	}
	var a epoch.Answer
	if err := who.change(func(id *ceremony.Identity) (err error) {
		a, err = r.Answer(id, time.Now())
		return err
	}); err != nil {
		return nil, err
	}
	return a.Encode()
}

func (k Knowledge) agrees(r epoch.Request, who *ceremony.Identity, say Progress) error {
	given := texts(r.GivenUp())
	mark, node := r.Node().Fingerprint(), r.Node().ID
	if later := who.Later(r.Roster().ClusterID, r.Known()); later != nil && !r.Rehearsal {
		say.sayf("Warning: the cluster's nodes have changed. The request has roster version %d, but you have seen version %d, with the nodes "+
			"%s. These must be permanently off too, even if a name is the same.",
			len(r.Known()), later.Version, strings.Join(texts(later.Nodes), ", "))
		if later.Dealing != r.Roster().Dealing {
			say.sayf("Warning: new shares were dealt since. This restores the old shares of %s, and their master key. Repeat the change "+
				"immediately afterwards: conclave ceremony change-custodians, or rotate-master.", custodianNames(r.Roster()))
		}
		stood := slices.ContainsFunc(r.Known(), func(known fsm.Roster) bool {
			return slices.ContainsFunc(known.Nodes, func(n fsm.RosterNode) bool { return n.ID == node })
		})
		if len(later.Nodes) > 0 && stood && !slices.Contains(later.Nodes, node) {
			if err := k.question("The requesting node %s was removed from the cluster: you have seen a later roster without it. If it was "+
				"stolen, this request is from an attacker. Have the operators confirmed that %s is lost, and that %s may continue instead?",
				node, strings.Join(texts(later.Nodes), ", "), node); err != nil {
				return err
			}
		}
		given = append(given, slices.DeleteFunc(texts(later.Nodes), func(id string) bool { return slices.Contains(given, id) || r.Generation == 0 && id == string(node) })...)
	}
	switch {
	case k.Fingerprint == "":
		if err := k.question("The fingerprint of node %s in the request is%sDoes its machine itself show the same?", node, spoken(mark)); err != nil {
			return err
		}
	case !ceremony.IsFingerprint(k.Fingerprint, mark):
		return fmt.Errorf("%w: the node in the request has the fingerprint %s, not %s: nothing was signed",
			ErrShown, mark.Spoken("-"), k.Fingerprint)
	}
	switch {
	case len(k.GivenUp) == 0 && len(given) > 0:
		if err := k.question("Are these nodes permanently off, as you know from people and not from "+
			"this file: %s?", strings.Join(given, ", ")); err != nil {
			return err
		}
	case !slices.Equal(slices.Sorted(slices.Values(k.GivenUp)), slices.Sorted(slices.Values(given))):
		return fmt.Errorf("%w: the request gives up %q, and not %q: nothing was signed", ErrShown, given, k.GivenUp)
	}
	if other := who.AgreedElsewhere(r.Roster().ClusterID, fsm.RosterHash(r.Begin.Roster)); other != "" && !r.Rehearsal && k.InsteadOf != string(other) {
		if err := k.question("You have already signed for the cluster to continue on node %s. If both continue, two clusters use the same "+
			"keys, and neither sees the other's revocations. Have the operators confirmed that node %s did not use your answer or its "+
			"cluster is permanently off, and that the answers to that request are destroyed?", other, other); err != nil {
			return err
		}
	}
	if r.Begin.Complete && !k.Complete {
		otherwise := "keys must be held: say no, and have the request made without --complete"
		if r.Migrates() {
			otherwise = "say no, and have the operator repeat step 1 of conclave help migrate"
		}
		return k.question("Are you sure that no key, user or node was suspended, revoked or removed after %s? If you are not, %s.",
			max(r.Until, r.Begin.Known), otherwise)
	}
	return nil
}

func (k Knowledge) question(format string, args ...any) error {
	question := fmt.Sprintf(format, args...)
	if k.ask == nil {
		return fmt.Errorf("%w: this question was not answered: %s", ErrCeremony, question)
	}
	return k.ask(question)
}

func texts(ids []fsm.NodeID) []string {
	return each(ids, func(id fsm.NodeID) string { return string(id) })
}
