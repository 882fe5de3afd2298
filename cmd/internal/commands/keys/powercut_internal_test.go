package keys

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/conclave-vault/conclave/internal/filelock"
	"github.com/conclave-vault/conclave/internal/seed"
	"github.com/conclave-vault/conclave/internal/seed/powercut"
)

func TestAPowerCutKeepsSyncedResults(t *testing.T) {
	random := seed.Rand(t)
	path := filepath.Join(t.TempDir(), "results")
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	// run opens the file and adds a result. It returns what earlier runs had noted, and the new content.
	run := func(result keyResult) (map[string]*keyResult, []byte) {
		j, err := openJournal(path)
		check(err)
		check(j.note(result))
		check(filelock.Close(j.file))
		content, err := os.ReadFile(path)
		check(err)
		return j.before, content
	}
	check(os.WriteFile(path, []byte(`{"action":"suspend","reason":"r","keys":[{"name":"a"},{"name":"b"}]}`+"\n"), 0o600))
	_, synced := run(keyResult{Name: "a", RequestID: "synced"})
	_, content := run(keyResult{Name: "b", Result: resultFailed, Detail: strings.Repeat("x", 1000+random.IntN(1000))})
	for _, image := range powercut.PossibleContents(random, content, len(synced)) {
		check(os.WriteFile(path, image, 0o600))
		run(keyResult{Name: "b", Result: resultFailed, Detail: "resumed"})
		if noted, _ := run(keyResult{Name: "b"}); noted["a"].RequestID != "synced" || noted["b"].Detail != "resumed" {
			t.Fatalf("%d bytes of %d: %+v", len(image), len(content), noted)
		}
	}
}
