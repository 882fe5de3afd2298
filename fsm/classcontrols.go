package fsm

import (
	"fmt"
	"iter"
	"reflect"
	"slices"
	"strings"
	"time"
)

// Control describes one security setting of a key class, such as its rotation period. The table named controls lists them all.
type Control struct {
	// Name identifies the control in events, the API and policy files. It is the name of the corresponding field of Class, in snake case.
	Name    string
	effects ControlEffect
	lowered lowering
	// due is the kind of scheduled step, such as a rotation, that this control causes, or 0 if it causes none. A preview uses it to name
	// the control that is responsible for a step.
	due DueKind
	scale
}

// ControlEffect is a set of things that tightening a control can do to keys and their callers.
type ControlEffect uint8

const (
	// StopsCallers means that a request which succeeds today may be refused.
	StopsCallers ControlEffect = 1 << iota
	// RotatesKeys means that keys get their next version sooner.
	RotatesKeys
	// DeactivatesVersions means that versions are deactivated sooner.
	DeactivatesVersions
	// EndsDecryption means that key versions stop decrypting or otherwise processing existing data sooner.
	EndsDecryption
	// DestroysVersions means that versions are destroyed sooner, or can be.
	DestroysVersions

	harmless ControlEffect = 0
)

// lowering says what an administrator needs in order to weaken ("lower") a control: an approval, or only a stated reason. It applies only
// if the cluster has no approval rule of its own for lowering controls.
type lowering uint8

const (
	// withApproval means that weakening the control needs approval. It is for controls that protect against an administrator who acts
	// alone.
	withApproval lowering = iota
	// withReason means that a stated reason is enough to weaken the control. It is for controls where a mistake makes keys unusable, such
	// as a budget of ten uses a year. Such a mistake must be quick to undo.
	withReason
)

// controls lists all controls of a key class, and is the only such list. The rows are written without field names, so that the compiler
// rejects a row with a missing column. Once a row has been released, its position and meaning must not change: events list controls in this
// order, and the results of Apply depend on the columns.
// Each row gives the control's name, the effects of tightening it, what is needed to lower it, the scheduled step that it causes, and how
// its values are formatted and compared.
var controls = [...]Control{
	{"hardware_only", StopsCallers, withApproval, 0,
		requirementScale(func(c Class) bool { return c.HardwareOnly })},
	{"algorithms", StopsCallers, withApproval, 0, scale{
		value: func(c Class) string { return strings.Join(c.Algorithms, ",") },
		lower: func(is, was Class) bool { return !within(is.Algorithms, was.Algorithms) },
	}},
	{"export", StopsCallers, withApproval, 0,
		permissionScale(func(c Class) bool { return c.Export })},
	{"originator_period", StopsCallers | DeactivatesVersions, withReason, DueDeactivate,
		periodScale("originator period", func(c Class) time.Duration { return c.OriginatorPeriod }, longer)},
	{"recipient_period", StopsCallers | DeactivatesVersions | EndsDecryption, withReason, DueProcessingEnd,
		periodScale("recipient period", func(c Class) time.Duration { return c.RecipientPeriod }, longer)},
	{"rotate_every", RotatesKeys, withReason, DueRotate,
		periodScale("rotation period", func(c Class) time.Duration { return c.RotateEvery }, longer)},
	{"rotate_uses", RotatesKeys, withReason, DueUses,
		newScale(func(c Class) uint64 { return c.RotateUses }, longer)},
	{"certificate_life", StopsCallers, withReason, 0,
		periodScale("certificate lifetime", Class.LongestCertificate, isPeriodLonger)},
	{"budget", StopsCallers, withReason, 0,
		newScale(func(c Class) Budget { return c.Budget }, Budget.lower)},
	{"min_destroy_wait", harmless, withApproval, 0,
		periodScale(ownBounds, func(c Class) time.Duration { return c.MinDestroyWait }, isPeriodShorter)},
	{"protect_in_use", harmless, withApproval, 0,
		periodScale("protection of versions in use", func(c Class) time.Duration { return c.ProtectInUse }, isPeriodShorter)},
	{"data_lifetime", DestroysVersions, withApproval, 0,
		lifetimeScale("data lifetime", func(c Class) time.Duration { return c.DataLifetime })},
	{"auto_destroy", DeactivatesVersions | DestroysVersions, withApproval, DueRetire,
		lifetimeScale("time before an automatic destruction", func(c Class) time.Duration { return c.AutoDestroy })},
	{"publish_before", RotatesKeys, withReason, DueWithdraw,
		periodScale("time of publication", func(c Class) time.Duration { return c.PublishBefore }, isPeriodShorter)},
	{"approvals", StopsCallers, withApproval, 0, scale{
		value: func(c Class) string { return approvalsText(c.Approvals) },
		lower: lowerApprovals,
	}},
	{"mfa", StopsCallers, withApproval, 0,
		requirementScale(func(c Class) bool { return c.MFA })},
	{"lease", StopsCallers, withApproval, 0,
		modeScale(func(c Class) LeaseMode { return c.Lease }, leaseRank)},
	{"usage_log", StopsCallers, withApproval, 0,
		modeScale(func(c Class) UsageLog { return c.UsageLog }, usageRank)},
	{"exact", StopsCallers, withApproval, 0,
		requirementScale(func(c Class) bool { return c.Exact })},
	{"decrypt_while_suspended", StopsCallers, withApproval, 0,
		permissionScale(func(c Class) bool { return c.DecryptWhileSuspended })},
	{"decrypt_without_quorum", StopsCallers, withApproval, 0,
		periodScale(ownBounds, func(c Class) time.Duration { return c.DecryptWithoutQuorum }, isPeriodLonger)},
	{"decrypt_without_quorum_for", StopsCallers, withApproval, 0, scale{
		value: func(c Class) string { return joined(c.DecryptWithoutQuorumFor) },
		lower: func(is, was Class) bool { return len(is.newlyNamed(was)) > 0 },
	}},
}

// Controls lists the controls of a class, in the order in which events name them.
func Controls() iter.Seq[Control] { return slices.Values(controls[:]) }

// ControlNamed returns the control with the given name. A newer node may name a control that this release lacks. Such a control is
// assumed to stop callers, and to need approval for lowering.
func ControlNamed(name string) Control {
	for c := range Controls() {
		if c.Name == name {
			return c
		}
	}
	return Control{Name: name, effects: StopsCallers, lowered: withApproval}
}

// HasAny reports whether the control has at least one of the effects.
func (c Control) HasAny(effects ControlEffect) bool { return c.effects&effects != 0 }

// IsPeriod reports whether the control's value is a duration.
func (c Control) IsPeriod() bool { return c.period != nil }

// Level returns the feature level that introduced the control. The level is read from the tag of the control's field in Class.
func (c Control) Level() uint32 { return max(fieldLevel(c.field()), oldestLevel) }

// field returns the field of Class that stores the control, or the zero value for an unknown control.
func (c Control) field() reflect.StructField {
	want := strings.ReplaceAll(c.Name, "_", "")
	f, _ := reflect.TypeFor[Class]().FieldByNameFunc(func(name string) bool { return strings.EqualFold(name, want) })
	return f
}

// ReasonSufficesToLower reports whether the named control may be weakened with only a stated reason, without approval. The result applies
// only if the cluster has no approval rule for lowering controls.
func ReasonSufficesToLower(control string) bool { return ControlNamed(control).lowered == withReason }

// controlName returns the name of the class control that causes scheduled steps of this kind, or "" if no control does.
func (k DueKind) controlName() string {
	for c := range Controls() {
		if k != 0 && c.due == k {
			return c.Name
		}
	}
	return ""
}

// scale says how to format a control's values, and which of two values is lower, meaning less strict. The order matters because a control
// may be raised freely, while lowering it needs an approval or a reason. If two values cannot be compared, such as two different groups of
// people, each counts as lower than the other.
type scale struct {
	value func(Class) string // formats the value for events
	lower func(is, was Class) bool

	// period returns the control's value if that value is a duration. It is nil for controls of other types.
	period func(Class) time.Duration
	// noun is what the error message calls this period when its value is not between MinPeriod and MaxPeriod.
	noun string
	// lifetime is true if a shorter period makes key versions eligible for destruction sooner; see lifetimeScale.
	lifetime bool
}

// ownBounds marks a period that has its own limits, and is not checked against MinPeriod and MaxPeriod. It is passed to periodScale in
// place of the noun.
const ownBounds = ""

// isTightened reports whether changing a class from was to is tightens this control, and so causes the control's effects. A lifetime is
// tightened when it is set or shortened.
func (s scale) isTightened(is, was Class) bool {
	if s.lifetime {
		return longer(s.period(was), s.period(is))
	}
	return s.lower(was, is)
}

func newScale[T comparable](of func(Class) T, lower func(is, was T) bool) scale {
	return scale{
		value: func(c Class) string { return fmt.Sprint(of(c)) },
		lower: func(is, was Class) bool { return lower(of(is), of(was)) },
	}
}

// requirementScale returns the scale of a boolean control that is lower when it is off.
func requirementScale(of func(Class) bool) scale {
	return newScale(of, func(is, was bool) bool { return was && !is })
}

// permissionScale returns the scale of a boolean control that is lower when it is on.
func permissionScale(of func(Class) bool) scale {
	return newScale(of, func(is, was bool) bool { return is && !was })
}

func modeScale[M ~string](of func(Class) M, rank func(M) int) scale {
	return newScale(of, func(is, was M) bool { return rank(is) < rank(was) })
}

func periodScale(noun string, of func(Class) time.Duration, lower func(is, was time.Duration) bool) scale {
	s := newScale(of, lower)
	s.period = of
	s.noun = noun
	return s
}

// lifetimeScale returns the scale for a period after which key versions may be destroyed. A longer period is safer for the keys, so no
// change of the period counts as lowering the control. Instead, a caller who sets or shortens the period needs the rights for the actions
// that then happen sooner; see Class.hastens.
func lifetimeScale(noun string, of func(Class) time.Duration) scale {
	s := periodScale(noun, of, func(_, _ time.Duration) bool { return false })
	s.lifetime = true
	return s
}

// isPeriodShorter and isPeriodLonger compare two periods for a control in which zero means no time at all. If zero means "forever", use the
// function longer instead.
func isPeriodShorter(is, was time.Duration) bool { return is < was }
func isPeriodLonger(is, was time.Duration) bool  { return is > was }
