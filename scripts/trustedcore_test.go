package scripts_test

import (
	"fmt"
	"maps"
	"os"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// The lists in this file are the boundary of the trusted core, which docs/design/trusted-core.md describes. Tests are exempt.

// permits says who may do something, and why. An entry is a package, without those below it, or a single file.
type permits map[string]string

// secrets are the types of a master key, a share, an identity, and the keys that open a backup or a stored master.
var secrets = []symbol{
	{"hsm", "Master"}, {"vault/custody/ceremony", "Secret"}, {"vault/custody/ceremony", "Share"}, {"vault/custody/ceremony", "Identity"},
	{"vault/custody/ceremony", "Paper"}, {"vault/custody/ceremony", "BackupIdentity"}, {"vault/custody/ceremony", "RestartKey"},
}

// harmlessMethods of an identity neither reveal nor use its private keys. Shares returns them encrypted.
var harmlessMethods = []string{"Name", "Public", "Pins", "Pinned", "Shares", "Contacts", "CheckRoot", "Later", "Declare", "Meet", "Wipe"}

var mayHoldSecrets = permits{
	"hsm":              "defines the master key, and derives it from the custodians' secret",
	"hsm/soft":         "the embedded token wraps keys under the master",
	"hsm/pkcs11":       "imports the master into a device",
	"hsm/fips/gate.go": "passes two masters on to the backend during a rotation",
	"hsm/hsmtest":      "the conformance suite makes masters of its own; the program does not link it",

	"vault/custody/ceremony": "defines shares and identities, and splits and combines the secret",
	"vault/custody/seal":     "deals shares, and combines them to unseal, rotate and restart",
	"vault/custody/epoch":    "encrypts a share for a recovery, and combines the answers",
	"vault/custody/backup":   "decrypts a backup with the key that is derived from the secret",
	"vault/vaulttest":        "plays the custodians of test clusters; the program does not link it",

	"cmd/internal/custodian":                 "opens a custodian's identity file, signs with it and releases its share",
	"cmd/internal/commands/custody/paper.go": "shows a paper backup and reads it back",
	"cmd/internal/recovery":                  "reconstructs the secret to open a backup, a disk or a wallet",
	"cmd/internal/node/logkey":               "opens a node's deposited log key with the backup key",
	"cmd/internal/commands/migrate/ca.go":    "wraps the CA key of release 0.1 under the master",
	"cmd/internal/commands/bench/measure.go": "makes a random master for a temporary token",
}

var implementations = []string{"hsm/soft", "hsm/pkcs11", "hsm/tpm"}

var mayImport = map[string]permits{
	"hsm/soft": {
		"cmd/internal/node/token":              "opens the token that the configuration names",
		"cmd/internal/recovery/wallets.go":     "unwraps wallets' keys for their custodians",
		"cmd/internal/commands/keys/import.go": "checks a user's key file with the token's own parser, before an import key is spent",
		"cmd/internal/cli/importkey.go":        "checks a user's key for a device, which cannot, and computes its public key",
		"hsm/pkcs11":                           "probes a device with sample keys",
		"vault/vaulttest":                      "gives test clusters their tokens",
	},
	"hsm/pkcs11": {
		"cmd/internal/node/token":      "opens the device that the configuration names",
		"cmd/internal/commands/server": "prints what a probe has found, and explains a refused module",
	},
	"hsm/tpm": {
		"cmd/internal/node/token": "seals the embedded token's keystore",
		"hsm/tpm/swtpm":           "starts a simulated TPM for tests",
	},
}

// mayUseUnsafe includes cgo, which has the same power.
var mayUseUnsafe = permits{
	"hsm/soft/checksum.go":                   "reads the private fields of expanded keys, to find damage in them",
	"hsm/pkcs11/calls.go":                    "calls a device's C module",
	"cmd/internal/process/bootclock/libc.go": "reads CLOCK_BOOTTIME through the C library, which saves a system call",
	"cmd/e2e/harness/clock.go":               "shares a counter with the processes of a test, and is not part of the program",
	"cluster/lease/clock_linux.go":           "passes a pointer to clock_gettime",
	"internal/wholefile/files_windows.go":    "tells Windows the size of a structure",
	"internal/wholefile/access_windows.go":   "finds the account in an entry of an access list",
	"transport/vaultpb":                      "protoc-gen-go writes it",

	// Measured twice by "conclave bench cluster", patched so that each row took turns with one that used string(body) instead.
	// Small requests and batches of 100 cost the same either way.
	"transport/transit/params.go": "reads a body as a string without a copy; with a copy, encrypting 64 KiB takes 1.26 to 1.38 times the CPU",
}

// portMethods are the methods by which a token unwraps a key: those of hsm/keyuse, and that of hsm.Rewrapping.
var portMethods = []string{"Open", "Export", "Rewrap"}

// guarded are the ways to a key that pass the guard's checks. Any package may call them.
var guarded = []symbol{{"vault/guard", "Use"}, {"vault/guard", "Export"}}

// exception is a way to a key that does not pass the checks.
type exception struct {
	reason  string
	callers permits
}

// unguarded are the exceptions that reach users' keys.
var unguarded = map[symbol]exception{
	{"vault/guard", "Opens"}: {"unwraps a key and releases it unused", permits{
		"cmd/internal/recovery/rehearse.go": "a rehearsal proves that a backup's keys open",
		"vault/guard/master.go":             "Rewrap proves that its result opens",
		"vault/guard/integrity.go":          "ProveNew proves that a new key opens",
	}},
	{"vault/guard", "Rewrap"}: {"returns a key wrapped under the new master, whatever its state", permits{
		"vault/custody/seal/rotation.go": "a rotation rewraps every key",
	}},
	{"vault/guard", "ProveNew"}: {"opens a key that is not stored yet, and releases it unused", permits{
		"vault/keys.go":   "generates keys",
		"vault/import.go": "imports keys",
	}},
	{"vault/guard", "EncryptUnborn"}: {"encrypts with a key that is not in the catalog yet, and refuses any other", permits{
		"vault/objects/objects.go": "one log entry carries a KMIP object and its key",
	}},
	{"hsm/pkcs11", "Import"}: {"opens the key that it has just imported, to prove the pair, and releases it unused", permits{
		"vault/import.go":                     "spends an import key",
		"hsm/fips/gate.go":                    "passes the call on",
		"hsm/hsmtest":                         "imports keys of its own making",
		"cmd/internal/commands/migrate/ca.go": "calls the same interface, on a temporary embedded token",
	}},
	{"hsm/soft", "RecoverWalletKey"}: {"returns a wallet's private key to a caller who has the master", permits{
		"cmd/internal/recovery/wallets.go": "custodians recover wallets from a backup",
	}},
}

// selfTests are the exceptions that use only keys of their own making.
var selfTests = map[symbol]exception{
	{"hsm/soft", "probe"}:      {"the self-test at start", nil},
	{"hsm/pkcs11", "Open"}:     {"probes the device", permits{"cmd/internal/node/token": "opens a node's token"}},
	{"hsm/pkcs11", "Create"}:   {"probes the device", permits{"cmd/internal/node/token": "creates a node's token"}},
	{"hsm/pkcs11", "Rehearse"}: {"tries what a node needs of a device", permits{"cmd/internal/node/token": "for conclave hsm probe"}},

	{"cmd/internal/commands/bench", "measure"}: {"measures a temporary token", permits{"cmd/internal/commands/bench": "the command"}},
	{"cmd/internal/commands/bench", "cached"}:  {"measures a temporary token's memory", permits{"cmd/internal/commands/bench": "the command"}},
}

// violations returns a line for each file that does something without a permit, and for each permit that is unused or has no reason.
func (p permits) violations(what string, files []string) (all []string) {
	used := map[string]bool{}
	for _, file := range files {
		used[file], used[path.Dir(file)] = true, true
		if p[file] == "" && p[path.Dir(file)] == "" {
			all = append(all, fmt.Sprintf("%s %s, but is not listed with a reason", file, what))
		}
	}
	for entry := range p {
		if !used[entry] {
			all = append(all, fmt.Sprintf("stale entry: nothing in %s %s", entry, what))
		}
	}
	return all
}

func secretViolations(sources []source) []string {
	var files []string
	for _, s := range sources {
		if s.holdsSecret() {
			files = append(files, s.path)
		}
	}
	return mayHoldSecrets.violations("holds a master key, a share or an identity", files)
}

func keyViolations(sources []source) (all []string) {
	ways, exceptions := waysToKeys(sources), maps.Clone(unguarded)
	maps.Copy(exceptions, selfTests)
	for way := range ways {
		if exceptions[way].reason == "" && !slices.Contains(guarded, way) {
			all = append(all, fmt.Sprintf("%s in %s reaches a key, but is not listed with a reason", way, way.pkg))
		}
	}
	for _, way := range slices.AppendSeq(slices.Clone(guarded), maps.Keys(exceptions)) {
		if !ways[way] {
			all = append(all, fmt.Sprintf("stale entry: %s reaches no key", way))
		}
	}
	for way, entry := range exceptions {
		all = append(all, entry.callers.violations("calls "+way.String(), callersOf(sources, way))...)
	}
	return all
}

func report(t *testing.T, violations []string) {
	t.Helper()
	for _, line := range slices.Sorted(slices.Values(violations)) {
		t.Error(line)
	}
}

func TestWhoImportsATokensImplementation(t *testing.T) {
	for _, pkg := range implementations {
		report(t, mayImport[pkg].violations("imports "+pkg, importersOf(t, module+pkg)))
	}
}

func TestWhoUsesUnsafe(t *testing.T) {
	report(t, mayUseUnsafe.violations("uses unsafe or cgo", importersOf(t, "unsafe", "C")))
}

// plantedFiles cross the boundary in ways that an import does not show. want is what the test must say about each.
var plantedFiles = map[string]struct{ text, want string }{
	"cmd/internal/commands/custody/planted_share.go": {`package custody
		import ("MODULE/cmd/internal/custodian"; "MODULE/fsm")
		func _(h *custodian.Holder) { _, _ = h.Share(fsm.Roster{}) }`, "planted_share.go holds"},
	"cmd/internal/commands/custody/planted_sign.go": {`package custody
		import "MODULE/cmd/internal/custodian"
		func _(h *custodian.Holder) { h.Sign(nil) }`, "planted_sign.go holds"},
	"vault/planted_master.go": {`package vault
		import "MODULE/hsm"
		var _ map[string][]*hsm.Master`, "planted_master.go holds"},
	"vault/guard/planted.go": {`package guard
		func (g *Guard) Planted() { _, _, _ = g.open(nil, Selected{}) }`, "guard.Planted in"},
	"hsm/soft/planted.go": {`package soft
		import "MODULE/hsm"
		func Planted(s *session) { _, _ = s.unwrapKey(hsm.WrappedKey{}) }`, "soft.Planted in"},
	"vault/planted_assertion.go": {`package vault
		import ("context"; "MODULE/hsm"; "MODULE/vault/guard")
		func planted(t hsm.Token) { _ = t.(interface{ Open(context.Context, hsm.WrappedKey) (guard.Key, error) }).Open }`, "vault.planted in"},
	"vault/planted_caller.go": {`package vault
		import "MODULE/vault/guard"
		var _ = guard.Opens`, "planted_caller.go calls guard.Opens"},
	"vault/planted_interface.go": {`package vault
		import ("context"; "MODULE/fsm")
		var _ = interface {
			EncryptUnborn(context.Context, fsm.KeyName, fsm.KeyID, string, fsm.Material, []byte, []byte) ([]byte, error)
		}.EncryptUnborn`,
		"planted_interface.go calls guard.EncryptUnborn"},
}

// TestWhoReachesSecretsAndKeys has three parts, because they share one type check of the whole product.
func TestWhoReachesSecretsAndKeys(t *testing.T) {
	texts := map[string]string{}
	for name, f := range plantedFiles {
		texts[name] = strings.ReplaceAll(f.text, "MODULE/", module)
	}
	withPlanted := productSources(t, texts)
	product := slices.DeleteFunc(slices.Clone(withPlanted), func(s source) bool { return texts[s.path] != "" })

	t.Run("secrets", func(t *testing.T) { report(t, secretViolations(product)) })
	t.Run("keys", func(t *testing.T) { report(t, keyViolations(product)) })
	t.Run("planted", func(t *testing.T) {
		said := strings.Join(append(secretViolations(withPlanted), keyViolations(withPlanted)...), "\n")
		for name, f := range plantedFiles {
			if !strings.Contains(said, f.want) {
				t.Errorf("%s is not noticed; the violations are:\n%s", name, said)
			}
		}
	})
}

func TestAListRefusesWhatIsMissingStaleOrUnexplained(t *testing.T) {
	list := permits{"a": "reason", "b/one.go": "reason", "stale": "reason", "unexplained": ""}
	got := list.violations("does it", []string{"a/x.go", "a/below/x.go", "b/one.go", "b/two.go", "unexplained/x.go"})
	want := []string{
		"a/below/x.go does it, but is not listed with a reason", "b/two.go does it, but is not listed with a reason",
		"unexplained/x.go does it, but is not listed with a reason", "stale entry: nothing in stale does it",
	}
	if !slices.Equal(got, want) {
		t.Errorf("got %q\nwant %q", got, want)
	}
}

var (
	codeSpan = regexp.MustCompile("`([^`]+)`")
	rootPath = regexp.MustCompile(`^(cluster|cmd|docs|fsm|hsm|internal|scripts|transport|vault)(/[\w./-]+)?$`)
	testName = regexp.MustCompile(`^(Test|Fuzz)[A-Z]\w*$`)
)

func readFile(t *testing.T, name string) string {
	t.Helper()
	text, err := os.ReadFile(name)
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

func codeSpans(text string) (all []string) {
	for _, m := range codeSpan.FindAllStringSubmatch(text, -1) {
		all = append(all, m[1])
	}
	return all
}

const trustedCorePage = "../docs/design/trusted-core.md"

func TestTheTrustedCorePageCitesWhatExists(t *testing.T) {
	citesWhatExists(t, readFile(t, trustedCorePage))
}

// The rule of destruction is only as good as the code that causes its transitions and supplies its evidence.
func TestTheFirstScopeHasEveryFileThatDecidesAFate(t *testing.T) {
	_, section, _ := strings.Cut(readFile(t, trustedCorePage), "### 4. Destruction\n")
	section, _, _ = strings.Cut(section, "\n### ")
	cited := codeSpans(section)

	// The pattern takes only names of several words, because other types have a method "keep" too.
	var transitions []string
	for _, m := range regexp.MustCompile(`(?m)^func \(.*?\) ([a-z]+[A-Z]\w*)\(`).FindAllStringSubmatch(readFile(t, "../fsm/fate.go"), -1) {
		transitions = append(transitions, m[1])
	}
	decides := regexp.MustCompile(`\.(` + strings.Join(transitions, "|") + `)\(|\bfsm\.UsedVersion\b|\b(IfFinished|UnlessKept):`)
	found := 0
	for _, pattern := range []string{"../fsm/*.go", "../vault/*.go", "../vault/*/*.go", "../vault/*/*/*.go", "../transport/*/*.go"} {
		files, _ := filepath.Glob(pattern) // the pattern is valid
		for _, file := range files {
			if strings.HasSuffix(file, "_test.go") || !decides.MatchString(readFile(t, file)) {
				continue
			}
			found++
			name := strings.TrimPrefix(filepath.ToSlash(file), "../")
			if !slices.Contains(cited, name) && !slices.Contains(cited, path.Dir(name)) {
				t.Errorf("%s decides or reports a version's fate: name it under \"Destruction\" in %s", name, trustedCorePage)
			}
		}
	}
	if len(transitions) == 0 || found == 0 {
		t.Fatalf("found %d transitions, and %d files that use them", len(transitions), found)
	}
}

// citesWhatExists looks for each test in the package of the path that was cited last before it.
func citesWhatExists(t *testing.T, page string) {
	t.Helper()
	folder, tests := "", 0
	for _, span := range codeSpans(page) {
		switch {
		case rootPath.MatchString(span):
			if folder = filepath.Join("..", span); path.Ext(span) != "" {
				folder = filepath.Dir(folder)
			}
			if _, err := os.Stat(filepath.Join("..", span)); err != nil {
				t.Error(err)
			}
		case testName.MatchString(span):
			tests++
			files, _ := filepath.Glob(filepath.Join(folder, "*_test.go")) // the pattern is valid
			if !slices.ContainsFunc(files, func(file string) bool { return strings.Contains(readFile(t, file), "\nfunc "+span+"(") }) {
				t.Errorf("%s has no %s", folder, span)
			}
		case strings.Contains(span, "/") || strings.HasSuffix(span, ".go"):
			t.Errorf("%s is not a path from the repository's root", span)
		}
	}
	if tests == 0 {
		t.Error("the page cites no test")
	}
}

func TestTheTrustedCorePageHasTheLists(t *testing.T) {
	rows := map[string][]string{
		"Hold a master key, a share or an identity": slices.Collect(maps.Keys(mayHoldSecrets)),
		"Use `unsafe` or cgo":                       slices.Collect(maps.Keys(mayUseUnsafe)),
	}
	for pkg, list := range mayImport {
		rows["Import `"+pkg+"`"] = slices.Collect(maps.Keys(list))
	}
	for way, entry := range unguarded {
		rows["Call `"+way.String()+"`"] = slices.Collect(maps.Keys(entry.callers))
	}
	const ownKeys = "Unwrap keys of its own making, to test or measure a token"
	for way := range selfTests {
		rows[ownKeys] = append(rows[ownKeys], way.String())
	}
	_, section, _ := strings.Cut(readFile(t, trustedCorePage), "| Permission | Who has it |\n|---|---|\n")
	table, _, _ := strings.Cut(section, "\n\n")
	for line := range strings.Lines(table) {
		title, cell, _ := strings.Cut(strings.TrimPrefix(line, "| "), " | ")
		got, want := slices.Sorted(slices.Values(codeSpans(cell))), slices.Sorted(slices.Values(rows[title]))
		if !slices.Equal(got, want) {
			t.Errorf("%s:\nthe page has %q\nthe test has %q", title, got, want)
		}
		delete(rows, title)
	}
	for title := range rows {
		t.Errorf("the page has no row %q", title)
	}
}
