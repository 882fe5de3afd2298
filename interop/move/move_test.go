package move_test

import (
	"crypto/rand"
	"crypto/rsa"
	"crypto/sha256"
	"crypto/x509"
	"encoding/json"
	"encoding/pem"
	"fmt"
	"maps"
	"net/http"
	"net/http/httptest"
	"reflect"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/conclave-vault/conclave/interop/rig"
)

// sides are a cluster, and a Vault whose settings the cluster's shell has.
type sides struct {
	*rig.Cluster
	vault *vault
	ours  api
}

func start(t *testing.T) sides {
	s := sides{Cluster: rig.Start(t), vault: startVault(t)}
	s.ours = connect(t, s.Cluster)
	s.Run(t, "export VAULT_TOKEN="+rootToken+" VAULT_CACERT="+s.vault.caFile)
	return s
}

func (s sides) importCommand(mount, flags string) string {
	return "conclave key import --from-vault " + s.vault.front + "/" + mount + " " + flags
}

type keyReport struct {
	Name, Result    string
	SetsExportable  bool `json:"sets_exportable"`
	Problems, Notes []string
	StaysBehind     []string `json:"stays_behind"`
}

// move runs the command, and returns its report by key. The command must fail exactly if it is no dry run and a key is not here.
func (s sides) move(t *testing.T, mount, flags string) map[string]keyReport {
	t.Helper()
	out, err := s.Try(s.importCommand(mount, flags) + " -o json")
	var report struct {
		Complete bool
		Keys     []keyReport
	}
	if json.Unmarshal([]byte(out), &report) != nil || (err == nil) != (report.Complete || strings.Contains(flags, "--dry-run")) {
		t.Fatalf("the report and the exit code disagree: %v\n%s", err, out)
	}
	keys := map[string]keyReport{}
	for _, k := range report.Keys {
		if keys[k.Name] = k; k.Problems == nil || k.Notes == nil {
			t.Errorf("a list in the report is null: %+v", k)
		}
		if report.Complete && k.Result != "moved" && k.Result != "unchanged" {
			t.Errorf("the move is called complete with %+v", k)
		}
	}
	return keys
}

func wantResult(t *testing.T, k keyReport, result string, words ...string) {
	t.Helper()
	if k.Result != result {
		t.Fatalf("the result is not %s: %+v", result, k)
	}
	wantWords(t, fmt.Sprint(k.Problems, k.Notes, k.StaysBehind), words...)
}

func wantWords(t *testing.T, text string, words ...string) {
	t.Helper()
	for _, word := range words {
		if !strings.Contains(text, word) {
			t.Errorf("%q is missing in: %s", word, text)
		}
	}
}

// wantVersions compares a key with a text such as "passed active*, open pre-active", in which the star marks the primary version.
func (s sides) wantVersions(t *testing.T, key, want string) {
	t.Helper()
	got := s.Run(t, `conclave key show `+key+` -o json | jq -r '.primary_version as $p | `+
		`[.versions[] | .proof + " " + .state + (if .version == $p then "*" else "" end)] | join(", ")'`)
	if got = strings.TrimSpace(got); got != want {
		t.Errorf("%s has the versions %q, want %q", key, got, want)
	}
}

// revisions changes with every change of a key in the folder.
func (s sides) revisions(t *testing.T, folder string) string {
	t.Helper()
	return s.Run(t, `conclave key list --prefix `+folder+`/ -o json | jq -c '[.items[] | [.name, .revision]]'`)
}

// TestAMountMovesIn has one cluster and one Vault, and a mount for each case.
func TestAMountMovesIn(t *testing.T) {
	s := start(t)
	for _, row := range []struct {
		mount string
		check func(*testing.T, sides)
	}{
		{"shop", checkTheGuide}, {"dry", checkADryRun}, {"hidden", checkHiddenVersions}, {"again", checkLaterRuns},
		{"faults", checkProofs}, {"mixed", checkMixUps}, {"left", checkLeftoversAndQuotas}, {"trial", checkTheEndOfTheTrial},
		{"full", checkUnusedImportKeys}, {"real", checkWhatOnlyAServerHas}, {"rules", checkRightsAndApprovals},
	} {
		s.vault.enable(t, row.mount)
		t.Run(row.mount, func(t *testing.T) { row.check(t, s) })
	}
}

func checkTheGuide(t *testing.T, s sides) {
	s.vault.create(t, "shop/orders", 2, nil)
	s.vault.create(t, "shop/receipts", 1, fields{"type": "rsa-2048"})
	old := s.vault.write(t, "shop/encrypt/orders", fields{"plaintext": "aGk=", "key_version": 1})
	page := s.Page(t, "move-from-vault.md", "https://vault.example.com:8200", s.vault.front)
	wantWords(t, page.Next("--dry-run"), "orders (aes256-gcm96): planned", "versions 1 to 2", "exportable=true", "--rsa receipts=sign")
	wantWords(t, page.Next("--rsa"), "2 keys: 2 moved", "HMACs (see --plaintext-hmac): orders, receipts", "decryption (see --rsa): receipts")
	if got := s.ours.write(t, "shop/decrypt/orders", fields{"ciphertext": old["ciphertext"]}); got["plaintext"] != "aGk=" {
		t.Errorf("an old value decrypts to %v", got)
	}
	wantWords(t, s.Refuses(t, "conclave key rotate shop/orders"), "rotat")
	page.Next("allow-rotation")
	s.wantVersions(t, "shop/orders", "passed active, passed active,  active*")
}

func publicPEM(t *testing.T) (text string, der []byte) {
	der = must(x509.MarshalPKIXPublicKey(must(rsa.GenerateKey(rand.Reader, 2048))(t).Public()))(t)
	return string(pem.EncodeToMemory(&pem.Block{Type: "PUBLIC KEY", Bytes: der})), der
}

func checkADryRun(t *testing.T, s sides) {
	blocked := map[string]string{
		"chacha": "ChaCha20", "derived-ed": "only AES", "rsa": "--rsa rsa=sign", "long-mac": "48 bytes", "taken": "did not come from",
		"partner": "--public-file", "_odd": "must begin with",
	}
	for name, settings := range map[string]fields{
		"good": nil, "taken": nil, "_odd": nil, "chacha": {"type": "chacha20-poly1305"}, "derived-ed": {"type": "ed25519", "derived": true},
		"rsa": {"type": "rsa-2048"}, "long-mac": {"type": "hmac", "key_size": 48},
	} {
		s.vault.create(t, "dry/"+name, 1, settings)
	}
	public, _ := publicPEM(t)
	s.vault.write(t, "dry/keys/partner/import", fields{"type": "rsa-2048", "public_key": public})
	s.Run(t, "conclave key create dry/taken --algorithm aes-256-gcm")
	there, here := s.vault.snapshot(t, "dry"), s.revisions(t, "dry")

	const flags = "--set-exportable --rsa partner=sign"
	planned := s.move(t, "dry", flags+" --dry-run")
	if wantResult(t, planned["good"], "planned", "HMACs"); !planned["good"].SetsExportable {
		t.Error("the dry run does not say that it would set exportable")
	}
	wantResult(t, s.move(t, "dry", "")["good"], "blocked", "--set-exportable")
	if !reflect.DeepEqual(there, s.vault.snapshot(t, "dry")) || here != s.revisions(t, "dry") {
		t.Fatal("a dry run, or a run without --set-exportable, has changed something")
	}
	done := s.move(t, "dry", flags)
	wantResult(t, done["good"], "moved")
	for name, why := range blocked {
		wantResult(t, planned[name], "blocked", why)
		wantResult(t, done[name], "blocked", why)
	}
	there["good"]["exportable"] = true
	if now := s.vault.snapshot(t, "dry"); !reflect.DeepEqual(there, now) {
		t.Errorf("more than the moved key's exportable has changed:\n%v\n%v", there, now)
	}
	wantWords(t, s.revisions(t, "dry"), strings.Trim(here, "[]\n"))
	wantResult(t, s.move(t, "dry", "--set-exportable --only taken --into elsewhere")["taken"], "moved")
	s.wantVersions(t, "elsewhere/taken", "passed active*")
}

func checkHiddenVersions(t *testing.T, s sides) {
	s.vault.create(t, "hidden/k", 5, nil)
	s.vault.trim(t, "hidden/k", 2)
	s.vault.configure(t, "hidden/k", fields{"min_decryption_version": 3, "min_encryption_version": 4})
	wantResult(t, s.move(t, "hidden", "--set-exportable")["k"], "blocked",
		"hidden/keys/k/config min_decryption_version=2", "--min-decryption-version k=3")
	if s.vault.read(t, "hidden/keys/k")["exportable"] != false {
		t.Error("a key that does not move was made exportable")
	}
	s.vault.configure(t, "hidden/k", fields{"min_decryption_version": 2})
	wantResult(t, s.move(t, "hidden", "--set-exportable --min-decryption-version k=3")["k"], "moved")
	got := s.ours.read(t, "hidden/keys/k")
	for name, want := range map[string]int{"min_available_version": 2, "min_decryption_version": 3, "min_encryption_version": 4} {
		if got.number(name) != want {
			t.Errorf("%s is %v, want %d", name, got[name], want)
		}
	}
	s.ours.write(t, "hidden/keys/k/config", fields{"min_decryption_version": 2})
	wantResult(t, s.move(t, "hidden", "--min-decryption-version k=3")["k"], "unchanged", "min_decryption_version 2, and not 3")
	s.wantVersions(t, "hidden/k", "trimmed destroyed, passed deactivated, passed deactivated, passed active, passed active*")
}

func checkLaterRuns(t *testing.T, s sides) {
	kinds := map[string]fields{"aes": {}, "ec": {"type": "ecdsa-p256"}, "mac": {"type": "hmac", "key_size": 32}}
	for name, settings := range kinds {
		s.vault.create(t, "again/"+name, 1, settings)
	}
	s.move(t, "again", "--set-exportable")
	before := s.revisions(t, "again")
	s.vault.intercept(t, func(w http.ResponseWriter, r *http.Request, vault http.Handler) {
		if r.Method != http.MethodGet && !strings.Contains(r.URL.Path, "/decrypt/") && !strings.Contains(r.URL.Path, "/verify/") {
			t.Errorf("a run without work sends %s %s", r.Method, r.URL.Path)
		}
		vault.ServeHTTP(w, r)
	})
	for _, k := range s.move(t, "again", "") {
		wantResult(t, k, "unchanged")
	}
	if s.vault.intercept(t, nil); s.revisions(t, "again") != before {
		t.Error("a run without work has changed a key")
	}
	for name := range kinds {
		s.vault.write(t, "again/keys/"+name+"/rotate", nil)
		s.vault.configure(t, "again/"+name, fields{"min_encryption_version": 2, "deletion_allowed": true})
	}
	for name, k := range s.move(t, "again", "") {
		wantResult(t, k, "moved", "min_encryption_version")
		s.wantVersions(t, "again/"+name, "passed active, passed active*")
	}
	before = s.revisions(t, "again")
	for name, settings := range kinds {
		must(s.vault.try(http.MethodDelete, "again/keys/"+name, nil))(t)
		s.vault.create(t, "again/"+name, 3, settings)
	}
	for name, k := range s.move(t, "again", "--set-exportable") {
		wantResult(t, k, "blocked", "again/"+name+" and Vault have different versions with the number 1, 2")
	}
	if s.revisions(t, "again") != before {
		t.Error("a version of another key was added")
	}
}

func checkProofs(t *testing.T, s sides) {
	for _, name := range []string{"error", "wrong", "other"} {
		s.vault.create(t, "faults/"+name, 1, fields{"exportable": true})
	}
	s.move(t, "faults", "")
	for _, name := range []string{"error", "wrong", "other"} {
		s.vault.write(t, "faults/keys/"+name+"/rotate", nil)
	}
	s.vault.intercept(t, func(w http.ResponseWriter, r *http.Request, vault http.Handler) {
		if strings.HasSuffix(r.URL.Path, "/encrypt/error") {
			http.Error(w, `{"errors": ["storage failed"]}`, http.StatusInternalServerError)
			return
		}
		r.URL.Path = strings.Replace(r.URL.Path, "/wrong/2", "/other/2", 1) // the export returns another key's material
		vault.ServeHTTP(w, r)
	})
	report := s.move(t, "faults", "")
	wantResult(t, report["error"], "failed", "not proved yet", "storage failed")
	wantResult(t, report["wrong"], "failed", "version 2 of faults/wrong failed its proof")
	wantResult(t, report["other"], "moved")
	s.wantVersions(t, "faults/error", "passed active*, open pre-active")
	s.wantVersions(t, "faults/wrong", "passed active*, failed pre-active")
	if _, err := s.ours.try(http.MethodPost, "faults/encrypt/error", fields{"plaintext": "aGk=", "key_version": 2}); err == nil {
		t.Error("an unproved version encrypts")
	}
	s.vault.intercept(t, nil)
	report = s.move(t, "faults", "")
	wantResult(t, report["error"], "moved")
	wantResult(t, report["wrong"], "blocked", "failed its proof")
	s.wantVersions(t, "faults/error", "passed active, passed active*")

	// Vault cannot encrypt with version 1, so only Conclave's ciphertext can show that the material is wrong.
	s.vault.create(t, "faults/old", 2, fields{"exportable": true})
	s.vault.configure(t, "faults/old", fields{"min_encryption_version": 2})
	s.vault.intercept(t, func(w http.ResponseWriter, r *http.Request, vault http.Handler) {
		r.URL.Path = strings.Replace(r.URL.Path, "/old/1", "/other/1", 1)
		vault.ServeHTTP(w, r)
	})
	wantResult(t, s.move(t, "faults", "--only old")["old"], "failed", "Vault does not accept its ciphertext")

	s.vault.create(t, "faults/mac", 1, fields{"type": "hmac", "key_size": 48, "exportable": true})
	s.vault.intercept(t, func(w http.ResponseWriter, r *http.Request, vault http.Handler) {
		if strings.Contains(r.URL.Path, "/verify/") {
			_, _ = fmt.Fprint(w, `{"data": {"valid": false}}`)
		} else {
			vault.ServeHTTP(w, r)
		}
	})
	wantResult(t, s.move(t, "faults", "--only mac --hmac-hash sha2-384")["mac"], "failed", "not proved yet", "rejects its own hmac")
	s.vault.intercept(t, nil)
	wantResult(t, s.move(t, "faults", "--only mac")["mac"], "moved")
}

func checkMixUps(t *testing.T, s sides) {
	s.vault.create(t, "mixed/k", 1, nil)
	s.vault.intercept(t, func(w http.ResponseWriter, r *http.Request, vault http.Handler) {
		if token := r.Header.Get("X-Vault-Token"); token != "" && token != rootToken {
			t.Error("Vault got a token of Conclave")
		}
		vault.ServeHTTP(w, r)
	})
	s.Run(t, "conclave token create --name mixed --out mixed.token")
	wantWords(t, s.Refuses(t, "VAULT_TOKEN=$(cat mixed.token) "+s.importCommand("mixed", "")), "VAULT_TOKEN has a token of Conclave")
	wantWords(t, s.Refuses(t, "VAULT_CACERT=$CONCLAVE_CACERT conclave key import --from-vault "+s.ours.address+"/mixed"), "is a Conclave")
	wantWords(t, s.Refuses(t, "VAULT_CACERT=$CONCLAVE_CACERT "+s.importCommand("mixed", "")), "VAULT_CACERT=FILE")
	wantWords(t, s.Refuses(t, s.importCommand("misspelt", "")), "no handler for route")
	wantWords(t, s.Refuses(t, s.importCommand("mixed", "--rsa misspelt=sign")), `no key "misspelt"`)
	wantWords(t, s.Refuses(t, s.importCommand("mixed", "--algorithm ed25519")), "cannot be combined")
	wantWords(t, s.Refuses(t, "conclave key import k --algorithm ed25519 --plain-file absent --dry-run"), "--dry-run needs --from-vault")
}

func checkLeftoversAndQuotas(t *testing.T, s sides) {
	public, der := publicPEM(t)
	sum := sha256.Sum256(der)
	s.vault.write(t, fmt.Sprintf("left/keys/conclave-move-%x/import", sum[:16]), fields{"type": "rsa-2048", "public_key": public})
	s.vault.create(t, "left/conclave-move-mine", 2, nil)
	if report := s.move(t, "left", "--dry-run"); len(report) != 1 || len(s.vault.snapshot(t, "left")) != 2 {
		t.Errorf("a dry run plans to copy a temporary key, or removes it: %+v", report)
	}
	var requests atomic.Int32
	s.vault.intercept(t, func(w http.ResponseWriter, r *http.Request, vault http.Handler) {
		switch requests.Add(1) % 5 {
		case 0:
			http.Error(w, `{"errors": ["rate limit quota exceeded"]}`, http.StatusTooManyRequests)
		case 2: // the request takes effect, and its reply is lost
			vault.ServeHTTP(httptest.NewRecorder(), r)
			w.WriteHeader(http.StatusBadGateway)
		default:
			vault.ServeHTTP(w, r)
		}
	})
	wantResult(t, s.move(t, "left", "--set-exportable --parallel 1")["conclave-move-mine"], "moved")
	if left := slices.Collect(maps.Keys(s.vault.snapshot(t, "left"))); !slices.Equal(left, []string{"conclave-move-mine"}) {
		t.Errorf("Vault has the keys %v", left)
	}
}

// checkUnusedImportKeys has a run leave as many unused import keys as the three nodes hold. The next run waits until they expire.
func checkUnusedImportKeys(t *testing.T, s sides) {
	const slots = 3 * 16
	for i := range slots {
		s.vault.create(t, fmt.Sprint("full/k", i), 1, fields{"exportable": true})
	}
	s.vault.intercept(t, func(w http.ResponseWriter, r *http.Request, vault http.Handler) {
		if strings.Contains(r.URL.Path, "/byok-export/") {
			http.Error(w, `{"errors": ["storage failed"]}`, http.StatusInternalServerError)
		} else {
			vault.ServeHTTP(w, r)
		}
	})
	for _, k := range s.move(t, "full", "") {
		wantResult(t, k, "failed", "storage failed")
	}
	s.vault.intercept(t, nil)
	wantResult(t, s.move(t, "full", "--only k0")["k0"], "moved")
}

func checkTheEndOfTheTrial(t *testing.T, s sides) {
	for _, name := range []string{"ready", "behind", "rotates", "deleted", "stolen"} {
		s.vault.create(t, "trial/"+name, 1, nil)
	}
	s.vault.configure(t, "trial/rotates", fields{"auto_rotate_period": 3600})
	wantResult(t, s.move(t, "trial", "--set-exportable")["rotates"], "moved", "auto_rotate_period=0")
	s.vault.write(t, "trial/keys/behind/rotate", nil)
	s.vault.configure(t, "trial/deleted", fields{"deletion_allowed": true})
	must(s.vault.try(http.MethodDelete, "trial/keys/deleted", nil))(t)

	wantWords(t, s.Run(t, "conclave incident trial/stolen --reason theft --yes"), "end trial", "still has the stolen versions")
	wantWords(t, s.Run(t, "conclave key show trial/stolen --field versions.1.origin"), "generated")

	from := " --from-vault " + s.vault.front
	wantWords(t, s.Refuses(t, "conclave key allow-rotation trial/ready"), "source-gone")
	wantWords(t, s.Refuses(t, "conclave key allow-rotation trial/ready"+from+"/shop"), "did not come from")
	wantWords(t, s.Run(t, "conclave key allow-rotation trial/ready --dry-run"+from+"/trial"), "trial/ready: planned")
	s.Refuses(t, "conclave key rotate trial/ready")
	wantWords(t, s.Refuses(t, "conclave key allow-rotation --prefix trial/"+from+"/trial"),
		"trial/ready: allowed", "lacks Vault's version 2", "auto_rotate_period=0", "pass --source-gone")
	for _, name := range []string{"behind", "rotates", "deleted"} {
		s.Refuses(t, "conclave key rotate trial/"+name)
	}
	s.Run(t, "conclave key allow-rotation trial/deleted --source-gone; conclave key rotate trial/deleted; conclave key rotate trial/ready")
	wantResult(t, s.move(t, "trial", "--only ready")["ready"], "unchanged", "Vault only up to 1")
	s.vault.write(t, "trial/keys/ready/rotate", nil)
	wantResult(t, s.move(t, "trial", "--only ready")["ready"], "blocked", "trial/ready and Vault have different versions with the number 2")
}

// checkWhatOnlyAServerHas covers namespaces, policies and soft deletion, and the policy that the guide gives the token.
func checkWhatOnlyAServerHas(t *testing.T, s sides) {
	if !s.vault.isReal {
		t.Skip("bao is not on the PATH")
	}
	s.vault.write(t, "sys/namespaces/eu", nil)
	s.vault.write(t, "eu/sys/mounts/transit", fields{"type": "transit"})
	s.vault.write(t, "eu/transit/keys/k", nil)
	wantWords(t, s.Run(t, "VAULT_NAMESPACE=eu/ "+s.importCommand("transit", "--set-exportable")), "to eu/k")
	wantResult(t, s.move(t, "eu/transit", "")["k"], "unchanged")

	for _, name := range []string{"a", "b", "denied", "soft"} {
		s.vault.create(t, "real/"+name, 1, nil)
	}
	must(s.vault.try(http.MethodDelete, "real/keys/soft/soft-delete", nil))(t)
	s.vault.write(t, "sys/policies/acl/mover", fields{"policy": `
		path "real/*" { capabilities = ["read", "update"] }
		path "real/keys/conclave-move-*" { capabilities = ["read", "update", "delete"] }
		path "real/keys/" {
			capabilities = ["list"]
			pagination_limit = 1
		}
		path "real/decrypt/denied" { capabilities = ["deny"] }`})
	s.vault.write(t, "auth/token/create", fields{"id": "test-mover", "policies": []string{"mover"}})
	s.Run(t, "export BAO_TOKEN=test-mover")
	defer s.Run(t, "unset BAO_TOKEN")
	report := s.move(t, "real", "--set-exportable")
	wantResult(t, report["a"], "moved")
	wantResult(t, report["b"], "moved")
	wantResult(t, report["soft"], "blocked", "soft-delete-restore")
	wantResult(t, report["denied"], "blocked", "update on real/decrypt/denied")
	if s.vault.read(t, "real/keys/denied")["exportable"] != false {
		t.Error("a key that the token cannot move was made exportable")
	}
}

// checkRightsAndApprovals comes last, because its rules stay.
func checkRightsAndApprovals(t *testing.T, s sides) {
	s.vault.create(t, "rules/k", 4, nil)
	s.vault.trim(t, "rules/k", 2)
	s.vault.configure(t, "rules/k", fields{"min_encryption_version": 3})
	s.Run(t, "conclave client-cert issue --role user --name mover; conclave grant mover key.import rules")
	const asMover = "--set-exportable --cert mover.crt --key mover.key"
	wantResult(t, s.move(t, "rules", asMover)["k"], "blocked", "key.rotate,decrypt,key.deactivate on rules/k")
	if s.vault.read(t, "rules/keys/k")["exportable"] != false {
		t.Error("a key that the caller cannot move was made exportable")
	}
	s.Run(t, `conclave grant mover key.rotate,decrypt,key.deactivate rules
		for operation in destroy export grant; do conclave request require $operation 2; done`)
	wantResult(t, s.move(t, "rules", asMover)["k"], "moved")
	s.wantVersions(t, "rules/k", "trimmed destroyed, passed deactivated, passed active, passed active*")
}
