package fsm

import (
	"bytes"
	"cmp"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/conclave-vault/conclave/fsm/warrant"
)

// Limits of change requests.
const (
	// RequestLife is how long a request can be approved and executed.
	RequestLife = 24 * time.Hour
	// MaxOpenRequests of one identity.
	MaxOpenRequests = 64
	// maxChangeRequests are kept, ended ones too. Only administrators open another one while so many are open.
	maxChangeRequests = 2048
	// maxOpenResets of second factors, but for administrators. Asking for one takes no right, so they must not take the room of all other requests.
	maxOpenResets = 256
	maxRequested  = 32 << 10 // bytes of a command
	maxConsents   = 64       // of one request
)

// How a request ends.
const (
	RequestExecuted  = "executed"
	RequestRejected  = "rejected"
	RequestWithdrawn = "withdrawn"
	RequestOutdated  = "outdated" // what it was about has changed
)

// ChangeRequest is a command that waits for approval. Nobody opens one: whoever gives a command that needs approval gets it instead of the result.
// When it is approved, the same command from the same identity is executed, once.
type ChangeRequest struct {
	warrant.Request `cbor:"1,keyasint,omitzero"` // what approvers sign

	Needs    []Approval `cbor:"2,keyasint,omitempty"`
	Why      string     `cbor:"3,keyasint,omitempty"`
	By       Actor      `cbor:"4,keyasint,omitempty"`
	Consents []Consent  `cbor:"5,keyasint,omitempty"`

	Ended   string `cbor:"6,keyasint,omitempty"` // how; empty: it is open, or has expired
	EndedBy Actor  `cbor:"7,keyasint,omitempty"`
	EndedAt Time   `cbor:"8,keyasint,omitempty"`
	Reason  string `cbor:"9,keyasint,omitempty"` // of its end

	// With is the requester's certificate as it was issued, or his token. An administrator can issue another to the same name, and that one spends nothing.
	With string `cbor:"10,keyasint,omitempty"`

	// WayOut marks a request that gets a wallet out of trouble. Those are counted apart, so that no others can take their room.
	WayOut bool `cbor:"20,keyasint,omitempty" level:"3"`
	// Explanation is the requester's reason: see ExplainRequest.
	Explanation string `cbor:"40,keyasint,omitempty" level:"3"`
	// Warnings are what the node noticed in the transaction that opened the request. Approvers do not sign them, so their approval
	// also fits a corrected transaction.
	Warnings []string `cbor:"60,keyasint,omitempty" level:"4"`
}

// Consent is one person's approval.
type Consent struct {
	By        Actor             `cbor:"1,keyasint,omitempty"`
	Serial    string            `cbor:"2,keyasint,omitempty"` // of his certificate; empty for a custodian
	Signature warrant.Signature `cbor:"3,keyasint,omitzero"`
	At        Time              `cbor:"4,keyasint,omitempty"`

	Passkey *warrant.Assertion `cbor:"5,keyasint,omitempty" level:"3"` // instead of Serial and Signature
}

// ExpiresAt is when it can no longer be executed.
func (r *ChangeRequest) ExpiresAt() Time { return Time(r.Expires) }

// OpenedAt is when the request was opened.
func (r *ChangeRequest) OpenedAt() Time { return r.ExpiresAt().Add(-RequestLife) }

// Open reports whether it can be approved and executed at a time.
func (r *ChangeRequest) Open(now Time) bool { return r.Ended == "" && now.Before(r.ExpiresAt()) }

func (r *ChangeRequest) message(approve bool) []byte {
	return warrant.VerdictMessage(r.Hash(), approve)
}

// Request finds one by its id; nil if there is none. It must not be modified.
func (as Approvals) Request(id string) *ChangeRequest {
	r, _ := as.state.changeRequests.Get(id)
	return r
}

// Requests lists the open ones and the latest that have ended, the oldest first.
func (as Approvals) Requests() []*ChangeRequest {
	return slices.SortedFunc(slices.Values(as.state.changeRequests.Values()), func(a, b *ChangeRequest) int { return cmp.Compare(a.Index, b.Index) })
}

// Repeated reports whether a request for the command is executed only by giving the command again: it needs something new from a node, or its result is the requester's.
func Repeated(c Command) bool {
	_, is := c.(interface{ requested() Command })
	return is
}

// KeyOf is the key that a command names; empty if it names none.
func KeyOf(c Command) KeyName {
	if about, is := c.(interface{ key() KeyName }); is {
		return about.key()
	}
	return ""
}

// Try says what a stamped entry would do if it came next and had every approval: its result, the state after it, and what it needs. It changes nothing.
func (s *State) Try(e Entry) (Result, *State, Needs) {
	x := s.scratch(e)
	x.probe = &Needs{}
	return x.run(), x.state, *x.probe
}

// approved executes a command that needs approval if a request for exactly this has it. Else it refuses, and opens the request if there is none.
func (x *execution) approved() error {
	next, err := x.request()
	if err != nil {
		return err
	}
	as := x.state.Approvals()
	all := as.Requests()
	i := slices.IndexFunc(all, func(r *ChangeRequest) bool {
		return r.By == next.By && r.With == next.With && r.Open(x.state.now) && bytes.Equal(r.Command, next.Command)
	})
	if i < 0 {
		next.WayOut, next.Warnings = x.requestsFundProtection(), warningsOf(x.entry.Command)
		return next.open(x, all)
	}
	r := all[i]
	if !x.hasSamePremises(r, next) || x.givesSignOffToNewCredential(r) {
		r.end(x, RequestOutdated, "its object, or who must approve it, has changed")
		return refuse(CodeConflict, "request %s was not executed: its object, or who must approve it, has changed since it was opened; "+
			"repeat the command to open a new request", r.ID())
	}
	if !as.Approved(r) {
		return r.waiting(x.state)
	}
	x.cleared, x.askedAt = true, r.OpenedAt()
	if err := x.entry.Command.apply(x); err != nil {
		panic(fmt.Sprintf("fsm: index %d: %s passed on a copy of the state, and not on the state: %v", x.index, x.deed.Action, err))
	}
	r.end(x, RequestExecuted, "")
	return nil
}

// request is the one that the entry needs. The command is tried on a copy first, so nobody is asked to approve what would be refused.
func (x *execution) request() (*ChangeRequest, error) {
	trial := *x
	trial.state, trial.events, trial.probe = x.state.copy(), nil, &Needs{}
	if err := x.entry.Command.apply(&trial); err != nil {
		return nil, err
	}
	needs := trial.probe.Rules
	for i, rule := range needs {
		n := x.state.Approvals().capacity(rule, nil, WhoOf(x.entry.Actor))
		if n >= int(rule.Quorum) {
			continue
		}
		roster, convened := x.state.Roster()
		self, _ := x.state.Approvals().recorded(x.entry.Actor, x.entry.Credential.Serial, x.entry.Credential.Key)
		living := x.state.Approvals().Capacity(rule)
		seated := slices.Contains(x.state.Approvals().members(rule, nil), self) // and not by his name, which an administrator can choose
		if rule.Passkeys > 0 && (seated || x.state.Approvals().isProviderUserWithPasskey(rule, x.entry.Actor)) {
			living = n
		} else if seated {
			living--
		}
		if convened && !x.deed.Has(Mends) && x.state.Approvals().awaitsReappointment(rule, x.entry.Actor) {
			continue // the request needs the same approvals, and can wait for them
		}
		if !convened || !x.deed.Has(Mends) || living >= int(rule.Quorum) {
			return nil, refuse(CodeConflict, "%s needs %s, and only %d besides you can approve: "+
				"ask someone else to make the request, or add an approver (conclave group add); if approvers' certificates have "+
				"expired or were revoked, %s", rule.Operation, rule.Quota(), n, seeApproversExpired)
		}
		needs[i] = Approval{Operation: rule.Operation, Quorum: roster.Threshold} // too few are left, and this command can change that
	}
	asked := withoutLogValues(x.commandWithTerms())
	if c, ok := asked.(interface{ requested() Command }); ok {
		asked = c.requested()
	}
	command, err := EncodeCommand(asked)
	if err != nil || len(command) > maxRequested {
		return nil, invalid("a command that needs approval may have at most %d bytes: split it into several", maxRequested)
	}
	return &ChangeRequest{Needs: needs, Why: x.why(trial.probe.Why), By: x.entry.Actor, With: x.requester().origin(), Request: warrant.Request{
		Requester: string(x.entry.Actor), Epoch: x.state.cluster.Epoch, Index: x.index, Expires: int64(x.state.now.Add(RequestLife)), Command: command, Basis: x.basis(needs),
	}}, nil
}

// requester is the credential that the cluster has issued to the caller; zero for custodians, and for whom others vouch.
func (x *execution) requester() Certificate {
	if c, known := x.state.Certificate(x.entry.Credential); known && c.Role != RoleForeign {
		return c
	}
	return Certificate{}
}

// named are the groups to which the command gives a right or a say. Approvers sign for the members that they have now.
func (x *execution) named() (all []*Group) {
	var names []string
	switch c := x.entry.Command.(type) {
	case ChangeGrants:
		for _, g := range c.Add {
			if g.Who.IsGroup() {
				names = append(names, string(g.Who[1:]))
			}
		}
	case RequireApproval:
		names = c.Rule.Groups
	case SetWalletRules:
		names = []string{c.Rules.Approvers.Group}
	case UpdateClass:
		for _, a := range c.Class.Approvals {
			names = append(names, a.Groups...)
		}
	case SetKeyClass:
		class, _ := x.state.Classes().Get(c.Class)
		for _, a := range class.Approvals {
			names = append(names, a.Groups...)
		}
	}
	for _, name := range names {
		if g := x.state.Access().Group(name); g != nil && !slices.Contains(all, g) {
			all = append(all, g)
		}
	}
	return all
}

// why is what approvers must know beside the command.
func (x *execution) why(first string) string {
	const shown = 8
	all, groups := []string{first}, x.named()
	if c := x.state.CertificateRecord(x.requester().origin()); c != nil && c.By.Role() == RoleAdministrator && c.By != x.entry.Actor && x.state.now.Sub(c.NotBefore) < 7*day {
		all = append(all, fmt.Sprintf(noteNewCredential, WhoOf(c.By)))
	}
	switch c := x.entry.Command.(type) {
	case UpdateClass:
		all = append(all, fmt.Sprintf(noteClassKeys, x.state.Classes().Count(c.Class.Name)))
	case UseKey:
		all = append(all, x.state.KeyRecord(c.Name).reveals(c.ToVersion)...)
	case RecordException:
		all = append(all, x.state.KeyRecord(c.Name).reveals(c.ToVersion)...)
	case UpdateKey:
		all = append(all, x.state.KeyRecord(c.Name).reveals(c.Primary)...)
	case ChangeGroup:
		grants := x.state.Access().naming(func(g *Grant) bool { return g.Who == groupWho(c.Name) })
		all = append(all, fmt.Sprintf(noteGroupGrants, len(grants)))
	}
	for _, g := range groups[:min(shown, len(groups))] {
		var members []Who
		for _, m := range g.Members[:min(shown, len(g.Members))] {
			members = append(members, m.Who)
		}
		all = append(all, fmt.Sprintf("@%s has %d members (%s)", g.Name, len(g.Members), joined(members)))
	}
	return strings.TrimPrefix(strings.Join(all, "; "), "; ")
}

// room refuses a request that the open ones leave no room for.
func (r *ChangeRequest) room(all []*ChangeRequest, now Time) error {
	own, open, resets := 0, 0, 0
	for _, other := range all {
		if other.Open(now) && other.WayOut == r.WayOut {
			if open++; other.By == r.By {
				own++
			}
			if other.resets() {
				resets++
			}
		}
	}
	if r.resets() && resets >= maxOpenResets && r.By.Role() != RoleAdministrator {
		return refuse(CodeLimit, "%d second-factor resets are waiting for approval, which is the limit: "+
			"an administrator can request yours (conclave factor reset WHO)", resets)
	}
	// Administrators decide how many identities the cluster has issued, but one attacker can pose as any number of foreign ones.
	exempt := r.By.Role() == RoleAdministrator || r.WayOut && r.By.Role() != RoleForeign
	if own >= MaxOpenRequests || open >= maxChangeRequests && !exempt {
		return refuse(CodeLimit, "this needs approval, and too many requests are open (%d of yours, %d in all): withdraw some with conclave request reject", own, open)
	}
	return nil
}

func (r *ChangeRequest) open(x *execution, all []*ChangeRequest) error {
	if err := r.room(all, x.state.now); err != nil {
		return err
	}
	for _, old := range all {
		if x.state.changeRequests.Len() >= maxChangeRequests && !old.Open(x.state.now) {
			x.state.changeRequests.Delete(old.ID())
		}
	}
	x.state.changeRequests.Set(r.ID(), r)
	hash := r.Hash()
	detail := "action=" + string(x.deed.Action)
	if on := x.state.Concerned(x.entry.Command); on.Name != "" {
		detail += " key=" + string(on.Name)
	}
	page := x.state.Passkeys().RequestPageURL(r.ID())
	if page != "" {
		page = " page=" + page
	}
	x.emit(Event{
		Action: "request.open", Subject: r.subject(), SubjectID: r.ID(), To: "open",
		Detail: detail + " needs=" + approvalsText(r.Needs) +
			" expires=" + stamp(r.ExpiresAt()) + " hash=" + hex.EncodeToString(hash[:]) + page,
	})
	return r.waiting(x.state)
}

func (r *ChangeRequest) resets() bool {
	return slices.ContainsFunc(r.Needs, func(a Approval) bool { return a.Operation == approveReset })
}

func (r *ChangeRequest) subject() string { return "request/" + r.ID() }

// waiting is the refusal that says who can still approve.
func (r *ChangeRequest) waiting(s *State) error {
	const shown = 8
	var missing []string
	for _, rule := range r.Needs {
		have := s.Approvals().Counted(r, rule)
		if len(have) >= int(rule.Quorum) || len(missing) == shown {
			continue
		}
		can := s.Approvals().OutstandingApprovers(r, rule)
		if s.Approvals().awaitsReappointment(rule, r.By) {
			missing = append(missing, fmt.Sprintf("%s and has %d (too many approvers' certificates have expired, so custodians must "+
				"reappoint them first; %s)", rule.Quota(), len(have), seeApproversExpired))
			continue
		}
		if len(can) > shown {
			can = append(can[:shown], "…")
		}
		missing = append(missing, fmt.Sprintf("%s and has %d (it can be approved by %s)", rule.Quota(), len(have), strings.ReplaceAll(joined(can), ",", ", ")))
	}
	why := ""
	if r.Why != "" {
		why = r.Why + "; "
	}
	return &refusal{code: CodeNeedsApproval, request: r.ID(), message: fmt.Sprintf("%snothing was done yet: request %s needs %s", why, r.ID(), strings.Join(missing, ", and "))}
}

func (r *ChangeRequest) end(x *execution, how, reason string) {
	ended := *r
	ended.Ended, ended.EndedBy, ended.EndedAt, ended.Reason = how, x.entry.Actor, x.state.now, reason
	x.state.changeRequests.Set(r.ID(), &ended)
	x.emit(Event{Action: "request.end", Subject: r.subject(), SubjectID: r.ID(), From: "open", To: how, Reason: reason})
}

// endRequestsOf ends the open requests of foreign clients that are shut out. A thief can pose as any number of them, and so take the places of all requests.
func (x *execution) endRequestsOf(shutOut func(name string) bool, why string) {
	for _, r := range x.state.Approvals().Requests() {
		if r.Open(x.state.now) && r.By.Role() == RoleForeign && shutOut(r.By.Name()) {
			r.end(x, RequestOutdated, why)
		}
	}
}

// DecideRequest approves a request or rejects it. One rejection by anybody who could approve ends it. The requester withdraws it by rejecting it, and signs nothing.
type DecideRequest struct {
	ID        string            `cbor:"1,keyasint,omitempty"`
	Approve   bool              `cbor:"2,keyasint,omitempty"`
	Reason    string            `cbor:"3,keyasint,omitempty"`
	Signature warrant.Signature `cbor:"4,keyasint,omitzero"` // over warrant.VerdictMessage

	Passkey *warrant.Assertion `cbor:"5,keyasint,omitempty" level:"3"` // instead of Signature, over warrant.Challenge
}

func (c DecideRequest) apply(x *execution) error {
	as, who, shown := x.state.Approvals(), x.entry.Actor, x.entry.Credential
	r := as.Request(c.ID)
	if err := ValidReason(c.Reason); err != nil {
		return err
	}
	switch {
	case r != nil && c.Approve && WhoOf(who).samePerson(WhoOf(r.By)):
		return refuse(CodeDenied, "you cannot approve your own request, in any role")
	case r == nil || who != r.By && !as.MayDecide(r, who, shown) && (c.Passkey == nil || len(as.EligiblePasskeys(r, who)) == 0):
		return refuse(CodeDenied, "there is no such request, or you are not among its approvers with this credential; see conclave request list")
	case r.Ended != "":
		return refuse(CodeConflict, "request %s is closed: it was %s", r.ID(), r.Ended)
	case !r.Open(x.state.now):
		return refuse(CodeConflict, "request %s expired at %s: repeat the command to open a new one", r.ID(), r.ExpiresAt())
	case who == r.By:
		r.end(x, RequestWithdrawn, c.Reason)
		return nil
	case c.Passkey != nil:
		return c.decideWithPasskey(x, r)
	case sha256.Sum256(c.Signature.Key) != shown.Key || !c.Signature.Verifies(r.message(c.Approve)):
		return refuse(CodeDenied, "your signature is missing or does not cover this decision on request %s", r.ID())
	}
	told := Event{Subject: r.subject(), SubjectID: r.ID(), To: "approved", Reason: c.Reason, Detail: fmt.Sprintf("key=%x signature=%x", c.Signature.Key, c.Signature.Value)}
	if !c.Approve {
		told.To = RequestRejected
		x.emit(told)
		r.end(x, RequestRejected, c.Reason)
		return nil
	}
	if slices.ContainsFunc(r.Consents, func(have Consent) bool { return have.By == who && have.Serial == shown.Serial }) {
		return refuse(CodeExists, "you have already approved request %s, and your approval counts only once", r.ID())
	}
	next := *r
	next.Consents = slices.DeleteFunc(slices.Clone(r.Consents), func(have Consent) bool { return have.By == who }) // he has renewed his certificate
	if len(next.Consents) >= maxConsents {
		return refuse(CodeLimit, "request %s has %d approvals, which is the limit", r.ID(), maxConsents)
	}
	next.Consents = append(next.Consents, Consent{By: who, Serial: shown.Serial, Signature: c.Signature, At: x.state.now})
	x.state.changeRequests.Set(r.ID(), &next)
	x.emit(told)
	return nil
}

// UseKey spends an approval for one use of a key whose class demands that. The guard has it committed before the HSM is called.
type UseKey struct {
	Name      KeyName `cbor:"1,keyasint,omitempty"`
	Operation Action  `cbor:"2,keyasint,omitempty"`
	Version   Version `cbor:"3,keyasint,omitempty"` // 0 where the input says which
	// SHA256 is of the input, or Digest is the input itself. A plaintext has neither, because its hash would give a short secret away.
	SHA256  []byte  `cbor:"4,keyasint,omitempty"`
	Digest  []byte  `cbor:"5,keyasint,omitempty"`
	Bytes   uint64  `cbor:"6,keyasint,omitempty"`
	Scheme  string  `cbor:"7,keyasint,omitempty"`
	Context []Label `cbor:"8,keyasint,omitempty"` // sorted
	Reason  string  `cbor:"9,keyasint,omitempty"`
	// ToVersion is where a rewrap leads. Whoever knows that version reads the plaintext.
	ToVersion Version `cbor:"10,keyasint,omitempty"`
}

func (c UseKey) key() KeyName       { return c.Name }
func (c UseKey) requested() Command { return c }

// basis: the request only names the template, and that says what the certificate permits. The issuer's address and chain go into it, too.
func (c UseKey) basis(s *State) any {
	is := s.Issuers().Of(c.Name)
	chain, _ := is.Chain(c.Version)
	return []any{is.URL, chain, slices.DeleteFunc(slices.Clone(is.Templates), func(t Template) bool { return !slices.Contains(c.Context, Label{TemplateContext, t.Name}) })}
}

func (c UseKey) apply(x *execution) error {
	k, err := x.findKey(c.Name)
	if err != nil {
		return err
	}
	if c.Operation.Deed().Approval != ApprovalUse {
		return invalid("%q is not an operation that needs approval", clip(string(c.Operation)))
	}
	if err := x.demand(k.Class, c.Operation); err != nil {
		return err
	}
	x.emit(Event{Subject: keySubject(k.Name), SubjectID: string(k.ID), Version: c.Version, Detail: "action=" + string(c.Operation)})
	return nil
}

// What approvers see of commands that a node completes: without what it makes anew each time.

func (c CreateKey) requested() Command {
	c.ID, c.Material = "", Material{Exportable: c.Material.Exportable}
	c.Wallet = c.Wallet.requested()
	return c
}

func (c ImportKey) requested() Command {
	key := c.Key.requested().(CreateKey)
	key.Material.PublicKey = materialHash(c.Key.Material.PublicKey, c.Key.Material.Blob)
	return ImportKey{Key: key}
}

func (c ImportVersion) requested() Command {
	c.Next.Material = Material{PublicKey: materialHash(c.Next.Material.PublicKey, c.Next.Material.Blob)}
	return ImportVersion{Next: c.Next}
}

func (c ImportPublicKey) requested() Command { c.Key.ID = ""; return c }
func (c RotateKey) requested() Command       { c.Material = Material{}; return c }
func (c ExportKey) requested() Command       { return c }
func (c RecordException) requested() Command { c.Node = ""; return c }
func (c CreateJoinToken) requested() Command {
	return CreateJoinToken{Node: c.Node, Witness: c.Witness}
}
func (c StartRoster) requested() Command { return StartRoster{Roster: c.Roster} }
func (c CreateToken) requested() Command {
	return CreateToken{Record: c.Record.requested().(RecordCertificate), Terms: c.Terms}
}

// requested has the certificate's life in the place of its end.
func (c RecordCertificate) requested() Command {
	life := Credential{NotAfter: c.Certificate.NotAfter - c.Certificate.NotBefore}
	if c.LongLife != 0 { // which says the same; approvers would read so large a NotAfter as a date
		life = Credential{}
	}
	return RecordCertificate{
		Certificate: Certificate{Credential: life, Role: c.Certificate.Role, Name: c.Certificate.Name},
		Returning:   c.Returning, LongLife: c.LongLife,
	}
}
