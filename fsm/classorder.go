package fsm

import (
	"fmt"
	"slices"
	"strings"
	"time"
)

// Lowered lists the controls that are lower in is than in was.
func Lowered(is, was Class) []string {
	return named(func(c Control) bool { return c.lower(is, was) })
}

// Raised lists the controls that are other in is than in was, and not lower.
func Raised(is, was Class) []string {
	return named(func(c Control) bool { return c.value(is) != c.value(was) && !c.lower(is, was) })
}

// narrows reports whether is forbids something that was allows. Of two values that cannot be compared each forbids what the other allows.
func narrows(is, was Class) bool { return len(Raised(is, was)) > 0 || len(Lowered(was, is)) > 0 }

func named(match func(Control) bool) []string {
	var names []string
	for _, c := range controls {
		if match(c) {
			names = append(names, c.Name)
		}
	}
	return names
}

// told is what the log keeps of a class: the controls that differ from another's.
func (c Class) told(other Class) string {
	var parts []string
	for _, k := range controls {
		if v := k.value(c); v != k.value(other) {
			parts = append(parts, k.Name+"="+v)
		}
	}
	return strings.Join(parts, " ")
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
