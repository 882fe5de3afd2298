package fsm

import (
	"bytes"
	"crypto/sha256"
	"slices"
)

const actionStopIssuing Action = "key.stop-issuing"

// StopIssuing stops a CA from issuing, because the certificate under which it issued has been revoked. It marks every certificate chain of
// the CA as Barred, so changing the primary version cannot put the CA back into service.
//
// This command is never proposed. It is stored in the event that logs the stop, so that a restore can repeat it. The restore could not work
// out the stop by itself, because a different version may be issuing in the restored state.
type StopIssuing struct {
	Key     KeyName `cbor:"1,keyasint,omitempty"`
	Revoked string  `cbor:"2,keyasint,omitempty"` // the Issued.ID of the revoked certificate
}

func (c StopIssuing) key() KeyName { return c.Key }

func (c StopIssuing) apply(x *execution) error {
	if !x.alone {
		return invalid("only the revocation of its certificate stops a CA")
	}
	if err := x.restrictAll(); err != nil {
		return err
	}
	c.stop(x)
	return nil
}

func (c StopIssuing) replay(r *restore) Taken {
	if r.livingKey(c.Key) == nil {
		return Taken{}
	}
	return r.repeat(keySubject(c.Key), c)
}

func (c StopIssuing) stop(x *execution) {
	is := *x.state.Issuers().Of(c.Key)
	is.StoppedAt = x.index
	is.Chains = slices.Clone(is.Chains)
	for n := range is.Chains {
		is.Chains[n].Barred = true
	}
	is.put(x)
	x.emitWith(c, Event{Subject: keySubject(c.Key), SubjectID: string(x.state.KeyRecord(c.Key).ID), Detail: "revoked=" + c.Revoked})
}

// stopRevokedCAs stops every CA that issues under a revoked certificate, as mustStopCAsUnder defines it. Only certificates for which
// concerned returns true are considered.
func (x *execution) stopRevokedCAs(concerned func(*Issued) bool) {
	issuers := x.state.Issuers()
	for _, one := range issuers.All() {
		chain, _ := issuers.Signing(one.Key)
		for _, id := range chain.Above {
			above, has := x.state.issued.Get(id)
			if has && !chain.Barred && issuers.mustStopCAsUnder(above) && concerned(above) {
				StopIssuing{Key: one.Key, Revoked: id}.stop(x)
				break
			}
		}
	}
}

// stopCAsUnder stops the CAs that issue under a CA certificate that has just been revoked. It does nothing during a restore, because each
// stop has its own event, which the restore replays.
func (x *execution) stopCAsUnder(revoked *Issued) {
	if x.alone || revoked.Cause == causeSuperseded {
		return
	}
	x.stopRevokedCAs(func(above *Issued) bool { return above.Key == revoked.Key && above.Subject == revoked.Subject })
}

// stopCAsAtLevelRaise runs when the cluster is raised to GenerationsLevel. It stops each CA whose certificate was revoked before the raise,
// unless the CA has since moved to another certificate.
func (x *execution) stopCAsAtLevelRaise() {
	x.stopRevokedCAs(func(*Issued) bool { return true })
}

// mustStopCAsUnder reports whether the CAs that issue under the certificate c must stop. They must if c, or another certificate for the
// same key, has been revoked. A revocation with the cause "superseded" does not count.
func (is Issuers) mustStopCAsUnder(c *Issued) bool {
	return (c.Revoked() && c.Cause != causeSuperseded) || is.Banned(c, "") != nil
}

// CheckMayIssue returns an error if the CA must not issue under this chain: either the chain contains a revoked certificate (see Stands),
// or StopIssuing has barred it.
func (c Chain) CheckMayIssue(s *State) error {
	if err := c.Stands(s); err != nil || !c.Barred {
		return err
	}
	return refuse(CodeState, "the CA was revoked after the certificate of version %d was signed: have a parent certify it again "+
		"(conclave help ca-revoked)", c.Version)
}

// checkAfterStop checks a new certificate chain for a CA that was stopped. Only a certificate that a parent CA signed after the stop may
// put the CA back into service. Replicas cannot tell when an external CA signed a certificate, so they treat an external certificate as old
// only if they already know it.
func (is Issuers) checkAfterStop(i *Issuer, next Chain) error {
	if i.StoppedAt == 0 {
		return nil
	}
	own := is.recordOf(next)
	known := func(had Chain) bool { return had.Barred && bytes.Equal(had.Certificates[0], next.Certificates[0]) }
	if slices.ContainsFunc(i.Chains, known) || (own != nil && own.Index < i.StoppedAt) {
		return refuse(CodeState, "this certificate was signed before %s was stopped: have a parent sign a new one "+
			"(conclave help ca-revoked)", i.Key)
	}
	if len(next.Certificates) == 1 {
		return is.CheckMayBecomeRoot(i.Key)
	}
	return is.CheckMayCertify(i.Key, next.Version, is.ParentOf(next))
}

// CheckMayCertify returns an error if parent must not certify version v of a stopped CA. An empty parent means an external CA.
//
// The version is refused if a different parent certified it before the stop. Anything that the version issues would also verify under that
// older certificate. Without this check, any parent could therefore put the CA back into service under the former parent.
func (is Issuers) CheckMayCertify(name KeyName, v Version, parent KeyName) error {
	i := is.Of(name)
	if i.StoppedAt == 0 {
		return nil
	}
	had, _ := i.Chain(v)
	elsewhere := had.Barred && (parent == "" || is.ParentOf(had) != parent)
	key := Fingerprint(sha256.Sum256(is.state.KeyRecord(name).VersionRecord(v).PublicKey))
	for c := range is.Unexpired() {
		elsewhere = elsewhere || (c.Subject == key && c.Template == "" && c.Index < i.StoppedAt && c.Key != parent)
	}
	if elsewhere {
		return refuse(CodeState, "version %d of %s had a certificate from another parent when the CA was stopped: "+
			"rotate the key, and have the new version certified (conclave help ca-revoked)", v, name)
	}
	return nil
}

// CheckMayBecomeRoot returns an error if an intermediate CA that was stopped tries to sign its own certificate. Only a parent's signature
// may put such a CA back into service.
func (is Issuers) CheckMayBecomeRoot(name KeyName) error {
	if c, _ := is.Signing(name); c.Barred && len(c.Certificates) > 1 {
		return refuse(CodeState, "%s was revoked, so it needs a parent's certificate, and cannot sign its own "+
			"(conclave help ca-revoked)", name)
	}
	return nil
}
