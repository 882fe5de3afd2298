package archive_test

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/conclave-vault/conclave/internal/release/releasetest"
	"github.com/conclave-vault/conclave/vault/audit/archive"
	"github.com/conclave-vault/conclave/vault/audit/journal"
	"github.com/conclave-vault/conclave/vault/audit/segment"
)

func TestALifecycleLogOfANewerRelease(t *testing.T) {
	n := newNode(t)
	dir := t.TempDir()
	must(t, os.WriteFile(filepath.Join(dir, segment.Name(0, 0)), segment.Header("conclave journal 3\n", 0), 0o600))
	_, err := archive.OpenEvents(dir, n.cfg.Key)
	releasetest.Refused(t, "an archive", err, nil)
	_, err = journal.Open(dir, n.cfg.Key) // a node would replace a segment that it takes for damaged
	releasetest.Refused(t, "a node's log", err, nil)
}
