package savedsettings_test

import (
	"strings"
	"testing"

	"github.com/conclave-vault/conclave/cmd/internal/node/config"
	"github.com/conclave-vault/conclave/cmd/internal/node/savedsettings"
	"github.com/conclave-vault/conclave/cmd/manual/manualtest"
	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/vault/custody/backup"
)

// productionRecord has a node n2 with the settings of the production page, after a change.
func productionRecord(t *testing.T, change func(*config.Draft)) *savedsettings.Record {
	t.Helper()
	draft := config.Draft{
		Node: "n2", Datacenter: "dc2", DataDir: "/data", PINFile: "/mnt/pin/pin", BackupDir: "/mnt/backups",
		TPM: "/dev/tpmrm0", ChatURLFile: "/etc/conclave/chat.url",
		API: config.Endpoint{Bind: "127.0.0.1:1"}, Cluster: config.Endpoint{Bind: "127.0.0.1:2"},
	}
	change(&draft)
	text, err := draft.Render()
	must(t, err)
	settings := savedsettings.Of(parse(t, string(text)))
	return &savedsettings.Record{Writer: "n2", Nodes: map[fsm.NodeID]backup.Settings{"n2": settings}}
}

func TestTheRunbookShowsTheAdviceForJoin(t *testing.T) {
	join := savedsettings.JoinFor("n2", productionRecord(t, func(*config.Draft) {}), parse(t, plain))
	got := join.Flags.String() + "\n" + strings.Join(join.Notes, "\n") + "\n"
	shown := manualtest.Read(t, "cluster-lost.md#finish-recovery").Take("text")
	if _, want, _ := strings.Cut(strings.ReplaceAll(shown, "\\\n  ", ""), "--restore-settings "); got != want {
		t.Errorf("got\n%s\nwant\n%s", got, want)
	}
}

func TestJoinHasEveryProductionFlagAndNoDestination(t *testing.T) {
	const unknown = "--datacenter <NAME> --pin-file <FILE> --backup-dir <DIR> --tpm <FILE> --chat-url-file <FILE>"
	for name, c := range map[string]struct {
		node        fsm.NodeID
		record      *savedsettings.Record
		flags, note string
	}{
		"a recovery":                {"n2", nil, unknown, "this node, n1"},
		"a backup without settings": {"n2", &savedsettings.Record{Writer: "n2"}, unknown, `hsm.pin.file: "/pin"`},
		"a new name": {
			"n4", productionRecord(t, func(d *config.Draft) { d.TPM = "" }), unknown, `datacenter: "dc2"`,
		},
		"a path that needs quotes": {
			"n2", productionRecord(t, func(d *config.Draft) { d.TPM = "/dev/a b" }),
			"--datacenter dc2 --pin-file <FILE> --backup-dir <DIR> --tpm '/dev/a b' --chat-url-file <FILE>", "the former n2",
		},
		"a device": {
			"n2", productionRecord(t, func(d *config.Draft) { d.TPM, d.Module, d.Token, d.Seal = "", "/lib/hsm.so", "prod", "persistent" }),
			"--datacenter dc2 --pin-file <FILE> --backup-dir <DIR> --pkcs11-module <FILE> --pkcs11-token <NAME> " +
				"--seal persistent --chat-url-file <FILE>", `hsm.pkcs11.token: "prod"`,
		},
		"custodians unseal": {
			"n2", productionRecord(t, func(d *config.Draft) { d.Seal = "ceremony" }),
			"--datacenter dc2 --pin-file <FILE> --backup-dir <DIR> --tpm /dev/tpmrm0 --seal ceremony --chat-url-file <FILE>", "the former n2",
		},
	} {
		join := savedsettings.JoinFor(c.node, c.record, parse(t, plain))
		if notes := strings.Join(join.Notes, "\n"); join.Flags.String() != c.flags || !strings.Contains(notes, c.note) {
			t.Errorf("%s: %s\n%s", name, join.Flags, notes)
		}
	}
}

func TestJoinShowsAProxyButNoSecret(t *testing.T) {
	lost := parse(t, plain)
	lost.Webhooks = []config.Webhook{{Name: "chat", Proxy: "http://proxy:3128"}, {Name: "siem", ProxyFile: "/hunter2"}}
	record := &savedsettings.Record{Nodes: map[fsm.NodeID]backup.Settings{"n2": savedsettings.Of(lost)}}
	for _, join := range []savedsettings.Join{savedsettings.JoinFor("n2", record, parse(t, plain)), savedsettings.JoinFor("n2", nil, lost)} {
		notes := strings.Join(join.Notes, "\n")
		for text, want := range map[string]bool{`[chat].proxy: "http://proxy:3128"`: true, "[siem].proxy_file: set": true, "hunter2": false} {
			if strings.Contains(notes, text) != want {
				t.Errorf("looking for %s in:\n%s", text, notes)
			}
		}
	}
}
