package byhandtest

import (
	"go/build"
	"os"
	"slices"
	"strings"
	"testing"
)

func TestTheVectorsOpenWithoutConclave(t *testing.T) {
	for _, name := range []string{"classical", "rotating", "post-quantum"} {
		if got := Follow(t, "testdata/"+name); got != string(checked(os.ReadFile("testdata/"+name+"/values.txt"))) {
			t.Errorf("%s leads to other values:\n%s", name, got)
		}
	}
}

func TestTheManualQuotesTheVector(t *testing.T) {
	_, section, _ := strings.Cut(string(checked(os.ReadFile("../../../../docs/operations/backup.md"))), "### Test vectors")
	_, block, _ := strings.Cut(section, "```text\n")
	block, _, found := strings.Cut(block, "```")
	if !found {
		t.Fatal("the manual has no vector")
	}
	values := slices.Collect(strings.Lines(Follow(t, "testdata/post-quantum")))
	for line := range strings.Lines(strings.NewReplacer(":\n  ", ": ", "\n  ", "").Replace(block)) {
		if !slices.Contains(values, line) {
			t.Errorf("the steps do not lead to %s", line)
		}
	}
}

func TestNoPackageOfConclaveIsImported(t *testing.T) {
	self := checked(build.ImportDir(".", 0))
	for _, path := range slices.Concat(self.Imports, self.TestImports) {
		if strings.Contains(path, "conclave") {
			t.Errorf("%s is imported", path)
		}
	}
}
