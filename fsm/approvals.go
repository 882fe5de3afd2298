package fsm

import (
	"cmp"
	"crypto/sha256"
	"errors"
	"fmt"
	"slices"
	"strings"
)

// Approval is an operation that a quorum of people must approve. A class demands it for its keys, or the cluster for all.
type Approval struct {
	Operation string   `cbor:"1,keyasint,omitempty"` // one of ApprovalOperations
	Quorum    uint32   `cbor:"2,keyasint,omitempty"` // how many, from 1
	Groups    []string `cbor:"3,keyasint,omitempty"` // whose members count, sorted; empty: the custodians
	// Passkeys is how many of the approvals may come from passkeys. The others need the approver's own program.
	Passkeys uint32 `cbor:"4,keyasint,omitempty" level:"3"`
}

// Operations that are named outside the table of actions.
const (
	ApprovalUse = "use" // every use of the private or secret half

	approveGrant = "grant"        // whatever gives somebody a right: grants, the label users, groups, certificates and tokens for others, trusted authorities
	approveLower = "lower"        // a class, or the class of a key
	approveLift  = "lift"         // a lockdown
	approveReset = "reset-factor" // after a lost device
)

// alwaysApproved need one custodian where the cluster has no rule. Custodians are the people whom no administrator can make up.
var alwaysApproved = []string{approveLower, approveLift, approveReset}

// ApprovalOperations lists what may need approval, in a class or else in the cluster. What takes a right away in an emergency (suspend, compromise, deny) is not among
// them: whoever sees the fire must not look for a second person first.
func ApprovalOperations(ofClass bool) []string {
	var all []string
	for d := range Deeds() {
		ofKeys := d.Action.On() == "key" && !slices.Contains([]string{approveLift, "restore"}, d.Approval)
		if d.Approval != "" && (ofClass && ofKeys || !ofClass && d.Approval != ApprovalUse) {
			all = append(all, d.Approval)
		}
	}
	if !ofClass {
		all = append(all, approveLower)
	}
	slices.Sort(all)
	return slices.Compact(all)
}

func (a Approval) groups() []string {
	if len(a.Groups) == 0 {
		return []string{CustodiansGroup}
	}
	return a.Groups
}

// Quota is how many of whom, such as "2 of @officers".
func (a Approval) Quota() string {
	quota := fmt.Sprintf("%d of @%s", a.Quorum, strings.Join(a.groups(), ", @"))
	if a.Passkeys > 0 {
		quota += fmt.Sprintf(" (up to %d by passkey)", a.Passkeys)
	}
	return quota
}

// lower reports whether fewer people, or others, can approve than by an earlier rule.
func (a Approval) lower(was Approval) bool {
	return was.Quorum > 0 && (a.Quorum < was.Quorum || a.Passkeys > was.Passkeys || !within(a.groups(), was.groups()))
}

func (a Approval) normal() Approval {
	a.Groups = slices.Compact(slices.Sorted(slices.Values(a.Groups)))
	return a
}

func (a Approval) valid(ofClass bool) error {
	switch {
	case !slices.Contains(ApprovalOperations(ofClass), a.Operation):
		return invalid("approval cannot be required for %q here; it can be required for: %s",
			clip(a.Operation), strings.Join(ApprovalOperations(ofClass), ", "))
	case a.Quorum < 1 || a.Quorum > maxQuorum:
		return invalid("%d approvers for %s is out of range: use 1 to %d", a.Quorum, a.Operation, maxQuorum)
	case len(a.Groups) > maxGroups:
		return invalid("%s names %d groups; the limit is %d", a.Operation, len(a.Groups), maxGroups)
	}
	for _, g := range a.Groups {
		if err := ValidPersonName(g); err != nil {
			return err
		}
	}
	return a.checkPasskeys()
}

func approvalOf(all []Approval, operation string) Approval {
	if i := slices.IndexFunc(all, func(a Approval) bool { return a.Operation == operation }); i >= 0 {
		return all[i]
	}
	return Approval{}
}

// Approvals answers what needs whose approval, and which requests there are.
type Approvals struct {
	state *State
	// assumed, unless it is nil, replaces the origins that are valid now. It answers who could approve at another time.
	assumed map[string]bool
}

// Approvals of the cluster.
func (s *State) Approvals() Approvals { return Approvals{state: s} }

// Rule is what the cluster demands for an operation; a quorum of 0: nothing.
func (as Approvals) Rule(operation string) Approval {
	rule := approvalOf(as.state.cluster.Approvals, operation)
	if rule.Quorum == 0 && slices.Contains(alwaysApproved, operation) {
		return Approval{Operation: operation, Quorum: 1}
	}
	return rule
}

// Rules lists what the cluster demands, by operation.
func (as Approvals) Rules() (all []Approval) {
	for _, operation := range ApprovalOperations(false) {
		if rule := as.Rule(operation); rule.Quorum > 0 {
			all = append(all, rule)
		}
	}
	return all
}

// For lists what an action needs, on a key of a class or (nil) on none.
func (as Approvals) For(d *Deed, c *Class) []Approval {
	all := []Approval{as.Rule(d.Approval)}
	if c != nil && d.Approval != "" {
		all = append(all, c.Approval(d.Approval))
	}
	if c != nil && d.Approval != "" && d.Approval != ApprovalUse && d.Has(Counted) { // an export is every use at once
		all = append(all, c.Approval(ApprovalUse))
	}
	return slices.DeleteFunc(all, func(a Approval) bool { return a.Quorum == 0 })
}

// naming lists the rules of the cluster, its classes and its wallets that name a group.
func (as Approvals) naming(group string) []Approval {
	all := slices.Clone(as.state.cluster.Approvals)
	for _, c := range as.state.classes.Values() {
		all = append(all, c.Approvals...)
	}
	all = append(all, as.state.Wallets().approvalRules()...)
	return slices.DeleteFunc(all, func(a Approval) bool { return !slices.Contains(a.Groups, group) })
}

// members of a rule's groups. Instead, unless it is nil, takes the place of the group of its name.
func (as Approvals) members(a Approval, instead *Group) (all []Member) {
	for _, name := range a.groups() {
		switch g := as.state.Access().Group(name); {
		case name == CustodiansGroup:
			roster, _ := as.state.Roster()
			for _, c := range roster.Custodians {
				all = append(all, Member{Who: Who(string(RoleCustodian) + "/" + string(c.Name))})
			}
		case instead != nil && instead.Name == name:
			all = append(all, instead.Members...)
		case g != nil:
			all = append(all, g.Members...)
		}
	}
	return all
}

// validOrigins has the origin of every certificate that can approve now.
func (as Approvals) validOrigins() map[string]bool {
	if as.assumed != nil {
		return as.assumed
	}
	valid := map[string]bool{}
	for _, c := range as.state.certificates.Values() {
		if as.approves(c, as.state.now) {
			valid[c.origin()] = true
		}
	}
	return valid
}

// approves reports whether a certificate can sign approvals at a time.
func (as Approvals) approves(c *Certificate, at Time) bool {
	return c.Token == nil && c.valid(at) && !as.state.Compromises().Stolen(c.Key)
}

// living are the people who could approve by a rule now, each once.
func (as Approvals) living(a Approval, instead *Group) (all []Who) {
	valid := as.validOrigins()
	for _, m := range as.members(a, instead) {
		if (valid[m.Origin] || m.Who.role() == RoleCustodian && m.Who.known(as.state) == nil) && !slices.ContainsFunc(all, m.Who.samePerson) {
			all = append(all, m.Who)
		}
	}
	for _, p := range as.passkeysFor(a, instead) {
		if !slices.ContainsFunc(all, p.Holder.Who.samePerson) {
			all = append(all, p.Holder.Who)
		}
	}
	return all
}

// Approvers are the people who can approve a request of somebody by a rule.
func (as Approvals) Approvers(a Approval, requester Actor) []Who {
	return slices.DeleteFunc(as.living(a, nil), WhoOf(requester).samePerson)
}

// samePerson takes one name in several roles for one person: administrator/ada, custodian/ada, corp/ada@example.com. It errs on the side of one approval more.
func (w Who) samePerson(other Who) bool {
	person := func(w Who) string {
		name, _, _ := strings.Cut(string(w[strings.LastIndexByte(string(w), '/')+1:]), "@")
		return name
	}
	return equalFold(person(w), person(other))
}

// recorded is the member that somebody with a key is: a custodian of the roster, or the holder of a certificate that is valid.
func (as Approvals) recorded(who Actor, serial string, key Fingerprint) (Member, bool) {
	if who.Role() == RoleCustodian {
		name, known := as.state.Custodian(key)
		return Member{Who: WhoOf(who)}, known && who == ActorOf(as.state.cluster.ID, RoleCustodian, string(name))
	}
	c := as.state.CertificateRecord(serial)
	if c == nil || c.Token != nil || c.Key != key || !c.valid(as.state.now) || as.state.Compromises().Stolen(key) || who != ActorOf(as.state.cluster.ID, c.Role, c.Name) {
		return Member{}, false
	}
	return Member{WhoOf(who), c.origin()}, true
}

// MayDecide reports whether somebody who shows a credential can approve a request, or reject it.
func (as Approvals) MayDecide(r *ChangeRequest, who Actor, shown Credential) bool {
	m, known := as.recorded(who, shown.Serial, shown.Key)
	return known && !m.Who.samePerson(WhoOf(r.By)) && slices.ContainsFunc(r.Needs, func(a Approval) bool { return slices.Contains(as.members(a, nil), m) })
}

// Counted are the people whose approval of a request counts for a rule now. Each has signed its hash, with a key that is recorded and valid, is in one of the rule's
// groups, and is neither the requester nor counted already. Every replica asks this before it executes anything that needs approval.
func (as Approvals) Counted(r *ChangeRequest, a Approval) (people []Who) {
	members, keys := as.members(a, nil), map[Fingerprint]bool{}
	for _, c := range r.Consents {
		key := sha256.Sum256(c.Signature.Key)
		m, known := as.recorded(c.By, c.Serial, key)
		if known && slices.Contains(members, m) && !keys[key] && !m.Who.samePerson(WhoOf(r.By)) && !slices.ContainsFunc(people, m.Who.samePerson) && c.Signature.Verifies(r.message(true)) {
			people, keys[key] = append(people, m.Who), true
		}
	}
	return append(people, as.passkeyApprovers(r, a, people)...)
}

// Approved reports whether every rule of a request has its quorum.
func (as Approvals) Approved(r *ChangeRequest) bool {
	return !slices.ContainsFunc(r.Needs, func(a Approval) bool { return len(as.Counted(r, a)) < int(a.Quorum) })
}

// attainable refuses a rule that asks for more people than there are.
func (a Approval) attainable(x *execution) error {
	for _, name := range a.Groups {
		if err := groupWho(name).known(x.state); err != nil && name != CustodiansGroup && !x.alone {
			return err
		}
	}
	if n := x.state.Approvals().Capacity(a); n < int(a.Quorum) && !x.alone {
		if a.Passkeys > 0 {
			return refuse(CodeConflict, "%s would need %s, but only %d of those approvals can be given: members need a valid certificate "+
				"or a passkey (conclave group list, conclave passkey list)", a.Operation, a.Quota(), n)
		}
		return refuse(CodeConflict, "%s would need %s, but only %d can approve: approvers must be custodians, or members with a valid "+
			"certificate (conclave group list)", a.Operation, a.Quota(), n)
	}
	return nil
}

// usable refuses a class to a key whose uses nobody could approve.
func (x *execution) usable(class string) error {
	c, _ := x.state.Classes().Get(class)
	if rule := c.Approval(ApprovalUse); rule.Quorum > 0 {
		return rule.attainable(x)
	}
	return nil
}

// RequireApproval sets what the cluster demands for an operation. A quorum of 0 removes the rule.
type RequireApproval struct {
	Rule   Approval `cbor:"1,keyasint,omitzero"`
	Reason string   `cbor:"2,keyasint,omitempty"`
}

// apply: a rule is lowered only with the approval that it demands.
func (c RequireApproval) apply(x *execution) error {
	rule, was := c.Rule.normal(), x.state.Approvals().Rule(c.Rule.Operation)
	checked := rule
	checked.Quorum = max(rule.Quorum, 1)
	if err := cmp.Or(checked.valid(false), rule.checkPasskeys(), ValidReason(c.Reason), rule.attainable(x)); err != nil {
		return err
	}
	rules := slices.DeleteFunc(slices.Clone(x.state.cluster.Approvals), func(a Approval) bool { return a.Operation == rule.Operation })
	if rule.Quorum == 0 && len(rules) == len(x.state.cluster.Approvals) {
		return refuse(CodeNotFound, "the cluster has no rule of its own for %s; see conclave request rules", rule.Operation)
	}
	if rule.lower(was) {
		if x.alone {
			return refuse(CodeConflict, "others could approve %s, and a restore repeats only what takes rights away", rule.Operation)
		}
		if err := x.need("the rule for "+rule.Operation+" would be lower", was); err != nil {
			return err
		}
	}
	if err := x.restrictAll(); err != nil {
		return err
	}
	if rule.Quorum > 0 {
		rules = append(rules, rule)
	}
	x.state.cluster.Approvals = rules
	x.emit(Event{Subject: clusterSubject, From: approvalsText([]Approval{was}), To: approvalsText([]Approval{x.state.Approvals().Rule(rule.Operation)}), Reason: c.Reason})
	return nil
}

func (c RequireApproval) replay(r *restore) Taken {
	if !r.state.Approvals().Rule(c.Rule.Operation).lower(c.Rule) {
		return Taken{}
	}
	return r.repeat(clusterSubject, c)
}

// errUnapproved stops a command that needs approval; execution.approved takes it from there.
var errUnapproved = errors.New("it needs approval")

// demand asks for the second factor and the approvals that an action on a key of a class needs. Like need, it comes before the command changes anything.
func (x *execution) demand(class string, a Action) error {
	x.asked = true
	c, err := x.state.Classes().known(class)
	if err != nil || x.alone {
		return err
	}
	if k, ok := x.entry.Command.(interface{ key() KeyName }); ok && k.key().Own() { // nodes make and end these
		return nil
	}
	if err := c.demandFactor(x, a); err != nil {
		return err
	}
	return x.need("", x.state.Approvals().For(a.Deed(), &c)...)
}

// demandFactor refuses an action for which the class wants a second factor, unless the caller has shown one.
func (c Class) demandFactor(x *execution, a Action) error {
	if c.NeedsFactor(a.Deed()) && !x.alone && !x.state.Factors().Until(x.entry.Actor, x.entry.Credential).After(x.state.now) {
		return refuse(CodeDenied, "class %s needs a second factor for %s: %s", c.Name, a.Verb(), ShowFactor)
	}
	return nil
}

// demandAll is demand for each action that a command amounts to.
func (x *execution) demandAll(class string, all []Action) (err error) {
	for _, a := range all {
		err = cmp.Or(err, x.demand(class, a))
	}
	return err
}

// demandFactor is for who gives somebody a right. If he has a second factor he shows it, or a thief of his certificate would make a new identity, and enrol a device for that.
func (x *execution) demandFactor() error {
	factors, who := x.state.Factors(), x.entry.Actor
	if factors.Of(who).Counts() && !x.alone && !factors.Until(who, x.entry.Credential).After(x.state.now) {
		return refuse(CodeDenied, "you have a second factor, so granting a permission requires it: %s", ShowFactor)
	}
	return nil
}

// demandIf asks for the cluster's approval of an operation, if the command is one of that kind.
func (x *execution) demandIf(it bool, operation string) error {
	if x.asked = true; !it {
		return nil
	}
	if operation == approveGrant || operation == DeedOf(CreateJoinToken{}).Approval {
		if err := x.demandFactor(); err != nil {
			return err
		}
	}
	return x.need("", x.state.Approvals().Rule(operation))
}

// need is the one way by which a command asks for approvals. Why says what the command itself does not; it may be empty.
func (x *execution) need(why string, rules ...Approval) error {
	for _, rule := range rules {
		switch {
		case rule.Quorum == 0 || x.alone || x.cleared:
		case x.probe == nil:
			return errUnapproved
		default:
			x.probe.add(why, rule)
		}
	}
	return nil
}

// Needs is what a command needs before it is executed.
type Needs struct {
	Rules []Approval
	Why   string
}

// add keeps one rule for each set of groups: the strictest.
func (n *Needs) add(why string, rule Approval) {
	n.Why = cmp.Or(n.Why, why)
	if i := slices.IndexFunc(n.Rules, func(a Approval) bool { return slices.Equal(a.groups(), rule.groups()) }); i < 0 {
		n.Rules = append(n.Rules, rule)
	} else {
		n.Rules[i] = n.Rules[i].strictest(rule)
	}
}
