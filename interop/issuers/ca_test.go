package issuers

import (
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	zx509 "github.com/zmap/zcrypto/x509"
	"github.com/zmap/zlint/v3"
	"github.com/zmap/zlint/v3/lint"

	"github.com/conclave-vault/conclave/interop/rig"
)

func says(t *testing.T, text string, all ...string) {
	t.Helper()
	for _, want := range all {
		if !strings.Contains(text, want) {
			t.Errorf("%q is missing in:\n%s", want, text)
		}
	}
}

func awaitLine(t *testing.T, c *rig.Cluster, file, text string) {
	t.Helper()
	rig.Eventually(t, text, func() error {
		_, err := c.Try(fmt.Sprintf("grep -q %q %s || { cat %[2]s >&2; false; }", text, file))
		return err
	})
}

// website is a real nginx with the page's server block, and a browser that trusts the root.
type website struct {
	*http.Client
	address string
}

func startNginx(t *testing.T, c *rig.Cluster, server string) website {
	w := website{address: fmt.Sprint("127.0.0.1:", rig.Port(t))}
	server = strings.NewReplacer("443", w.address, "/etc/nginx", c.Dir, "}", "return 200;\n}").Replace(server)
	paths := ""
	for _, kind := range []string{"client_body", "proxy", "fastcgi", "uwsgi", "scgi"} {
		paths += kind + "_temp_path " + c.Dir + "/nginx-" + kind + ";\n"
	}
	conf := "pid " + c.Dir + "/nginx.pid;\nevents {}\nhttp {\naccess_log off;\n" + paths + server + "}\n"
	if err := os.WriteFile(filepath.Join(c.Dir, "nginx.conf"), []byte(conf), 0o600); err != nil {
		t.Fatal(err)
	}
	c.Background(t, "exec nginx -e stderr -c $PWD/nginx.conf -g 'daemon off;'")
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM([]byte(c.Run(t, "cat root.pem")))
	w.Client = &http.Client{Transport: &http.Transport{DisableKeepAlives: true, TLSClientConfig: &tls.Config{RootCAs: roots, ServerName: "www.example.com"}}}
	rig.Eventually(t, "nginx", func() error { _, err := w.serial(); return err })
	return w
}

// serial is that of the certificate with which it serves a page.
func (w website) serial() (string, error) {
	r, err := w.Get("https://" + w.address)
	if err != nil {
		return "", err
	}
	defer r.Body.Close()
	return r.TLS.PeerCertificates[0].SerialNumber.Text(16), nil
}

// renews returns when nginx shows another certificate. No request may fail meanwhile.
func (w website) renews(t *testing.T) {
	t.Helper()
	var seen []string
	rig.Eventually(t, "another certificate", func() error {
		serial, err := w.serial()
		if err != nil {
			t.Fatalf("after %d requests: %v", len(seen), err)
		}
		if seen = append(seen, serial); serial == seen[0] {
			return fmt.Errorf("it is still %s", serial)
		}
		return nil
	})
}

func TestThePageOnAuthorities(t *testing.T) {
	c := rig.Start(t)
	relay := fmt.Sprint("127.0.0.1:", rig.Port(t))
	// Certificates of a minute, so that renewals come by themselves.
	page := c.Page(t, "ca.md", "pki.example.com", relay, "--listen :80", "--listen "+relay, "--life 30d", "--life 60s", "nginx -s reload", "nginx -e stderr -c '$PWD'/nginx.conf -s reload")
	page.Next("ca create")
	page.Next("template set")
	page.Next("ca issue")
	says(t, c.Run(t, "stat -c %a www.key"), "600")
	site := startNginx(t, c, page.Take("nginx"))
	master := c.Run(t, "cat nginx.pid")
	page.Next("--watch")
	c.Leader(t).Signal(t, syscall.SIGKILL)
	site.renews(t)
	says(t, c.Run(t, "cat nginx.pid"), master)
	says(t, page.Next("--due"), "dns:www.example.com")

	c.Run(t, "conclave ca template set pki/servers web --allow 'dns:*.example.com' --usage server")
	says(t, page.Next("openssl req"), "router.crt: OK")
	page.Next("ca serve")
	awaitLine(t, c, "serve.log", "ready")
	c.Run(t, "openssl verify -CAfile root.pem -untrusted router.crt -crl_check -crl_download router.crt")
	says(t, page.Next("ca revoke"), "router.crt: good")
	c.Failover(t, func() {
		says(t, c.Refuses(t, "openssl verify -CAfile root.pem -untrusted router.crt -crl_check -crl_download router.crt"), "certificate revoked")
		says(t, c.Run(t, "openssl ocsp -CAfile chain.pem -issuer chain.pem -cert router.crt -url http://"+relay+"/ca/pki/servers/-/ocsp 2>&1"), "verify OK", "router.crt: revoked", "keyCompromise")
	})
	for _, n := range c.Nodes {
		says(t, c.Run(t, "curl -sSf --cacert "+c.CACert+" https://"+n.API+"/ca/pki/servers/-/1.crl | openssl crl -inform der -CAfile chain.pem -noout -text"), "Key Compromise")
	}
	says(t, c.Refuses(t, "conclave ca sign pki/servers --template web --csr router.csr"), "was compromised")
	says(t, page.Next("crls.pem"), ": OK")
	says(t, page.Next("log prove"), "events", "\n1\n")

	replace := c.Page(t, "ca.md#ca-replace")
	replace.Next("key rotate")
	c.Run(t, `conclave key set-primary pki/servers --version 2
		conclave ca issue pki/servers --template web --name new.example.com --out new
		openssl verify -CAfile root.pem -untrusted new.crt -show_chain new.crt | grep -E 'Example Servers [0-9a-f]{6}'`)
	says(t, c.Run(t, "conclave ca crl pki/servers | grep -c BEGIN"), "2")

	replace.Next("--auto-renew")
	root := c.Page(t, "ca.md#ca-root")
	root.Next("key rotate pki/root")
	says(t, c.Run(t, "grep -c BEGIN root.pem"), "2")
	says(t, root.Next("key rotate pki/servers"), "www.crt: OK")
	c.Run(t, `conclave key set-primary pki/servers --version 3
		conclave ca issue pki/servers --template web --name next.example.com --out next
		openssl verify -CAfile root.pem -CRLfile crls.pem -crl_check_all -untrusted next.crt -show_chain next.crt |
			grep -E 'Example Root [0-9a-f]{6}'`)
	says(t, c.Refuses(t, "openssl verify -CAfile root.pem -CRLfile crls.pem -crl_check_all -untrusted router.crt router.crt"),
		"certificate revoked")

	page.Next("--request")
	c.Run(t, `openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -keyout far.key -subj /CN=Far -out far.pem
		printf 'basicConstraints=critical,CA:TRUE\nkeyUsage=keyCertSign,cRLSign\n' >ca.ext
		openssl x509 -req -in plant.csr -CA far.pem -CAkey far.key -extfile ca.ext | cat - far.pem >plant-chain.pem`)
	says(t, page.Next("ca install"), "pki/plant")
	c.Run(t, `conclave ca template set pki/plant robots --allow 'uri:spiffe://plant.example.com/**' --usage client
		conclave ca issue pki/plant --template robots --name spiffe://plant.example.com/arm/1 --out arm
		openssl verify -CAfile far.pem -untrusted arm.crt -purpose sslclient arm.crt
		openssl req -new -key far.key -subj /CN=Near | conclave ca sign-authority pki/root --csr - --out near.pem
		openssl verify -CAfile root.pem near.pem`)
}

func TestARootThatNeedsApproval(t *testing.T) {
	c := rig.Start(t)
	c.Run(t, `conclave client-cert issue --role user --name olga --out olga
		conclave group add officers olga
		conclave class create roots --from standard --approval use:1:officers`)
	create := "conclave ca create pki/root --class roots --subject 'CN=Example Root' --permit dns:example.com"
	says(t, c.Refuses(t, create), "nothing was done yet")
	id := strings.TrimSpace(c.Run(t, "conclave request list -o json | jq -r '.items[0].id'"))
	says(t, c.Run(t, "conclave request show "+id), "CN=Example Root", "dns:example.com")
	c.Run(t, "conclave request approve "+id+" --cert olga.crt --key olga.key --yes")
	says(t, c.Refuses(t, strings.Replace(create, "example.com", "example.org", 1)), "nothing was done yet")
	c.Run(t, create+"; conclave ca crl pki/root")
	says(t, c.Refuses(t, create+" --again"), "nothing was done yet")
}

// objections are zlint's errors and warnings about each certificate and CRL in a file.
func objections(t *testing.T, text string, sources ...lint.LintSource) (all []string) {
	registry, err := lint.GlobalRegistry().Filter(lint.FilterOptions{IncludeSources: sources})
	if err != nil {
		t.Fatal(err)
	}
	applied := 0
	for block, rest := pem.Decode([]byte(text)); block != nil; block, rest = pem.Decode(rest) {
		var results *zlint.ResultSet
		if block.Type == "X509 CRL" {
			list, err := zx509.ParseRevocationList(block.Bytes)
			if err != nil {
				t.Fatal(err)
			}
			results = zlint.LintRevocationListEx(list, registry)
		} else {
			certificate, err := zx509.ParseCertificate(block.Bytes)
			if err != nil {
				t.Fatal(err)
			}
			results = zlint.LintCertificateEx(certificate, registry)
		}
		for name, r := range results.Results {
			if r.Status >= lint.Pass {
				applied++
			}
			if r.Status >= lint.Warn && !slices.Contains(meant, name) {
				all = append(all, name)
			}
		}
	}
	if applied == 0 {
		t.Fatalf("no lint applies to:\n%s", text)
	}
	slices.Sort(all)
	return slices.Compact(all)
}

// TestZlintAcceptsWhatIsIssued: every shape by the RFCs, and a server's chain by all rules, those for public authorities too.
func TestZlintAcceptsWhatIsIssued(t *testing.T) {
	c := rig.Start(t, "--nodes 1")
	standards := []lint.LintSource{lint.RFC3279, lint.RFC5280, lint.RFC5480, lint.RFC5891, lint.RFC6960, lint.RFC8813, lint.Community}
	for _, algorithm := range []string{"ecdsa-p256", "ecdsa-p384", "rsa-2048"} {
		c.Run(t, "export A="+algorithm+`; O="--subject O=Example --subject C=DE --algorithm $A --publish http://pki.example.com"
			conclave ca create $A/root --subject 'CN=Example Root' $O
			conclave ca create $A/any --parent $A/root --subject 'CN=Example All' $O
			conclave ca create $A/web --parent $A/root --subject 'CN=Example Servers' --permit dns:example.com --usage server --policy 2.23.140.1.2.1 $O
			conclave ca template set $A/web web --allow 'dns:**.example.com' --wildcards --usage server --policy 2.23.140.1.2.1
			conclave ca template set $A/any machine --allow 'uri:spiffe://example.com/**' --allow ip:10.0.0.0/8 --allow 'dns:*.example.com' --usage server,client
			conclave ca template set $A/any person --allow 'email:*@example.com' --allow 'cn:*' --usage email,client --set O=Example --set C=DE
			conclave ca template set $A/any code --allow 'cn:*' --usage code --set O=Example
			conclave ca template set $A/any logon --allow 'upn:*@example.com' --allow 'uri:urn:uuid:*' --allow 'cn:*' --allow 'subject:OU=*' \
				--allow 'email:*@example.com' --usage client --set O=Example --set O=Holding --set DC=com --set DC=example
			conclave ca issue $A/any --template logon --name upn:ada@example.com --name urn:uuid:f81d4fae-7dec-11d0-a765-00a0c91e6bf6 \
				--name 'cn:Испытательная лаборатория платёжных систем' --name 'subject:OU=परीक्षण विभाग' --name 太郎@example.com --out $A-logon
			conclave ca issue $A/web --template web --name www.example.com --name '*.shop.example.com' --algorithm $A --out $A-web
			conclave ca issue $A/any --template machine --name spiffe://example.com/a --name 10.1.2.3 --name cn:a.example.com --algorithm $A --out $A-machine
			conclave ca issue $A/any --template person --name ada@example.com --name 'cn:Ada Müller' --algorithm $A --out $A-person
			conclave ca issue $A/any --template code --name 'cn:Example Releases' --algorithm $A --out $A-code`)
		for _, shape := range []string{"cat $A-machine.crt", "cat $A-person.crt", "cat $A-code.crt $A-logon.crt", "conclave ca crl $A/any"} {
			if found := objections(t, c.Run(t, shape), standards...); len(found) > 0 {
				t.Errorf("%s, %s: %v", algorithm, shape, found)
			}
		}
		c.Run(t, "conclave ca revoke $A/web --certificate $A-web.crt --cause superseded")
		for _, shape := range []string{"cat $A-web.crt", "conclave ca chain $A/root", "conclave ca crl $A/web"} {
			if found := objections(t, c.Run(t, shape)); len(found) > 0 {
				t.Errorf("%s, %s, by all rules: %v", algorithm, shape, found)
			}
		}
	}
}

// meant are two warnings of the rules for public authorities: RFC 5280 asks for the very identifier that those advise against, and a root has a path length on purpose.
var meant = []string{"w_ext_subject_key_identifier_not_recommended_subscriber", "w_root_ca_basic_constraints_path_len_constraint_field_present"}
