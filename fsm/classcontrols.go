package fsm

import (
	"fmt"
	"iter"
	"reflect"
	"slices"
	"strings"
	"time"
)

// Control is a row of the table of a class's controls.
type Control struct {
	Name    string // in events, the API and policy files; it is the name of the field of Class, in snake case
	effects ControlEffect
	lowered lowering
	due     DueKind // the scheduled step that previews attribute to the control; 0: none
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
	// EndsDecryption means that versions stop processing their data sooner.
	EndsDecryption
	// DestroysVersions means that versions are destroyed sooner, or can be.
	DestroysVersions

	harmless ControlEffect = 0
)

// lowering says what is needed to lower a control if the cluster has no approval rule for lowering.
type lowering uint8

const (
	// withApproval is for controls that guard against a single administrator.
	withApproval lowering = iota
	// withReason is for controls in which a mistake stops keys, such as a budget of ten uses a year. They need a quick
	// way back.
	withReason
)

// controls is the only list of a class's controls. The rows have no field names, so the compiler demands every column. Events name
// controls in this order, and Apply reads the columns, so a released row must keep its position and its meaning.
var controls = [...]Control{ // name, effects, what lowering takes, scheduled step, type and order of its values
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
		scaleOf(func(c Class) uint64 { return c.RotateUses }, longer)},
	{"certificate_life", StopsCallers, withReason, 0,
		periodScale("certificate lifetime", Class.LongestCertificate, periodAbove)},
	{"budget", StopsCallers, withReason, 0,
		scaleOf(func(c Class) Budget { return c.Budget }, Budget.lower)},
	{"min_destroy_wait", harmless, withApproval, 0,
		periodScale(ownBounds, func(c Class) time.Duration { return c.MinDestroyWait }, periodBelow)},
	{"protect_in_use", harmless, withApproval, 0,
		periodScale("protection of versions in use", func(c Class) time.Duration { return c.ProtectInUse }, periodBelow)},
	{"data_lifetime", DestroysVersions, withApproval, 0,
		lifetimeScale("data lifetime", func(c Class) time.Duration { return c.DataLifetime })},
	{"auto_destroy", DeactivatesVersions | DestroysVersions, withApproval, DueRetire,
		lifetimeScale("time before an automatic destruction", func(c Class) time.Duration { return c.AutoDestroy })},
	{"publish_before", RotatesKeys, withReason, DueWithdraw,
		periodScale("time of publication", func(c Class) time.Duration { return c.PublishBefore }, periodBelow)},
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
		periodScale(ownBounds, func(c Class) time.Duration { return c.DecryptWithoutQuorum }, periodAbove)},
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

// Level is the feature level that introduced the control, as its field declares it.
func (c Control) Level() uint32 { return max(fieldLevel(c.field()), oldestLevel) }

// AddedLater reports whether the oldest feature level lacks the control, so that some releases do not know it.
func (c Control) AddedLater() bool { return c.Level() > oldestLevel }

// field returns the field of Class that stores the control, or the zero value for an unknown control.
func (c Control) field() reflect.StructField {
	want := strings.ReplaceAll(c.Name, "_", "")
	f, _ := reflect.TypeFor[Class]().FieldByNameFunc(func(name string) bool { return strings.EqualFold(name, want) })
	return f
}

// ReasonSufficesToLower reports whether a reason is enough to lower a control, where the cluster has no rule for lowering.
func ReasonSufficesToLower(control string) bool { return ControlNamed(control).lowered == withReason }

// controlName names the control that makes this kind of step due; empty if none does.
func (k DueKind) controlName() string {
	for c := range Controls() {
		if k != 0 && c.due == k {
			return c.Name
		}
	}
	return ""
}

// scale describes the type of a control's values, and their order. The order is part of a class's meaning, because a class can be
// raised freely but not lowered freely. If two values cannot be compared, such as different groups of people, each counts as lower
// than the other.
type scale struct {
	value func(Class) string // formats the value for events
	lower func(is, was Class) bool

	period   func(Class) time.Duration // nil for other types
	noun     string                    // names a period that is outside MinPeriod and MaxPeriod in the refusal
	lifetime bool                      // see lifetimeScale
}

// ownBounds is passed as the noun of a period to which MinPeriod and MaxPeriod do not apply.
const ownBounds = ""

// isTightened reports whether a change of class brings about the control's effects.
func (s scale) isTightened(is, was Class) bool {
	if s.lifetime {
		return longer(s.period(was), s.period(is))
	}
	return s.lower(was, is)
}

func scaleOf[T comparable](of func(Class) T, lower func(is, was T) bool) scale {
	return scale{
		value: func(c Class) string { return fmt.Sprint(of(c)) },
		lower: func(is, was Class) bool { return lower(of(is), of(was)) },
	}
}

// requirementScale returns the scale of a boolean control that is lower when it is off.
func requirementScale(of func(Class) bool) scale {
	return scaleOf(of, func(is, was bool) bool { return was && !is })
}

// permissionScale returns the scale of a boolean control that is lower when it is on.
func permissionScale(of func(Class) bool) scale {
	return scaleOf(of, func(is, was bool) bool { return is && !was })
}

func modeScale[M ~string](of func(Class) M, rank func(M) int) scale {
	return scaleOf(of, func(is, was M) bool { return rank(is) < rank(was) })
}

func periodScale(noun string, of func(Class) time.Duration, lower func(is, was time.Duration) bool) scale {
	s := scaleOf(of, lower)
	s.period = of
	s.noun = noun
	return s
}

// lifetimeScale returns the scale of a period that keeps keys safer the longer it is. No value counts as lower. Instead, setting or
// shortening the period needs the rights for its effects: see Class.hastens.
func lifetimeScale(noun string, of func(Class) time.Duration) scale {
	s := periodScale(noun, of, func(_, _ time.Duration) bool { return false })
	s.lifetime = true
	return s
}

// periodBelow and periodAbove order periods in which zero is the shortest. Where zero means "for ever", use longer.
func periodBelow(is, was time.Duration) bool { return is < was }
func periodAbove(is, was time.Duration) bool { return is > was }
