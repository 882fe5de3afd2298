package fsm

import (
	"cmp"
	"time"
)

const (
	// defaultRenewalWait lets a verifier that fetches CRLs daily miss one fetch.
	defaultRenewalWait = 2 * day
	// longestRenewalMargin is how late a renewal may be before a certificate is cut short.
	longestRenewalMargin = 30 * day
	// overlappingVersions bounds the versions that have valid certificates at one time. It leaves room below maxChains.
	overlappingVersions = 24
)

// renewalWait is how long a CA's successor publishes its CRL before it issues.
func (c *Class) renewalWait() time.Duration { return cmp.Or(c.PublishBefore, defaultRenewalWait) }

// servicePeriod returns how long a renewed version can issue certificates with the longest lifetime that the CA must offer.
func (r *Renewal) servicePeriod(c *Class) time.Duration {
	return min(r.Life-c.renewalWait(), cmp.Or(c.OriginatorPeriod, r.Life)) - r.Longest
}

// shortestPeriod is the least time between two renewals with which the CA stays within overlappingVersions.
func (r *Renewal) shortestPeriod(c *Class) time.Duration {
	return max(c.renewalWait(), (r.Longest+RevocationMemory)/overlappingVersions)
}

func (r *Renewal) shortestService(c *Class) time.Duration { return 2 * r.shortestPeriod(c) }

func (r *Renewal) safetyMargin(c *Class) time.Duration {
	return min(longestRenewalMargin, max(r.servicePeriod(c), 0)/4)
}

// leadTime returns how long before a version expires its renewal is due.
func (r *Renewal) leadTime(c *Class) time.Duration {
	return r.Longest + r.safetyMargin(c) + c.renewalWait()
}

// shortestLife returns the lifetime of a CA certificate that would be due for renewal as soon as it takes over.
func (r *Renewal) shortestLife(c *Class) time.Duration { return r.leadTime(c) + c.renewalWait() }

// renewalDate returns when the next renewal is due. It returns zero if the key has no standing order, if a
// successor is waiting, or if the key itself ends no later than its issuing version.
func (k *Key) renewalDate(c *Class) Time {
	r := k.Renewal
	if r == nil {
		return 0
	}
	next, _ := k.Version(r.Successor)
	if next.Dates != nil && !max(next.Dates.ActivateAt, next.Dates.PutOff, next.Dates.IssuesAt).IsZero() {
		return 0
	}
	if r.Successor == k.Primary { // the successor takes over in this entry, and updateRenewal has not recorded that yet
		return 0
	}
	v := k.VersionRecord(r.Version)
	began := cmp.Or(v.ActivatedAt, v.CreatedAt)
	end := r.NotAfter
	if c.OriginatorPeriod != 0 {
		end = min(end, began.Add(c.OriginatorPeriod))
	}
	if !k.end().IsZero() && !k.end().After(end) {
		return 0
	}
	at := end.Add(-r.leadTime(c))
	for _, period := range []time.Duration{k.RotateEvery, c.RotateEvery} {
		if period != 0 {
			at = min(at, began.Add(max(period, r.shortestPeriod(c))-c.renewalWait()))
		}
	}
	return max(at, began, r.GivenAt)
}

// NextRenewal returns when a key's next renewal is due, or zero, and whether that is so near that an obstacle needs attention.
func (s Schedule) NextRenewal(k *Key, now Time) (at Time, near bool) {
	class := s.state.Classes().Record(k.Class)
	at = k.renewalDate(class)
	return at, !at.IsZero() && !at.After(now.Add(k.Renewal.safetyMargin(class)))
}

// renewalBlocked reports whether a renewal is near, and the state shows that it cannot happen.
func (s Schedule) renewalBlocked(k *Key, now Time) bool {
	if _, near := s.NextRenewal(k, now); !near {
		return false
	}
	_, err := s.state.Issuers().RenewalParent(k, now)
	return err != nil
}
