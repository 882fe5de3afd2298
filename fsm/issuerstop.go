package fsm

import (
	"bytes"
	"crypto/sha256"
	"slices"
)

const actionStopIssuing Action = "key.stop-issuing"

// StopIssuing bars all certificates that a CA has, because the certificate under which it issued is revoked. The mark is on the
// certificates, so no change of the primary version can put the CA back into service.
//
// The command is never proposed. The event of a stop carries it for a restore to repeat, because a restored state may have another
// issuing version.
type StopIssuing struct {
	Key     KeyName `cbor:"1,keyasint,omitempty"`
	Revoked string  `cbor:"2,keyasint,omitempty"` // see Issued.ID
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

// stopRevokedCAs stops each CA whose issuing chain has a certificate for which both endsCA and the filter are true.
func (x *execution) stopRevokedCAs(concerned func(*Issued) bool) {
	issuers := x.state.Issuers()
	for _, one := range issuers.All() {
		chain, _ := issuers.Signing(one.Key)
		for _, id := range chain.Above {
			above, has := x.state.issued.Get(id)
			if has && !chain.Barred && issuers.endsCA(above) && concerned(above) {
				StopIssuing{Key: one.Key, Revoked: id}.stop(x)
				break
			}
		}
	}
}

// stopCAsUnder stops the CAs that issue under a CA certificate which has just been revoked. It does nothing during a restore, which
// replays each stop from the stop's own event.
func (x *execution) stopCAsUnder(revoked *Issued) {
	if x.alone || revoked.Cause == causeSuperseded {
		return
	}
	x.stopRevokedCAs(func(above *Issued) bool { return above.Key == revoked.Key && above.Subject == revoked.Subject })
}

// stopCAsAtRaise stops the CAs that were revoked below GenerationsLevel, and have not issued under another certificate since.
func (x *execution) stopCAsAtRaise() {
	x.stopRevokedCAs(func(*Issued) bool { return true })
}

// endsCA reports whether a CA certificate, or another certificate for the same key, is revoked for any cause except being superseded.
func (is Issuers) endsCA(c *Issued) bool {
	return (c.Revoked() && c.Cause != causeSuperseded) || is.Banned(c, "") != nil
}

// MayIssue returns an error if the chain is barred, or if Stands finds a revoked certificate in it.
func (c Chain) MayIssue(s *State) error {
	if err := c.Stands(s); err != nil || !c.Barred {
		return err
	}
	return refuse(CodeState, "the CA was revoked after the certificate of version %d was signed: have a parent certify it again "+
		"(conclave help ca-revoked)", c.Version)
}

// checkAfterStop refuses a chain that would put a revoked CA back into service without a new signature by a parent.
// Replicas cannot tell when an external CA signed a certificate, so they refuse only the external certificates that they already
// know.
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
		return is.MayBecomeRoot(i.Key)
	}
	return is.MayCertify(i.Key, next.Version, is.ParentOf(next))
}

// MayCertify refuses a version of a stopped CA that another parent had certified before the stop. What the version issues would also
// verify under that older certificate, so any parent could put the CA back into service under the other parent. An empty parent means
// an external CA.
func (is Issuers) MayCertify(name KeyName, v Version, parent KeyName) error {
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

// MayBecomeRoot refuses a stopped intermediate CA. Only a parent's signature may put such a CA back into service, and not its own.
func (is Issuers) MayBecomeRoot(name KeyName) error {
	if c, _ := is.Signing(name); c.Barred && len(c.Certificates) > 1 {
		return refuse(CodeState, "%s was revoked, so it needs a parent's certificate, and cannot sign its own "+
			"(conclave help ca-revoked)", name)
	}
	return nil
}
