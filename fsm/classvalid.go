package fsm

import (
	"cmp"
	"slices"
	"sync"
	"time"
)

// Limits of classes.
const (
	MaxClasses     = 256 // custom ones: the scheduler looks at each once a second
	MaxDescription = 512 // bytes
	MaxPeriod      = 100 * 365 * day
	// MinPeriod of rotations and cryptoperiods: below it the log would hold little else, and MaxVersions would be used up.
	MinPeriod   = time.Hour
	maxQuorum   = 16 // as many people as a roster has
	maxGroups   = 16
	maxApproval = 16

	// MinGrace and MaxGrace bound Class.DecryptWithoutQuorum. Below a minute the log would hold little but renewals. A lost node holds restrictions up for as long as it lasts.
	MinGrace = time.Minute
	MaxGrace = day
	// maxGraceNames in one class: each restriction is compared with what all of them are known by.
	maxGraceNames = 16
)

// normal puts lists into order, so that equal classes look equal.
func (c Class) normal() Class {
	c.Algorithms = slices.Compact(slices.Sorted(slices.Values(c.Algorithms)))
	c.Approvals = slices.SortedFunc(slices.Values(c.Approvals), func(a, b Approval) int { return cmp.Compare(a.Operation, b.Operation) })
	for i, a := range c.Approvals {
		c.Approvals[i] = a.normal()
	}
	c.DecryptWithoutQuorumFor = slices.Compact(slices.Sorted(slices.Values(c.DecryptWithoutQuorumFor)))
	if len(c.Algorithms) == 0 {
		c.Algorithms = nil
	}
	return c
}

// ValidClass accepts a custom class as a whole.
func ValidClass(c Class) error {
	if !isDNSLabel(c.Name) {
		return invalid("class name %q: use 1 to 63 of a-z, 0-9 and '-', not beginning or ending with '-'", clip(c.Name))
	}
	if err := validText("the description", c.Description, MaxDescription); err != nil {
		return err
	}
	for _, check := range []func(Class) error{validAlgorithms, validPeriods, validBudget, validApprovals, validModes, validGrace} {
		if err := check(c); err != nil {
			return err
		}
	}
	return nil
}

func validAlgorithms(c Class) error {
	if len(c.Algorithms) > maxAlgorithms {
		return invalid("a class may list at most %d algorithms; this one lists %d", maxAlgorithms, len(c.Algorithms))
	}
	for _, a := range c.Algorithms {
		if !isName(a, maxShort) {
			return invalid("algorithm %q is not a valid algorithm name", clip(a))
		}
	}
	return nil
}

// boundedPeriods lists the controls to which MinPeriod and MaxPeriod apply, in the order of their fields. A refusal names
// the first invalid one and must replay with the same text, so the table's order cannot be used.
var boundedPeriods = sync.OnceValue(func() []Control {
	bounded := slices.DeleteFunc(slices.Collect(Controls()), func(c Control) bool { return c.noun == ownBounds })
	slices.SortFunc(bounded, func(a, b Control) int { return slices.Compare(a.field().Index, b.field().Index) })
	return bounded
})

func validPeriods(c Class) error {
	for _, p := range boundedPeriods() {
		if d := p.period(c); d != 0 && (d < MinPeriod || d > MaxPeriod || d%time.Millisecond != 0) {
			return invalid("the %s is %s: it must be whole milliseconds between %s and 100 years, or 0 for none",
				p.noun, d, MinPeriod)
		}
	}
	switch {
	case c.RecipientPeriod != 0 && (c.OriginatorPeriod == 0 || c.OriginatorPeriod > c.RecipientPeriod):
		return invalid("the recipient period (%s) needs an originator period (%s) and cannot be shorter than it: both begin at activation",
			c.RecipientPeriod, c.OriginatorPeriod)
	case c.PublishBefore != 0 && c.RotateEvery <= c.PublishBefore:
		return invalid("publishing a key %s before it signs needs a longer rotation period (--rotate-every)", c.PublishBefore)
	case c.PublishBefore != 0 && c.OriginatorPeriod != 0 && c.OriginatorPeriod < c.RotateEvery:
		return invalid("the originator period (%s) would end a key before its successor signs (%s): lengthen it, or rotate sooner",
			c.OriginatorPeriod, c.RotateEvery)
	case c.AutoDestroy != 0 && c.ProtectInUse == 0:
		return invalid("automatic destruction needs the protection of versions in use: add --protect-in-use")
	case c.MinDestroyWait < day || c.MinDestroyWait > MaxDestroyWait || c.MinDestroyWait%time.Millisecond != 0:
		return invalid("the wait before a destruction is %s: it must be between 24h, so that someone can notice it, and %s",
			c.MinDestroyWait, MaxDestroyWait)
	}
	return nil
}

func validBudget(c Class) error {
	b := c.Budget
	limited := b.Operations != 0 || b.Bytes != 0
	switch {
	case limited != (b.Period != 0):
		return invalid("a usage limit needs both a period and a number of operations or bytes")
	case limited && (b.Period < MinPeriod || b.Period > MaxPeriod || b.Period%time.Millisecond != 0):
		return invalid("the period of the usage limit is %s: it must be between %s and 100 years", b.Period, MinPeriod)
	}
	return nil
}

func validApprovals(c Class) error {
	if len(c.Approvals) > maxApproval {
		return invalid("a class may require approval for at most %d operations", maxApproval)
	}
	seen := map[string]bool{}
	for _, a := range c.Approvals {
		if err := a.valid(true); err != nil {
			return err
		}
		if seen[a.Operation] {
			return invalid("the approval of %s is given twice", a.Operation)
		}
		seen[a.Operation] = true
	}
	return nil
}

func validModes(c Class) error {
	switch c.Lease {
	case LeaseStrict, LeaseLeased:
		if c.LeaseDuration != 0 {
			return invalid("lease mode %s does not take a duration", c.Lease)
		}
	case LeaseAvailable:
		if c.LeaseDuration != AvailableLease {
			return invalid("lease mode %s lasts %s in every class, not %s", c.Lease, AvailableLease, c.LeaseDuration)
		}
	default:
		return invalid("lease mode %q: use %s, %s or %s", clip(string(c.Lease)), LeaseStrict, LeaseLeased, LeaseAvailable)
	}
	if usageRank(c.UsageLog) < 0 {
		return invalid("usage log %q: use %s, %s or %s", clip(string(c.UsageLog)), UsageForwarded, UsageDurable, UsageBuffered)
	}
	return nil
}

// validGrace refuses what needs the leader for each use beside a permission to do without one.
func validGrace(c Class) error {
	d, named := c.DecryptWithoutQuorum, c.DecryptWithoutQuorumFor
	switch {
	case d == 0 && len(named) == 0:
		return nil
	case d == 0 || len(named) == 0:
		return invalid("decryption without a quorum needs a duration and a list of identities: " +
			"give both --decrypt-without-quorum and --decrypt-without-quorum-for, or neither")
	case d < MinGrace || d > MaxGrace || d%time.Millisecond != 0:
		return invalid("decryption without a quorum must last whole milliseconds between %s and %s, not %s", MinGrace, MaxGrace, d)
	case len(named) > maxGraceNames:
		return invalid("a class may list at most %d identities that decrypt without a quorum; this one lists %d", maxGraceNames, len(named))
	case c.Lease == LeaseStrict:
		return invalid("lease mode strict asks the leader for each use, so nobody can decrypt without a quorum: choose one of the two")
	case c.Approval(ApprovalUse).Quorum > 0:
		return invalid("approvals to use a key go through the leader, so nobody can decrypt without a quorum: choose one of the two")
	case c.Budget != (Budget{}) || c.Exact:
		return invalid("usage limits are counted through the leader, so nobody can decrypt without a quorum: choose one of the two")
	}
	for _, w := range named {
		if parsed, err := ParseWho(string(w)); err != nil || parsed != w || w.IsGroup() || w.role() == RoleCustodian || w.role() == RoleNode {
			return invalid("%q cannot decrypt without a quorum: name each identity as in grants (bob, AUTHORITY/NAME); "+
				"groups, custodians and nodes are not allowed", clip(string(w)))
		}
	}
	return nil
}
