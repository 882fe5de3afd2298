package issuers

import (
	"fmt"
	"strings"
	"testing"

	"github.com/conclave-vault/conclave/interop/rig"
)

// TestGnuTLSJudgesARenewedCA is the short form of interop/rollover. GnuTLS finds a CRL by its issuer's name alone, so it
// notices faults that OpenSSL forgives.
func TestGnuTLSJudgesARenewedCA(t *testing.T) {
	c := rig.Start(t, "--nodes 1")
	c.Run(t, `conclave ca create pki/root --subject 'CN=Example Root'
		conclave ca create pki/people --parent pki/root --subject 'CN=Example People' --auto-renew --publish http://127.0.0.1
		conclave ca template set pki/people laptops --allow 'dns:*.example.com' --usage client --life 30d
		conclave ca chain pki/people --roots --out roots.pem`)
	issue := func(generation string) {
		c.Run(t, "G="+generation+`
			for name in $G-valid $G-revoked; do
				conclave ca issue pki/people --template laptops --name cn:$name.example.com --out $name
			done
			conclave ca revoke pki/people --certificate $G-revoked.crt --yes`)
	}
	verify := func(crls, name string) string {
		return fmt.Sprintf("certtool --verify --load-ca-certificate roots.pem --load-crl %s --infile %s.crt", crls, name)
	}
	judge := func(generations ...string) {
		t.Helper()
		c.Run(t, "conclave ca crl pki/people --chain --out crls.pem")
		for _, g := range generations {
			says(t, c.Run(t, verify("crls.pem", g+"-valid")), "Chain verification output: Verified.")
			says(t, c.Refuses(t, verify("crls.pem", g+"-revoked")), "chain is revoked")
		}
	}

	issue("old")
	judge("old")

	c.Run(t, "conclave key update pki/people --rotate-every 1h") // the renewal is now due
	rig.Eventually(t, "the renewal", func() error {
		_, err := c.Try(`test "$(conclave ca crl pki/people | grep -c BEGIN)" = 2`)
		return err
	})
	c.Run(t, "conclave key update pki/people --rotate-every 0")
	judge("old")

	c.Run(t, "conclave key activate pki/people --version 2")
	issue("new")
	judge("old", "new")
	issuer := func(name string) string {
		return strings.TrimSpace(c.Run(t, "openssl x509 -noout -issuer -in "+name+".crt"))
	}
	if old := issuer("old-valid"); old == issuer("new-valid") {
		t.Errorf("both generations have %s", old)
	}

	// The control: it is the old version's own CRL that stops its revoked certificate.
	c.Run(t, `curl -sS --fail --cacert "$CONCLAVE_CACERT" https://`+c.Nodes[0].API+`/ca/pki/people/-/latest.crl |
		openssl crl -inform der -out latest.pem`)
	says(t, c.Run(t, verify("latest.pem", "old-revoked")), "Chain verification output: Verified.")
}
