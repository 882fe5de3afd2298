package fsm

import (
	"slices"
	"strings"
	"time"
)

// A class with PublishBefore replaces a signing key in the order of RFC 7583: publish the new version, wait, switch to it, wait, and
// withdraw the old version. The rules in this file do not check the feature level, because no class can have PublishBefore below level 5.

const (
	// MaxTokenLife is the longest lifetime of a JWT. The limit is needed because the cluster does not record JWTs, and cannot revoke them.
	MaxTokenLife = day
	// switchAllowance is how long requests may still be signing with the old version after a scheduled switch to a new version. The
	// allowance is needed because such a switch does not wait for the nodes with a barrier.
	switchAllowance = time.Hour
	// recheckDelay is how long a scheduled step is postponed when it is not known how long the step must wait.
	recheckDelay = day
)

// IsSigningAlgorithm reports whether keys of an algorithm make signatures.
func IsSigningAlgorithm(algorithm string) bool {
	family, _, _ := strings.Cut(algorithm, "-")
	rsa := family == "rsa" && !strings.HasSuffix(algorithm, "-oaep")
	return rsa || family == "ecdsa" || family == "ed25519" || strings.HasPrefix(algorithm, "ml-dsa-")
}

// RollsOver reports whether class c rotates the key by publishing each new version some time before that version signs. c may be nil.
func (k *Key) RollsOver(c *Class) bool {
	return c != nil && c.PublishBefore != 0 && k.Kind().PublishesAhead && IsSigningAlgorithm(k.Algorithm) && !k.NoRotation && !k.Name.Own()
}

// getsSuccessors reports whether the schedule creates each new version of the key ahead of its use. That happens if the class rolls the key
// over (see RollsOver), or if the key is a CA with automatic renewal.
func (k *Key) getsSuccessors(c *Class) bool { return k.Renewal != nil || k.RollsOver(c) }

// publicationDate returns when the key's next version must be created and published. The date is early enough for that version to take over
// when the primary version's rotation period ends.
func (k *Key) publicationDate(c *Class, primary *KeyVersion) Time {
	period := c.RotateEvery
	if k.RotateEvery != 0 {
		period = min(period, k.RotateEvery)
	}
	return primary.ActivatedAt.Add(max(period-c.PublishBefore, 0))
}

// publishSuccessor adds a new version to the key, and schedules it to become the primary version after wait. The delay gives relying
// parties time to fetch the new public key.
func (k Key) publishSuccessor(x *execution, m Material, wait time.Duration, detail string) {
	k.addVersion(x, m, x.state.now.Add(wait), "key.rotate", origin{}, detail)
	k, _ = x.state.Key(k.Name)
	v := k.Versions[len(k.Versions)-1]
	v.PublishFor = wait
	k.putVersion(x, v)
}

// switchDate returns when the waiting version v takes over. That is normally its planned date. If the primary version is compromised, a
// successor that is already published takes over at once.
func (k *Key) switchDate(v *KeyVersion) Time {
	if v.PublishFor != 0 && v.Version > k.Primary {
		if reported := k.VersionRecord(k.Primary).CompromisedAt; !reported.IsZero() {
			return min(reported, v.plannedSwitch())
		}
	}
	return v.plannedSwitch()
}

// publicKeysWithheld reports whether relying parties are unable to fetch a key's public keys, because the key is suspended, locked down or
// held.
func (s *State) publicKeysWithheld(k *Key) bool {
	return k.stopped() || s.cluster.Lockdown(k) != nil || s.cluster.Hold.Holds(k)
}

// KeysPublishingSuccessor returns the keys that have a published new version which has not taken over yet. Such a version is waiting for
// relying parties to fetch its public key.
func (s Schedule) KeysPublishingSuccessor() (keys []KeyName) {
	s.walk(lane{kind: DueActivate}, func(d Due) bool {
		if k := s.state.KeyRecord(KeyName(d.Subject)); k.VersionRecord(d.Version).PublishFor != 0 {
			keys = append(keys, k.Name)
		}
		return true
	})
	return keys
}

// restartPublication delays the new versions that are waiting to take over in the given keys. Relying parties could not fetch their public
// keys before the time since, so each version's publication period starts again at that time.
func (x *execution) restartPublication(since Time, keys []KeyName) {
	for _, name := range keys {
		k, _ := x.state.Key(name)
		for _, v := range k.Versions {
			at := since.Add(v.PublishFor)
			if planned := k.StartsIssuingAt(v.Version); planned.IsZero() || !at.After(planned) {
				continue
			}
			if v.waitsToIssue() {
				v.Dates = v.Dates.with(func(d *Dates) { d.IssuesAt = at })
			} else {
				v.Dates = v.Dates.with(func(d *Dates) { d.ActivateAt = at })
			}
			k.putVersion(x, v)
		}
	}
}

// withheldSuccessors returns the keys whose publication the current command may resume, for example by lifting a lockdown. It includes only
// keys whose public keys are withheld now, or whose waiting version is suspended.
func (x *execution) withheldSuccessors() []KeyName {
	var keys []KeyName
	switch c := x.entry.Command.(type) {
	case LiftLockdown, ReleaseKeys:
		keys = x.state.Schedule().KeysPublishingSuccessor()
	case ChangeKey, UpdateKey, SetKeyClass:
		keys = []KeyName{KeyOf(c)}
	}
	return slices.DeleteFunc(keys, func(name KeyName) bool {
		k := x.state.KeyRecord(name)
		suspended := func(v KeyVersion) bool { return v.waitsToIssue() && v.State == StateSuspended }
		return k == nil || (!x.state.publicKeysWithheld(k) && !slices.ContainsFunc(k.Versions, suspended))
	})
}

// latestIssuedExpiry returns a time by which all tokens and certificates of the replaced version v have expired. The time also covers those
// that the version may have issued without a surviving record.
func (s Schedule) latestIssuedExpiry(k *Key, v *KeyVersion) Time {
	replaced := k.lastWrite(v)
	if k.Issues == IssuesJWT {
		return replaced.Add(switchAllowance + MaxTokenLife)
	}
	issuers := s.state.Issuers()
	last := replaced
	for c := range issuers.IssuedBy(k.Name, "") {
		if c.Version == v.Version {
			last = max(last, c.NotAfter)
		}
	}
	lost := s.state.cluster.Unaccounted
	chain, certified := issuers.Of(k.Name).Chain(v.Version)
	// A restore can lose records of certificates, and the state has only the time of the latest restore. Even a version that was replaced
	// before that time may have lost records in an earlier restore. So the records count as complete only for a version that was generated
	// here after the latest restore.
	switch complete := !v.Imported && lost.Before(v.CreatedAt); {
	case complete:
	case certified:
		last = max(last, chain.NotAfter)
	default:
		last = max(last, min(lost, replaced).Add(s.state.Classes().Record(k.Class).LongestCertificate()))
	}
	return last
}

// needsUnpublishing reports whether v is a replaced version of an issuer that the schedule must still withdraw from publication. An
// imported version of an SSH CA is never withdrawn, because it may have signed certificates that never expire.
func (k *Key) needsUnpublishing(c *Class, v *KeyVersion) bool {
	replaced := v.Version < k.Primary && v.State > StatePreActive && v.State < StateDestroyScheduled
	unbounded := v.Imported && k.Issues == IssuesSSH
	return k.Issues != "" && replaced && !unbounded && v.IssuedUntil.IsZero() && (c.AutoDestroy != 0 || k.getsSuccessors(c))
}

// unpublishVersion deactivates a replaced version of an issuer, so that its public key is no longer published. It also records in
// IssuedUntil when the version is finished, which is when everything that it issued has expired.
func (k Key) unpublishVersion(x *execution, n Version) error {
	v, _ := k.Version(n)
	order := ChangeKey{Name: k.Name, Version: n, Action: ActionDeactivate, Reason: "its successor has taken over"}
	if _, fits := targetOf(order, v); fits {
		if err := k.openBarrier(x); err != nil {
			return err
		}
		order.applyScheduledChange(x, k)
		k, _ = x.state.Key(k.Name)
		v, _ = k.Version(n)
	}
	v.IssuedUntil = max(x.state.Schedule().latestIssuedExpiry(&k, &v), v.NotBefore)
	k.putVersion(x, v)
	return nil
}

// applyScheduledChange applies a change that the schedule makes on behalf of a class. Its event names the action of the change itself, such
// as a deactivation, instead of the action of the scheduler's command.
func (c ChangeKey) applyScheduledChange(x *execution, k Key) {
	due := x.deed
	x.deed = c.Action.Deed()
	c.change(x, k, []Version{c.Version})
	x.deed = due
}
