package oidc_test

import (
	"crypto/x509"
	"errors"
	"strings"
	"testing"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/vault/identity/oidc"
	"github.com/conclave-vault/conclave/vault/identity/oidc/oidctest"
	"github.com/conclave-vault/conclave/vault/policy"
	"github.com/conclave-vault/conclave/vault/vaulttest"
)

// TestAStolenSigningKeyLogsNobodyIn, and its sessions end. The provider's next key works.
func TestAStolenSigningKeyLogsNobodyIn(t *testing.T) {
	c, p := vaulttest.Start(t, "n1"), oidctest.Start(t)
	n1 := c.Node("n1")
	logins := n1.Logins
	_, err := logins.Trust(t.Context(), c.Admin, vaulttest.Request(), fsm.TrustAuthority{Authority: fsm.ForeignAuthority{
		Name: "sso", Certificates: [][]byte{p.Certificate().Raw}, Provider: &fsm.Provider{Issuer: p.URL, Audience: oidctest.ClientID},
	}}, oidc.Credentials{})
	if err != nil {
		t.Fatal(err)
	}
	login := func(secret byte) (policy.Principal, error) {
		session, err := logins.Login(t.Context(), "sso", p.Token(nil), [32]byte{secret})
		return policy.Principal{ID: fsm.ActorOf(c.ID, session.Role, session.Name), Credential: session.Credential, Factors: policy.FactorToken}, err
	}
	thief, err := login(1)
	if err != nil || n1.Control.Known(thief) != nil {
		t.Fatalf("before the report: %v, %v", err, n1.Control.Known(thief))
	}
	public, err := x509.MarshalPKIXPublicKey(p.SigningKey().Public())
	if err != nil {
		t.Fatal(err)
	}
	c.Propose(fsm.CreateKey{ID: fsm.KeyID(vaulttest.Request()), Name: "stolen", Algorithm: "rsa-2048", Material: fsm.Material{
		Generation: 1, PublicKey: public, Blob: []byte("wrapped"), MAC: make([]byte, 32),
	}})
	c.Propose(fsm.ChangeKey{Name: "stolen", Action: fsm.ActionCompromise, Reason: "stolen"})
	if err := n1.Control.Known(thief); !errors.Is(err, policy.ErrUnauthenticated) {
		t.Errorf("the session from before: %v", err)
	}
	if _, err := login(2); err == nil || !strings.Contains(err.Error(), "recorded as compromised") {
		t.Errorf("a new login: %v", err)
	}
	p.Rotate()
	if honest, err := login(3); err != nil || n1.Control.Known(honest) != nil {
		t.Errorf("with the next key: %v, %v", err, n1.Control.Known(honest))
	}
}
