package scripts_test

import (
	"encoding/json"
	"errors"
	"io"
	"os/exec"
	"slices"
	"strings"
	"testing"
)

const module = "github.com/conclave-vault/conclave/"

// allowed lists, for each package, the packages of ours that it may import, each with its reason. A folder stands for the
// packages below it too unless they have a line of their own. What is not here is forbidden.
var allowed = map[string]map[string]string{
	"hsm":                   {},
	"hsm/keyuse":            {"hsm": "the port speaks of wrapped keys and their errors"},
	"hsm/keywrap":           {},
	"hsm/internal/drain":    {"hsm": "the errors of a sealed and of a closed token"},
	"hsm/internal/memlock":  {},
	"hsm/internal/selftest": {},
	"hsm/soft": {
		"hsm": "implements the port", "hsm/keyuse": "implements the key-use port", "hsm/keywrap": "RFC 5649",
		"hsm/internal/drain": "counting and draining, as every backend does it", "hsm/internal/memlock": "memory for secrets",
		"hsm/internal/selftest": "keys to test itself with",
	},
	"hsm/pkcs11": {
		"hsm": "implements the port", "hsm/keyuse": "implements the key-use port", "hsm/keywrap": "checks what the device wraps by another path",
		"hsm/internal/drain": "counting and draining, as every backend does it", "hsm/internal/memlock": "memory for the PIN",
		"hsm/soft": "keys that are known to be good, to test the device with",
	},
	"hsm/fips":            {"hsm": "masks what a token can do", "hsm/keyuse": "refuses to open what is not approved; it uses no key"},
	"hsm/hsmtest":         {"hsm": "tests the port", "hsm/keyuse": "tests the key-use port", "hsm/keywrap": "checks blobs by another path"},
	"fsm":                 {"fsm/warrant": "a leaf: what issuers of certificates sign"},
	"fsm/warrant":         {},
	"fsm/release":         {},
	"cluster/rejoin":      {},
	"cluster":             {"cluster/lease": "serving leases", "cluster/store": "log store under raft", "cluster/refusal": "lines about refused connections", "cluster/lobby": "who may wait without having proved anything", "cluster/space": "the reserve for a full disk"},
	"cluster/lease":       {},
	"cluster/refusal":     {},
	"cluster/lobby":       {},
	"cluster/space":       {},
	"cluster/datakey":     {},
	"cluster/store":       {"cluster/datakey": "a leaf: seals records", "cluster/space": "a leaf: the reserve for a full disk"},
	"cluster/clustertest": {"cluster": "tests it in memory"},
	"vault/pki":           {"vault/textfile": "a leaf: PEM as people save it", "fsm/warrant": "a leaf: how much certificates are backdated", "hsm": "the type that hides secrets"},
	"vault/policy":        {"fsm": "the state that it answers from"},
	"vault/foreign":       {"fsm": "the authorities that are trusted", "vault/pki": "serial numbers and fingerprints", "vault/policy": "callers"},
	"vault/segment":       {},
	"vault/journal":       {"vault/wholefile": "a leaf: its floor is written whole", "cluster/datakey": "a leaf: seals records", "vault/segment": "a leaf: files of framed records", "cluster/space": "a leaf: the reserve for a full disk"},
	"vault/usage":         {"cluster/datakey": "a leaf: seals records", "cluster/refusal": "a leaf: what counts as one source", "vault/segment": "a leaf: files of framed records", "cluster/space": "a leaf: the reserve for a full disk"},
	"vault/feed":          {"fsm": "the events that it reads", "vault/journal": "a leaf: stored events", "vault/usage": "a leaf: uses and refusals", "vault/wholefile": "a leaf: its cursor is written whole"},
	"vault/feed/syslog":   {"vault/feed": "implements the port"},
	"vault/feed/files":    {"vault/feed": "implements the port"},
	"vault/feed/ocsf":     {"vault/feed": "the records that it encodes"},
	"vault/feed/webhook":  {"vault/feed": "implements the port", "vault/feed/ocsf": "what it posts", "vault/quote": "a leaf: texts for a chat", "vault/wholefile": "a leaf: reads a token"},
	"vault/alert":         {"fsm": "the state that it judges", "vault/wholefile": "a leaf: what is raised is written whole"},
	"vault/proof":         {"fsm": "the events that it shows and proves", "vault/pki": "the names in nodes' certificates"},
	"vault/wholefile":     {},
	"vault/textfile":      {},
	"vault/archive": {
		"cluster/datakey": "a leaf: seals checkpoints", "vault/journal": "a leaf: stored events", "vault/usage": "a leaf: the files that it takes", "vault/segment": "a leaf: the names of files",
		"vault/proof": "checkpoints, and that events lead to them", "fsm": "the times and subjects of events", "vault/wholefile": "a leaf: files are written whole",
	},
	"vault/quote":    {},
	"vault/ceremony": {"vault/textfile": "a leaf: PEM as people save it", "fsm": "rosters and the messages that custodians sign", "hsm": "the type that hides secrets", "vault/wholefile": "a leaf: identities are written whole"},
	"vault/backup": {
		"fsm": "the state that it writes and reads", "vault/ceremony": "the key that it is encrypted to", "vault/journal": "a leaf: how large an event can be", "vault/proof": "the signatures of nodes",
	},
	"vault/minutes": {"fsm": "the ceremony that it tells of", "vault/ceremony": "signatures and words", "vault/proof": "checkpoints"},
	"vault/epoch":   {"vault/textfile": "a leaf: PEM as people save it", "fsm": "the beginning that custodians sign", "vault/ceremony": "shares and signatures", "vault/quote": "a leaf: the reason that custodians read"},
	"vault/replica": {"fsm": "the state machine that it adapts to raft", "vault/journal": "where events go"},
	"vault/guard": {
		"fsm": "states, classes and rights", "hsm": "errors and algorithms", "hsm/keyuse": "the only way to a private key",
		"cluster/lease": "a leaf: the lease that every use is checked against", "vault/policy": "who may use which key",
		"vault/usage": "a leaf: where uses are recorded before their results leave",
	},
	"vault/control": {
		"fsm/warrant": "a leaf: request ids", "cluster/space": "a leaf: how the nodes' disks are",
		"fsm": "commands and states", "hsm": "errors that cross from node to node", "cluster/lease": "a leaf: the lease that a state's word rests on",
		"vault/guard": "errors that cross from node to node", "vault/policy": "who may", "vault/replica": "the applied state", "vault/usage": "a leaf: its errors cross from node to node",
	},
	"vault/seal": {
		"vault/control": "this node's state, its reports and the other nodes", "fsm": "ceremonies and rosters", "hsm": "the token that holds the master", "cluster/lease": "a leaf: whether this node is ready",
		"vault/wholefile": "a leaf: the restart file is written whole", "vault/ceremony": "shares", "vault/guard": "errors, and the working copies that a seal order closes", "vault/policy": "callers", "vault/replica": "the applied state",
	},
	"vault/members": {
		"vault/alert":   "what status shows of all nodes",
		"vault/control": "this node's state, its orders and reports, and the other nodes", "vault/seal": "the ceremony that appoints administrators, and whether a node is sealed", "fsm": "nodes and certificates", "fsm/warrant": "a leaf: what issuers of certificates sign",
		"hsm": "the token that knows this node's keys", "cluster/lease": "a leaf: the lease that it shows in status", "vault/ceremony": "sealing to a node", "vault/foreign": "the rules of foreign authorities", "vault/pki": "certificates", "vault/policy": "callers", "vault/replica": "whether the log on this disk is the state's",
	},
	"vault/access": {
		"fsm": "grants, groups and requests", "vault/control": "the log", "vault/policy": "whose answers it explains", "vault/guard": "errors", "vault/foreign": "who is in which group",
	},
	"vault/issuer": {
		"vault/textfile": "a leaf: PEM as people save it", "fsm": "issuers, templates and what was issued", "vault/pki": "the fingerprint of a certificate's key", "hsm": "schemes of signatures", "vault/control": "the log", "vault/guard": "key use", "vault/policy": "who may",
	},
	"vault/oidc":          {"fsm": "providers and sessions", "vault/control": "the log", "vault/policy": "callers", "vault/guard": "errors"},
	"vault/oidc/oidctest": {},
	"vault/webauthn":      {"fsm": "security keys", "vault/control": "the log", "vault/policy": "callers", "vault/guard": "errors"},
	"vault/record": {
		"vault/control": "this node's state and the other nodes", "fsm": "events and the tree's root", "cluster/lease": "a leaf: the lease that a watch rests on",
		"vault/guard": "errors, and which keys are fenced", "vault/journal": "stored events", "vault/proof": "checkpoints and proofs", "vault/policy": "who may see what", "vault/replica": "the applied state",
	},
	"vault": {
		"fsm/warrant":   "a leaf: request ids",
		"vault/alert":   "passes them on to status",
		"vault/minutes": "of ceremonies", "vault/backup": "the file that it writes", "vault/record": "the lifecycle log", "vault/seal": "the master and its ceremonies", "vault/members": "nodes and certificates", "vault/control": "the log and the other nodes", "fsm": "commands and snapshots", "hsm": "the token", "cluster/lease": "a leaf: the lease that its parts rest on",
		"cluster/space": "a leaf: how this node's disk is",
		"vault/foreign": "who is in which group", "vault/access": "grants and requests", "vault/oidc": "logins", "vault/webauthn": "security keys", "vault/issuer": "certificates for others",
		"vault/pki": "the authority", "vault/guard": "key use", "vault/policy": "who may", "vault/journal": "stored events", "vault/replica": "the applied state", "vault/usage": "a leaf: the usage log that it shows",
	},
	"vault/vaulttest": {
		"vault": "what it starts", "vault/members": "how nodes are founded and joined", "vault/control": "the ports that it implements", "vault/guard": "takes the token's port", "fsm": "commands and states", "fsm/warrant": "a leaf: what issuers of certificates sign", "hsm/soft": "the token of its nodes", "cluster/lease": "a leaf: a lease that lasts",
		"vault/ceremony": "its custodians", "vault/journal": "part of a node", "vault/pki": "certificates of its clients", "vault/policy": "its administrator",
		"cluster/datakey": "the key of a node's logs", "vault/replica": "part of a node", "vault/usage": "part of a node",
	},
	"transport/transporttest": {
		"transport": "the server that tests talk to", "transport/client": "connects them", "vault/vaulttest": "the nodes behind it", "fsm": "names of nodes",
		"transport/metrics": "checks that every call has an action",
	},
	"transport/vaultpb": {},
	"transport/kind":    {},
	"transport/rosters": {"transport/vaultpb": "the message", "fsm": "the roster"},
	"transport/advice":  {"transport/vaultpb": "the replies that it explains", "transport/kind": "the table of errors", "fsm": "names of states and steps", "hsm": "what an algorithm is for", "vault/quote": "a leaf: texts of other nodes"},
	"transport/rest":    {"fsm/warrant": "a leaf: request ids", "transport/vaultpb": "the calls that it makes of requests", "transport/kind": "the table of errors"},
	"transport/transit": {"vault/textfile": "a leaf: PEM as people save it", "fsm/warrant": "a leaf: request ids", "transport/vaultpb": "the calls that it makes of requests", "transport/kind": "the table of errors"},
	"transport/publish": {"transport/vaultpb": "the call that it makes of requests", "transport/kind": "the table of errors", "transport/rest": "its form of errors"},
	"transport/console": {
		"transport/vaultpb": "the calls that it makes of pages", "transport/kind": "the table of errors", "transport/advice": "what replies mean", "transport/rosters": "whose words it shows",
		"transport/client": "what approvers sign", "fsm": "reads commands and events", "fsm/warrant": "a leaf: the form of tokens and requests", "hsm": "what an algorithm is for",
		"vault/ceremony": "words to compare", "vault/proof": "checks the log", "vault/pki": "names in nodes' certificates", "vault/oidc": "how a provider is called", "vault/quote": "a leaf: texts of others",
		"vault/wholefile": "a leaf: the checkpoint that it keeps",
	},
	"transport/agent":   {"transport/client": "passes calls on", "transport/rest": "a door", "transport/transit": "another", "transport/vaultpb": "the API", "transport/kind": "the table of errors"},
	"transport/p11":     {"vault/textfile": "a leaf: PEM as people save it", "transport/client": "signs through it", "transport/vaultpb": "the API", "transport/kind": "the table of errors"},
	"transport/metrics": {"transport/kind": "the outcomes that it counts"},
	"transport/traces":  {},
	"transport/kms":     {"transport/client": "calls the cluster", "transport/vaultpb": "the API", "transport/kind": "the table of errors", "vault/wholefile": "a leaf: its state file"},
	"transport/client":  {"transport/vaultpb": "the API", "transport/kind": "the table of errors", "fsm/warrant": "a leaf: what issuers of certificates sign"},
	"transport": {
		"vault/alert":       "converts them",
		"transport/vaultpb": "the API", "transport/kind": "the table of errors", "transport/rest": "a door", "transport/transit": "another", "transport/console": "one for browsers",
		"transport/rosters": "converts them", "transport/metrics": "counts its calls", "transport/traces": "a leaf: traces its calls",
		"vault": "what it serves", "vault/access": "grants and requests", "vault/issuer": "certificates for others", "transport/publish": "a door", "vault/oidc": "its errors", "vault/members": "nodes and certificates", "vault/seal": "verdicts on shares, and rosters", "vault/record": "pages of the lifecycle log", "vault/control": "errors of every part", "vault/guard": "errors of key use", "vault/pki": "names in certificates", "vault/policy": "callers", "vault/foreign": "callers that another authority vouches for", "vault/ceremony": "errors of shares", "vault/usage": "a leaf: its errors, and what a client calls its request",
		"fsm": "domain types that it converts", "fsm/warrant": "a leaf: what issuers of certificates sign", "hsm": "algorithms and errors", "cluster": "errors of reaching other nodes",
		"cluster/lease":   "a leaf: the lease that results are released under, looked at again where they are written",
		"cluster/refusal": "a leaf: lines about refused connections, bounded as those of the cluster port", "cluster/lobby": "a leaf: who may wait without a handshake, as at the cluster port",
	},
	"cmd":     nil, // the composition root may import everything
	"scripts": {},

	"fsm/release/releasetest": {"fsm/release": "the error that it looks for"},
}

type listed struct {
	ImportPath, Dir   string
	Imports           []string
	GoFiles, CgoFiles []string
}

func packages(t *testing.T) []listed {
	t.Helper()
	cmd := exec.Command("go", "list", "-json=ImportPath,Dir,Imports,GoFiles,CgoFiles", "./...")
	cmd.Dir = ".."
	out, err := cmd.Output()
	if err != nil {
		t.Fatalf("go list: %v", err)
	}
	var all []listed
	for dec := json.NewDecoder(strings.NewReader(string(out))); ; {
		var p listed
		if err := dec.Decode(&p); errors.Is(err, io.EOF) {
			return all
		} else if err != nil {
			t.Fatal(err)
		}
		all = append(all, p)
	}
}

// shared lists the leaves that hold the wording of messages. Every package may import them, unless its layer imports no other layer.
var shared = map[string]string{
	"fsm/release":    "one explanation for data of a newer release",
	"cluster/rejoin": "one piece of advice for a node that cannot continue with its data directory",
}

// mayShare reports whether pkg may import the package to as a shared leaf.
func mayShare(pkg, to string) bool {
	layer, _, _ := strings.Cut(pkg, "/")
	return shared[to] != "" && (layer == "vault" || layer == "transport" || strings.HasPrefix(to, layer+"/"))
}

// rule finds the line that governs a package: its own, else that of the nearest folder above.
func rule(pkg string) (map[string]string, bool) {
	for p := pkg; ; {
		if r, ok := allowed[p]; ok {
			return r, true
		}
		i := strings.LastIndex(p, "/")
		if i < 0 {
			return nil, false
		}
		p = p[:i]
	}
}

func TestImportDirection(t *testing.T) {
	for _, p := range packages(t) {
		pkg, ours := strings.CutPrefix(p.ImportPath, module)
		if !ours {
			t.Errorf("package %s stands at the top level: it needs a place in cmd, cluster, fsm, vault, transport, hsm or scripts", p.ImportPath)
			continue
		}
		edges, known := rule(pkg)
		if !known {
			t.Errorf("package %s has no line in the table of allowed imports", pkg)
			continue
		}
		if strings.HasPrefix(pkg, "cmd/") {
			continue
		}
		for _, imp := range p.Imports {
			to, ours := strings.CutPrefix(imp, module)
			if _, ok := edges[to]; ours && !ok && !mayShare(pkg, to) {
				t.Errorf("%s imports %s, which no line allows", pkg, to)
			}
		}
	}
}

// TestTheSDKLinksNoTelemetry: programs that call the vault choose their own.
func TestTheSDKLinksNoTelemetry(t *testing.T) {
	out, err := exec.Command("go", "list", "-deps", module+"transport/client").Output()
	if err != nil {
		t.Fatalf("go list: %v", err)
	}
	for pkg := range strings.FieldsSeq(string(out)) {
		if strings.Contains(pkg, "prometheus") || strings.Contains(pkg, "opentelemetry") {
			t.Errorf("transport/client links %s", pkg)
		}
	}
}

// TestKeyUseHasOneImporter is the promise that no key is used past the guard: vault and transport get the port as a value with which only the guard can do anything
// (guard.KeyUse). The program has the token itself, and hands it on.
func TestKeyUseHasOneImporter(t *testing.T) {
	permitted := []string{"vault/guard", "cmd/internal/token", "hsm/soft", "hsm/pkcs11", "hsm/fips", "hsm/hsmtest"}
	for _, p := range packages(t) {
		pkg := strings.TrimPrefix(p.ImportPath, module)
		if slices.Contains(p.Imports, module+"hsm/keyuse") && !slices.Contains(permitted, pkg) {
			t.Errorf("%s imports hsm/keyuse: only vault/guard may use keys", pkg)
		}
	}
}
