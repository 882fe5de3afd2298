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

// MaxClockSkew is how far the time in a signed request may differ from the cluster's time. It limits how long a captured request can be
// replayed. Amazon uses the same tolerance.
const MaxClockSkew = 5 * time.Minute

// Signature is a request's AWS Signature Version 4, as the protocol has parsed it.
type Signature struct {
	// Malformed is set if the request's signature is missing or cannot be parsed, and says why. The other fields are then empty.
	Malformed error

	AccessKeyID  string
	Scope        string // DATE/REGION/SERVICE/aws4_request
	Time         time.Time
	StringToSign []byte
	Value        []byte

	// Wrong is an output. RunAs sets it if the credential exists, but the signature does not match or its time is outside MaxClockSkew.
	Wrong bool
}

var errNoCredential = fmt.Errorf("%w: this cluster has no AWS credential with this access key id; see conclave aws credential list",
	policy.ErrUnauthenticated)

// credential returns the record of the AWS credential that the signature's access key id names, or nil if there is none.
func (sig *Signature) credential(s *fsm.State) *fsm.Certificate {
	id, _ := warrant.ParseAccessKeyID(sig.AccessKeyID)
	if c := s.CertificateRecord(id); c != nil && c.Token != nil && c.Token.Terms.AWS {
		return c
	}
	return nil
}

// verifyFromMemory is the fast path for checking a signature: it uses neither the HSM nor the leader. It returns true if the credential's
// secret is already in memory and the signature is accepted. False is not a refusal, but means that verifyFully must decide.
func (s *Pipeline) verifyFromMemory(v *visitor, sig *Signature) bool {
	state := s.cfg.Vault.Control.State()
	c := sig.credential(state)
	if c == nil {
		return false
	}
	secret := s.cfg.Vault.AWS.Opened(c.Serial)
	return secret != nil && s.verify(v, sig, state, c, secret) == nil
}

// verifyFully verifies a signature, and has the HSM decrypt the credential's secret if necessary. If the credential is unknown or has
// expired, it first catches up with the leader, because another node may have created or renewed the credential a moment ago.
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
	// A revoked credential is refused without checking the signature, so that its secret is never decrypted again.
	if c.RevokedAt != 0 {
		v.revoked = true
		return fmt.Errorf("%w: it was revoked at index %d", policy.ErrUnauthenticated, c.RevokedAt)
	}
	secret, err := s.cfg.Vault.AWS.Open(ctx, c)
	if err != nil {
		return err
	}
	return s.verify(v, sig, state, c, secret)
}

// verify checks that the signature matches the secret and is recent. If so, it authenticates the caller v as the holder of credential c.
func (s *Pipeline) verify(v *visitor, sig *Signature, state *fsm.State, c *fsm.Certificate, secret *awscreds.Secret) error {
	if !secret.Verifies(sig.Scope, sig.StringToSign, sig.Value) {
		sig.Wrong = true
		return fmt.Errorf("%w: the signature does not match; check the secret access key, and that no proxy changes the Host header",
			policy.ErrUnauthenticated)
	}
	if now, _ := v.clock(); now.Sub(sig.Time).Abs() > MaxClockSkew {
		sig.Wrong = true
		// Keep the words "Signature expired". The AWS SDKs look for them, and then correct their clock from the reply's Date header.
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
