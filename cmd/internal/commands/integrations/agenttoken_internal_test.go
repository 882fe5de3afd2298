package integrations

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/conclave-vault/conclave/fsm/warrant"
)

func TestThePortsTokenIsGeneratedOnceAndChecked(t *testing.T) {
	path := filepath.Join(t.TempDir(), "token")
	first, err := portToken(path)
	if again, errAgain := portToken(path); err != nil || errAgain != nil || again != first {
		t.Fatalf("the token changes: %v, %v", err, errAgain)
	}
	secret, _ := warrant.NewSecret()
	for content, refusal := range map[string]string{
		"\ufeff" + first + "\r\n": "", "": "at least", "short\n": "at least", first + "\n" + first: "one word",
		warrant.FormatToken(strings.Repeat("a", 32), secret, false): "API token",
	} {
		if err := os.WriteFile(path, []byte(content), 0o600); err != nil {
			t.Fatal(err)
		}
		got, err := portToken(path)
		if refusal == "" && got != first || refusal != "" && (err == nil || !strings.Contains(err.Error(), refusal)) {
			t.Errorf("%q: %v", content, err)
		}
	}
}
