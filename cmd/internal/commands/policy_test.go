package commands_test

import (
	crand "crypto/rand"
	"crypto/x509"
	"encoding/pem"
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/conclave-vault/conclave/cmd/manual/manualtest"
	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/transport/transporttest"
	"github.com/conclave-vault/conclave/vault/vaulttest"
)

var policySeed = flag.Uint64("policy-seed", 0, "the only seed of TestAnExportedPolicyGivesTheSameAnswers")

func policyCluster(t *testing.T) variables {
	t.Helper()
	c := transporttest.Start(t)
	for _, name := range []string{"ada", "bob", "eve"} {
		c.Issue(fsm.RoleUser, name, time.Hour, 0)
	}
	return environment(t, c)
}

func policyFile(t *testing.T, text string) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), "file")
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}

func TestPolicyPage(t *testing.T) {
	_, example, _ := strings.Cut(manualtest.Markdown(t, "access.md#policy"), "```yaml\n")
	example, _, _ = strings.Cut(example, "```")
	env, path, page := policyCluster(t), policyFile(t, example), manualtest.Open(t, "access.md#policy")
	for page.Peek() != "" {
		succeeds(t, env, page.Args("", "policy.yaml", path, "shop/", t.TempDir())...)
	}
	if got := run(env, nil, "apply", "-f", path, "--check"); strings.Count(got.stderr, "not compared") != 1 {
		t.Errorf("the example must leave out only credentials: %+v", got)
	}
}

// The public key is that of RFC 8037, A.2.
const providerKeys = `{"keys":[{"kty":"OKP","crv":"Ed25519","kid":"a","x":"11qYAYKxCrfVS_7TyWQHOg7hcvPapiMlrwIaaPcHURo"}]}`

func companyCA(t *testing.T) []byte {
	t.Helper()
	key := vaulttest.NewKey(t)
	ca := &x509.Certificate{IsCA: true, BasicConstraintsValid: true, KeyUsage: x509.KeyUsageCertSign, NotAfter: time.Now().AddDate(1, 0, 0)}
	ca.Subject.CommonName = "Example CA"
	der, err := x509.CreateCertificate(crand.Reader, ca, ca, key.Public(), key)
	if err != nil {
		t.Fatal(err)
	}
	return der
}

// randomPolicy uses the single commands, so that the first cluster owes nothing to apply.
func randomPolicy(t *testing.T, env variables, r *rand.Rand, secret string) {
	t.Helper()
	pick := func(words string) string { all := strings.Split(words, "|"); return all[r.IntN(len(all))] }
	do := func(line string) {
		t.Helper()
		if got := run(env, nil, strings.Fields(line)...); got.code != 0 && got.code != 10 { // the same rule may be drawn twice
			t.Fatalf("%s: %+v", line, got)
		}
	}
	do("provider add corp --issuer https://127.0.0.1:1 --audience conclave --groups-claim groups --jwks-file " + policyFile(t, providerKeys) +
		" --client-secret-file " + secret + pick("| --max-life 1h| --require b=1 --require a=2"))
	do("client-cert deny corp --identity " + pick("kim|lee"))
	company := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: companyCA(t)})
	do("client-cert trust prod --match dns:{name}.example.com --identity {name} --ca " + policyFile(t, string(company)))
	do("client-cert deny prod " + pick("--identity web|--serial 0x1234"))
	for _, group := range []string{"red", "blue"} {
		do("group add " + group + " " + pick("ada|bob|eve|ada bob|bob corp/kim|ada eve corp/lee"))
	}
	do("class create gold " + pick("--rotate-every 30d|--lease available|--approval use:1:red|--limit-operations 5 --limit-period 1d"))
	for _, key := range []string{"a/x", "a/y", "b"} {
		do("key create " + key + " --algorithm ed25519 --class " + pick("standard|gold") +
			pick("| --label users=ada| --label users=bob,@corp/dev"))
	}
	do("ca create a/ca --issues ssh")
	do("ca template set a/ca staff --allow user:{user}" + pick("| --life 1h| --usage permit-pty --max-life 2d"))
	for range 20 {
		do(strings.Join([]string{
			pick("grant|grant|deny"), pick("ada|bob|eve|@red|@blue|corp/kim|corp/lee|@corp/dev|prod/web"),
			pick("sign|sign,verify|rotate|user|operator|issue"),
			pick("a|a/x|b|*|class:gold"), pick("|||--factor|--from 10.0.0.0/8|--review-after 30d --owner bob"),
		}, " "))
	}
	do("request require " + pick("destroy 1 red|export 2|lift 2"))
}

func TestAnExportedPolicyGivesTheSameAnswers(t *testing.T) {
	seeds := []uint64{1, 2, 3, 4, 5, 6, 7, 8}
	if *policySeed != 0 {
		seeds = []uint64{*policySeed}
	} else if testing.Short() {
		seeds = seeds[:2]
	}
	for _, seed := range seeds {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			from, to, secrets := policyCluster(t), policyCluster(t), t.TempDir()
			secret := filepath.Join(secrets, "corp.client_secret")
			if err := os.WriteFile(secret, []byte("s3cr3t"), 0o600); err != nil {
				t.Fatal(err)
			}
			randomPolicy(t, from, rand.New(rand.NewPCG(seed, 0)), secret)
			exported := succeeds(t, from, "export", "--policy", "-o", []string{"yaml", "json"}[seed%2])
			if strings.Contains(exported, "s3cr3t") {
				t.Fatal("the export has a secret")
			}
			path := policyFile(t, exported)
			succeeds(t, from, "apply", "-f", path, "--check")
			if got := run(to, nil, "apply", "-f", path, "--yes", "--change-rights"); got.code != 2 || !strings.Contains(got.stderr, "--secrets") {
				t.Fatalf("without the provider's secret: %+v", got)
			}
			succeeds(t, to, "apply", "-f", path, "--yes", "--change-rights", "--secrets", secrets)
			succeeds(t, to, "apply", "-f", path, "--check")
			rebound := policyFile(t, "providers: [{name: corp, issuer: 'https://127.0.0.1:1', audience: conclave, subject_claim: uid}]")
			if got := run(to, nil, "apply", "-f", rebound, "--dry-run"); got.code != 2 || !strings.Contains(got.stderr, "permanent") {
				t.Errorf("another subject claim: %+v", got)
			}
			for _, action := range []string{"sign", "verify", "rotate", "issue", "destroy", "export"} {
				for _, on := range []string{"a/x", "a/y", "a/ca", "b", "a/", "class:gold", "*"} {
					ask := func(env variables) string { return succeeds(t, env, "who-can", action, on, "--field", "items") }
					if want, got := ask(from), ask(to); got != want {
						t.Errorf("who-can %s %s:\n%s\nwant:\n%s", action, on, got, want)
					}
				}
			}
		})
	}
}
