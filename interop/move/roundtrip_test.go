package move_test

import (
	"encoding/base64"
	"encoding/json"
	"fmt"
	"maps"
	"math/rand/v2"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/conclave-vault/conclave/cmd/e2e/harness"
	"github.com/conclave-vault/conclave/internal/seed"
)

const (
	versions     = 3
	storedValues = 10_000
	kills        = 10
	moveFlags    = "--set-exportable --rsa sign,rsa2048=both,rsa3072=decrypt --plaintext-hmac aes256,p256,mac200 " +
		"--hmac-hash mac48=sha2-384,mac64=sha2-512,p256=sha2-512"
)

// everyKind has each kind of key that can move.
var everyKind = map[string]fields{
	"aes128": {"type": "aes128-gcm96"}, "aes256": {}, "trimmed": {},
	"derived": {"derived": true}, "derived128": {"type": "aes128-gcm96", "derived": true},
	"convergent":    {"derived": true, "convergent_encryption": true},
	"convergent128": {"type": "aes128-gcm96", "derived": true, "convergent_encryption": true},
	"p256":          {"type": "ecdsa-p256"}, "p384": {"type": "ecdsa-p384"}, "p521": {"type": "ecdsa-p521"}, "ed": {"type": "ed25519"},
	"rsa2048": {"type": "rsa-2048"}, "rsa3072": {"type": "rsa-3072"}, "rsa4096": {"type": "rsa-4096"},
	"mac32": {"type": "hmac", "key_size": 32}, "mac48": {"type": "hmac", "key_size": 48}, "mac64": {"type": "hmac", "key_size": 64},
	"mac200": {"type": "hmac", "key_size": 200},
}

// application is one use of a key. Its operation is encrypt, sign or hmac.
type application struct {
	key, operation string
	suffix         string // of the key that takes this use over in Conclave
	hash           string
}

var applications = []application{
	{"aes128", "encrypt", "", ""}, {"aes256", "encrypt", "", ""}, {"trimmed", "encrypt", "", ""}, {"derived", "encrypt", "", ""},
	{"derived128", "encrypt", "", ""}, {"convergent", "encrypt", "", ""}, {"convergent128", "encrypt", "", ""},
	{"p256", "sign", "", ""}, {"p384", "sign", "", ""}, {"p521", "sign", "", "sha2-512"}, {"ed", "sign", "", ""},
	{"rsa2048", "sign", "", ""}, {"rsa2048", "encrypt", "-decrypt", ""}, {"rsa3072", "encrypt", "", ""}, {"rsa4096", "sign", "", ""},
	{"mac32", "hmac", "", ""}, {"mac48", "hmac", "", "sha2-384"}, {"mac64", "hmac", "", "sha2-512"}, {"mac200", "hmac", "", ""},
	{"aes256", "hmac", "-hmac", ""}, {"p256", "hmac", "-hmac", "sha2-512"},
}

// stored is what an application has stored with one version: for each value, what it sent and what it got.
type stored struct {
	application
	version int
	byUs    bool // with a version that Conclave generated
	rows    []fields
}

var answers = map[string]string{"encrypt": "ciphertext", "sign": "signature", "hmac": "hmac"}

func (a application) batch(t *testing.T, to api, operation, name string, version int, rows []fields) []fields {
	t.Helper()
	body := fields{}
	if a.hash != "" {
		body["hash_algorithm"], body["algorithm"] = a.hash, a.hash
	}
	if version != 0 {
		body["key_version"] = version
		for _, row := range rows {
			if operation == "encrypt" { // this route reads it from each item
				row["key_version"] = version
			}
		}
	}
	var results []fields
	for body["batch_input"] = range slices.Chunk(rows, 100) { // OpenBao limits the strings in a request
		results = append(results, to.write(t, "shop/"+operation+"/"+name, body).list("batch_results")...)
	}
	if len(results) != len(rows) {
		t.Fatalf("%s with %s: %d results for %d values", operation, name, len(results), len(rows))
	}
	return results
}

// store writes values with the latest version. Private keys are slow, so secret keys get nearly all of the values.
func (a application) store(t *testing.T, to api, name string, version int) stored {
	t.Helper()
	const secretKeys = 13
	s := stored{application: a, version: version, rows: make([]fields, storedValues/secretKeys/versions+20)}
	if a.operation == "sign" || strings.HasPrefix(a.key, "rsa") {
		s.rows = s.rows[:5]
	}
	for i := range s.rows {
		value := base64.StdEncoding.EncodeToString(fmt.Appendf(nil, "value %d of %s, version %d", i, a.key, version))
		if s.rows[i] = (fields{"input": value}); a.operation == "encrypt" {
			s.rows[i] = fields{"plaintext": value}
		}
		if everyKind[a.key]["derived"] == true {
			s.rows[i]["context"] = base64.StdEncoding.EncodeToString(fmt.Append(nil, "tenant ", i%7))
		}
	}
	for i, result := range a.batch(t, to, a.operation, name, 0, s.rows) {
		answer := result.text(answers[a.operation])
		if s.rows[i][answers[a.operation]] = answer; !strings.HasPrefix(answer, fmt.Sprintf("vault:v%d:", version)) {
			t.Fatalf("%s with %s gives %v, and not version %d", a.operation, name, result, version)
		}
	}
	return s
}

func (s stored) without(name string) (rows []fields) {
	for _, row := range s.rows {
		rows = append(rows, maps.Clone(row))
		delete(rows[len(rows)-1], name)
	}
	return rows
}

// check decrypts or verifies every value. A convergent key must also give the same ciphertexts again.
func (s stored) check(t *testing.T, at api, name string) {
	t.Helper()
	operation := "verify"
	if s.operation == "encrypt" {
		operation = "decrypt"
	}
	for i, result := range s.batch(t, at, operation, name, 0, s.without("plaintext")) {
		if operation == "verify" && result["valid"] != true || operation == "decrypt" && result["plaintext"] != s.rows[i]["plaintext"] {
			t.Fatalf("%s with %s, version %d: %v gives %v", operation, name, s.version, s.rows[i], result)
		}
	}
	if everyKind[s.key]["convergent_encryption"] != true {
		return
	}
	for i, result := range s.batch(t, at, "encrypt", name, s.version, s.without("ciphertext")) {
		if result["ciphertext"] != s.rows[i]["ciphertext"] {
			t.Fatalf("%s, version %d: %v now gives %v", name, s.version, s.rows[i], result)
		}
	}
}

func fill(t *testing.T, v *vault) (all []stored) {
	v.enable(t, "shop")
	for version := 1; version <= versions; version++ {
		for name, settings := range everyKind {
			if version == 1 {
				v.create(t, "shop/"+name, 1, settings)
			} else {
				v.write(t, "shop/keys/"+name+"/rotate", nil)
			}
		}
		for _, a := range applications {
			if a.key != "trimmed" || version > 1 {
				all = append(all, a.store(t, v.api, a.key, version))
			}
		}
	}
	v.trim(t, "shop/trimmed", 2)
	for _, name := range []string{"aes256", "derived", "p256", "rsa2048", "mac32"} { // Vault cannot write with their first versions
		v.configure(t, "shop/"+name, fields{"min_encryption_version": 2})
	}
	return all
}

// killOnce starts a move, and kills it a random number of requests after its first change, at a random time after that request.
func (s sides) killOnce(t *testing.T, random *rand.Rand) {
	var left atomic.Int32
	var began atomic.Bool
	left.Store(1 + random.Int32N(30))
	due := make(chan struct{})
	s.vault.intercept(t, func(w http.ResponseWriter, r *http.Request, vault http.Handler) {
		if strings.HasSuffix(r.URL.Path, "/import") {
			began.Store(true)
		}
		if began.Load() && left.Add(-1) == 0 {
			close(due)
		}
		vault.ServeHTTP(w, r)
	})
	defer s.vault.intercept(t, nil)
	shell := harness.Shell{Dir: s.Dir, Env: strings.Split(strings.TrimSuffix(s.Run(t, "env -0"), "\x00"), "\x00")}
	p := must(harness.Start(shell.Command("bash", "-c", "exec "+s.importCommand("shop", moveFlags))))(t)
	defer p.Kill()
	for p.Running() {
		select {
		case <-due:
			<-time.After(time.Duration(random.Int64N(int64(30 * time.Millisecond))))
			return
		case <-time.After(50 * time.Millisecond):
		}
	}
	t.Fatalf("the command ended before it was killed:\n%s", p.Output())
}

// checkOnlyProvedVersionsWork returns the number of versions that are proved.
func (s sides) checkOnlyProvedVersionsWork(t *testing.T) (proved int) {
	var list fields
	must(0, json.Unmarshal([]byte(s.Run(t, "conclave key list --prefix shop/ -o json")), &list))(t)
	for _, k := range list.list("items") {
		last := 0
		for _, v := range k.list("versions") {
			if v["proof"] == "passed" {
				last = v.number("version")
				proved++
			} else if v["proof"] == "failed" || v["state"] == "active" {
				t.Errorf("%s has the version %v", k["name"], v)
			}
		}
		if last != 0 && k.number("primary_version") != last {
			t.Errorf("%s has the primary version %v, and its last proved one is %d", k["name"], k["primary_version"], last)
		}
	}
	return proved
}

// TestTheRoundTrip moves every kind of key in, uses and rotates it, deletes the cluster, and moves it into an empty Vault.
func TestTheRoundTrip(t *testing.T) {
	s, random := start(t), seed.Rand(t)
	all := fill(t, s.vault)
	before, values := s.vault.snapshot(t, "shop"), 0
	for _, stored := range all {
		values += len(stored.rows)
	}
	if values < storedValues {
		t.Fatalf("there are only %d values", values)
	}

	for range kills {
		s.killOnce(t, random)
		t.Logf("killed with %d versions proved", s.checkOnlyProvedVersionsWork(t))
	}
	s.Leader(t)
	for _, k := range s.move(t, "shop", moveFlags) {
		if k.Result != "moved" && k.Result != "unchanged" {
			t.Fatalf("after the kills: %+v", k)
		}
	}
	if proved, want := s.checkOnlyProvedVersionsWork(t), len(applications)*versions-1; proved != want {
		t.Errorf("%d versions are proved, want %d", proved, want)
	}
	after := s.vault.snapshot(t, "shop")
	if names := slices.Sorted(maps.Keys(after)); !slices.Equal(names, slices.Sorted(maps.Keys(before))) {
		t.Errorf("Vault has the keys %v", names)
	}
	for name, there := range after {
		wantSameSettings(t, name, s.ours.read(t, "shop/keys/"+name), there)
	}
	for _, stored := range all {
		stored.check(t, s.ours, stored.key+stored.suffix)
	}
	for _, a := range applications { // during the trial, Vault reads what Conclave writes
		all = append(all, a.store(t, s.ours, a.key+a.suffix, versions))
		all[len(all)-1].check(t, s.vault.api, a.key)
	}

	s.Run(t, "conclave key allow-rotation --prefix shop/ --from-vault "+s.vault.front+"/shop")
	for _, a := range applications {
		s.Run(t, "conclave key rotate shop/"+a.key+a.suffix)
		all = append(all, a.store(t, s.ours, a.key+a.suffix, versions+1))
		all[len(all)-1].byUs = true
	}
	back := s.leave(t)
	for _, stored := range all {
		if stored.suffix != "" { // the application may have followed its use to the other key
			stored.check(t, back.api, stored.key+stored.suffix)
		}
		if stored.suffix != "-decrypt" || !stored.byUs { // the two RSA keys have rotated separately
			stored.check(t, back.api, stored.key)
		}
	}
	for name, there := range after {
		there["latest_version"] = float64(versions + 1)
		wantSameSettings(t, name, back.read(t, "shop/keys/"+name), there)
		back.write(t, "shop/keys/"+name+"/rotate", nil)
	}
}

func wantSameSettings(t *testing.T, name string, got, want fields) {
	t.Helper()
	for _, number := range []string{"latest_version", "min_decryption_version", "min_encryption_version"} {
		if got.number(number) != want.number(number) {
			t.Errorf("%s: %s is %v, want %v", name, number, got[number], want[number])
		}
	}
	for _, flag := range []string{"derived", "convergent_encryption"} {
		if (got[flag] == true) != (want[flag] == true) {
			t.Errorf("%s: %s is %v, want %v", name, flag, got[flag], want[flag])
		}
	}
}

// leave deletes the cluster, and restores its keys from a backup into a new Vault.
func (s sides) leave(t *testing.T) *vault {
	extract, secrets := filepath.Join(s.Dir, "conclave-extract"), filepath.Dir(s.CACert)
	builder := harness.Shell{Dir: must(harness.Root())(t), Limit: time.Hour}
	must(builder.Output(t.Context(), "go", "build", "-o", extract, "./cmd/conclave-extract"))(t)
	s.Run(t, `conclave backup save last.backup
		for name in alice bob; do conclave custodian paper --batch `+secrets+`/$name.custodian | cat >$name.paper; done`)
	s.Stop()
	must(0, os.RemoveAll(filepath.Dir(secrets)))(t)

	back, server := startVault(t), "vault"
	if back.isReal {
		server = "openbao"
	}
	s.Run(t, extract+" last.backup --increment none --share alice.paper --share bob.paper --out back --format transit --for "+server+" shop/")
	back.enable(t, "shop")
	for _, file := range must(filepath.Glob(filepath.Join(s.Dir, "back", "shop", "*.transit")))(t) {
		back.write(t, "shop/restore", fields{"backup": string(must(os.ReadFile(file))(t))})
	}
	return back
}
