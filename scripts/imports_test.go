package scripts_test

import (
	"encoding/json"
	"errors"
	"io"
	"os"
	"os/exec"
	"slices"
	"strings"
	"testing"
)

const module = "github.com/conclave-vault/conclave/"

type listed struct {
	ImportPath, Dir                   string
	Imports                           []string
	GoFiles, CgoFiles, IgnoredGoFiles []string
}

func packages(t *testing.T) []listed {
	t.Helper()
	cmd := exec.Command("go", "list", "-json=ImportPath,Dir,Imports,GoFiles,CgoFiles,IgnoredGoFiles", "./...")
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
		if _, err := os.ReadDir(p.Dir); err != nil { // Go's test cache does not see what go list reads, but it sees this
			t.Fatal(err)
		}
		all = append(all, p)
	}
}

// layers says which layers each layer may import, besides itself and the leaves.
var layers = map[string][]string{
	"cmd":       {"transport", "vault", "fsm", "hsm", "cluster", "docs"},
	"transport": {"vault", "fsm", "hsm", "cluster"},
	"vault":     {"fsm", "hsm"},
	"fsm":       nil,
	"hsm":       nil,
	"cluster":   nil,
	"docs":      nil,
	"internal":  nil,
	"scripts":   {"hsm"}, // the OpenAPI document lists its algorithms
}

// leaves may be imported from any layer, and import only each other. Two are outside internal, for the reasons beside them.
var leaves = []string{
	"internal",
	"fsm/warrant",   // its import path is public
	"cluster/lease", // the guard checks a lease at each use, and cluster/DESIGN.md has its safety argument
}

// within reports whether pkg is one of the folders, or below one.
func within(pkg string, folders ...string) bool {
	return slices.ContainsFunc(folders, func(folder string) bool { return pkg == folder || strings.HasPrefix(pkg, folder+"/") })
}

// isProtocol reports whether pkg translates another protocol into calls of the API. A new folder in transport is taken for one.
func isProtocol(pkg string) bool {
	return strings.HasPrefix(pkg, "transport/") && !within(strings.TrimPrefix(pkg, "transport/"),
		"pipeline", "api", "client", "vaultpb", "kind", "advice", "incident", "rosters", "metrics", "traces", "transporttest")
}

// formats are the packages of vault that a protocol may use, because it only parses, verifies and looks up tables with them.
var formats = []string{
	"vault/custody/ceremony", "vault/certs/certname", "vault/keyinfo/keyops", "vault/identity/oidc", "vault/identity/pki", "vault/audit/proof",
	"vault/certs/certpath",
}

// brokenRule returns the rule that forbids pkg to import to; empty if none does.
func brokenRule(pkg, to string) string {
	layer, _, _ := strings.Cut(pkg, "/")
	switch {
	case within(to, leaves...):
		return ""
	case within(pkg, leaves...):
		return "a leaf imports only leaves"
	case !within(to, layer) && !within(to, layers[layer]...):
		return "imports run cmd → transport → vault → {fsm, hsm}, and transport → cluster"
	case within(pkg, "transport/pipeline") && (within(to, "transport/api") || isProtocol(to)):
		return "the pipeline imports neither the API's handlers nor a protocol"
	case isProtocol(pkg) && (within(to, "vault", "cluster", "transport/api") && !within(to, formats...) || to == "transport"):
		return "a protocol reaches the vault only through the pipeline and vaultpb"
	case within(pkg, "transport/client") && !within(to, "transport/vaultpb", "transport/kind"):
		return "the SDK links no server code"
	case within(pkg, "cmd/internal/cli") && within(to, "cmd/internal/commands"):
		return "commands import the frame, and the frame imports no command"
	}
	return ""
}

func TestImportDirection(t *testing.T) {
	for _, p := range packages(t) {
		pkg := strings.TrimPrefix(p.ImportPath, module)
		layer, _, _ := strings.Cut(pkg, "/")
		if _, known := layers[layer]; !known {
			t.Errorf("package %s is in no layer", p.ImportPath)
		}
		for _, imp := range p.Imports {
			if to, ours := strings.CutPrefix(imp, module); ours && brokenRule(pkg, to) != "" {
				t.Errorf("%s imports %s, but %s", pkg, to, brokenRule(pkg, to))
			}
		}
	}
}

func TestEachImportRuleRefusesSomething(t *testing.T) {
	for _, edge := range [][2]string{
		{"internal/quote", "vault/identity/pki"}, {"fsm", "hsm"}, {"vault/guard", "cluster"}, {"transport", "cmd/manual"},
		{"transport/pipeline", "transport/api"}, {"transport/pipeline", "transport/kmip"}, {"transport/kmip", "vault/guard"},
		{"transport/client", "fsm"}, {"cmd/internal/cli", "cmd/internal/commands/keys"},
		{"cluster/store", "vault/policy"}, {"cluster/lease", "cluster"},
	} {
		if brokenRule(edge[0], edge[1]) == "" {
			t.Errorf("%s may import %s", edge[0], edge[1])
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

// TestANodeLinksNoCommandLine: these packages return results, and the commands print them.
func TestANodeLinksNoCommandLine(t *testing.T) {
	for _, name := range []string{"node", "node/datadir", "recovery", "reconcile"} {
		out, err := exec.Command("go", "list", "-deps", module+"cmd/internal/"+name).Output()
		if err != nil {
			t.Fatalf("go list: %v", err)
		}
		for pkg := range strings.FieldsSeq(string(out)) {
			if within(pkg, module+"cmd/internal/cli", "github.com/spf13/cobra") {
				t.Errorf("cmd/internal/%s links %s", name, pkg)
			}
		}
	}
}

// TestTheCustodiansProtocolLinksNoCommandLine: it gets its answers from callbacks, so no flag or prompt can be part of a check.
func TestTheCustodiansProtocolLinksNoCommandLine(t *testing.T) {
	out, err := exec.Command("go", "list", "-deps", module+"cmd/internal/custodian").Output()
	if err != nil {
		t.Fatalf("go list: %v", err)
	}
	for pkg := range strings.FieldsSeq(string(out)) {
		if within(pkg, module+"cmd", "github.com/spf13", "golang.org/x/term") && pkg != module+"cmd/internal/custodian" {
			t.Errorf("cmd/internal/custodian links %s", pkg)
		}
	}
}

// TestKeyUseHasOneImporter is the promise that no key is used past the guard: vault and transport get the port as a value with which only the guard can do anything
// (guard.KeyUse). The program has the token itself, and hands it on.
func TestKeyUseHasOneImporter(t *testing.T) {
	permitted := []string{"vault/guard", "cmd/internal/node/token", "hsm/soft", "hsm/pkcs11", "hsm/fips", "hsm/hsmtest"}
	for _, p := range packages(t) {
		pkg := strings.TrimPrefix(p.ImportPath, module)
		if slices.Contains(p.Imports, module+"hsm/keyuse") && !slices.Contains(permitted, pkg) {
			t.Errorf("%s imports hsm/keyuse: only vault/guard may use keys", pkg)
		}
	}
}
