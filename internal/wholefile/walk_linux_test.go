package wholefile_test

import (
	"errors"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/conclave-vault/conclave/internal/testgate"
	"github.com/conclave-vault/conclave/internal/wholefile"
)

const appUser = 4711

func must(t *testing.T, errs ...error) {
	t.Helper()
	if err := errors.Join(errs...); err != nil {
		t.Fatal(err)
	}
}

// rootAndApp makes the current directory one with the folders "app", which another user owns, and "etc", which has a file of root's.
// The test fails if "etc" has changed at its end.
func rootAndApp(t *testing.T) (dir string) {
	t.Helper()
	if os.Geteuid() != 0 {
		t.Skip("the rule applies only to root")
	}
	dir, err := filepath.EvalSymlinks(t.TempDir())
	must(t, err)
	t.Chdir(dir)
	must(t, os.Mkdir("app", 0o700), os.Mkdir("etc", 0o755), os.WriteFile("etc/file", []byte("root's"), 0o600))
	if err := os.Chown("app", appUser, appUser); err != nil {
		t.Skipf("there is no other user here: %v", err)
	}
	t.Cleanup(func() {
		wantFile(t, dir+"/etc/file", "root's", 0, 0o600)
		if names, err := os.ReadDir(dir + "/etc"); err != nil || len(names) != 1 {
			t.Errorf("root's folder has %v, %v", names, err)
		}
	})
	return dir
}

func wantFile(t *testing.T, path, text string, owner uint32, mode os.FileMode) {
	t.Helper()
	info, errStat := os.Lstat(path)
	got, errRead := os.ReadFile(path)
	must(t, errStat, errRead)
	if uid := info.Sys().(*syscall.Stat_t).Uid; string(got) != text || uid != owner || info.Mode() != mode {
		t.Errorf("%s has %q, owner %d and mode %v", path, got, uid, info.Mode())
	}
}

func TestRootFollowsNoLinkOutOfAnotherUsersFolder(t *testing.T) {
	dir := rootAndApp(t)
	must(t, os.WriteFile("app/draft", nil, 0o600), os.Mkdir("group", 0o700), os.Chmod("group", 0o770), os.Mkdir("app/roots", 0o755),
		os.WriteFile("app/roots/file", nil, 0o600))
	for link, to := range map[string]string{
		"app/relative": "../etc/file", "app/absolute": dir + "/etc/file", "app/chain": "relative", "app/parent": "../etc",
		"app/self": ".", "app/inner": "roots/file", "app/back": dir + "/app/../etc/file", "group/link": "../etc/file", "roots": "app/relative",
	} {
		must(t, os.Symlink(to, link))
	}
	for _, path := range []string{
		"app/relative", "app/absolute", "app/chain", "app/parent/file", "app/self/../etc/file", "app/inner", "app/back", "group/link",
		"roots", dir + "/app/relative",
	} {
		for name, err := range map[string]error{
			"Create": wholefile.Create(path, nil, 0o644), "Replace": wholefile.Replace(path, nil), "Publish": wholefile.Publish(path, nil),
			"Update": wholefile.Update(path, nil), "Writable": wholefile.Writable(path), "Remove": wholefile.Remove(path),
			"Rename": wholefile.Rename("app/draft", path), "Copy": wholefile.Copy("app/copy", path),
			"OpenGuarded": tryOpen(wholefile.OpenGuarded, path), "OpenGuardedStored": tryOpen(wholefile.OpenGuardedStored, path),
		} {
			if !errors.Is(err, wholefile.ErrForeignLink) {
				t.Errorf("%s(%s): %v", name, path, err)
			}
		}
	}
	const behind = "app/parent/file"
	for name, err := range map[string]error{
		"PlaceLike": wholefile.PlaceLike(behind, "app/draft", nil), "Unlink": wholefile.Unlink(behind),
		"MkdirAll": wholefile.MkdirAll("app/parent/a/b", 0o755), "ShareSocket": wholefile.ShareSocket(behind, appUser),
	} {
		if !errors.Is(err, wholefile.ErrForeignLink) {
			t.Errorf("%s: %v", name, err)
		}
	}
	if err := wholefile.ShareSocket("app/relative", appUser); err == nil {
		t.Error("a link was taken for a socket")
	}
}

func tryOpen(open func(string) (*os.File, error), path string) error {
	f, err := open(path)
	if err != nil {
		return err
	}
	return f.Close()
}

func TestAnotherUserCannotMakeRootWaitAtAPipe(t *testing.T) {
	rootAndApp(t)
	must(t, syscall.Mkfifo("app/pipe", 0o600), os.Symlink("../etc/file", "app/ca.crt"), tryOpen(wholefile.OpenPublic, "app/ca.crt"))
	for name, open := range map[string]func(string) (*os.File, error){
		"OpenGuarded": wholefile.OpenGuarded, "OpenGuardedStored": wholefile.OpenGuardedStored, "OpenPublic": wholefile.OpenPublic,
	} {
		if err := tryOpen(open, "app/pipe"); !errors.Is(err, wholefile.ErrSpecial) {
			t.Errorf("%s: %v", name, err)
		}
	}
}

func TestRootWritesInAnotherUsersFolder(t *testing.T) {
	dir := rootAndApp(t)
	must(t, wholefile.MkdirAll("app/v1/", 0o700), os.WriteFile("app/v1/key", nil, 0o600), os.Chmod("app/v1/key", 0o640),
		os.Chown("app/v1", appUser, appUser), os.Chown("app/v1/key", appUser, appUser), os.Symlink("v1/key", "app/relative"),
		os.Symlink(dir+"/app/v1/key", "app/absolute"), os.Symlink("v1", "app/current"), os.Symlink("../etc/file", "app/copy"))
	for _, path := range []string{"app/v1/key", "app/relative", "app/absolute", "app/current/key", dir + "/app/absolute"} {
		must(t, wholefile.Update(path, []byte(path)), wholefile.Copy("app/copy", path), tryOpen(wholefile.OpenGuarded, path))
		wantFile(t, "app/v1/key", path, appUser, 0o640)
		wantFile(t, "app/copy", path, appUser, 0o640)
	}
}

func TestRootFollowsOnlyItsOwnLinksInAStickyFolder(t *testing.T) {
	rootAndApp(t)
	must(t, os.Mkdir("tmp", 0o700), os.Chmod("tmp", 0o777|os.ModeSticky), os.Symlink("../file", "tmp/own"),
		os.Symlink("../etc", "tmp/other"), os.Lchown("tmp/other", appUser, appUser))
	must(t, wholefile.Replace("tmp/own", []byte("new")))
	wantFile(t, "file", "new", 0, 0o600)
	if err := wholefile.Replace("tmp/other/file", nil); err == nil {
		t.Error("another user's link was followed")
	}
}

func TestRootIgnoresALinkThatAppearsWhileItWrites(t *testing.T) {
	rootAndApp(t)
	must(t, os.Mkdir("app/tls", 0o700))
	must(t, wholefile.Write("app/tls/file", func(w io.Writer) error {
		_, err := io.WriteString(w, "new")
		return errors.Join(err, os.Rename("app/tls", "app/moved"), os.Symlink("../etc", "app/tls"))
	}))
	wantFile(t, "app/moved/file", "new", 0, 0o600)
}

// TestWithTheCapabilitiesOfTheRenewalUnit repeats the tests above with what conclave-renew@.service leaves to root.
func TestWithTheCapabilitiesOfTheRenewalUnit(t *testing.T) {
	rootAndApp(t)
	testgate.NeedProgram(t, "setpriv")
	self, err := os.Executable()
	must(t, err)
	out, err := exec.CommandContext(t.Context(), "setpriv", "--no-new-privs", "--inh-caps=-all",
		"--bounding-set=-all,+chown,+dac_override,+fowner", self, "-test.run=^TestRoot", "-test.v").CombinedOutput()
	if err != nil || strings.Count(string(out), "--- PASS") != 4 {
		t.Errorf("%v\n%s", err, out)
	}
}
