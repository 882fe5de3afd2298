package custodian

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/vault/custody/ceremony"
	"github.com/conclave-vault/conclave/vault/custody/epoch"
)

// Knowledge is what a request for a new epoch is compared with. What is not given is asked for.
type Knowledge struct {
	Fingerprint string
	GivenUp     []string
	InsteadOf   string
	Complete    bool
	// Ask puts a question to a person, who says yes (nil) or no. nil: nobody is here, which is a no.
	Ask func(question string) error
}

// Answer signs a request for a new epoch as a custodian, and saves the identity, which follows that epoch's roster from then on.
func Answer(who *Holder, request []byte, known Knowledge, say Progress) ([]byte, error) {
	r, err := epoch.ParseRequest(request)
	if err != nil {
		return nil, err
	}
	if err := known.Compare(r, say); err != nil {
		return nil, err
	}
	return known.Sign(who, r, say)
}

// Compare shows a request, and establishes that it is the one on the operator's screen.
func (k Knowledge) Compare(r epoch.Request, say Progress) error {
	say.lines(r.Describe())
	if err := r.Timely(time.Now()); err != nil {
		return fmt.Errorf("%w. If this file is from an earlier incident, ask the operator for the current one", err)
	}
	mark := r.Node().Fingerprint()
	switch {
	case k.Fingerprint == "":
		return k.question("%s?", wordsQuestion(r))
	case !ceremony.IsFingerprint(k.Fingerprint, r.Digest()) && !ceremony.IsFingerprint(k.Fingerprint, mark):
		return fmt.Errorf("%w: the request has the words %q, and its node has the fingerprint %s, not %s: nothing was signed",
			ErrShown, ceremony.Words(r.Digest(), " "), mark.Spoken("-"), k.Fingerprint)
	}
	return nil
}

// wordsQuestion lacks its question mark.
func wordsQuestion(r epoch.Request) string {
	return fmt.Sprintf("The verification words of this request are:\n\n%s\n\nDid the operator of %s read you the same words",
		r.Words(), r.Node().ID)
}

// Sign is the rest of Answer, after Compare.
func (k Knowledge) Sign(who *Holder, r epoch.Request, say Progress) ([]byte, error) {
	if err := k.agrees(r, who.Identity, say); err != nil {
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
	node := r.Node().ID
	if later := who.Later(r.Roster().ClusterID, r.Known()); later != nil && !r.Rehearsal {
		say.sayf("Warning: the cluster's nodes have changed. The request has roster version %d, but you have seen version %d, with the nodes "+
			"%s. These must be permanently off too, even if a name is the same.",
			len(r.Known()), later.Version, strings.Join(texts(later.Nodes), ", "))
		if undone := rotationUndone(who, r.Roster(), later.Dealing); undone != "" {
			say.sayf("%s", undone)
		} else if later.Dealing != r.Roster().Dealing {
			say.sayf("Warning: new shares were dealt after this data was saved. The request restores the old shares of %s, and their master "+
				"key. Repeat the change "+
				"immediately afterwards: conclave ceremony change-custodians, or rotate-master.", CustodianNames(r.Roster()))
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
	case len(k.GivenUp) == 0 && len(given) > 0:
		if err := k.question("Has a person, and not only this file, told you that these nodes are permanently off: %s?",
			r.NameLost(given)); err != nil {
			return err
		}
	case !slices.Equal(slices.Sorted(slices.Values(k.GivenUp)), slices.Sorted(slices.Values(given))):
		return fmt.Errorf("%w: the request abandons the nodes %q, not %q: nothing was signed", ErrShown, given, k.GivenUp)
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
	if k.Ask == nil {
		return fmt.Errorf("%w: this question was not answered: %s", ErrCeremony, question)
	}
	return k.Ask(question)
}

func texts(ids []fsm.NodeID) []string {
	return each(ids, func(id fsm.NodeID) string { return string(id) })
}
