package pipeline

import (
	"context"
	"fmt"
	"time"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/fsm/warrant"
	"github.com/conclave-vault/conclave/transport/advice/plain"
	"github.com/conclave-vault/conclave/vault/identity/awscreds"
	"github.com/conclave-vault/conclave/vault/policy"
)

// MaxClockSkew is how far the time of a signature may be from the cluster's. It is Amazon's tolerance, and bounds replays.
const MaxClockSkew = 5 * time.Minute

// Signature is a request's AWS Signature Version 4, as the protocol has parsed it.
type Signature struct {
	// Malformed says why the request has no signature that could be checked. If it is set, the other fields are empty.
	Malformed error

	AccessKeyID  string
	Scope        string // DATE/REGION/SERVICE/aws4_request
	Time         time.Time
	StringToSign []byte
	Value        []byte

	// Wrong is set by RunAs if the credential exists, and the signature does not match or is not recent.
	Wrong bool
}

var errNoCredential = fmt.Errorf("%w: this cluster has no AWS credential with this access key id; see conclave aws credential list",
	policy.ErrUnauthenticated)

// credential returns the record that the access key id names, or nil.
func (sig *Signature) credential(s *fsm.State) *fsm.Certificate {
	id, _ := warrant.ParseAccessKeyID(sig.AccessKeyID)
	if c := s.CertificateRecord(id); c != nil && c.Token != nil && c.Token.Terms.AWS {
		return c
	}
	return nil
}

// verifyFromMemory accepts a signature if this node can verify it from memory alone. If it returns false, verifyFully decides.
func (s *Pipeline) verifyFromMemory(v *visitor, sig *Signature) bool {
	state := s.cfg.Vault.Control.State()
	c := sig.credential(state)
	if c == nil {
		return false
	}
	secret := s.cfg.Vault.AWS.Opened(c.Serial)
	return secret != nil && s.verify(v, sig, state, c, secret) == nil
}

// verifyFully verifies a signature, and has the HSM decrypt the secret if necessary. It asks the leader before it refuses a credential
// that may have been created or renewed a moment ago through another node.
func (s *Pipeline) verifyFully(ctx context.Context, v *visitor, sig *Signature) (err error) {
	if sig.Malformed != nil {
		return fmt.Errorf("%w: %w", policy.ErrUnauthenticated, sig.Malformed)
	}
	if _, ours := warrant.ParseAccessKeyID(sig.AccessKeyID); !ours {
		return errNoCredential
	}
	state := s.cfg.Vault.Control.State()
	now, _ := v.clock()
	if c := sig.credential(state); c == nil || now.After(c.End().Time()) {
		if state, err = s.door.current(ctx); err != nil {
			return err
		}
	}
	c := sig.credential(state)
	if c == nil {
		return errNoCredential
	}
	v.serial = c.Serial
	if c.RevokedAt != 0 { // the secret of a revoked credential is not decrypted again
		v.revoked = true
		return fmt.Errorf("%w: it was revoked at index %d", policy.ErrUnauthenticated, c.RevokedAt)
	}
	secret, err := s.cfg.Vault.AWS.Open(ctx, c)
	if err != nil {
		return err
	}
	return s.verify(v, sig, state, c, secret)
}

// verify makes the visitor the holder of the credential, if the signature is good and recent.
func (s *Pipeline) verify(v *visitor, sig *Signature, state *fsm.State, c *fsm.Certificate, secret *awscreds.Secret) error {
	if !secret.Verifies(sig.Scope, sig.StringToSign, sig.Value) {
		sig.Wrong = true
		return fmt.Errorf("%w: the signature does not match; check the secret access key, and that no proxy changes the Host header",
			policy.ErrUnauthenticated)
	}
	if now, _ := v.clock(); now.Sub(sig.Time).Abs() > MaxClockSkew {
		sig.Wrong = true
		// The SDKs look for the words "Signature expired", and then correct their clock by the Date header.
		return fmt.Errorf("%w: Signature expired: it was made at %s, and the cluster's time is %s; the limit is 5 minutes",
			policy.ErrUnauthenticated, plain.Stamp(sig.Time), plain.Stamp(now))
	}
	v.serial = c.Serial
	v.hold(state, c)
	who, err := v.principal()
	if err == nil && v.conn != nil {
		v.conn.adopt(who)
	}
	return err
}
