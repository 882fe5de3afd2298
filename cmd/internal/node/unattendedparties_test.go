package node

import (
	"errors"
	"slices"
	"time"

	"github.com/conclave-vault/conclave/transport/vaultpb"
)

// partiesPerSigner relying parties refresh once a day, each in its own part of the day.
const partiesPerSigner = 6

// rollingSigner is a key that signs, with what it has issued and the parties that rely on it.
type rollingSigner struct {
	*keyLife
	life     time.Duration // of what it issues
	issue    func(name string, life time.Duration) (signedCredential, error)
	fetch    func(name string) (credentialCheck, error)
	signsOff bool // its application signs a version off after its last token
	// keptAfterRestore is how long a CA's version may stay for the certificates that a restore has lost.
	keptAfterRestore time.Duration
	// restoredVersions existed at restoredAt. They include a published successor, which may have issued in the lost time.
	restoredVersions int
	restoredAt       time.Time

	unexpired []*signedCredential
	lastOf    map[uint32]*signedCredential // by version, until that is withdrawn
	published *fetchedTrust                // nil: a fetch fails
	parties   []*relyingParty

	acceptedOld, refusedOld, withdrawn int // verdicts about replaced versions
}

// signedCredential is a token or a certificate.
type signedCredential struct {
	text, chain        string
	version            uint32
	expires, revokedAt time.Time
}

type fetchedTrust struct {
	at    time.Time
	check credentialCheck
}

type relyingParty struct {
	hour  time.Duration // of its refresh, since midnight
	trust *fetchedTrust
}

func (c *unattendedCompany) addSigner(name string, s rollingSigner) {
	const part = oneDay / partiesPerSigner
	c.awaitSchedule()
	check, err := s.fetch(name)
	c.must(err)
	first := &fetchedTrust{time.Now(), check}
	for from := time.Duration(0); from < oneDay; from += part {
		s.parties = append(s.parties, &relyingParty{from + time.Duration(c.random.Int64N(int64(part))), first})
	}
	s.keyLife = c.lives.add(name)
	s.lastOf = map[uint32]*signedCredential{}
	c.signers = append(c.signers, &s)
}

func (c *unattendedCompany) signer(name string) *rollingSigner {
	return c.signers[slices.IndexFunc(c.signers, func(s *rollingSigner) bool { return s.name == name })]
}

func (s *rollingSigner) isCA() bool { return s.keptAfterRestore != 0 }

// poll gives what is published to the parties whose hour falls into the coming time.
func (s *rollingSigner) poll(coming time.Duration) {
	for _, p := range s.parties {
		next := time.Now().Add(-p.hour).Truncate(oneDay).Add(oneDay + p.hour)
		if s.published != nil && time.Until(next) <= coming {
			p.trust = s.published
		}
	}
}

func (c *unattendedCompany) issueFor(s *rollingSigner, life time.Duration) *signedCredential {
	issued, err := s.issue(s.name, life)
	if err != nil {
		c.lives.failf("stopped: %s does not issue: %v", s.name, err)
	}
	if left := time.Until(issued.expires); left < life-10*time.Minute {
		c.lives.failf("cut short: %s has issued for %s, and not for %s", s.name, left, life)
	}
	if v := s.answered(issued.version); !s.signsOff {
		v.neededUntil(issued.expires)
	}
	if int(issued.version) <= s.restoredVersions {
		s.current().mayBeKeptUntil(s.restoredAt.Add(s.keptAfterRestore))
	}
	s.unexpired = append(s.unexpired, &issued)
	s.lastOf[issued.version] = &issued
	return &issued
}

// issueAndRevoke has a CA issue two certificates, and revoke one of those from the previous round. After a switch, that is
// a certificate of the old version.
func (c *unattendedCompany) issueAndRevoke(s *rollingSigner) {
	if s.isCA() {
		if n := len(s.unexpired); n > 0 {
			c.revokeCredential(s, s.unexpired[n-1])
		}
		c.issueFor(s, s.life)
	}
	c.issueFor(s, s.life)
	for _, v := range s.replaced() {
		if last := s.lastOf[v.version]; s.signsOff && last != nil && time.Now().After(last.expires) {
			c.signOffVersion(v)
		}
	}
}

func (c *unattendedCompany) revokeCredential(s *rollingSigner, issued *signedCredential) {
	_, err := c.api().RevokeIssued(c.ctx(), &vaultpb.RevokeIssuedRequest{Name: s.name, Certificate: issued.text})
	c.must(err)
	issued.revokedAt = time.Now()
}

// fetchAndVerify presents every unexpired credential to each party, and to one that has just refreshed.
func (c *unattendedCompany) fetchAndVerify() {
	for _, s := range c.signers {
		s.unexpired = slices.DeleteFunc(s.unexpired, func(x *signedCredential) bool { return time.Now().After(x.expires) })
		asked := time.Now()
		switch check, err := s.fetch(s.name); {
		case err == nil:
			s.published = &fetchedTrust{asked, check}
			c.verifyWith(s, s.published)
			c.checkWithdrawn(s)
		case c.sealed && s.name == x509Issuer: // a CRL needs a signature, but public keys do not
			s.published = nil
		default:
			c.lives.failf("relying parties cannot refresh %s: %v", s.name, err)
		}
		seen := map[*fetchedTrust]bool{}
		for _, p := range s.parties {
			if !seen[p.trust] {
				seen[p.trust] = true
				c.verifyWith(s, p.trust)
			}
		}
	}
}

func (c *unattendedCompany) verifyWith(s *rollingSigner, trust *fetchedTrust) {
	for _, issued := range s.unexpired {
		err := trust.check(issued)
		by := keyVersion{s.name, issued.version}
		valid := issued.revokedAt.IsZero()
		switch {
		case valid && err != nil:
			c.lives.failf("refused: a valid credential of %s, with what was published %s ago: %v", by, time.Since(trust.at), err)
		case !valid && !issued.revokedAt.After(trust.at) && !errors.Is(err, errListedAsRevoked):
			// A missing CRL does not count as a refusal, because OpenVPN then admits the certificate.
			c.lives.failf("accepted: a certificate of %s that was revoked %s ago: %v", by, time.Since(issued.revokedAt), err)
		case issued.version >= s.primary:
		case err == nil:
			s.acceptedOld++
		default:
			s.refusedOld++
		}
	}
}

// checkWithdrawn requires that a finished version's public key or CRL is no longer published.
func (c *unattendedCompany) checkWithdrawn(s *rollingSigner) {
	for _, v := range s.replaced() {
		last := s.lastOf[v.version]
		if last == nil || v.finishedBy.IsZero() || time.Since(latestOf(v.finishedBy, c.lives.disruptedAt)) < 2*oneDay {
			continue
		}
		if err := s.published.check(last); !errors.Is(err, errUnknownSigner) {
			c.lives.failf("not withdrawn: %s has been finished for %s", v, time.Since(v.finishedBy))
		}
		delete(s.lastOf, v.version)
		s.withdrawn++
	}
}

// requireVerdicts fails a run in which the relying parties had nothing to decide about replaced versions.
func (c *unattendedCompany) requireVerdicts() {
	for _, s := range c.signers {
		c.t.Logf("%s: %d versions withdrawn; credentials of replaced versions were accepted %d times, and refused %d times",
			s.name, s.withdrawn, s.acceptedOld, s.refusedOld)
		if s.withdrawn == 0 || s.acceptedOld == 0 || (s.isCA() && s.refusedOld == 0) {
			c.t.Errorf("%s does not test the promise", s.name)
		}
	}
}
