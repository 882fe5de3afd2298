package wholefile_test

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/conclave-vault/conclave/internal/wholefile"
)

// TestWhoMayReadASecret: its owner; and the group, if root owns the file. Only root can show both.
func TestWhoMayReadASecret(t *testing.T) {
	path := filepath.Join(t.TempDir(), "secret")
	if err := os.WriteFile(path, []byte("1234"), 0o600); err != nil {
		t.Fatal(err)
	}
	owners := []int{os.Geteuid()}
	if owners[0] == 0 {
		owners = append(owners, 12345)
	}
	for _, owner := range owners {
		if err := os.Chown(path, owner, -1); err != nil {
			t.Fatal(err)
		}
		for mode, ok := range map[os.FileMode]bool{
			0o600: true, 0o400: true, 0o700: true, 0o440: owner == 0, 0o640: owner == 0, 0o660: false, 0o604: false, 0o620: false, 0o610: false, 0o601: false, 0o644: false,
		} {
			if err := os.Chmod(path, mode); err != nil {
				t.Fatal(err)
			}
			info, err := os.Stat(path)
			if err != nil {
				t.Fatal(err)
			}
			if err := wholefile.CheckPrivate(path, info); (err == nil) != ok || err != nil && !strings.Contains(err.Error(), "run: chmod 600 "+path) {
				t.Errorf("%04o of user %d: %v", mode, owner, err)
			}
		}
	}
}
