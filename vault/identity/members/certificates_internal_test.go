package members

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"errors"
	"testing"
	"time"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/vault/control"
	"github.com/conclave-vault/conclave/vault/identity/pki"
)

func csr(t testing.TB) []byte {
	t.Helper()
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	der, err := x509.CreateCertificateRequest(rand.Reader, &x509.CertificateRequest{}, key)
	if err != nil {
		t.Fatal(err)
	}
	return der
}

func TestCheckIssue(t *testing.T) {
	good := csr(t)
	for name, c := range map[string]struct {
		role fsm.Role
		who  string
		csr  []byte
		life time.Duration
		good bool
	}{
		"administrator":    {fsm.RoleAdministrator, "root", good, time.Hour, true},
		"auditor":          {fsm.RoleAuditor, "ada", good, time.Hour, true},
		"the longest":      {fsm.RoleUser, "ada", good, pki.MaxClientLife, true},
		"the shortest":     {fsm.RoleUser, "ada", good, time.Minute, true},
		"too long":         {fsm.RoleUser, "ada", good, pki.MaxClientLife + time.Second, false},
		"too short":        {fsm.RoleUser, "ada", good, time.Minute - time.Second, false},
		"half a second":    {fsm.RoleUser, "ada", good, time.Hour + time.Second/2, false},
		"no life":          {fsm.RoleUser, "ada", good, 0, false},
		"a node":           {"node", "n4", good, time.Hour, false},
		"no role":          {"", "ada", good, time.Hour, false},
		"no name":          {fsm.RoleUser, "", good, time.Hour, false},
		"a name of a path": {fsm.RoleUser, "ada/root", good, time.Hour, false},
		"no request":       {fsm.RoleUser, "ada", nil, time.Hour, false},
		"a cut request":    {fsm.RoleUser, "ada", good[:len(good)-1], time.Hour, false},
	} {
		t.Run(name, func(t *testing.T) {
			r, err := checkIssue(c.role, c.who, c.csr, c.life)
			if c.good && (err != nil || r == nil) || !c.good && !errors.Is(err, control.ErrInvalid) {
				t.Errorf("%v", err)
			}
		})
	}
}
