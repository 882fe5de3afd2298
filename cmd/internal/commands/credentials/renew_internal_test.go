package credentials

import (
	"os"
	"path/filepath"
	"syscall"
	"testing"
)

// TestARenewalReplacesBothFilesOrNone: with one of them nobody gets in.
func TestARenewalReplacesBothFilesOrNone(t *testing.T) {
	dir := t.TempDir()
	f := Files{Key: filepath.Join(dir, "app.key"), Certificate: filepath.Join(dir, "app.crt")}
	write := func(path, text string) {
		t.Helper()
		if err := os.WriteFile(path, []byte(text), 0o640); err != nil {
			t.Fatal(err)
		}
	}
	write(f.Certificate, "old")
	write(f.drafts().Key, "new")
	write(f.drafts().Certificate, "new")
	if err := f.install([]byte("new"), []byte("new")); err == nil { // there is no key whose place the new one could take
		t.Error("half of it is done")
	}
	if now, err := os.ReadFile(f.Certificate); err != nil || string(now) != "old" {
		t.Errorf("the certificate is %q, %v", now, err)
	}
	write(f.Key, "old")
	if err := os.Chown(f.Key, os.Getuid(), 12); err != nil {
		t.Skipf("only root gives files away: %v", err)
	}
	if err := f.install([]byte("new"), []byte("new")); err != nil {
		t.Fatal(err)
	}
	info, err := os.Stat(f.Key)
	if err != nil || info.Sys().(*syscall.Stat_t).Gid != 12 || info.Mode().Perm() != 0o640 {
		t.Errorf("the new key: %+v, %v", info, err)
	}
}
