package fsm

import "strings"

// SkippedControl names a setting of a class that has no effect on a particular key of that class, and says why.
type SkippedControl struct{ Control, Why string }

// SkippedControls lists the settings of class c, such as periods and rotations, that the schedule does not apply to this key. c may be nil.
func (k *Key) SkippedControls(c *Class) (all []SkippedControl) {
	if c == nil || k.Name.Own() || k.Destroyed() {
		return nil
	}
	skip := func(kind DueKind, set bool, why string) {
		if set {
			all = append(all, SkippedControl{kind.controlName(), why})
		}
	}
	if !k.RotatesByClass(c) {
		ownPeriodSuffices := k.RotateEvery != 0 && k.RotateEvery <= c.RotateEvery
		skip(DueRotate, c.RotateEvery != 0 && !ownPeriodSuffices && !k.getsSuccessors(c), k.whyNotRotated())
		skip(DueUses, c.RotateUses != 0, k.whyNotRotated())
	}
	switch kind := k.Kind(); {
	case !kind.ClassPeriods:
		skip(DueDeactivate, c.OriginatorPeriod != 0, "no period ends "+kind.Noun)
		skip(DueProcessingEnd, c.RecipientPeriod != 0, "no period ends "+kind.Noun)
	case !k.Processes():
		skip(DueProcessingEnd, c.RecipientPeriod != 0, "it neither decrypts nor verifies MACs")
	}
	skip(DueRetire, c.AutoDestroy != 0 && !k.Kind().AutoDestroy, "nothing destroys "+k.Kind().Noun+" automatically")
	return all
}

func (k *Key) whyNotRotated() string {
	switch kind := k.Kind(); {
	case kind.Rotation != RotatesByTime:
		return kind.NotRotated
	case k.OnTrial():
		return "it was moved from another vault; end its trial with key allow-rotation"
	case k.NoRotation:
		return "it was imported with rotation forbidden"
	case k.Issues == IssuesX509:
		return "its next version needs a certificate; use ca create --auto-renew for an intermediate CA"
	case HasAddress(k.Algorithm):
		return "its address may hold funds, so it keeps its key pair"
	case kind.PublishesAhead && IsSigningAlgorithm(k.Algorithm):
		return "others hold its public key; if they fetch the whole key set, use a class with --publish-before"
	case k.renews():
		return "the same input must keep its MAC; if nobody stores or pins its MACs, use key update --rotate-every"
	case Renews(k.Algorithm):
		return "others hold its secret; if they get each new one, use key update --rotate-every"
	}
	return "others hold its public key; if they fetch each new one, use key update --rotate-every"
}

// HasAddress reports whether keys of an algorithm are mostly used as blockchain addresses. The answer affects only the advice that users
// are given.
func HasAddress(algorithm string) bool { return strings.HasSuffix(algorithm, "-secp256k1") }
