package doctor

import (
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/conclave-vault/conclave/cmd/internal/node/config"
)

func TestMisreadSettingsWarnAndTheNodeIsStillChecked(t *testing.T) {
	c, file := healthy(t), filepath.Join(t.TempDir(), "node.yaml")
	must(t, os.WriteFile(file, []byte(`node: n1
data_dir: data
api: {bind: "127.0.0.1:0", advertise: "127.0.0.1:7"}
cluster: {bind: "127.0.0.1:0", advertise: "127.0.0.1:8"}
tang: {bind: "127.0.0.1:0", advertise: "127.0.0.1:9"}
hsm: {pin: {file: pin}}
usage_log: {max_mib: 100.000}
seal:
`), 0o600))
	results := c.run(t.Context(), file)
	is(t, results[0], Warn, "line 7", "read as 100")
	is(t, results[1], Warn, "line 8", "seal")
	if !slices.ContainsFunc(results, func(r Result) bool { return r.Name == "port tang" }) {
		t.Errorf("the node's checks are missing: %v", results)
	}
}

func TestAMemberWithoutItsTokenAndPIN(t *testing.T) {
	c := healthy(t)
	must(t, os.Remove(c.cfg.HSM.PIN.File))
	is(t, c.hsm(t.Context()), NotApplicable, "no token yet")
	c.membership(t, nil, time.Now(), nil)
	is(t, c.hsm(t.Context()), Fail, "is missing")
	is(t, c.pin(), Fail, "no such file")
}

func TestAFileIsNoDestination(t *testing.T) {
	c, file := healthy(t), filepath.Join(t.TempDir(), "file")
	must(t, os.WriteFile(file, nil, 0o700))
	c.cfg.Archive.Directory, c.cfg.Backup = file, config.Backup{Every: time.Hour, Directory: file}
	is(t, c.archive(), Fail, "not a directory")
	is(t, c.backups(), Fail, "not a directory")
}

func TestNamedFiles(t *testing.T) {
	c, gone := healthy(t), filepath.Join(t.TempDir(), "gone")
	c.cfg.HostCertificates, c.cfg.Traces.CAFile = []config.HostCertificate{{Host: "kms.example", Cert: gone, Key: gone}}, gone
	c.cfg.Syslog = []config.Syslog{{Name: "siem", CA: gone}}
	c.cfg.Webhooks = []config.Webhook{{Name: "chat", URLFile: gone}, {Name: "good", URL: "https://127.0.0.1:7/"}}
	c.cfg.Files = []config.Files{{Name: "copy", Directory: gone}, {Name: "kept", Directory: t.TempDir()}}
	want, results := []Status{Fail, Fail, Warn, Warn, OK, Warn, OK}, c.namedFiles(t.Context())
	if len(results) != len(want) {
		t.Fatal(results)
	}
	for i, r := range results {
		is(t, r, want[i])
	}
}
