package vault_test

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/conclave-vault/conclave/interop/rig"
)

// TestTheReadmesApplication follows the README's example. TestQuickStart in cmd/e2e compares the output of its console blocks.
func TestTheReadmesApplication(t *testing.T) {
	t.Parallel()
	readme, err := os.ReadFile(filepath.Join(rig.Root(), "README.md"))
	if err != nil {
		t.Fatal(err)
	}
	c := rig.Start(t)
	devDir := filepath.Dir(filepath.Dir(c.CACert))
	rest := strings.NewReplacer("~/.local/state/conclave/dev", devDir, "python3 ", python+" ").Replace(string(readme))
	next := func(language string) string {
		_, after, found := strings.Cut(rest, "```"+language+"\n")
		if !found {
			t.Fatalf("the README has no further block of the language %q", language)
		}
		var block string
		block, rest, _ = strings.Cut(after, "```")
		return block
	}
	promptOrOutput := regexp.MustCompile(`(?m)^(\$ |.*)`)

	c.Run(t, promptOrOutput.ReplaceAllString(next("console"), ""))
	c.Run(t, "cat >app.py <<'END'\n"+next("python")+"END")
	application := next("sh")
	if got := c.Run(t, application); strings.TrimSpace(got) != "hello" {
		t.Errorf("the application prints %q", got)
	}
	c.Run(t, promptOrOutput.ReplaceAllString(next("console"), ""))
	says(t, c.Refuses(t, application), "suspended")
}
