package fsm

import (
	"cmp"
	"crypto/sha256"
	"fmt"
	"slices"

	"github.com/conclave-vault/conclave/fsm/warrant"
)

// An approval made with a passkey is weaker than one made with the approver's own program: a passkey does not show its holder what it
// signs, and the web page that shows the request comes from a node. Each approval rule therefore says how many of its approvals may come
// from passkeys (Approval.Passkeys). The rest must come from the approvers' own programs.

// checkPasskeys refuses a value of Approval.Passkeys that could never apply.
func (a Approval) checkPasskeys() error {
	switch {
	case a.Passkeys > a.Quorum:
		return invalid("passkeys: %d approvals cannot come from passkeys, because the rule needs only %d", a.Passkeys, a.Quorum)
	case a.Passkeys > 0 && slices.Equal(a.groups(), []string{CustodiansGroup}):
		return invalid("passkeys: custodians approve with their own program, so name a group")
	}
	return nil
}

// strictest combines two approval rules into one rule, which is met exactly when both are met. The two rules must name the same groups.
func (a Approval) strictest(other Approval) Approval {
	ownProgram := max(a.Quorum-a.Passkeys, other.Quorum-other.Passkeys)
	if other.Quorum > a.Quorum {
		a = other
	}
	a.Passkeys = a.Quorum - ownProgram
	return a
}

// passkeysFor returns the passkeys that can approve under rule a now. A caller can test a change to a group by passing the changed group as
// instead, which then replaces the stored group of the same name. Otherwise instead is nil.
func (as Approvals) passkeysFor(a Approval, instead *Group) []*Passkey {
	if a.Passkeys == 0 {
		return nil
	}
	stands := as.newPasskeyHolderTest()
	return slices.DeleteFunc(as.state.Passkeys().All(), func(p *Passkey) bool {
		seated := slices.ContainsFunc(p.Groups, func(name string) bool {
			return slices.Contains(a.Groups, name) && slices.Contains(as.members(Approval{Groups: []string{name}}, instead), p.Holder)
		})
		return !seated || !stands(p.Holder) || as.state.Compromises().Stolen(sha256.Sum256(p.Key))
	})
}

// capacity returns the largest number of approvals that rule a can get now. The parameter without names a person to leave out, such as the
// requester. If it is empty, every approver counts.
func (as Approvals) capacity(a Approval, instead *Group, without Who) int {
	count := func(passkeys uint32) int {
		people := as.living(Approval{Groups: a.Groups, Passkeys: passkeys}, instead)
		return len(slices.DeleteFunc(people, func(w Who) bool { return without != "" && w.samePerson(without) }))
	}
	n := count(0)
	if a.Passkeys > 0 {
		n = min(count(a.Passkeys), n+int(a.Passkeys))
	}
	return n
}

// Capacity returns the largest number of approvals that a rule can get now.
func (as Approvals) Capacity(a Approval) int { return as.capacity(a, nil, "") }

// isProviderUserWithPasskey reports whether who is a user of an identity provider and has a passkey that can approve under rule a. The name
// of such a user comes from the provider, so no administrator chooses it.
func (as Approvals) isProviderUserWithPasskey(a Approval, who Actor) bool {
	theirs := func(p *Passkey) bool { return p.Holder.Who == WhoOf(who) }
	return who.Role() == RoleForeign && slices.ContainsFunc(as.passkeysFor(a, nil), theirs)
}

// passkeyApprovers returns the people who have approved request r with a passkey, if their approval counts under rule a. The parameter
// beside lists the people who have approved with their own program. They are skipped, so that no person counts twice.
func (as Approvals) passkeyApprovers(r *ChangeRequest, a Approval, beside []Who) (people []Who) {
	if !slices.ContainsFunc(r.Consents, func(c Consent) bool { return c.Passkey != nil }) {
		return nil
	}
	passkeys, challenge := as.passkeysFor(a, nil), warrant.Challenge(r.Hash(), true)
	for _, c := range r.Consents {
		if c.Passkey == nil || len(people) == int(a.Passkeys) {
			continue
		}
		p, who := as.state.Passkeys().findByPublicKey(c.Passkey.Key), WhoOf(c.By)
		another := !who.samePerson(WhoOf(r.By)) && !slices.ContainsFunc(slices.Concat(beside, people), who.samePerson)
		if slices.Contains(passkeys, p) && p.Holder.Who == who && another && c.Passkey.Check(p.Address, challenge) == nil {
			people = append(people, who)
		}
	}
	return people
}

// EligiblePasskeys lists the passkeys with which an identity can decide a request.
func (as Approvals) EligiblePasskeys(r *ChangeRequest, who Actor) (all []*Passkey) {
	name := WhoOf(who)
	if name.samePerson(WhoOf(r.By)) || len(as.state.Passkeys().Of(name)) == 0 {
		return nil
	}
	for _, a := range r.Needs {
		for _, p := range as.passkeysFor(a, nil) {
			if p.Holder.Who == name && !slices.Contains(all, p) {
				all = append(all, p)
			}
		}
	}
	return all
}

// checkAssertion verifies the passkey signature (the WebAuthn assertion) on an approval or rejection. The passkey must belong to the
// caller, and must be allowed to decide request r.
func (c DecideRequest) checkAssertion(x *execution, r *ChangeRequest) error {
	p := x.state.Passkeys().findByPublicKey(c.Passkey.Key)
	switch {
	case len(c.Signature.Key)+len(c.Signature.Value) > 0:
		return invalid("a decision has either a signature or a passkey's assertion")
	case !slices.Contains(x.state.Approvals().EligiblePasskeys(r, x.entry.Actor), p):
		return refuse(CodeDenied, "this is not a passkey with which you can decide request %s; see conclave passkey list", r.ID())
	}
	if err := c.Passkey.Check(p.Address, warrant.Challenge(r.Hash(), c.Approve)); err != nil {
		return refuse(CodeDenied, "the passkey's answer does not count for request %s: %s", r.ID(), err)
	}
	return nil
}

// decideWithPasskey approves or rejects an open request with a passkey. Its event contains the whole WebAuthn assertion, so an auditor can
// verify the signature from the log alone.
func (c DecideRequest) decideWithPasskey(x *execution, r *ChangeRequest) error {
	if err := c.checkAssertion(x, r); err != nil {
		return err
	}
	a := c.Passkey
	event := Event{Subject: r.subject(), SubjectID: r.ID(), To: "approved", Reason: c.Reason, Detail: fmt.Sprintf(
		"passkey=%s key=%x signature=%x authenticator_data=%x client_data=%x",
		passkeyID(a.Key), a.Key, a.Signature, a.AuthenticatorData, a.ClientData)}
	if !c.Approve {
		event.To = RequestRejected
		x.emit(event)
		r.end(x, RequestRejected, c.Reason)
		return nil
	}
	next := *r
	next.Consents = slices.DeleteFunc(slices.Clone(r.Consents), func(have Consent) bool { return have.By == x.entry.Actor })
	next.Consents = append(next.Consents, Consent{By: x.entry.Actor, Passkey: a, At: x.state.now})
	if err := x.state.Approvals().checkApprovalCounts(r, &next, WhoOf(x.entry.Actor)); err != nil {
		return err
	}
	x.state.changeRequests.Set(r.ID(), &next)
	x.emit(event)
	return nil
}

// checkApprovalCounts refuses a new approval with a passkey in two cases: the same person has already given an approval that counts, or the
// new approval would not count. r is the request without the new approval, and next is the request with it.
func (as Approvals) checkApprovalCounts(r, next *ChangeRequest, who Who) error {
	counts := func(in *ChangeRequest) bool {
		return slices.ContainsFunc(in.Needs, func(a Approval) bool { return slices.ContainsFunc(as.Counted(in, a), who.samePerson) })
	}
	switch {
	case counts(r):
		return refuse(CodeExists, "you have already approved request %s, and your approval counts only once", r.ID())
	case len(next.Consents) > maxConsents:
		return refuse(CodeLimit, "request %s has %d approvals, which is the limit", r.ID(), maxConsents)
	case !counts(next):
		return refuse(CodeConflict, "request %s has all the approvals that may come from passkeys: "+
			"any others must come from the approver's own program (conclave request approve)", r.ID())
	}
	return nil
}

// OutstandingApprovers lists the people who could still add an approval to request r that counts under rule a.
func (as Approvals) OutstandingApprovers(r *ChangeRequest, a Approval) []Who {
	have, ownProgram := as.Counted(r, a), Approval{Groups: a.Groups}
	if a.Passkeys > 0 && len(have)-len(as.Counted(r, ownProgram)) == int(a.Passkeys) {
		a = ownProgram
	}
	return slices.DeleteFunc(as.Approvers(a, r.By), func(w Who) bool { return slices.ContainsFunc(have, w.samePerson) })
}

// check validates a wallet's approvers. They must form a valid approval rule: the group's name must be well formed, and the number of
// approvals from passkeys must be possible.
func (a Approvers) check() error {
	return cmp.Or(ValidPersonName(a.group()), Approval{Quorum: a.Count, Groups: []string{a.group()}, Passkeys: a.Passkeys}.checkPasskeys())
}
