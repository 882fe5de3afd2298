package fsm

import (
	"fmt"
	"slices"
	"strings"
	"time"
)

// control is one control of a class: how it reads, and whether it is lower in another class.
type control struct {
	name  string
	value func(Class) string
	lower func(is, was Class) bool
}

// controls are all of them, in the order in which they are told. A class is raised freely and lowered only with approval, so the order
// of each control's values is part of what the class is. Where values cannot be compared (other groups of people), both count as lower.
var controls = []control{
	{"hardware_only", func(c Class) string { return fmt.Sprint(c.HardwareOnly) }, func(is, was Class) bool { return was.HardwareOnly && !is.HardwareOnly }},
	{"algorithms", func(c Class) string { return strings.Join(c.Algorithms, ",") }, func(is, was Class) bool { return !within(is.Algorithms, was.Algorithms) }},
	{"export", func(c Class) string { return fmt.Sprint(c.Export) }, func(is, was Class) bool { return is.Export && !was.Export }},
	{"originator_period", func(c Class) string { return c.OriginatorPeriod.String() }, func(is, was Class) bool { return longer(is.OriginatorPeriod, was.OriginatorPeriod) }},
	{"recipient_period", func(c Class) string { return c.RecipientPeriod.String() }, func(is, was Class) bool { return longer(is.RecipientPeriod, was.RecipientPeriod) }},
	{"rotate_every", func(c Class) string { return c.RotateEvery.String() }, func(is, was Class) bool { return longer(is.RotateEvery, was.RotateEvery) }},
	{"rotate_uses", func(c Class) string { return fmt.Sprint(c.RotateUses) }, func(is, was Class) bool { return longer(is.RotateUses, was.RotateUses) }},
	{"certificate_life", func(c Class) string { return c.LongestCertificate().String() }, func(is, was Class) bool { return is.LongestCertificate() > was.LongestCertificate() }},
	{"budget", func(c Class) string { return c.Budget.String() }, func(is, was Class) bool { return is.Budget.lower(was.Budget) }},
	{"min_destroy_wait", func(c Class) string { return c.MinDestroyWait.String() }, func(is, was Class) bool { return is.MinDestroyWait < was.MinDestroyWait }},
	{"protect_in_use", func(c Class) string { return c.ProtectInUse.String() },
		func(is, was Class) bool { return is.ProtectInUse < was.ProtectInUse }},
	{"data_lifetime", func(c Class) string { return c.DataLifetime.String() }, neverLower},
	{"auto_destroy", func(c Class) string { return c.AutoDestroy.String() }, neverLower},
	{"publish_before", func(c Class) string { return c.PublishBefore.String() },
		func(is, was Class) bool { return is.PublishBefore < was.PublishBefore }},
	{"approvals", func(c Class) string { return approvalsText(c.Approvals) }, lowerApprovals},
	{"mfa", func(c Class) string { return fmt.Sprint(c.MFA) }, func(is, was Class) bool { return was.MFA && !is.MFA }},
	{"lease", func(c Class) string { return string(c.Lease) }, func(is, was Class) bool { return leaseRank(is.Lease) < leaseRank(was.Lease) }},
	{"usage_log", func(c Class) string { return string(c.UsageLog) }, func(is, was Class) bool { return usageRank(is.UsageLog) < usageRank(was.UsageLog) }},
	{"exact", func(c Class) string { return fmt.Sprint(c.Exact) }, func(is, was Class) bool { return was.Exact && !is.Exact }},
	{"decrypt_while_suspended", func(c Class) string { return fmt.Sprint(c.DecryptWhileSuspended) }, func(is, was Class) bool { return is.DecryptWhileSuspended && !was.DecryptWhileSuspended }},
	{"decrypt_without_quorum", func(c Class) string { return c.DecryptWithoutQuorum.String() }, func(is, was Class) bool { return is.DecryptWithoutQuorum > was.DecryptWithoutQuorum }},
	{"decrypt_without_quorum_for", func(c Class) string { return joined(c.DecryptWithoutQuorumFor) }, func(is, was Class) bool { return len(is.newlyNamed(was)) > 0 }},
}

// neverLower is the order of a control that keeps keys safer the longer it is. Class.hastens says what shortening it needs.
func neverLower(_, _ Class) bool { return false }

// Lowered lists the controls that are lower in is than in was.
func Lowered(is, was Class) []string {
	return named(func(c control) bool { return c.lower(is, was) })
}

// Raised lists the controls that are other in is than in was, and not lower.
func Raised(is, was Class) []string {
	return named(func(c control) bool { return c.value(is) != c.value(was) && !c.lower(is, was) })
}

// narrows reports whether is forbids something that was allows. Of two values that cannot be compared each forbids what the other allows.
func narrows(is, was Class) bool { return len(Raised(is, was)) > 0 || len(Lowered(was, is)) > 0 }

func named(match func(control) bool) []string {
	var names []string
	for _, c := range controls {
		if match(c) {
			names = append(names, c.name)
		}
	}
	return names
}

// told is what the log keeps of a class: the controls that differ from another's.
func (c Class) told(other Class) string {
	var parts []string
	for _, k := range controls {
		if v := k.value(c); v != k.value(other) {
			parts = append(parts, k.name+"="+v)
		}
	}
	return strings.Join(parts, " ")
}

// Loosens reports whether a reason is enough to lower a control, where the cluster has no rule for lowering: a slip in one of these stops keys (a budget of ten uses
// a year, a rotation each hour), so there is a quick way back. The others stop nobody, and guard against a single administrator.
func Loosens(control string) bool {
	return slices.Contains([]string{"originator_period", "recipient_period", "rotate_every", "rotate_uses", "certificate_life",
		"budget", "publish_before"}, control)
}

// newlyNamed lists who may decrypt without a quorum in is, and not in was.
func (is Class) newlyNamed(was Class) []Who {
	return slices.DeleteFunc(slices.Clone(is.DecryptWithoutQuorumFor), func(w Who) bool { return slices.Contains(was.DecryptWithoutQuorumFor, w) })
}

// longer: zero stands for ever.
func longer[N time.Duration | uint64](is, was N) bool { return was != 0 && (is == 0 || is > was) }

// within reports whether one list of what is allowed is inside another; the empty list is everything.
func within(inner, outer []string) bool {
	if len(outer) == 0 {
		return true
	}
	return len(inner) > 0 && !slices.ContainsFunc(inner, func(s string) bool { return !slices.Contains(outer, s) })
}

// String is none, or for example 1000/24h0m0s.
func (b Budget) String() string {
	if b == (Budget{}) {
		return "none"
	}
	return fmt.Sprintf("%d operations,%d bytes/%s", b.Operations, b.Bytes, b.Period)
}

// lower: more in a period, or the same in a shorter one.
func (b Budget) lower(was Budget) bool {
	if was == (Budget{}) {
		return false
	}
	return longer(b.Operations, was.Operations) || longer(b.Bytes, was.Bytes) || b.Period < was.Period
}

func approvalsText(all []Approval) string {
	var parts []string
	for _, a := range all {
		if a.Quorum == 0 {
			continue
		}
		part := fmt.Sprintf("%s:%d", a.Operation, a.Quorum)
		if len(a.Groups) > 0 {
			part += ":" + strings.Join(a.Groups, "+")
		}
		if a.Passkeys > 0 {
			part += fmt.Sprintf(":passkeys=%d", a.Passkeys)
		}
		parts = append(parts, part)
	}
	return strings.Join(parts, ",")
}

func lowerApprovals(is, was Class) bool {
	return slices.ContainsFunc(was.Approvals, func(a Approval) bool { return is.Approval(a.Operation).lower(a) })
}

func leaseRank(m LeaseMode) int {
	switch m {
	case LeaseStrict:
		return 2
	case LeaseLeased:
		return 1
	default:
		return 0
	}
}

// usageRank is higher for a stricter mode, and negative for what is no mode.
func usageRank(u UsageLog) int {
	return slices.Index([]UsageLog{UsageBuffered, UsageDurable, UsageForwarded}, u)
}
