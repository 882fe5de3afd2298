package fsm

import "strings"

// NeedsActiveVersion reports whether an action needs an active version, and so is refused after a deactivation.
func (s *State) NeedsActiveVersion(op Action) bool {
	return op.Deed().Protects() && (op != OpDerive || s.FeatureLevel() < agreementLevel)
}

// isDeactivatedECDH reports whether v is a deactivated version of an ECDH key. Below agreementLevel, a deactivated version can do no key
// agreement, and raising the feature level must not make that possible again.
func (k *Key) isDeactivatedECDH(v *KeyVersion) bool {
	return v.underlying() == StateDeactivated && strings.HasPrefix(k.Algorithm, "ecdh-") && k.Kind().Allows(OpDerive)
}

// reopen lets the given versions process existing data again, for example decrypt it. It is for versions whose recipient period has ended
// or whose key agreements were stopped, when their current class gives them more time. The versions stay deactivated, and a suspension
// stays in force.
func (c ChangeKey) reopen(x *execution, k Key, versions []Version) {
	for _, n := range versions {
		v, _ := k.Version(n)
		ended := "agreement=stopped"
		if v.processingEnded() {
			ended = "processing_ended_at=" + stamp(v.Dates.ProcessingEndedAt)
		}
		x.emit(Event{
			Subject: keySubject(k.Name), SubjectID: string(k.ID), Version: n, From: v.State.String(), To: v.State.String(),
			Reason: c.Reason, Detail: "class=" + k.Class + " " + ended,
		})
		v.AgreementStopped = false
		v.Dates = v.Dates.without(func(d *Dates) { d.ProcessingEndedAt = 0 })
		k.putVersion(x, v)
		x.result.Version = n
	}
	x.result.KeyID = k.ID
}

// versionsWithinPeriod filters the given versions. It keeps a version if its recipient period, as the key's current class sets it, has not
// ended. It fails if no version is left.
func (k *Key) versionsWithinPeriod(x *execution, versions []Version) ([]Version, error) {
	period := x.state.Classes().Record(k.Class).RecipientPeriod
	var running []Version
	var end Time
	for _, n := range versions {
		end = k.VersionRecord(n).ActivatedAt.Add(period)
		if period == 0 || end.After(x.state.now) {
			running = append(running, n)
		}
	}
	if len(running) == 0 {
		return nil, refuse(CodeState, "in class %s, the recipient period of key %s version %d ended at %s: "+
			"first move the key to a class with a longer one, or none (conclave key set-class)",
			k.Class, k.Name, versions[len(versions)-1], stamp(end))
	}
	return running, nil
}
