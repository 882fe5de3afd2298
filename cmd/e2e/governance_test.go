package e2e_test

import (
	"bufio"
	"crypto/x509"
	"encoding/pem"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/conclave-vault/conclave/cmd/manual/manualtest"
	"github.com/conclave-vault/conclave/vault/identity/oidc/oidctest"
)

// troupe plays pages whose comments say who gives a command and how it ends: "# as lena: exit 4". Without them it is the administrator, and succeeds.
type troupe struct {
	*testing.T
	*devCluster
	dir   string
	cast  map[string]caller // beside those whose certificates the page issues
	words map[string]string // what the page writes → what is meant here
	last  outcome
}

func newTroupe(t *testing.T, c *devCluster) *troupe {
	p := &troupe{T: t, devCluster: c, dir: t.TempDir(), cast: map[string]caller{}, words: map[string]string{}}
	custodians, _ := filepath.Glob(filepath.Join(c.dir, "dev-secrets", "alice*"))
	if len(custodians) == 0 {
		t.Fatal("the custodian alice has no file")
	}
	p.words["alice.identity"] = custodians[0]
	p.write("message", "pay 5 euros")
	return p
}

func (p *troupe) write(name, content string) {
	if err := os.WriteFile(filepath.Join(p.dir, name), []byte(content), 0o600); err != nil {
		p.Fatal(err)
	}
}

func (p *troupe) who(name string) caller {
	c, known := p.cast[name]
	if !known {
		if c = p.admin; name != "" {
			c = c.with("CONCLAVE_CERT", filepath.Join(p.dir, name+".crt")).with("CONCLAVE_KEY", filepath.Join(p.dir, name+".key"))
		}
	}
	c.dir = p.dir
	return c
}

var (
	stageAs     = regexp.MustCompile(`# as (\w+)`)
	stageExit   = regexp.MustCompile(`#.*exit (\d+)`)
	openRequest = regexp.MustCompile(`request wait ([0-9a-f]+)`)
)

// cue reads a command line.
func (p *troupe) cue(line string) (c caller, code int, args []string) {
	name := ""
	if m := stageAs.FindStringSubmatch(line); m != nil {
		name = m[1]
	}
	if m := stageExit.FindStringSubmatch(line); m != nil {
		code, _ = strconv.Atoi(m[1])
	}
	args = manualtest.Split(line)
	for i, a := range args {
		if args[i] = strings.Trim(a, "'"); p.words[a] != "" {
			args[i] = p.words[a]
		}
	}
	return p.who(name), code, args
}

// until plays up to the command that begins so, which stays the next one; with no words, to the end.
func (p *troupe) until(b *manualtest.Page, begins string) {
	p.Helper()
	for b.Peek() != "" && (begins == "" || !b.At(begins)) {
		p.step(b)
	}
}

func (p *troupe) step(b *manualtest.Page) {
	p.Helper()
	c, code, args := p.cue(b.Command(""))
	if p.last = c.run(p, args...); p.last.code != code {
		p.Fatalf("%s: want exit %d: %s", b.Name, code, p.last)
	}
	if m := openRequest.FindStringSubmatch(p.last.errors); m != nil {
		p.words["ID"] = m[1]
	}
}

// sees plays up to a command and that one too, and demands that its output matches.
func (p *troupe) sees(b *manualtest.Page, begins string, patterns ...string) {
	p.Helper()
	p.until(b, begins)
	p.step(b)
	for _, pattern := range patterns {
		if !regexp.MustCompile(`(?m)` + pattern).MatchString(p.last.out + p.last.errors) {
			p.Errorf("%s: no %q in %s", b.Name, pattern, p.last)
		}
	}
}

// TestGovernance plays the pages on rights, approvals and incidents, on one cluster.
func TestGovernance(t *testing.T) {
	t.Parallel()
	p := newTroupe(t, dev(t))
	p.onboarding()
	p.fourEyes()
	p.stolenKey()
	p.until(manualtest.Open(t, "move-from-vault.md#vault-policies"), "")
	p.audit()
}

func (p *troupe) onboarding() {
	b := manualtest.Open(p.T, "access.md")
	p.sees(b, "can-i", `^yes$`)
	p.sees(b, "who-can", `^till +sometimes +grant \w+ +only checkout/api; --from 127`, `^administrator/\w+ +yes +role administrator`)
	p.sees(b, "why", `^till: no$`, `no role, label or grant gives till key.rotate`)
	eventually(p, 30*time.Second, "the usage logs have the signature", func() error {
		return p.who("").run(p, "deny", "till", "sign", "checkout", "--dry-run").has("would have refused 1 uses")
	})
	p.sees(b, "deny till sign checkout --dry-run", `^till +sign +checkout/api +127.0.0.1 +1 .* deny \w+`)
	p.words["INDEX"] = p.admin.field(p, "index", "grant", "list")
	p.sees(b, "grant history", `added +\w+ +till +NOT sign +checkout`)
	p.until(b, "")
}

func (p *troupe) fourEyes() {
	b := manualtest.Open(p.T, "approvals.md")
	p.sees(b, "key destroy", `needs 2 of @officers and has 0 \(it can be approved by olga, omar, otto\)`)
	p.sees(b, "request show", `^Destroy all versions of key old/ledger$`, `^ +destroys +version 1$`)
	p.sees(b, "request wait", `^state +executed`)
	if state := p.admin.field(p, "state", "key", "show", "old/ledger"); state != "destroy-scheduled" {
		p.Errorf("the key is %s", state)
	}
	p.sees(b, "request approve", `sha256 +a871d4eae97bd60d`)
	p.until(b, "")
}

func (p *troupe) stolenKey() {
	admin := p.who("")
	admin.ok(p, "key", "create", "shop/cards", "--algorithm", "aes-256-gcm", "--label", "team=shop")
	admin.ok(p, "encrypt", "shop/cards", "--in", "message", "--out", "card.enc")
	admin.ok(p, "client-cert", "issue", "--role", "user", "--name", "mover")
	eventually(p, 30*time.Second, "the usage logs have the encryption", func() error { return admin.run(p, "incident", "shop/cards").has("127.0.0.1") })
	b := manualtest.Open(p.T, "compromise.md#stolen-key")
	p.sees(b, "incident", `encrypt +shop/cards +127.0.0.1 +1 `, `^suspend +not needed`, `^record +to do`)
	p.sees(b, "incident", `"step":"record","state":"done"`, `"step":"rotate","state":"done"`)
	p.sees(b, "decrypt", `^pay 5 euros`)
	p.until(b, "")
	admin.ok(p, "encrypt", "shop/cards", "--in", "message", "--out", "card.enc")
}

func (p *troupe) audit() {
	b := manualtest.Open(p.T, "reports.md#access-review")
	p.sees(b, "who-can key.destroy", `^lena +yes +grant \w+ to @checkout-leads`)
	p.sees(b, "log list", `signature=[0-9a-f]{64}`)
	p.words["GRANT"] = p.admin.field(p, "items.0.id", "grant", "list", "--who", "till")
	p.sees(b, "log list", `confirmed.*signature=`, `removed.*signature=`)
	p.who("till").exits(p, 4, "sign", "checkout/api", "--in", "message")
}

// TestLogin plays the page on logins with a real provider, which then rotates its key, goes away, and has its key stolen.
func TestLogin(t *testing.T) {
	t.Parallel()
	p, sso, k8s := newTroupe(t, dev(t)), oidctest.Start(t), oidctest.Start(t)
	p.write("id-ca.crt", string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: sso.Certificate().Raw})))
	p.words["https://id.example.com"], p.words["https://k8s.example.com"] = sso.URL, k8s.URL
	nobody := p.admin.with("CONCLAVE_CERT", "").with("CONCLAVE_KEY", "")
	p.cast["kim"], p.cast["pod"] = nobody.with("XDG_STATE_HOME", p.dir).with("BROWSER", "true"), nobody
	pod := func(uid string) {
		p.write("token", k8s.Token(map[string]any{"sub": "system:serviceaccount:web:front", "kubernetes.io": map[string]any{"namespace": "web", "serviceaccount": map[string]any{"uid": uid}}}))
	}
	pod("1")

	b := manualtest.Open(t, "login.md")
	p.logsIn(b, `enter the code (\S+)`, sso.Confirm)
	sessions, _ := filepath.Glob(filepath.Join(p.dir, "conclave", "session-*"))
	mode(t, sessions[0], 0o600)
	p.write("copy", string(read(t, sessions[0])))
	p.sees(b, "logout")
	p.who("pod").refuses(t, 4, "your session was ended", "mac", "web/cookies", "--in", "message", "--token-file", "copy")
	p.logsIn(b, `Open (https\S+)`, sso.Visit)
	p.until(b, "factor enrol")
	c, _, enrol := p.cue(b.Command(""))
	code := authenticator(t, c.revealing().field(t, "secret", enrol...))
	c, _, verify := p.cue(b.Command(""))
	c.input(code).ok(t, verify...)
	for _, n := range p.nodes {
		c.at(n.api).input(code).refuses(t, 4, "was already used", verify...)
	}
	p.words[oidctest.Email] = "Kim@Example.com"
	p.sees(b, "provider deny", `^denied: sso/kim@example.com$`)
	p.until(b, "")

	login, use := []string{"login", "k8s", "--jwt-file", "token", "--file", "session"}, []string{"mac", "web/cookies", "--in", "message", "--token-file", "session"}
	one := p.who("pod").at(p.nodes[0].api)
	one.ok(t, login...)
	k8s.Rotate()
	old := string(read(t, filepath.Join(p.dir, "token")))
	pod("1")
	one.ok(t, login...)
	one.input([]byte(old)).refuses(t, 4, "it is not signed by any of the provider's keys",
		"login", "k8s", "--jwt-file", "-", "--file", "session")
	k8s.Away.Store(true)
	one.ok(t, use...)
	one.ok(t, login...)
	k8s.Rotate()
	pod("2") // the service account was deleted, and made again
	one.refuses(t, 6, "keys cannot be fetched", append(login, "--timeout", "6s")...)
	k8s.Away.Store(false)
	if who := one.field(t, "who", login...); who != "k8s/system:serviceaccount:web:front~2" {
		t.Errorf("it is %s", who)
	}
	one.exits(t, 4, use...)

	p.write("stolen.pem", string(pem.EncodeToMemory(&pem.Block{Type: "RSA PRIVATE KEY", Bytes: x509.MarshalPKCS1PrivateKey(k8s.SigningKey())})))
	p.admin.ok(t, "key", "import", "stolen", "--algorithm", "rsa-2048", "--plain-file", filepath.Join(p.dir, "stolen.pem"), "--form", "ecdh")
	steps := p.admin.field(t, "steps", "incident", "stolen", "--reason", "seen in a paste", "--yes")
	if !strings.Contains(steps, "have the provider k8s sign with a new key") ||
		!strings.Contains(steps, "created them as k8s/system:serviceaccount:web:front~2") {
		t.Errorf("the incident has the steps %s", steps)
	}
	one.refuses(t, 4, "signed for your session is recorded as compromised", use...)
	one.refuses(t, 4, "signs with a key that is recorded as compromised", login...)
}

// logsIn plays the next login, and is the person who reads what it says.
func (p *troupe) logsIn(b *manualtest.Page, says string, person func(string) error) {
	p.Helper()
	p.until(b, "login")
	c, _, args := p.cue(b.Command(""))
	cmd := exec.CommandContext(p.Context(), program, args...)
	cmd.Env, cmd.Dir = c.environ(), c.dir
	said, err := cmd.StderrPipe()
	if err == nil {
		err = cmd.Start()
	}
	if err != nil {
		p.Fatal(err)
	}
	var all []string
	for lines := bufio.NewScanner(said); lines.Scan(); all = append(all, lines.Text()) {
		if m := regexp.MustCompile(says).FindStringSubmatch(lines.Text()); m != nil {
			if err := person(m[1]); err != nil {
				p.Fatal(err)
			}
		}
	}
	if err := cmd.Wait(); err != nil {
		p.Fatalf("%s: %v\n%s", args, err, strings.Join(all, "\n"))
	}
}

// authenticator is the present code of a second factor, as another implementation computes it.
func authenticator(t *testing.T, secret string) []byte {
	t.Helper()
	code, err := exec.Command("oathtool", "--totp", "--base32", secret).Output()
	if err != nil {
		t.Fatalf("oathtool: %v", err)
	}
	return code
}
