package e2e_test

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/conclave-vault/conclave/cmd/e2e/harness"
	"github.com/conclave-vault/conclave/cmd/manual/manualtest"
)

// everyDay runs the pages of every day in a shell, whole, as somebody does who copies them.
func everyDay(t *testing.T, c *devCluster) {
	who := c.admin
	who.dir = t.TempDir()
	who.bash(t, `echo hello >message
		openssl genpkey -algorithm ed25519 -out key.pem; openssl ecparam -name prime256v1 -genkey -noout -out old.pem
		openssl ecparam -name prime256v1 -genkey -noout -out pay.pem
		openssl genrsa -out bank.key 3072; openssl rsa -in bank.key -pubout -out bank.pem
		echo order >order.txt; openssl ecparam -name prime256v1 -genkey -noout -out partner.key; openssl ec -in partner.key -pubout -out partner.pem; openssl ecparam -name prime256v1 -genkey -noout | openssl ec -pubout -out next.pem
		openssl dgst -sha256 -sign partner.key -out order.sig order.txt
		conclave key create shared --algorithm ecdsa-p256 --exportable
		openssl req -x509 -newkey ed25519 -nodes -days 1 -subj /CN=prod -keyout ca.key -out prod-ca.crt
		openssl req -new -newkey ed25519 -nodes -subj /CN=api -keyout api.key -out api.csr
		echo subjectAltName=URI:spiffe://prod.example/ns/pay/sa/api >api.ext
		openssl x509 -req -in api.csr -CA prod-ca.crt -CAkey ca.key -days 1 -extfile api.ext -out api.crt`)
	identities := manualtest.Open(t, "credentials.md#external-ca").Script()
	trust := strings.TrimSuffix(strings.Join(strings.Split(identities, "\n")[:2], "\n"), "--try api.crt") // then without trying
	for _, page := range []struct {
		script string
		here   []string // pairs: what the page says, and what that is here
	}{
		{manualtest.Open(t, "use-keys.md").Script(), nil},
		{manualtest.Open(t, "manage-keys.md#classes").Script(), []string{"cards", "bank-cards"}}, // another test has cards
		{manualtest.Open(t, "import-export.md").Script(), []string{"conclave key import-key create old --algorithm ecdsa-p256 --out ik.pem", "ID=$(conclave key import-key create old --algorithm ecdsa-p256 --out ik.pem --field id)", "--import-key ID", "--import-key $ID",
			"--to ik.pem", "--to ik.pem --fingerprint $(openssl pkey -pubin -in ik.pem -outform DER | openssl sha256 -r | cut -c -64)",
			"--to bank.pem", "--to bank.pem --fingerprint $(openssl pkey -pubin -in bank.pem -outform DER | openssl sha256 -r | cut -c -64)"}},
		{manualtest.Open(t, "credentials.md#renewal").Script(), nil},
		{manualtest.Open(t, "credentials.md#certificates").Script(), nil},
		{manualtest.Open(t, "programs.md#rest").Script(), nil},
		{manualtest.Open(t, "audit.md").Script(), []string{"conclave log keys", "cp log.jsonl old.jsonl\nconclave log keys",
			"conclave usage verify --data-dir data --node", "# the first anchor takes a minute: see TestACutOffEndIsProven", "--data-dir data", "--data-dir " + c.nodes[0].data()}},
		{identities, []string{"--try api.crt", "--try api.crt\n" + trust, "payments/eu", "payments/us", "--in msg", "--in message"}},
	} {
		who.bash(t, strings.NewReplacer(page.here...).Replace(page.script))
	}
	key := who.logKey(t, c.nodes[0])
	eventually(t, 30*time.Second, "a copy of a usage log shows who signed", func() error {
		kept := filepath.Join(t.TempDir(), "kept")
		if err := os.CopyFS(kept, os.DirFS(filepath.Join(c.nodes[0].data(), "usage"))); err != nil {
			return err
		}
		who.at(c.nodes[0].api).ok(t, "sign", "shared", "--in", "message")
		id := who.field(t, "id", "key", "show", "shared")
		named, offline := who.ok(t, "usage", "list", "--data-dir", kept, "--log-key", key, "--key", "shared"), who.at().ok(t, "usage", "list", "--data-dir", kept, "--log-key", key, "--key", id, "-o", "wide")
		if !regexp.MustCompile(`n1 +sign +shared`).MatchString(named.out) || !strings.Contains(offline.out, id) || strings.Contains(named.out, "payments") {
			return errors.New(named.out + offline.out)
		}
		return nil
	})
	who.bash(t, "cp "+file(t, []byte(pythonOfThePage(t, "programs.md")))+` sign.py
		test "$(python3 sign.py)" = True
		CONCLAVE_ADDR=127.0.0.1:1,$CONCLAVE_ADDR python3 sign.py
		python3 -c 'import os, socket
silent = socket.create_server(("127.0.0.1", 0))
os.environ["CONCLAVE_ADDR"] = "127.0.0.1:%d,%s" % (silent.getsockname()[1], os.environ["CONCLAVE_ADDR"])
exec(open("sign.py").read().replace("body, 10,", "body, 2,"))
silent.accept(), silent.setblocking(False)
try: silent.accept(); raise SystemExit("the second call waited for the silent node too")
except BlockingIOError: pass'
		conclave key suspend payments/eu --reason "a drill"
		! python3 sign.py 2>refused
		grep Refused.*suspended refused
		conclave key resume payments/eu --reason "it is over"`)
}

// pythonOfThePage is the last program that a page shows.
func pythonOfThePage(t *testing.T, page string) string {
	t.Helper()
	parts := strings.Split(manualtest.Markdown(t, page), "```python\n")
	program, _, shown := strings.Cut(parts[len(parts)-1], "```")
	if !shown || len(parts) == 1 {
		t.Fatalf("%s shows no program in Python", page)
	}
	return program
}

// bash runs a script that finds the program and stops at the first error.
func (c caller) bash(t *testing.T, script string) {
	t.Helper()
	r, err := c.with("PATH", filepath.Dir(program)+":/usr/bin:/bin").shell().Script(context.Background(), script)
	if err != nil || r.Code != 0 {
		t.Errorf("exit %d, %v in\n%s\nstdout: %s\nstderr: %s", r.Code, err, script, harness.Tail(r.Stdout), harness.Tail(r.Stderr))
	}
}
