package fsm

import (
	"slices"
	"strings"
	"time"
)

// A class with PublishBefore replaces a signing key in the order of RFC 7583: publish, wait, switch, wait, withdraw. No rule here
// checks the feature level, because no class has the setting below level 5.

const (
	// MaxTokenLife bounds the lifetime of a JWT, because no token is recorded or can be revoked.
	MaxTokenLife = day
	// switchAllowance is the time allowed for requests that chose the old version to finish, because a scheduled switch has no barrier.
	switchAllowance = time.Hour
	// recheckDelay is how long a step is postponed for an obstacle that has no date.
	recheckDelay = day
)

// Signs reports whether keys of an algorithm make signatures.
func Signs(algorithm string) bool {
	family, _, _ := strings.Cut(algorithm, "-")
	rsa := family == "rsa" && !strings.HasSuffix(algorithm, "-oaep")
	return rsa || family == "ecdsa" || family == "ed25519" || strings.HasPrefix(algorithm, "ml-dsa-")
}

// RollsOver reports whether the class rotates the key, and publishes each version before it signs. The class may be nil.
func (k *Key) RollsOver(c *Class) bool {
	return c != nil && c.PublishBefore != 0 && k.Kind().PublishesAhead && Signs(k.Algorithm) && !k.NoRotation && !k.Name.Own()
}

// getsSuccessors reports whether the schedule replaces the key's versions, by its class or by a standing order.
func (k *Key) getsSuccessors(c *Class) bool { return k.Renewal != nil || k.RollsOver(c) }

// publicationDate is when the successor of the primary version is created, so that it takes over after the rotation period.
func (k *Key) publicationDate(c *Class, primary *KeyVersion) Time {
	period := c.RotateEvery
	if k.RotateEvery != 0 {
		period = min(period, k.RotateEvery)
	}
	return primary.ActivatedAt.Add(max(period-c.PublishBefore, 0))
}

// publishSuccessor adds a version that becomes primary after wait, when relying parties have had time to fetch its public key.
func (k Key) publishSuccessor(x *execution, m Material, wait time.Duration, detail string) {
	k.addVersion(x, m, x.state.now.Add(wait), "key.rotate", origin{}, detail)
	k, _ = x.state.Key(k.Name)
	v := k.Versions[len(k.Versions)-1]
	v.PublishFor = wait
	k.putVersion(x, v)
}

// switchDate is when a waiting version takes over. A published successor replaces a compromised version at once.
func (k *Key) switchDate(v *KeyVersion) Time {
	if v.PublishFor != 0 && v.Version > k.Primary {
		if reported := k.VersionRecord(k.Primary).CompromisedAt; !reported.IsZero() {
			return min(reported, v.plannedSwitch())
		}
	}
	return v.plannedSwitch()
}

// publicKeysWithheld reports whether a key's public keys are missing from what relying parties fetch.
func (s *State) publicKeysWithheld(k *Key) bool {
	return k.stopped() || s.cluster.Lockdown(k) != nil || s.cluster.Hold.Holds(k)
}

// KeysPublishingSuccessor returns the keys whose successor is waiting for relying parties to fetch it.
func (s Schedule) KeysPublishingSuccessor() (keys []KeyName) {
	s.walk(lane{kind: DueActivate}, func(d Due) bool {
		if k := s.state.KeyRecord(KeyName(d.Subject)); k.VersionRecord(d.Version).PublishFor != 0 {
			keys = append(keys, k.Name)
		}
		return true
	})
	return keys
}

// restartPublication restarts, from since, the wait of these keys' successors, because relying parties could not fetch them before that
// time.
func (x *execution) restartPublication(since Time, keys []KeyName) {
	for _, name := range keys {
		k, _ := x.state.Key(name)
		for _, v := range k.Versions {
			at := since.Add(v.PublishFor)
			if planned := k.SwitchAt(v.Version); planned.IsZero() || !at.After(planned) {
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

// withheldSuccessors returns the keys that are withheld, and whose successor the entry's command may publish again.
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

// issuedUntil returns the time by which every token or certificate that a replaced version may have issued has expired.
func (s Schedule) issuedUntil(k *Key, v *KeyVersion) Time {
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
	// Only the latest restore is known. A version that was replaced before it may have lost certificates in an earlier restore.
	switch complete := !v.Imported && lost.Before(v.CreatedAt); {
	case complete:
	case certified:
		last = max(last, chain.NotAfter)
	default:
		last = max(last, min(lost, replaced).Add(s.state.Classes().Record(k.Class).LongestCertificate()))
	}
	return last
}

// needsUnpublishing reports whether the schedule has yet to stop publishing a replaced version of an issuer. An imported
// SSH CA stays published, because it may have signed certificates that never expire.
func (k *Key) needsUnpublishing(c *Class, v *KeyVersion) bool {
	replaced := v.Version < k.Primary && v.State > StatePreActive && v.State < StateDestroyScheduled
	unbounded := v.Imported && k.Issues == IssuesSSH
	return k.Issues != "" && replaced && !unbounded && v.IssuedUntil.IsZero() && (c.AutoDestroy != 0 || k.getsSuccessors(c))
}

// unpublishVersion deactivates an issuer's replaced version, so that it is no longer published, and records when the version is finished.
func (k Key) unpublishVersion(x *execution, n Version) error {
	v, _ := k.Version(n)
	order := ChangeKey{Name: k.Name, Version: n, Action: ActionDeactivate, Reason: "its successor has taken over"}
	if _, fits := targetOf(order, v); fits {
		if err := k.openBarrier(x); err != nil {
			return err
		}
		order.changeUnderOwnAction(x, k)
		k, _ = x.state.Key(k.Name)
		v, _ = k.Version(n)
	}
	v.IssuedUntil = max(x.state.Schedule().issuedUntil(&k, &v), v.NotBefore)
	k.putVersion(x, v)
	return nil
}

// changeUnderOwnAction makes a change that a class has ordered, and logs it under the change's own action.
func (c ChangeKey) changeUnderOwnAction(x *execution, k Key) {
	due := x.deed
	x.deed = c.Action.Deed()
	c.change(x, k, []Version{c.Version})
	x.deed = due
}
