package fsm

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/conclave-vault/conclave/internal/suggest"
)

// Permission is the verdict on one use.
type Permission struct {
	Allowed bool
	Warning string // the use is allowed, but whoever relies on it must hear this
	// Approval: only when an approval was spent for it (UseKey).
	Approval bool
	// Exception: only who has the right to it may, and only when the lifecycle log has it (RecordException).
	Exception bool
	Code      Code   // of a refusal: CodeState, CodeUnsupported or CodeInvalid
	Message   string // of a refusal: why, and what to do
}

// Permit decides whether op may be done with version v of key k, for the given reason. It is evaluated before and after every
// use. It knows nothing of leases, roles or which version is primary. Allowing an ordinary use allocates nothing.
func (s *State) Permit(op Action, k *Key, v KeyVersion, reason string) Permission {
	a := newAttempt(op, s.Classes().Record(k.Class), k, &v, reason)
	if op == OpDerive && !s.NeedsActiveVersion(op) {
		a.use = processes
		a.note(agreementStopped, v.AgreementStopped && v.State == StateDeactivated)
	}
	a.lockdown = s.cluster.Lockdown(k)
	a.note(belowStrictKinds, s.FeatureLevel() < strictKindLevel)
	a.note(notOfKind, a.is(belowStrictKinds) && a.deed.Has(Level3)) // no kind had such a use at the earlier levels
	a.note(duplicateCompromised, v.StolenTwin(s))
	a.note(lockedDown, a.lockdown != nil)
	if s.cluster.Hold.Holds(k) {
		a.heldSince = s.cluster.Hold.Since
		a.note(held, true)
		a.note(heldByName, k.heldByName())
	}
	return a.decide()
}

// stops lists everything that can stop a use, in order. A rule runs if its condition holds. It gets the permission so far and
// returns it, perhaps with a warning, or refuses. The first refusal is the answer, so what is permanent comes before what an
// administrator can lift.
var stops = [...]struct {
	when condition
	rule func(attempt, Permission) Permission
}{
	{keyDestroyed, attempt.ifDestroyed},
	{notOfKind, attempt.ifNotOfKind},
	{destroyedByClient, attempt.ifDestroyedByClient},
	{unproved, attempt.ifUnproved},
	{always, attempt.ifInvalid},
	{signaturesRefused, attempt.ifSignaturesRefused},
	{agreementStopped, attempt.ifAgreementStopped},
	{paused, attempt.ifPaused},
	{always, attempt.byState},
	{publicOnly, attempt.ifPartnerKeyStopped},
	{waitsInSuspendedKey, attempt.ifKeySuspended},
	{neverExportable, attempt.ifNeverExportable},
	{duplicateCompromised, attempt.ifDuplicateCompromised},
	{lockedDown, attempt.ifLockedDown},
	{held, attempt.ifHeld},
}

// condition is a set of facts about a version, its key and the cluster.
type condition uint32

const (
	always               condition = 1 << iota
	keyDestroyed                   // every version is destroyed
	publicOnly                     // the private key is somebody else's
	notOfKind                      // the row of the key's kind does not list the use
	belowStrictKinds               // see strictKindLevel
	isObject                       // a KMIP client manages the key
	destroyedByClient              // see DestroyObject
	hiddenByOfficer                // destroyedByClient holds because of DestroyObject.Hide
	signaturesRefused              // the use is a verification, and KeyVersion.SignaturesRefused is set
	paused                         // the version is deactivated, and suspended with its key
	waitsInSuspendedKey            // the version is pre-active, and the primary one is suspended
	neverExportable                // see Key.NeverExportable
	duplicateCompromised           // the same material is compromised under another name
	lockedDown                     // a lockdown chooses the key
	held                           // the key is held after a restore
	heldByName                     // it is held because a restriction could not be replayed
	agreementStopped               // the use is a key agreement, and KeyVersion.AgreementStopped applies
	unproved                       // see KeyVersion.Unproved
)

// attempt is one use, with all that the rules need to know of it. It is passed by value and points neither to the key nor to
// the version: a pointer that is passed to a function of a table escapes, and the caller's key would move to the heap.
type attempt struct {
	op     Action
	deed   *Deed
	use    usage // that of the deed, except for a key agreement: see State.NeedsActiveVersion
	reason string

	facts             condition
	state             KeyState
	proof             Proof
	exportable        bool
	processingEndedAt Time // zero: the recipient period has not ended
	name              KeyName
	kind              *KeyKind
	class             *Class    // nil: it is not known
	lockdown          *Lockdown // if lockedDown
	heldSince         Time      // if held
}

// newAttempt collects what the key and its class say. Permit adds what the rest of the state says.
func newAttempt(op Action, class *Class, k *Key, v *KeyVersion, reason string) attempt {
	a := attempt{
		op: op, deed: op.Deed(), reason: reason,
		facts: always, state: v.State, proof: v.Proof, exportable: v.Exportable, name: k.Name, kind: k.Kind(), class: class,
	}
	a.use = a.deed.use
	if v.Dates != nil {
		a.processingEndedAt = v.Dates.ProcessingEndedAt
	}
	a.note(keyDestroyed, k.Destroyed())
	a.note(unproved, v.Unproved())
	a.note(publicOnly, k.PublicOnly)
	a.note(notOfKind, !slices.Contains(a.kind.Uses, op))
	a.note(isObject, k.Object != nil)
	a.note(destroyedByClient, k.Object != nil && !k.Object.DestroyedAt.IsZero())
	a.note(hiddenByOfficer, k.Object != nil && k.Object.Hidden)
	a.note(signaturesRefused, v.SignaturesRefused && (op == OpVerify || op == OpVerifyMAC))
	a.note(paused, v.status().paused())
	a.note(waitsInSuspendedKey, v.State == StatePreActive && k.suspension().Index != 0)
	a.note(neverExportable, k.NeverExportable)
	if v.State == StatePreActive && op == OpSignStatus && v.isPendingSuccessor() && k.Issues == IssuesX509 && !k.stopped() {
		a.state = StateActive // verifiers need its CRL before its first certificate
	}
	return a
}

func (a *attempt) note(c condition, holds bool) {
	if holds {
		a.facts |= c
	}
}

func (a *attempt) is(c condition) bool { return a.facts&c != 0 }

func (a *attempt) decide() Permission {
	p := allowUse()
	for i := range stops {
		if stop := &stops[i]; a.is(stop.when) {
			if p = stop.rule(*a, p); !p.Allowed {
				break
			}
		}
	}
	return p
}

func (a attempt) ifDestroyed(Permission) Permission {
	return denyUse(CodeState, "the key is %s, and not even its public key remains: %s is not possible; %s",
		a.state, a.op.Verb(), a.remedy(a.state))
}

func (a attempt) ifUnproved(Permission) Permission {
	return denyUse(CodeState, "%s", a.proof.WhyUnusable())
}

func (a attempt) ifInvalid(p Permission) Permission {
	switch {
	case a.class == nil:
		return denyUse(CodeInvalid, "the key's class is not known")
	case ValidReason(a.reason) != nil:
		return denyUse(CodeInvalid, "the reason must be at most %d bytes of UTF-8 without control characters", MaxReason)
	}
	return p
}

func (a attempt) ifSignaturesRefused(Permission) Permission {
	return denyUse(CodeState, "the key version is compromised, and its signatures and MACs are refused: have the message signed again")
}

func (a attempt) ifAgreementStopped(Permission) Permission {
	return denyUse(CodeState, "the key version was deactivated below feature level %d, which ended its key agreements; "+
		"to let it open its data again, run: %s", agreementLevel, suggest.Command("conclave key reopen %s --reason WHY", a.name))
}

// ifPaused demands that the use is also allowed for a suspended version. New protection and verification go by the state alone.
func (a attempt) ifPaused(p Permission) Permission {
	if a.use == protects || a.use == verifies {
		return p
	}
	if suspended := a.inState(StateSuspended); !suspended.Allowed {
		return suspended
	}
	return p
}

// byState asks for approvals only where the state allows the use: otherwise no number of approvals helps.
func (a attempt) byState(Permission) Permission {
	p := a.inState(a.state)
	// A wallet's command asks for the class's approvals itself, over the decoded transfer.
	p.Approval = p.Allowed && !a.kind.Marks.Wallet && a.deed.Approval == ApprovalUse && a.class.Approval(ApprovalUse).Quorum > 0
	return p
}

func (a attempt) ifPartnerKeyStopped(p Permission) Permission {
	state := a.state
	if a.is(paused) {
		state = StateSuspended
	}
	if !a.onlyVerifies() || state == StateActive || state == StateDeactivated {
		return p
	}
	return denyUse(CodeState, "the key version is %s, so its signatures are not accepted: "+
		"to check an old signature, give a reason, which is logged (--reason)", state)
}

func (a attempt) ifKeySuspended(p Permission) Permission {
	if a.op == OpExport {
		return denyUse(CodeState, "the key is suspended: its material cannot be exported; %s", a.remedy(StateSuspended))
	}
	return p
}

func (a attempt) ifNeverExportable(p Permission) Permission {
	if a.op == OpExport {
		return denyUse(CodeState, "export of the key is permanently forbidden")
	}
	return p
}

// ifDuplicateCompromised still opens old data, because whoever reported the compromise may have no right to this key.
func (a attempt) ifDuplicateCompromised(p Permission) Permission {
	const why = "the same key is recorded as compromised under another name"
	if a.use == protects || a.use == exports || a.onlyVerifies() {
		return denyUse(CodeState, "%s, so it cannot be used to %s; report this key too: %s", why, a.op.Verb(),
			suggest.Command("conclave incident %s", a.name))
	}
	p.Warning = why + ": do not rely on anything it has produced since"
	return p
}

// ifLockedDown leaves what the class allows for a suspended key.
func (a attempt) ifLockedDown(p Permission) Permission {
	suspended := a.inState(StateSuspended)
	if !suspended.Allowed || a.onlyVerifies() {
		return denyUse(CodeState, "the key is suspended by a lockdown (%s); lifting it needs approval: %s",
			clip(a.lockdown.Reason), suggest.Command("conclave lockdown lift %s --reason WHY", a.lockdown.Flag()))
	}
	p.Warning = cmp.Or(p.Warning, suspended.Warning)
	return p
}

// ifHeld allows nothing but the verification of old signatures.
func (a attempt) ifHeld(p Permission) Permission {
	switch {
	case a.use == verifies && !a.onlyVerifies():
		p.Warning = "the key is held since a new epoch began: it may have been revoked in the previous epoch"
		return p
	case a.is(heldByName):
		return denyUse(CodeState, "the key is held since a new epoch began: an earlier restriction could not be replayed; an "+
			"administrator must look it up (conclave log list --action key.hold), repeat it, and release the key: %s",
			suggest.Command("conclave key release %s", a.name))
	}
	return denyUse(CodeState, "the key is held since a new epoch began at %s: the cluster lost its latest entries, and one "+
		"of them may have revoked the key; an administrator who can rule that out can release it: %s (or --class, --label)",
		stamp(a.heldSince), suggest.Command("conclave key release %s", a.name))
}

// onlyVerifies reports whether this is a verification with a partner's key. Such a key has no other use here, so a warning in
// place of a refusal would stop nothing. A caller who gives a reason is treated as with any other key: see State.Distrust.
func (a *attempt) onlyVerifies() bool {
	return a.is(publicOnly) && a.op == OpVerify && strings.TrimSpace(a.reason) == ""
}

// inState is NIST SP 800-57 Part 1 Rev. 5 §7: it decides the use as if the version were in the given state.
func (a *attempt) inState(state KeyState) Permission {
	switch a.use {
	case protects:
		return a.permitProtection(state)
	case processes:
		return a.permitProcessing(state)
	case verifies:
		return permitVerify(state)
	case exports:
		return a.permitExport(state)
	case rewraps:
		return a.permitRewrap(state)
	case rescues:
		return a.permitRescue(state)
	default:
		return denyUse(CodeInvalid, "%q is not a key operation", clip(string(a.op)))
	}
}

func allowUse() Permission { return Permission{Allowed: true} }

func warnUse(state KeyState) Permission {
	return Permission{Allowed: true, Warning: fmt.Sprintf("the key version is %s: do not rely on anything it has produced since", state)}
}

func denyUse(code Code, format string, args ...any) Permission {
	return Permission{Code: code, Message: fmt.Sprintf(format, args...)}
}

// permitProtection: new protection is made with active keys only.
func (a *attempt) permitProtection(state KeyState) Permission {
	if state == StateActive {
		return allowUse()
	}
	return denyUse(CodeState, "the key version is %s: %s needs an active one; %s", state, a.op.Verb(), a.remedy(state))
}

// permitProcessing: data that was protected while the key was good may be processed longer.
func (a *attempt) permitProcessing(state KeyState) Permission {
	switch state {
	case StateDeactivated:
		if !a.processingEndedAt.IsZero() {
			why := "deactivated, and the recipient period of its class ended at " + stamp(a.processingEndedAt)
			why += " (if its class now allows more time, see conclave key reopen)"
			return permitException(a.op, why, "", a.reason)
		}
		return allowUse()
	case StateActive:
		return allowUse()
	case StateSuspended:
		return a.permitSuspended()
	case StateCompromised:
		return permitException(a.op, state.String(), warnUse(state).Warning, a.reason)
	default:
		return denyUse(CodeState, "the key version is %s: %s is not possible; %s", state, a.op.Verb(), a.remedy(state))
	}
}

// permitException: what was protected is never lost because somebody reported a theft or a period is over. It takes the right key.exception, a reason,
// and the approval that the class or the cluster demands.
func permitException(op Action, why, warning, reason string) Permission {
	if strings.TrimSpace(reason) == "" {
		return denyUse(CodeState, "the key version is %s: %s needs the permission key.exception and a reason, which is logged (--reason)",
			why, op.Verb())
	}
	return Permission{Allowed: true, Exception: true, Warning: warning}
}

// permitExport: what may be used in earnest, or could be, may leave, where class and birth permit it. What is in doubt stays where it is.
func (a *attempt) permitExport(state KeyState) Permission {
	switch state {
	case StatePreActive, StateActive, StateDeactivated:
	default:
		return denyUse(CodeState, "the key version is %s: its material cannot be exported; %s", state, a.remedy(state))
	}
	if !a.class.Export {
		return denyUse(CodeState, "class %s does not allow exports", a.class.Name)
	}
	if !a.exportable {
		return denyUse(CodeState, "the key version was created without --exportable and can never be exported: create another key (key create --exportable)")
	}
	return allowUse()
}

// permitRewrap: everything that protects still moves to the primary version. Past the recipient period, and of a compromised version, that is an exception like
// a decryption, because who may rewrap may decrypt the result.
func (a *attempt) permitRewrap(state KeyState) Permission {
	switch state {
	case StateActive, StateDeactivated, StateCompromised:
		return a.permitProcessing(state)
	default:
		return denyUse(CodeState, "the key version is %s: %s is not possible; %s", state, a.op.Verb(), a.remedy(state))
	}
}

// permitSuspended: whether the suspicion proves true is open, so only a class that accepts the risk goes on, and says why.
func (a *attempt) permitSuspended() Permission {
	switch {
	case !a.class.DecryptWhileSuspended:
		return denyUse(CodeState, "the key version is suspended and class %s does not permit %s until it is resumed; %s",
			a.class.Name, a.op.Verb(), a.remedy(StateSuspended))
	case strings.TrimSpace(a.reason) == "":
		return denyUse(CodeState, "the key version is suspended: class %s permits %s only with a reason", a.class.Name, a.op.Verb())
	default:
		return allowUse()
	}
}

// permitVerify: the public half harms nobody, so it serves as long as it is kept, and says what became of the private one.
func permitVerify(state KeyState) Permission {
	switch state {
	case StateActive, StateDeactivated:
		return allowUse()
	case StateSuspended, StateCompromised, StateDestroyScheduled, StateDestroying, StateDestroyed, StateDestroyedCompromised:
		return warnUse(state)
	default:
		return denyUse(CodeState, "the key version is %s: nothing can have been signed with it; %s", state, remedy(state))
	}
}

// remedy leaves out the advice to rotate a suspended object, because an object cannot be rotated.
func (a *attempt) remedy(state KeyState) string {
	if state == StateSuspended && a.is(isObject) {
		return "an officer can resume it (conclave key resume)"
	}
	return remedy(state)
}

// remedy says what to do about a state.
func remedy(state KeyState) string {
	switch state {
	case StatePreActive:
		return "wait for its activation, or activate it now (key activate)"
	case StateSuspended:
		return "resume it (key resume), or replace it with a new version (key rotate --suspended)"
	case StateDeactivated, StateCompromised:
		return "rotate the key (key rotate) and use the new version"
	case StateDestroyScheduled:
		return "cancel the destruction (key cancel-destroy) or create another key"
	default:
		return "create another key"
	}
}

// ExceptionWindow is how long one RecordException covers further uses of its kind in the node that it names. After a theft a million ciphertexts may have to be
// rewrapped: an entry for each would take days and bury the log. The usage log has each use, with the reason.
const ExceptionWindow = 10 * time.Minute

// RecordException logs an exceptional use before it happens: an administrator uses a version for an operation that its state forbids to others (Permission.Exception).
type RecordException struct {
	Name      KeyName `cbor:"1,keyasint,omitempty"`
	ID        KeyID   `cbor:"2,keyasint,omitempty"`
	Version   Version `cbor:"3,keyasint,omitempty"`
	Operation Action  `cbor:"4,keyasint,omitempty"`
	Reason    string  `cbor:"5,keyasint,omitempty"`
	Node      NodeID  `cbor:"6,keyasint,omitempty"` // that does it
	ToVersion Version `cbor:"7,keyasint,omitempty"` // as in UseKey
}

func (c RecordException) key() KeyName { return c.Name }

// concerns: else reporting a theft would be the way round a suspension.
func (c RecordException) concerns(_ *State, r *Resource) {
	if r.Key == nil {
		return
	}
	if v, _ := r.Key.Version(c.Version); v.Suspension != nil {
		r.Also = []Action{ActionResume}
	}
}

func (c RecordException) apply(x *execution) error {
	k, err := x.findKey(c.Name)
	if err != nil {
		return err
	}
	v, has := k.Version(c.Version)
	if k.ID != c.ID || !has {
		return refuse(CodeNotFound, "key %s has no version %d with the id %s", k.Name, c.Version, clip(string(c.ID)))
	}
	if _, member := x.state.Node(c.Node); !member {
		return refuse(CodeNotFound, "node %q is not a member", clip(string(c.Node)))
	}
	p := x.state.Permit(c.Operation, &k, v, c.Reason)
	switch {
	case !p.Allowed:
		return refuse(p.Code, "key %s version %d: %s", k.Name, v.Version, p.Message)
	case !p.Exception:
		return refuse(CodeConflict, "key %s version %d is %s, and %s needs no exception: try again", k.Name, v.Version, v.State, c.Operation.Verb())
	}
	if err := x.demandAll(k.Class, append(x.state.Concerned(c).Also, x.deed.Action)); err != nil {
		return err
	}
	x.result.KeyID, x.result.Version = k.ID, v.Version
	x.emit(Event{
		Subject: keySubject(k.Name), SubjectID: string(k.ID), Version: v.Version, From: v.State.String(), To: v.State.String(), Reason: c.Reason,
		Detail: "action=" + string(c.Operation) + " node=" + string(c.Node) + " until=" + stamp(x.state.now.Add(ExceptionWindow)),
	})
	return nil
}
