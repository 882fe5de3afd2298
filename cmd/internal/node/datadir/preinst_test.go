package datadir_test

import (
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/conclave-vault/conclave/cmd/internal/node/datadir"
	"github.com/conclave-vault/conclave/internal/testgate"
)

// The Debian package's preinst reads the note that RecordLevel writes.
func TestThePackageIsNotUpgradedUnderARunningNodeOfALowLevel(t *testing.T) {
	testgate.NeedProgram(t, "dpkg")
	for name, c := range map[string]struct {
		installed, setting string
		level              uint32
		running            bool
		refused, advised   bool
	}{
		"level 7":            {installed: "1.0.0~rc.2", setting: "/data", level: 7, running: true},
		"level 10":           {installed: "2.0.0", setting: "/data", level: 10, running: true},
		"a quoted directory": {installed: "0.7~dev", setting: `"/data" # here`, level: 5, running: true, refused: true, advised: true},
		"level 6":            {installed: "1.0.0~rc.2", setting: "/data\r", level: 6, running: true, refused: true, advised: true},
		"level 6, stopped":   {installed: "1.0.0~rc.2", setting: "/data", level: 6, advised: true},
		"no note, and 0.2":   {installed: "0.2", setting: "/data", running: true, refused: true, advised: true},
		"no note, and rc.1":  {installed: "1.0.0~rc.1", setting: "/data", running: true, refused: true, advised: true},
		"no note, and rc.2":  {installed: "1.0.0~rc.2", setting: "/data", running: true, advised: true},
	} {
		t.Run(name, func(t *testing.T) {
			root, systemctl := t.TempDir(), "#!/bin/sh\nexit 3\n"
			if c.running {
				systemctl = "#!/bin/sh\nexit 0\n"
			}
			// Another process writes the program, because a child that a parallel test forks meanwhile would hold it open.
			install := exec.CommandContext(t.Context(), "install", "/dev/stdin", filepath.Join(root, "systemctl"))
			install.Stdin = strings.NewReader(systemctl)
			err := errors.Join(
				install.Run(),
				os.MkdirAll(filepath.Join(root, "etc/conclave"), 0o700), os.MkdirAll(filepath.Join(root, "data", datadir.NotesDir), 0o700),
				os.WriteFile(filepath.Join(root, "etc/conclave/node.yaml"), []byte("node: n1\ndata_dir: "+c.setting+"\n"), 0o600),
				datadir.RecordLevel(filepath.Join(root, "data"), c.level),
			)
			if err != nil {
				t.Fatal(err)
			}
			preinst := exec.CommandContext(t.Context(), "sh", "../../../../scripts/package/preinst", "upgrade", c.installed)
			preinst.Env = []string{"DPKG_ROOT=" + root, "PATH=" + root + ":" + os.Getenv("PATH")}
			said, err := preinst.CombinedOutput()
			if routes := strings.Count(string(said), "conclave level raise 7"); (err != nil) != c.refused || (routes == 2) != c.advised {
				t.Errorf("%v: %s", err, said)
			}
		})
	}
}
