package issuer

import (
	"crypto/ed25519"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"math/big"
	"testing"
	"time"
)

func TestACAFromAClockThatIsAheadIssues(t *testing.T) {
	now := time.Date(2030, 1, 1, 0, 0, 0, 0, time.UTC)
	public, key, err := ed25519.GenerateKey(rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	for ahead, issues := range map[time.Duration]bool{0: true, time.Second: true, backdate: true, backdate + time.Second: false} {
		root := &x509.Certificate{
			SerialNumber: big.NewInt(1), Subject: pkix.Name{CommonName: "root"}, PublicKey: public, KeyUsage: x509.KeyUsageCertSign,
			IsCA: true, BasicConstraintsValid: true, NotBefore: now.Add(ahead), NotAfter: now.Add(2 * time.Hour),
		}
		if root, err = (authority{}).sign(root, root, key, nil); err != nil {
			t.Fatal(err)
		}
		leaf := &x509.Certificate{
			SerialNumber: big.NewInt(2), Subject: pkix.Name{CommonName: "leaf"}, PublicKey: public,
			NotBefore: now.Add(-backdate), NotAfter: now.Add(time.Hour),
		}
		if _, err := (authority{chain: []*x509.Certificate{root}}).sign(leaf, root, key, nil); (err == nil) != issues {
			t.Errorf("a CA that begins in %s: %v", ahead, err)
		}
	}
}
