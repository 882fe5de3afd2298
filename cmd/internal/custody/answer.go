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
		Short: "Sign for a lost cluster to go on as one node, or take part in a rehearsal of that: conclave recover, conclave restore",
		Long: `A cluster that lost most of its nodes, or all, goes on as one node if as many custodians as the threshold sign for it. REQUEST is the file that
"conclave recover", "conclave restore" or "conclave migrate" wrote on that node's machine.
This program shows what it says, and asks what only people know:

  - whether the machine itself shows the same fingerprint of its keys. Have it read to you on the telephone.
  - whether the nodes that are given up are off for good. If they run on somewhere, two clusters sign with the same keys.

For a rehearsal (conclave restore --rehearse) it signs nothing, and only gives your share to that machine. With such an answer no cluster can begin.

It also asks about what only you know: nodes that the cluster has had since the request's state was saved, and an epoch that you signed for on another node.

In scripts --fingerprint, --give-up, --instead-of and, where the request says so, --complete are the answers. No cluster is called.`,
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
			warn(env.Stderr(), "Give %s to whoever sent the request.", out)
			return nil
		},
	}
	identity.Register(cmd, "the custodian's identity `file`")
	cmd.Flags().StringVar(&out, "out", "", "new `file` for the answer")
	cmd.Flags().StringVar(&known.Fingerprint, "fingerprint", "", "`fingerprint` that the node's machine shows; without it you are asked")
	listflag.Var(cmd.Flags(), &known.GivenUp, "give-up",
		"the nodes that are off for good, exactly as the request has them; without it you are asked")
	cmd.Flags().StringVar(&known.InsteadOf, "instead-of", "", "the `node` for which you signed before, and which does not run with that and never will; without it you are asked")
	cmd.Flags().BoolVar(&known.Complete, "complete", false, "nothing was revoked that the request does not have; without it you are asked")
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
		say.sayf("Beware: the cluster has had other machines since. The request knows version %d of the roster, and you have seen version %d, with the nodes %s. These must be off for good too, even where a name is the same.",
			len(r.Known()), later.Version, strings.Join(texts(later.Nodes), ", "))
		if later.Dealing != r.Roster().Dealing {
			say.sayf("Beware: new shares were dealt since. This brings back the old ones, of %s, and their master. Afterwards repeat at once what was done: conclave ceremony change-custodians, or rotate-master.", custodianNames(r.Roster()))
		}
		stood := slices.ContainsFunc(r.Known(), func(known fsm.Roster) bool {
			return slices.ContainsFunc(known.Nodes, func(n fsm.RosterNode) bool { return n.ID == node })
		})
		if len(later.Nodes) > 0 && stood && !slices.Contains(later.Nodes, node) {
			if err := k.question("Node %s, which asks you, was taken out of the cluster: you have seen a later roster without it. If it was stolen, a thief is asking. Do you know from people that %s is lost, and that %s may go on instead?",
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
		return fmt.Errorf("%w: the request is of a node with the fingerprint %s, and not %s: nothing was signed", ErrShown, mark.Spoken("-"), k.Fingerprint)
	}
	switch {
	case len(k.GivenUp) == 0 && len(given) > 0:
		if err := k.question("Are these nodes off for good, as you know from people and not from this file: %s?", strings.Join(given, ", ")); err != nil {
			return err
		}
	case !slices.Equal(slices.Sorted(slices.Values(k.GivenUp)), slices.Sorted(slices.Values(given))):
		return fmt.Errorf("%w: the request gives up %q, and not %q: nothing was signed", ErrShown, given, k.GivenUp)
	}
	if other := who.AgreedElsewhere(r.Roster().ClusterID, fsm.RosterHash(r.Begin.Roster)); other != "" && !r.Rehearsal && k.InsteadOf != string(other) {
		if err := k.question("You have signed before that the cluster goes on as node %s. With both, two clusters use the same keys, and neither hears what the other revokes. "+
			"Do you know from people that node %s does not run with that, and that the answers to that request are destroyed?", other, other); err != nil {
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
		return fmt.Errorf("%w: nobody answers: %s", ErrCeremony, question)
	}
	return k.ask(question)
}

func texts(ids []fsm.NodeID) []string {
	return each(ids, func(id fsm.NodeID) string { return string(id) })
}
