package migrate_test

import (
	"encoding/base64"
	"encoding/json"
	"fmt"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/conclave-vault/conclave/cmd/e2e/harness"
	"github.com/conclave-vault/conclave/cmd/e2e/releases"
	"github.com/conclave-vault/conclave/cmd/manual/manualtest"
	"github.com/conclave-vault/conclave/transport/kind"
	"github.com/conclave-vault/conclave/vault/custody/epoch"
)

// longLimit bounds the steps that take minutes on a busy machine: filling a cluster, and compiling and running the old tests.
const longLimit = 20 * time.Minute

// TestMigration follows conclave help migrate on a three-node cluster that release 0.1 has just written.
func TestMigration(t *testing.T) {
	formerProgram, err := releases.Unnumbered.Program(t.Context())
	must(t, err)
	program, err := harness.Program(t.Context())
	must(t, err)
	// Node n1 has a snapshot and later entries, and n3 has no snapshot.
	for token, from := range map[string]string{"soft": "n3", "softhsm": "n1"} {
		t.Run(token, func(t *testing.T) {
			t.Parallel()
			m := fill(t, formerProgram, program, token, from)
			m.stopFormer()
			before := m.formerFiles()
			m.migrate()
			m.compareCatalog()
			m.checkResults(m.next)
			m.checkClients()
			m.checkHistory()
			m.grow()
			m.rotate()
			if diff := cmp.Diff(before, m.formerFiles()); diff != "" {
				t.Errorf("the former data directories were modified:\n%s", diff)
			}
			m.goBack()
		})
	}
}

// migration is one run. The former cluster is in old/, and the new nodes take over its names and addresses.
type migration struct {
	t            *testing.T
	former, next shell // as the administrator, with the program of each release
	page         *manualtest.Page
	token        string
	stops        []func() // of the running nodes
}

var nodes = []string{"n1", "n2", "n3"}

func fill(t *testing.T, formerProgram, program, token, from string) *migration {
	t.Helper()
	dir := t.TempDir()
	_, err := harness.Shell{Limit: longLimit}.Output(t.Context(), "testdata/fill.sh", formerProgram, filepath.Join(dir, "old"), token)
	must(t, err)
	s := newShell(t, dir)
	addresses := s.ok(`jq -j '[.items[].addr] | join(",")' old/said/nodes.json`)
	s = as(s, "admin").with("CONCLAVE_CACERT=old/identities/ca.crt", "CONCLAVE_ADDR="+addresses)
	s.ok(`sed -E "s#(data_dir: |file: )#\1` + from + `/#" old/` + from + `/node.yaml > old/n1.yaml`)
	s.ok(`for who in alice bob carol; do cp old/custodians/$who.key $who.identity; done`)
	return &migration{
		t: t, former: s.with("PROGRAM=" + formerProgram), next: s.with("PROGRAM=" + program),
		page:  manualtest.Open(t, "migrate.md"),
		token: token,
	}
}

func as(s shell, who string) shell {
	return s.with("CONCLAVE_CERT=old/identities/"+who+".crt", "CONCLAVE_KEY=old/identities/"+who+".key")
}

// alicesPassphrase is a flag that only her file needs.
const alicesPassphrase = " --passphrase-file old/custodians/alice.passphrase"

// configure writes a new node's configuration, as the page says: the former one with another data directory and token.
func (m *migration) configure(node string) {
	m.next.ok(fmt.Sprintf(`sed -E 's#data_dir: data#data_dir: %[1]s.data#; s#file: pin#file: %[1]s.pin#; s#join.token#%[1]s.token#;
		s#old/%[1]s/softhsm/#%[1]s.softhsm/#' old/%[1]s/node.yaml > %[1]s.yaml`, node))
	if m.token == "softhsm" {
		m.next.ok(fmt.Sprintf(`mkdir -p %[1]s.softhsm/tokens
			echo "directories.tokendir = $PWD/%[1]s.softhsm/tokens" > %[1]s.softhsm/softhsm2.conf
			[ %[1]s = n1 ] || echo 'seal: peers' >> %[1]s.yaml # only a node that joins must name it
			conclave hsm init --config %[1]s.yaml --so-pin-file old/%[1]s/so-pin`, node))
	}
}

func (m *migration) startFormer() {
	for _, node := range nodes {
		m.stops = append(m.stops, m.former.serve("conclave server --config old/"+node+"/node.yaml"))
	}
	m.former.await(`conclave status -o json | jq -e '[.nodes[] | select(.role != "unreachable")] | length == 3'`)
}

func (m *migration) stop() {
	for _, stop := range m.stops {
		stop()
	}
	m.stops = nil
}

// stopFormer is step 1. While any former node runs, nothing is migrated.
func (m *migration) stopFormer() {
	m.startFormer()
	m.configure("n1")
	m.former.await(m.page.Command("seal") + " --timeout 2m")
	m.former.ok(m.page.Command("log checkpoint"))
	m.former.await(`conclave status -o json | jq -e '[.nodes[].applied] | unique | length == 1'`)
	// Stopping returned unused reservations.
	m.former.ok(showKeys("get") + " > old/said/keys.now && mv old/said/keys.now old/said/keys.json")
	const early = "conclave migrate --config n1.yaml --out early.txt --from "
	m.next.fails(early+"old/n1.yaml", "the former node is running")
	m.stops[0]()
	m.next.fails(early+"old/n1/node.yaml", "still running on n2, n3")
	m.stop()
}

func (m *migration) formerFiles() string {
	return m.next.ok(`find old/n?/data -printf '%p %m %T@\n' | sort; find old/n?/data -type f -exec sha256sum {} + | sort`)
}

// migrate is steps 2 to 4. Carol does not answer, and unseals all the same.
func (m *migration) migrate() {
	m.next.ok(m.page.Command("migrate"))
	q, err := epoch.ParseRequest(read(m.t, filepath.Join(m.next.Dir, "request.txt")))
	must(m.t, err)
	answer := m.page.Command("custodian answer") + " --give-up n1,n2,n3 --complete --fingerprint " + q.Node().Fingerprint().String()
	m.next.ok(answer + alicesPassphrase)
	m.next.ok(strings.ReplaceAll(answer, "alice", "bob"))
	m.next.ok(m.page.Command("migrate"))
	m.stops = append(m.stops, m.next.serve(m.page.Command("server")))
	m.next.await("conclave status") // sealed, with the former ca.crt and certificate
	unseal := m.page.Command("unseal")
	m.next.ok(unseal + alicesPassphrase)
	m.next.ok(strings.ReplaceAll(unseal, "alice", "carol"))
	m.next.await("conclave health --config n1.yaml --service serving")
}

// showKeys prints every key with a subcommand of "key", whose name differs between the two releases.
func showKeys(verb string) string {
	return `for key in $(jq -r '.[].name' old/said/keys.json); do conclave key ` + verb + ` $key -o json; done | jq -s .`
}

// keptOfKeys selects from `key show` what a migration keeps. A destroyed key keeps less, and the built-in classes are code.
const (
	keptOfKeys = `map(if .state | startswith("destroyed") then {id, name, algorithm, class, state, created_at,
			versions: [.versions[] | {state, changed_at, compromised_at, occurred_at}]}
		else {id, name, algorithm, class, state, primary_version, owner, labels, created_at, description, purpose, links, exportable,
			budget: (.budget | if . then {limit, operations: (.spent_operations + .reserved_operations), bytes: (.spent_bytes + .reserved_bytes)}
				else null end),
			versions: [.versions[] | {version, state, reason, created_at, activated_at, changed_at, compromised_at, occurred_at, destroy_at,
				master_generation, made_in_software, activate_at, deactivate_at, processing_ended_at, origin, exportable, exported_at,
				destroyed_at: .destruction.done_at}]} end)`
	keptOfClasses = `[.items[] | select(.built_in | not) | {name, description, hardware_only, algorithms, export, originator_period,
		recipient_period, rotate_every, rotate_uses, budget, min_destroy_wait, mfa, lease, lease_duration, usage_log, exact,
		approvals: [.approvals[]? | del(.passkeys)],
		decrypt_while_suspended, created_at, revision}]`
	keptOfCertificates = `[.items[] | {serial, role, name, not_before, not_after, revoked, reason}] | sort_by(.serial)`
)

// compareCatalog compares what the two releases print.
func (m *migration) compareCatalog() {
	for _, c := range []struct{ said, now, filter string }{
		{"keys.json", showKeys("show"), keptOfKeys},
		{"classes.json", "conclave class list -o json", keptOfClasses},
		{"certificates.json", "conclave client-cert list -o json", keptOfCertificates},
	} {
		s := m.next.with("FILTER=" + c.filter)
		want, got := s.ok(`jq -S "$FILTER" old/said/`+c.said), s.ok(c.now+` | jq -S "$FILTER"`)
		if diff := cmp.Diff(want, got); diff != "" || strings.Count(want, `"name"`) < 5 {
			m.t.Errorf("%s (-former +migrated):\n%s", c.said, diff)
		}
	}
}

// checkResults presents every ciphertext, MAC and signature of the former cluster again. Each gets the exit code that it got there,
// except for the differences that CHANGELOG-ARCHIVE.md lists.
func (m *migration) checkResults(s shell) {
	checked := 0
	for line := range strings.Lines(string(read(m.t, filepath.Join(s.Dir, "old", "said", "results.jsonl")))) {
		var r struct {
			Kind, Key, Context string
			Version, Exit      int
			Input, Output      []byte
		}
		must(m.t, json.Unmarshal([]byte(line), &r))
		write(m.t, filepath.Join(s.Dir, "input"), r.Input)
		write(m.t, filepath.Join(s.Dir, "output"), r.Output)
		text := base64.StdEncoding.EncodeToString(r.Output)
		command := map[string]string{
			"ciphertext":    "decrypt $KEY --in output ${CONTEXT:+--context $CONTEXT} --out got && cmp got input",
			"mac":           "verify-mac $KEY --in input --mac " + text,
			"signature":     "verify $KEY --in input --signature " + text,
			"agreement":     "agree $KEY --version $VERSION --peer input --out got && cmp got output",
			"encapsulation": "decapsulate $KEY --version $VERSION --in input --out got && cmp got output",
		}[r.Kind]
		result := s.with("KEY="+r.Key, "CONTEXT="+r.Context, fmt.Sprint("VERSION=", r.Version))
		switch {
		case r.Kind == "ciphertext" && r.Exit == kind.ExitApproval: // the version is compromised
			result.ok("rm -f got; conclave " + strings.Replace(command, "$KEY", "$KEY --reason recovery", 1))
			r.Exit = kind.ExitKeyState
		case r.Kind == "signature" && strings.HasPrefix(r.Key, "state/destroyed"): // its public key is gone
			r.Exit = kind.ExitKeyState
		}
		got := result.run("rm -f got; conclave " + command)
		if checked++; got.Code != r.Exit {
			m.t.Errorf("the %s of %s, version %d: exit code %d, and it was %d: %s", r.Kind, r.Key, r.Version, got.Code, r.Exit, got.Stderr)
		}
	}
	if checked < 80 {
		m.t.Errorf("only %d results were checked", checked)
	}
}

func (m *migration) checkClients() {
	as(m.next, "app").ok("echo hello | conclave sign late/releases")
	as(m.former, "app").ok("echo hello | conclave encrypt early/orders")
	as(m.next, "app").fails("echo hello | conclave sign algorithm/ecdsa-p256", "not permitted")
	for _, revoked := range []string{"gone", "former"} {
		as(m.next, revoked).fails("conclave key list", "was revoked")
	}
	as(m.next, "operator").ok("conclave client-cert issue --role user --name newcomer --out newcomer/")

	m.next.fails("echo hello | conclave mac early/limit-spent", "limit")
	m.next.ok("for _ in $(seq 7); do echo hello | conclave mac late/limit-life; done") // three of ten were spent
	m.next.fails("echo hello | conclave mac late/limit-life", "limit")
}

func (m *migration) checkHistory() {
	m.next.ok(m.page.Command("log export"))
	m.next.ok(m.page.Command("log verify"))
	m.next.ok(`conclave log verify --from old/said/middle.note; conclave log verify old/said/log.jsonl --from old/said/middle.note
		conclave log verify old/said/history/early_orders.proof.jsonl; conclave usage verify --data-dir old/n2/data
		conclave log prove early/orders --out proof.jsonl; conclave log verify proof.jsonl`)
	const events = ` | jq -c '.items[] | [.leaf, .time, .actor, .action, .reason]'`
	want, got := m.next.ok("cat old/said/history/early_orders.json"+events), m.next.ok("conclave key history early/orders -o json"+events)
	if want == "" || !strings.HasPrefix(got, want) {
		m.t.Errorf("the key's history was\n%s\nand is\n%s", want, got)
	}
}

// grow lets two more nodes join.
func (m *migration) grow() {
	for _, node := range nodes[1:] {
		m.configure(node)
		m.next.ok("conclave node token " + node + " --out " + node + ".token")
		m.stops = append(m.stops, m.next.serve("conclave server --config "+node+".yaml"))
		m.next.await(fmt.Sprintf(`key=$(conclave node list -o json | jq -er '.items[] | select(.id == "%[1]s") | .fingerprint')
			conclave ceremony roster --admit %[1]s --key "$key" --identity bob.identity --identity carol.identity`, node))
	}
	m.next.ok("conclave unseal --identity bob.identity --identity carol.identity")
	for _, node := range nodes {
		m.next.await("conclave health --config " + node + ".yaml --service serving")
	}
}

// rotate is step 5. Its backup has the former rosters in its manifest.
func (m *migration) rotate() {
	m.next.ok(`conclave ceremony rotate-master --reason migrated --batch --identity alice.identity --identity bob.identity \
		--identity carol.identity` + alicesPassphrase)
	m.next.await("conclave ceremony retire-master --backup after.backup")
	m.next.ok("conclave backup verify after.backup --identity carol.identity")
	m.checkResults(m.next.with("CONCLAVE_ADDR=" + m.next.ok(`jq -j '.items[2].addr' old/said/nodes.json`)))

	m.next.fails("conclave client-cert rotate-authority --reason migrated", "--force")
	m.next.ok("conclave client-cert rotate-authority --reason migrated --force")
	m.next.with("CONCLAVE_CACERT=n1.data/ca.crt").await("! cmp -s n1.data/ca.crt old/identities/ca.crt && conclave log verify")
}

// goBack starts the former cluster again, with the copies of the identity files.
func (m *migration) goBack() {
	m.stop()
	m.startFormer()
	m.former.await("conclave ceremony unseal --identity alice.identity.f15aee9 --identity bob.identity.f15aee9" + alicesPassphrase)
	m.former.await("echo hello | conclave encrypt early/orders")
}
