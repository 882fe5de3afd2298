package server

import (
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/spf13/cobra"

	"github.com/conclave-vault/conclave/cmd/internal/node/config"
	"github.com/conclave-vault/conclave/cmd/internal/ports"
)

func TestDraftedSettings(t *testing.T) {
	free, err := ports.Reserve(2)
	must(t, err)
	t.Cleanup(func() { _ = free.Close() })
	busy, err := net.Listen("tcp", "127.0.0.1:0")
	must(t, err)
	t.Cleanup(func() { _ = busy.Close() })
	dir := filepath.Join(t.TempDir(), `Zürich: "a" #1 \ {x}`)
	file := filepath.Join(dir, "n1.yaml")
	load := func(flags ...string) (config.Config, error) {
		var d draftFlags
		cmd := &cobra.Command{}
		cmd.SetContext(t.Context())
		d.register(cmd)
		base := []string{"--config", file, "--node", "null", "--api", free.Addrs[0], "--cluster", free.Addrs[1]}
		must(t, cmd.ParseFlags(append(base, flags...)))
		return d.load(cmd)
	}
	for want, flags := range map[string][]string{
		"the PIN would be in the data":     {"--data-dir", dir},
		"the backups would be in the data": {"--backup-dir", filepath.Join(dir, "n1-data", "b")},
		"not reachable":                    {"--api", "0.0.0.0"},
		"already in use":                   {"--api", busy.Addr().String()},
		"are both":                         {"--cluster", free.Addrs[0]},
		"without a port":                   {"--advertise", "localhost:1"},
		"node:":                            {"--node", "a\nb: c"},
		`api.names: "vault:1"`:             {"--api-names", "vault:1"},
		"hsm.pkcs11.module":                {"--pkcs11-token", "vault"},
		"the URL is a secret":              {"--chat-url-file", "https://chat.example/x"},
		"--chat-url-file: ":                {"--chat-url-file", filepath.Join(dir, "absent")},
		"hsm.soft":                         {"--tpm", "tpm", "--pkcs11-module", "/m.so", "--pkcs11-token", "vault"},
		"peers":                            {"--seal", "never"},
		"not a directory":                  {"--backup-dir", filepath.Join(file, "b")},
	} {
		_, err := load(flags...)
		if _, absent := os.Stat(file); err == nil || !strings.Contains(err.Error(), want) || absent == nil {
			t.Fatalf("%q: %v, want %q and no file", flags, err, want)
		}
	}
	for range 2 {
		cfg, err := load("--advertise", "::1", "--api-names", "vault.example,::2")
		must(t, err)
		if got := strings.Join(cfg.Member().APINames, " "); got != "vault.example ::2" {
			t.Errorf("api.names: %s", got)
		}
		if cfg.Node != "null" || cfg.HSM.PIN.File != filepath.Join(dir, "n1.pin") || !strings.HasPrefix(cfg.API.Advertise, "[::1]:") {
			t.Errorf("%+v", cfg)
		}
		if cfg.Archive.Directory != filepath.Join(cfg.Backup.Directory, "archive") {
			t.Errorf("the archive is in %q", cfg.Archive.Directory)
		}
		_, err = os.Stat(cfg.Archive.Directory)
		must(t, err)
	}
	if _, err := load("--datacenter", "other"); err == nil || !strings.Contains(err.Error(), "no effect") {
		t.Errorf("other flags for an existing file: %v", err)
	}
}

func TestGossipComesWithTheDefaultPorts(t *testing.T) {
	for network, want := range map[networkFlags]string{
		{api: "::1"}: "[::1]:7445", {cluster: "127.0.0.1:9000"}: "", {api: "127.0.0.1", advertise: "localhost"}: "", {api: "localhost"}: "",
	} {
		d := draftFlags{values: config.Draft{Node: "n1"}, network: network}
		if _, cfg, err := d.render(); err != nil || cfg.Gossip.Bind != want {
			t.Errorf("%+v: %q (%v), want %q", network, cfg.Gossip.Bind, err, want)
		}
	}
}

func TestChooseAddress(t *testing.T) {
	for _, c := range []struct{ local, peer, want string }{
		{"127.0.0.1/8 fe80::1/64 2001:db8::1/64 192.0.2.1/24", "", "192.0.2.1"},
		{"127.0.0.1/8 2001:db8::1/64", "", "2001:db8::1"},
		{"198.51.100.2/24 192.0.2.2/24", "192.0.2.1", "192.0.2.2"},
		{"198.51.100.2/24 192.0.2.2/24", "", ""},
		{"127.0.0.1/8", "", ""},
	} {
		var local []netip.Prefix
		for p := range strings.FieldsSeq(c.local) {
			local = append(local, netip.MustParsePrefix(p))
		}
		peer, _ := netip.ParseAddr(c.peer) // zero if there is none
		if got, err := chooseAddress(local, peer); got != c.want || (err == nil) != (c.want != "") {
			t.Errorf("%+v: %q, %v", c, got, err)
		}
	}
}

func TestTheDefaultsFitThePackage(t *testing.T) {
	state := filepath.Dir(packagedData)
	for name, lines := range map[string][]string{
		"conclave.service": {
			"--config " + packagedConfig, "ProtectSystem=full", "StateDirectory=" + filepath.Base(state), "Type=notify",
		},
		"conclave.tmpfiles": {"d " + state + " ", "d " + packagedBackups + " ", "d " + filepath.Dir(packagedPIN) + " "},
	} {
		text, err := os.ReadFile(filepath.Join("..", "..", "..", "..", "scripts", "package", name))
		must(t, err)
		for _, line := range lines {
			if !strings.Contains(string(text), line) {
				t.Errorf("%s lacks %q", name, line)
			}
		}
	}
}

func TestOnlyProtectedDirectoriesNeedADropIn(t *testing.T) {
	for dir, want := range map[string]string{
		"": "", packagedData: "", "/mnt/backups": "", "/etc/conclave/backups": "", "/usr2": "",
		"/usr/local/backups": `ReadWritePaths="-/usr/local/backups"`, "/home/b": "ProtectHome=no", "/var/tmp/b": "PrivateTmp=no",
	} {
		if got := sandboxException(dir); got != want {
			t.Errorf("%q: got %q, want %q", dir, got, want)
		}
	}
}
