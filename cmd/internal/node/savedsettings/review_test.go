package savedsettings_test

import (
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/conclave-vault/conclave/cmd/internal/node/config"
	"github.com/conclave-vault/conclave/cmd/internal/node/savedsettings"
	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/vault/custody/backup"
)

const plain = `# A comment.
node: n1

# Another one.
data_dir: /data
api: {bind: "127.0.0.1:1"}
cluster: {bind: "127.0.0.1:2"}
hsm: {pin: {file: /pin}}
`

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func parse(t *testing.T, text string) config.Config {
	t.Helper()
	c, err := config.Parse([]byte(text))
	must(t, err)
	return c
}

func recordOf(t *testing.T, text string) savedsettings.Record {
	t.Helper()
	return savedsettings.Record{Writer: "n1", Nodes: map[fsm.NodeID]backup.Settings{"n1": savedsettings.Of(parse(t, text))}}
}

// restore returns what the operator reads, and the file afterwards.
func restore(t *testing.T, r savedsettings.Record, text string) (said, after string) {
	t.Helper()
	file := filepath.Join(t.TempDir(), "node.yaml")
	must(t, os.WriteFile(file, []byte(text), 0o600))
	said = r.Review(parse(t, text), file).String()
	content, err := os.ReadFile(file)
	must(t, err)
	return said, string(content)
}

func TestSettingsMoveToAnotherMachine(t *testing.T) {
	lost := strings.NewReplacer("api: {", "api: {names: [a.test, b.test], ", "hsm: {", "hsm: {cache_keys: 5, ").Replace(plain) + `
seal: ceremony
kmip: {bind: "127.0.0.1:0"}
allow_tls12: true
client_memory_mib: 64
log: {level: warn, format: text}
snapshot: {threshold: 9, trailing_logs: 8, interval: 90s, erase_every: 1h}
usage_log: {max_mib: 100}
`
	record := recordOf(t, strings.ReplaceAll(lost, "127.0.0.1", "[::1]"))
	said, after := restore(t, record, plain)
	if diff := cmp.Diff(parse(t, lost), parse(t, after)); diff != "" || strings.Contains(said, "warning") {
		t.Errorf("%s\n%s", said, diff)
	}
	if !strings.HasPrefix(after, "# A comment.\nnode: n1\n\n# Another one.\n") {
		t.Errorf("the comments have changed:\n%s", after)
	}
	if said, again := restore(t, record, after); again != after || strings.Contains(said, "warning") {
		t.Errorf("a repeated restore: %s\n%s", said, again)
	}
}

func TestSomeDifferencesAreOnlyNamed(t *testing.T) {
	busy, err := net.Listen("tcp", "127.0.0.1:0")
	must(t, err)
	defer func() { _ = busy.Close() }()
	device := strings.Replace(plain, "hsm: {", "hsm: {type: pkcs11, pkcs11: {module: /hsm.so, token: a}, ", 1)
	for _, c := range []struct{ lost, now, want string }{
		{plain + "backup: {every: 1h, directory: /offsite}", plain, `backup.directory: was "/offsite", is not set`},
		{plain + `backup: {every: 1h, command: [put, hunter2, "{name}"]}`, plain, "backup.command: was set"},
		{plain + "webhooks: [{name: chat, url: 'https://chat.test/hunter2'}]", plain, "webhooks[chat].url: was set"},
		{plain, plain + "allow_tls12: true", "allow_tls12: was not set, is true"},
		{plain + "seal: ceremony", plain + "seal: peers", "the file already sets it"},
		{device + "seal: persistent", plain, "less protection"},
		{plain + fmt.Sprintf("kmip: {bind: %q}", busy.Addr()), plain, "not restored: listen"},
		{plain + `kmip: {bind: "127.0.0.1:0"}`, plain + "witness: true", "not restored: kmip.bind is set on a witness"},
	} {
		said, after := restore(t, recordOf(t, c.lost), c.now)
		if after != c.now || !strings.Contains(said, c.want) || strings.Contains(said, "hunter2") {
			t.Errorf("want %q and an unchanged file:\n%s\n%s", c.want, said, after)
		}
	}
}

func TestTheLostMachinesOwnSettingsAreNotToBeCopied(t *testing.T) {
	for _, c := range []struct{ now, lost, want string }{
		{"/pin", "/mnt/pin", "Do not copy"},
		{"hsm: {", "hsm: {soft: {sealed_by: {tpm: /tpm}}, ", "Do not copy"},
		{"hsm: {", "hsm: {type: pkcs11, pkcs11: {module: /hsm.so, token: a}, ", "Do not copy"},
		{"api: {", "api: {advertise: 'old.test:1', ", "only if it now leads to this machine"},
	} {
		said, _ := restore(t, recordOf(t, strings.Replace(plain, c.now, c.lost, 1)), plain)
		if !strings.Contains(said, c.want) || strings.Contains(said, "put those that you need") {
			t.Errorf("%s: %s", c.lost, said)
		}
	}
}

func TestUnknownAndInvalidValuesAreNotWritten(t *testing.T) {
	record := recordOf(t, plain)
	record.Nodes["n1"]["of_a_newer_release"] = "\x1b[2J"
	record.Nodes["n1"]["seal"] = "ceremony\ndata_dir: /elsewhere"
	record.Nodes["n1"]["log.level"] = `"loud"`
	said, after := restore(t, record, plain)
	if after != plain || !strings.Contains(said, "of_a_newer_release") || strings.Contains(said, "\x1b") {
		t.Errorf("%q\n%s", said, after)
	}
}

func TestANodeIsComparedWithItsNamesakeOrTheWriter(t *testing.T) {
	record := recordOf(t, plain)
	record.Nodes["n2"] = record.Nodes["n1"]
	record.Nodes["w"] = savedsettings.Of(parse(t, plain+"witness: true"))
	for name, want := range map[string]fsm.NodeID{"n2": "n2", "new": "n1", "w": "n1"} {
		if got := record.Review(parse(t, strings.Replace(plain, "n1", name, 1)), "").Node; got != want {
			t.Errorf("%s is compared with %s", name, got)
		}
	}
}

func TestAnOlderBackupSaysWhatToCheck(t *testing.T) {
	if said, after := restore(t, savedsettings.Record{Writer: "n1"}, plain); after != plain || !strings.Contains(said, "seal, api.names") {
		t.Errorf("%s\n%s", said, after)
	}
}

func TestARecordFitsAJoinAndExpires(t *testing.T) {
	dir := t.TempDir()
	record := recordOf(t, plain)
	record.Restored = time.Date(2027, 1, 1, 0, 0, 0, 0, time.UTC)
	record.Nodes["huge"] = backup.Settings{"datacenter": strings.Repeat("x", 1<<20)}
	must(t, record.Keep(dir))
	delete(record.Nodes, "huge")
	if diff := cmp.Diff(&record, savedsettings.Parse(savedsettings.Kept(dir, record.Restored.AddDate(0, 0, 90)))); diff != "" {
		t.Error(diff)
	}
	if savedsettings.Kept(dir, record.Restored.AddDate(0, 0, 91)) != nil {
		t.Error("the record is still offered after 91 days")
	}
}

func TestAReusedNameIsCalledFormer(t *testing.T) {
	for name, want := range map[string]string{"n1": "of the former n1 in", "n4": "of node n1 in"} {
		if said, _ := restore(t, recordOf(t, plain), strings.Replace(plain, "n1", name, 1)); !strings.Contains(said, want) {
			t.Errorf("%s reads: %s", name, said)
		}
	}
}
