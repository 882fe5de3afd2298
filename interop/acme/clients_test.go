package acme_test

import (
	"fmt"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/conclave-vault/conclave/cmd/manual/manualtest"
	"github.com/conclave-vault/conclave/interop/rig"
)

var program = filepath.Join(rig.Root(), ".cache", "interop", "conclave-acme")

func build(t *testing.T) {
	t.Helper()
	command := exec.Command("go", "build", "-C", filepath.Join(rig.Root(), "cmd", "conclave-acme"), "-o", program)
	if out, err := command.CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
}

func await(t *testing.T, p *rig.Process, text string) *rig.Process {
	t.Helper()
	rig.Eventually(t, text, func() error {
		if !strings.Contains(p.Output(), text) {
			return fmt.Errorf("it says: %s", p.Output())
		}
		return nil
	})
	return p
}

// knot serves a zone in which every host is 127.0.0.1, and accepts dynamic updates.
const knot = `mkdir dns; cd dns
printf '%s\n' '@ 1 SOA ns ops 1 60 60 60 1' '@ 1 NS ns' '* 1 A 127.0.0.1' 'ns 1 A 127.0.0.1' >int.example.com.zone
cat >knot.conf <<END
server:
  rundir: $PWD
  listen: 127.0.0.1@53
log:
  - target: stderr
    any: info
database:
  storage: $PWD
acl:
  - id: local
    address: 127.0.0.1
    action: update
zone:
  - domain: int.example.com
    storage: $PWD
    acl: local
END
exec knotd -c knot.conf`

// caddyOptions turn off what Caddy does by default beyond its site. Port 80 stays free for dehydrated.
const caddyOptions = `{
	admin off
	skip_install_trust
	ocsp_stapling off
	auto_https disable_redirects
	default_bind 127.0.0.1
	renew_interval 2s
}
`

// TestDehydratedLegoAndCaddy runs the page's examples for these clients, each with another challenge, and then what happens in later
// months. All three default to a public CA, and lego to public resolvers, so the test's network has only loopback.
func TestDehydratedLegoAndCaddy(t *testing.T) {
	build(t)
	if !rig.Isolated(t) {
		return
	}
	c := rig.Start(t)
	await(t, c.Background(t, knot), "server started")
	port80, err := net.Listen("tcp", "127.0.0.1:80")
	if err != nil {
		t.Fatal(err)
	}
	web := &http.Server{Handler: http.StripPrefix("/.well-known/acme-challenge/", http.FileServer(http.Dir(c.Dir+"/challenges")))}
	go func() { _ = web.Serve(port80) }()
	t.Cleanup(func() { _ = web.Close() })

	here := []string{
		"acme.example.com", "localhost", "acme2.example.com:8443", "localhost:9443", "--listen :", "--listen 127.0.0.1:",
		"10.0.0.53", "127.0.0.1", "conclave-acme --", "exec " + program + " --",
	}
	page := c.Page(t, "ca.md#acme", here...)
	page.Next("ca create")
	for range 3 { // TestCertbot runs these
		page.Take("")
	}
	page.Next("eab.keys")
	command := "unset CONCLAVE_CERT CONCLAVE_KEY; " + page.Take("")
	start := func(changed ...string) *rig.Process {
		return await(t, c.Background(t, strings.NewReplacer(changed...).Replace(command)), "msg=ready")
	}
	server := start()

	// fresh checks that a file has a certificate for the name that the test has not seen before.
	seen := map[string]bool{}
	fresh := func(file, name string) {
		t.Helper()
		host := strings.Replace(name, "*", "a", 1)
		c.Run(t, "openssl verify -CAfile root.pem -untrusted "+file+" -verify_hostname "+host+" "+file)
		got := c.Run(t, "openssl x509 -noout -serial -subject -nameopt RFC2253 -in "+file)
		if says(t, got, "CN="+name); seen[got] {
			t.Errorf("%s was not renewed", got)
		}
		seen[got] = true
	}
	const (
		dehydrated, gitFile = "dehydrated -f config --cron --force -d ", "certs/git.int.example.com/fullchain.pem"
		wildcardFile        = ".lego/certificates/_.int.example.com.crt"
	)
	legoRun := strings.TrimSpace(page.Take(""))
	lego := strings.TrimSuffix(legoRun, "run")
	renewals := []string{lego + "renew --days 99 --no-random-sleep", dehydrated + "git.int.example.com"}
	check := func() {
		t.Helper()
		fresh(wildcardFile, "*.int.example.com")
		fresh(gitFile, "git.int.example.com")
	}
	renew := func() {
		t.Helper()
		c.Run(t, strings.Join(renewals, "\n"))
		check()
	}
	c.Run(t, legoRun)
	page.Next("dehydrated")
	check()

	t.Log("each kind of challenge fails with its reason")
	c.Run(t, "mkdir wrong; sed s/challenges/wrong/ config >misplaced")
	says(t, c.Refuses(t, "dehydrated -f misplaced -c -d a.int.example.com"), "code 404")
	other := "lego --server https://localhost:8443/acme/acme/directory -a -m ops@example.com --eab --kid web --hmac=$EAB_KEY "
	says(t, c.Refuses(t, other+"--tls --tls.port 127.0.0.1:444 -d b.int.example.com run"), "b.int.example.com:443: connection refused")
	noRecord := "EXEC_PATH=true " + other + "--dns exec --dns.resolvers 127.0.0.1 --dns.disable-cp "
	says(t, c.Refuses(t, noRecord+"-d c.int.example.com run"), "not found in DNS")
	if log := server.Output(); strings.Count(log, `msg="challenge failed"`) != 3 || strings.Contains(log, c.Getenv("EAB_KEY")) {
		t.Errorf("the log has: %s", log)
	}
	says(t, c.Refuses(t, other+"--path unbound --kid other --tls -d d.int.example.com run"), "is not known")

	orderWithAnEnd(t, c)

	_, site, _ := strings.Cut(manualtest.Markdown(t, "ca.md#acme"), "```caddyfile\n")
	site, _, _ = strings.Cut(site, "```")
	site = strings.NewReplacer(append(here, "trusted_roots", "disable_http_challenge\ntrusted_roots")...).Replace(site)
	if err := os.WriteFile(filepath.Join(c.Dir, "Caddyfile"), []byte(caddyOptions+site), 0o600); err != nil {
		t.Fatal(err)
	}
	const visit = "curl -sS --cacert root.pem --resolve shop.int.example.com:443:127.0.0.1 https://shop.int.example.com"
	serves := func() {
		t.Helper()
		rig.Eventually(t, "Caddy's site", func() error {
			_, err := c.Try(visit)
			return err
		})
	}
	caddy := await(t, c.Background(t, "exec caddy run"), "certificate obtained successfully")
	says(t, caddy.Output(), "tls-alpn-01")
	serves()
	caddy.Stop()

	t.Log("accounts survive a restart")
	server.Stop()
	c.Run(t, "cp acme.db standby.db")
	server = start()
	renew()

	t.Log("a standby takes over with an older copy of the file")
	server.Stop()
	server = start("acme.db", "standby.db")
	renew()
	c.Run(t, lego+"revoke --keep")
	says(t, c.Run(t, "conclave ca certificates pki/hosts --revoked -o json"), "*.int.example.com")

	t.Log("after the loss of the file, clients register again with the same key")
	server.Stop()
	server = start("acme.db", "empty.db")
	for _, renewal := range renewals {
		says(t, c.Refuses(t, renewal), "accountDoesNotExist")
	}
	c.Run(t, "rm -r accounts .lego/accounts; dehydrated -f config --register --accept-terms\n"+legoRun+"\n"+renewals[1])
	check()

	t.Log("Caddy turns to a second server, whose certificates are so short that they are due at once")
	server.Stop()
	c.Run(t, `conclave ca template set pki/hosts acme --allow 'dns:*.int.example.com' --allow dns:localhost --usage server --life 25s
		rm -r .local/share/caddy/certificates`)
	start("acme.db", "second.db", "8443", "9443")
	await(t, c.Background(t, "exec caddy run"), "certificate renewed successfully")
	serves()
}
