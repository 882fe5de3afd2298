package balancer_test

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"

	"github.com/conclave-vault/conclave/cmd/manual/manualtest"
	"github.com/conclave-vault/conclave/interop/rig"
)

// shared is the balancer's address. No node's certificate has it without api.names.
const shared = "127.0.0.77"

func TestClientsSeeNoFailureThroughHAProxy(t *testing.T) {
	t.Parallel()
	if !rig.Isolated(t) {
		return
	}
	c := rig.Start(t)
	here := []string{
		"192.0.2.10", shared, "vault.example.com:", shared + ":", "/etc/haproxy/conclave-ca.crt", c.CACert, "/etc/conclave/ca.crt", c.CACert,
	}
	for i, n := range c.Nodes {
		here = append(here, fmt.Sprintf("10.0.0.%d:7443", i+1), n.API, fmt.Sprintf("10.0.0.%d:5696", i+1), n.KMIP)
	}
	page := manualtest.Open(t, "datacenters.md#load-balancer", here...)

	names := page.Take("yaml")
	for _, n := range c.Nodes {
		settings := regexp.MustCompile(`(?m)^api:\n.*\n`).ReplaceAllString(read(t, n.Settings()), "api:\n  bind: "+n.API+"\n"+names)
		write(t, n.Settings(), settings)
		c.Restart(t, n)
	}
	write(t, filepath.Join(c.Dir, "haproxy.cfg"), page.Take("haproxy"))
	c.Background(t, "exec haproxy -db -f haproxy.cfg")

	c.Run(t, `conclave key create shop/orders --algorithm aes-256-gcm
		conclave token create --name shop --ttl 1d --out shop.token
		conclave aws credential create --name shop --out shop.credentials
		conclave grant shop user,key.create shop/
		conclave kmip client db --out db --for pykmip --kmip-addr `+shared+`:5696 -o json | jq -r .settings >pykmip.conf
		export VAULT_TOKEN=$(cat shop.token) AWS_SHARED_CREDENTIALS_FILE=$PWD/shop.credentials AWS_EC2_METADATA_DISABLED=true`)
	write(t, filepath.Join(c.Dir, "load.py"), page.Take("python")+read(t, "testdata/load.py"))
	load := c.Background(t, "exec /usr/bin/python3 -B -W ignore load.py")

	// survived waits until each client has gone on for a while, and so has finished any retry.
	survived := func(event string) {
		t.Helper()
		before := len(load.Output())
		rig.Eventually(t, "the clients after "+event, func() error {
			output := load.Output()
			if failure := regexp.MustCompile(`(?s)Traceback.*Error.*|FAILED[^\n]*\n`).FindString(output); failure != "" {
				t.Fatalf("%s: %s", event, failure)
			}
			for _, client := range []string{"hvac", "boto3", "pykmip"} {
				if strings.Count(output[before:], "ok by_"+client) < 20 {
					return fmt.Errorf("%s makes no progress", client)
				}
			}
			return nil
		})
	}
	survived("the start")
	for _, n := range c.Nodes {
		c.Restart(t, n)
		survived("the restart of " + n.ID)
	}
	for _, n := range c.Nodes { // each one, so that every client loses the node that it is connected to
		c.Run(t, "conclave node drain "+n.ID+" --reason test")
		survived("the drain of " + n.ID)
		c.Run(t, "conclave node undrain "+n.ID)
		c.Leader(t)
	}
	c.Leader(t).Signal(t, syscall.SIGKILL)
	survived("the leader was killed")
	c.Leader(t).Signal(t, syscall.SIGSTOP)
	survived("the leader was frozen")
}

func read(t *testing.T, path string) string {
	t.Helper()
	text, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

func write(t *testing.T, path, text string) {
	t.Helper()
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
}
