package acme_test

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/conclave-vault/conclave/interop/rig"
)

func says(t *testing.T, got, want string) {
	t.Helper()
	if !strings.Contains(got, want) {
		t.Errorf("%q is not in:\n%s", want, got)
	}
}

// TestCertbot plays the page. A proxy stands for the network: in it, port 80 of one name is certbot's, and every other name is somebody else's.
func TestCertbot(t *testing.T) {
	build(t)
	if !rig.Isolated(t) { // certbot defaults to a public CA
		return
	}
	c, port, challenges := rig.Start(t), fmt.Sprint(rig.Port(t)), fmt.Sprint(rig.Port(t))
	var others atomic.Int32
	toCertbot := &httputil.ReverseProxy{Rewrite: func(r *httputil.ProxyRequest) { r.Out.URL.Host = "127.0.0.1:" + challenges }}
	network := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Host == "wiki.int.example.com" {
			toCertbot.ServeHTTP(w, r)
			return
		}
		others.Add(1)
		fmt.Fprint(w, "somebody else's page")
	}))
	defer network.Close()
	certbot := "certbot --config-dir $PWD/le --work-dir $PWD/le --logs-dir $PWD/le --http-01-address 127.0.0.1 --http-01-port " + challenges + " "
	page := c.Page(t, "ca.md#acme", "acme.example.com", "localhost", "--listen :8443", "--listen 127.0.0.1:"+port, "8443", port,
		"conclave-acme --", "exec "+program+" --", "certbot ", certbot)
	page.Next("template set")
	command := "unset CONCLAVE_CERT CONCLAVE_KEY; HTTP_PROXY=" + network.URL + " " + page.Take("")
	start := func() *rig.Process {
		server := c.Background(t, command)
		rig.Eventually(t, "the server", func() error {
			if !strings.Contains(server.Output(), "msg=ready") {
				return fmt.Errorf("it says: %s", server.Output())
			}
			return nil
		})
		return server
	}
	server := start()
	c.Run(t, `conclave ca template set pki/hosts brief --allow dns:localhost --usage server --life 20s
		conclave token create --name brief --ttl 1m --max-ttl 1h --out brief.token; conclave grant brief issue pki/hosts --context template=brief`)
	brief := c.Background(t, "unset CONCLAVE_CERT CONCLAVE_KEY; CONCLAVE_TOKEN_FILE=brief.token exec "+program+" --authority pki/hosts --template brief --name localhost --listen 127.0.0.1:0 --file brief.db")
	page.Next("certonly")
	serials := map[string]bool{}
	c.Failover(t, func() {
		c.Run(t, certbot+"renew -n --force-renewal --no-random-sleep-on-renew")
		serial := c.Run(t, `at=le/live/wiki.int.example.com; openssl verify -CAfile root.pem -untrusted $at/chain.pem -purpose sslserver -verify_hostname wiki.int.example.com $at/cert.pem >&2
			openssl x509 -in $at/cert.pem -noout -serial`)
		if serials[serial] {
			t.Errorf("%s was not renewed", serial)
		}
		serials[serial] = true
	})

	ask := certbot + "certonly -n --standalone --server https://localhost:" + port + "/acme/acme/directory -d "
	c.Refuses(t, ask+"www.example.org")
	says(t, c.Run(t, "cat le/letsencrypt.log"), "the template does not allow")
	if others.Load() != 0 {
		t.Error("the server has called a host that the template does not allow")
	}
	says(t, c.Refuses(t, ask+"payroll.int.example.com"), "does not have the value that this challenge expects")
	if all := c.Run(t, "conclave ca certificates pki/hosts -o json"); others.Load() == 0 || strings.Contains(all, "payroll") {
		t.Errorf("after %d calls of somebody else's host: %s", others.Load(), all)
	}

	server.Stop() // the account outlasts it
	server = start()
	renew := certbot + "renew -n --no-random-sleep-on-renew"
	says(t, c.Run(t, renew), "No renewals were attempted")
	c.Run(t, "conclave ca template set pki/hosts acme --allow 'dns:*.int.example.com' --allow dns:localhost --usage server")
	server.Stop()
	server = start()
	says(t, server.Output(), "at every run")
	c.Run(t, renew+" --force-renewal")
	says(t, c.Run(t, renew), "all renewals succeeded")
	c.Run(t, "sed -i '1i renew_before_expiry = 10 days' le/renewal/wiki.int.example.com.conf")
	says(t, page.Next("update_account"), "No renewals were attempted")
	account := certbot + "-n --server https://localhost:" + port + "/acme/acme/directory "
	says(t, c.Run(t, account+"show_account"), "ops@example.com")
	c.Run(t, account+"update_account --register-unsafely-without-email")
	says(t, c.Run(t, account+"show_account"), "contact: none")
	for page.Peek() != "" { // TestDehydratedLegoAndCaddy runs these
		page.Take("")
	}
	says(t, c.Run(t, "conclave ca certificates pki/hosts --revoked -o json"), "key-compromise")
	says(t, c.Refuses(t, `conclave ca crl pki/hosts --out crl.pem; at=le/live/wiki.int.example.com
		openssl verify -CAfile root.pem -untrusted $at/chain.pem -CRLfile crl.pem -crl_check $at/cert.pem`), "certificate revoked")

	c.Run(t, "conclave ca template set pki/hosts acme --allow dns:localhost --usage server") // the server has not heard of it
	c.Refuses(t, certbot+"renew -n --force-renewal --no-random-sleep-on-renew")
	says(t, server.Output(), "does not allow you dns:wiki.int.example.com")
	says(t, c.Run(t, account+"unregister"), "Account deactivated")

	rig.Eventually(t, "a server to renew its own certificate and token", func() error {
		if log := brief.Output(); strings.Count(log, "msg=issued") < 2 || !strings.Contains(log, "the token is renewed") {
			return fmt.Errorf("it says: %s", log)
		}
		return nil
	})
}
