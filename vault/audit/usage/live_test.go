package usage_test

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/conclave-vault/conclave/vault/audit/segment"
	"github.com/conclave-vault/conclave/vault/audit/usage"
)

// TestTheNewestFileIsPutBack: jobs that archive or rotate logs take the file that is being written, too. No use may go unrecorded for that.
func TestTheNewestFileIsPutBack(t *testing.T) {
	for name, take := range map[string]func(string) error{
		"removed":         os.Remove,
		"truncated":       func(path string) error { return os.Truncate(path, 0) },
		"moved":           func(path string) error { return os.Rename(path, filepath.Join(t.TempDir(), "archived")) },
		"with its folder": func(path string) error { return os.RemoveAll(filepath.Dir(path)) },
	} {
		t.Run(name, func(t *testing.T) {
			dir := filepath.Join(t.TempDir(), "usage")
			for run := range 2 { // the second goes on in the file of the first
				l := open(t, config(dir))
				l.settle(2 * run)
				_, err := l.Lookup(t.Context(), usage.Lookup{}) // or the summary's file could appear while its folder is removed
				noError(t, err)
				if err := take(filepath.Join(dir, segment.Name(0, 0))); err != nil {
					t.Fatal(err)
				}
				l.settle(2*run + 1)
				if s, err := usage.Walk(dir, testKey, nil); err != nil || s.Uses != uint64(2*run+2) {
					t.Fatalf("run %d: %d uses, %v", run, s.Uses, err)
				}
				l.stop()
			}
		})
	}
}
