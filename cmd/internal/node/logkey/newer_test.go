package logkey

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/conclave-vault/conclave/internal/release/releasetest"
)

func TestALogKeyOfANewerRelease(t *testing.T) {
	path := filepath.Join(t.TempDir(), "key")
	must(t, os.WriteFile(path, []byte("CONCLAVE-LOG-KEY-3 5ec2e7\n"), 0o600))
	_, err := Load(path)
	releasetest.Refused(t, "the key", err, nil)
	if err != nil && strings.Contains(err.Error(), "5ec2e7") {
		t.Errorf("the error quotes the key: %v", err)
	}
}
