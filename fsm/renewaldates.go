package fsm

import (
	"cmp"
	"time"
)

const (
	// defaultRenewalWait is the value of renewalWait for a class without PublishBefore. With two days, a verifier that fetches CRLs daily
	// can miss one fetch.
	defaultRenewalWait = 2 * day
	// longestRenewalMargin is the upper bound of a renewal's safety margin. The margin is how late the renewal can be before the CA has to
	// shorten the certificates that it issues.
	longestRenewalMargin = 30 * day
	// overlappingVersions is the largest number of a CA's versions that may have valid certificates at the same time. It is less than
	// maxChains, to leave room for other chains.
	overlappingVersions = 24
)

// renewalWait returns how long a CA's new version publishes its CRL before it starts to issue certificates.
func (c *Class) renewalWait() time.Duration { return cmp.Or(c.PublishBefore, defaultRenewalWait) }

// servicePeriod returns how long a renewed version of a CA stays fully usable. After that period, the version would expire too soon to
// issue a certificate with the lifetime r.Longest.
func (r *Renewal) servicePeriod(c *Class) time.Duration {
	return min(r.Life-c.renewalWait(), cmp.Or(c.OriginatorPeriod, r.Life)) - r.Longest
}

// shortestPeriod returns the minimum time between two renewals. With more frequent renewals, the CA could have more than
// overlappingVersions versions with valid certificates.
func (r *Renewal) shortestPeriod(c *Class) time.Duration {
	return max(c.renewalWait(), (r.Longest+RevocationMemory)/overlappingVersions)
}

func (r *Renewal) shortestServicePeriod(c *Class) time.Duration { return 2 * r.shortestPeriod(c) }

func (r *Renewal) safetyMargin(c *Class) time.Duration {
	return min(longestRenewalMargin, max(r.servicePeriod(c), 0)/4)
}

// leadTime returns how long before a version expires its renewal is due.
func (r *Renewal) leadTime(c *Class) time.Duration {
	return r.Longest + r.safetyMargin(c) + c.renewalWait()
}

// shortestLife returns the lifetime that a renewed CA certificate must exceed. With only this lifetime, the new version would be due for
// renewal as soon as it took over.
func (r *Renewal) shortestLife(c *Class) time.Duration { return r.leadTime(c) + c.renewalWait() }

// renewalDate returns when a CA's next automatic renewal is due. It returns zero in three cases: the key has no standing order, a new
// version is already waiting to take over, or the whole key expires no later than the version that issues certificates.
func (k *Key) renewalDate(c *Class) Time {
	r := k.Renewal
	if r == nil {
		return 0
	}
	next, _ := k.Version(r.Successor)
	if next.Dates != nil && !max(next.Dates.ActivateAt, next.Dates.PutOff, next.Dates.IssuesAt).IsZero() {
		return 0
	}
	// The new version is taking over in the current entry, and updateRenewal has not yet recorded that in the order.
	if r.Successor == k.Primary {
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

// NextRenewal returns when a key's next automatic renewal is due, or zero if none is planned. near reports that the date is within the
// safety margin, so anything that blocks the renewal needs attention now.
func (s Schedule) NextRenewal(k *Key, now Time) (at Time, near bool) {
	class := s.state.Classes().Record(k.Class)
	at = k.renewalDate(class)
	return at, !at.IsZero() && !at.After(now.Add(k.Renewal.safetyMargin(class)))
}

// isRenewalBlocked reports whether a key's automatic renewal is due soon (see NextRenewal), but cannot happen in the current state.
func (s Schedule) isRenewalBlocked(k *Key, now Time) bool {
	if _, near := s.NextRenewal(k, now); !near {
		return false
	}
	_, err := s.state.Issuers().RenewalParent(k, now)
	return err != nil
}
