package wallets

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/conclave-vault/conclave/interop/rig"
)

// cluster has the user payouts, who may use every wallet that create makes.
type cluster struct {
	*rig.Cluster
	t *testing.T
}

func start(t *testing.T, args ...string) cluster {
	c := cluster{rig.Start(t, args...), t}
	c.Run(t, "conclave token create --name payouts --ttl 1h --out payouts.token")
	return c
}

func (c cluster) write(name, text string) {
	c.t.Helper()
	if err := os.WriteFile(filepath.Join(c.Dir, name), []byte(text), 0o600); err != nil {
		c.t.Fatal(err)
	}
}

func (c cluster) read(name string) []byte { return must(os.ReadFile(filepath.Join(c.Dir, name))) }

// line runs a command, and returns its output without the line end.
func (c cluster) line(command string) string {
	c.t.Helper()
	return strings.TrimSpace(c.Run(c.t, command))
}

// create runs "conclave wallet COMMAND" with the rules.
func (c cluster) create(command, rules string) {
	c.t.Helper()
	c.write("rules.yaml", rules)
	c.Run(c.t, "conclave wallet "+command+" --rules rules.yaml --label users=payouts")
}

func (c cluster) address(wallet, path string) string {
	c.t.Helper()
	if path != "" {
		wallet += " --path " + path
	}
	return c.line("conclave wallet address --field address " + wallet)
}

// custodian returns the identity file of alice, bob or carol.
func (c cluster) custodian(name string) string {
	return filepath.Join(filepath.Dir(c.CACert), name+".custodian")
}
