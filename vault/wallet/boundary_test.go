package wallet_test

import (
	"go/ast"
	"go/parser"
	"go/token"
	"io/fs"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/conclave-vault/conclave/vault/wallet"
)

// mayKnowAChain has the paths outside the chains' own folders that may name one.
var mayKnowAChain = []string{
	"fsm/walletfamilies.go",                 // the table
	"vault/wallet/chains.go",                // the list
	"vault/wallet/hd/",                      // BIP-32, which the chains on secp256k1 share
	"vault/wallet/anychain/",                // the forms of address in sanctions files
	"transport/advice/approval/chainids.go", // the names that people know chain IDs by
	"transport/ethereum/",                   // Ethereum's own JSON-RPC
	"cmd/internal/commands/bench/wallet.go", // a client that sends Ethereum transactions
}

var (
	// aboutWallets matches the files that serve every chain. Elsewhere secp256k1 is an algorithm of ordinary keys.
	aboutWallets = regexp.MustCompile(`wallet|^fsm/(transfer|spends|allowances)\.go|^vault/guard/`)
	curve        = regexp.MustCompile(`(?i)secp256k1|k256|btcsuite|Recoverable$`)
	// anyCurve is the part of package hd that does not depend on the curve.
	anyCurve = []string{"Path", "ParsePath", "ErrInvalid"}
)

// crossings lists what a Go file knows of a chain. Comments and sentences for people may name one.
func crossings(t *testing.T, path string, source []byte) (found []string) {
	t.Helper()
	file, err := parser.ParseFile(token.NewFileSet(), path, source, parser.SkipObjectResolution)
	if err != nil {
		t.Fatal(err)
	}
	families, serves := wallet.Families(), aboutWallets.MatchString(path)
	ast.Inspect(file, func(n ast.Node) bool {
		var text string
		var crosses bool
		switch n := n.(type) {
		case *ast.BasicLit:
			text = strings.Trim(n.Value, "\"`")
			_, folder, _ := strings.Cut(text, "/vault/wallet/")
			crosses = slices.Contains(families, strings.ToLower(text)) || slices.Contains(families, folder)
		case *ast.Ident: // in lower case it is the name of a package, whose import decides
			text = n.Name
			crosses = n.IsExported() && slices.Contains(families, strings.ToLower(text))
		case *ast.SelectorExpr:
			if pkg, is := n.X.(*ast.Ident); is && pkg.Name == "hd" {
				text, crosses = "hd."+n.Sel.Name, !slices.Contains(anyCurve, n.Sel.Name)
			}
		}
		if crosses || serves && curve.MatchString(text) {
			found = append(found, text)
		}
		return true
	})
	return found
}

func TestOnlyItsOwnFolderKnowsAChain(t *testing.T) {
	exempt, root := slices.Clone(mayKnowAChain), os.DirFS("../..")
	for _, family := range wallet.Families() {
		exempt = append(exempt, "vault/wallet/"+family+"/")
	}
	for _, layer := range []string{"cmd", "transport", "vault", "fsm"} {
		err := fs.WalkDir(root, layer, func(path string, _ fs.DirEntry, err error) error {
			isExempt := slices.ContainsFunc(exempt, func(prefix string) bool { return strings.HasPrefix(path, prefix) })
			if err != nil || isExempt || !strings.HasSuffix(path, ".go") || strings.HasSuffix(path, "_test.go") {
				return err
			}
			source, err := fs.ReadFile(root, path)
			if err != nil {
				return err
			}
			for _, text := range crossings(t, path, source) {
				t.Errorf("%s has %s: ask chain.Chain, or the family's row in fsm", path, text)
			}
			return nil
		})
		if err != nil {
			t.Fatal(err)
		}
	}
}

func TestTheBoundarySeesEachKindOfCrossing(t *testing.T) {
	for source, want := range map[string]int{
		`import "example.org/vault/wallet/bitcoin"`: 1,
		`var _ = a.Chain == fsm.Ethereum`:           1,
		`var _ = a.Chain == "bitcoin"`:              1,
		`var _ = hsm.ECDSASecp256k1`:                1,
		`var _ = hd.NewAccount`:                     1,
		`var _ = hd.ParsePath("a Bitcoin PSBT")`:    0,
	} {
		if got := crossings(t, "vault/wallet/sign.go", []byte("package p\n"+source)); len(got) != want {
			t.Errorf("%s: %q", source, got)
		}
	}
}
