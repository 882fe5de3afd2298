package e2e_test

import (
	"bytes"
	"crypto/aes"
	"encoding/hex"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/conclave-vault/conclave/cmd/manual/manualtest"
)

// tracedCluster has a node for each seal mode, on a device that traces the values which the host gives it.
type tracedCluster struct {
	*ownCluster
	seen map[*member]int // how many bytes of each trace earlier steps have read
}

func (m *member) trace() string { return filepath.Join(m.dir, "pkcs11.trace") }

// checkValues returns those of the two wrapping keys of the master that a ceremony has made.
func (c tracedCluster) checkValues(t *testing.T, purpose string) []string {
	t.Helper()
	minutes := filepath.Join(t.TempDir(), "minutes")
	c.admin.ok(t, "ceremony", "minutes", c.admin.field(t, "id", "ceremony", "status", "--purpose", purpose), "--out", minutes)
	found := regexp.MustCompile(`"check_values":\s*\[\s*"(\w+)",\s*"(\w+)"`).FindStringSubmatch(string(read(t, minutes+".json")))
	if found == nil {
		t.Fatal("the minutes have no check values")
	}
	return found[1:]
}

// crossed requires that exactly these nodes have given their devices all of the keys in clear since the last call.
func (c tracedCluster) crossed(t *testing.T, step string, checkValues []string, want ...*member) {
	t.Helper()
	for _, n := range c.nodes {
		trace := read(t, n.trace())
		trace = trace[c.seen[n] : bytes.LastIndexByte(trace, '\n')+1]
		c.seen[n] += len(trace)
		given := map[string]bool{}
		for value := range strings.FieldsSeq(string(trace)) {
			key, _ := hex.DecodeString(value) // a bad value fails below
			block, err := aes.NewCipher(key)
			if err != nil {
				t.Fatal(err)
			}
			check := make([]byte, aes.BlockSize)
			block.Encrypt(check, check)
			given[hex.EncodeToString(check[:3])] = true
		}
		missing := slices.ContainsFunc(checkValues, func(check string) bool { return !given[check] })
		if missing == slices.Contains(want, n) {
			t.Errorf("%s: the master key crossed the host of %s: %t", step, n.id, !missing)
		}
	}
}

// TestWhenTheMasterCrossesTheHost checks the security model's table against traces of PKCS #11 calls, and then follows the device
// guide's procedure. The warnings must name only the node that gets the master key by itself.
func TestWhenTheMasterCrossesTheHost(t *testing.T) {
	t.Parallel()
	c := tracedCluster{unplanned(t), map[*member]int{}}
	for _, seal := range []string{"peers", "ceremony", "persistent"} {
		n := c.plan(t, seal, func(*nodeConfig) {})
		c.equip(t, n, simulated(t, fmt.Sprintf("TRACE=%q", n.trace())))
	}
	peers, ceremony, persistent := c.nodes[0], c.nodes[1], c.nodes[2]
	c.found(t, "--dev") // so that a hardware-only class accepts SoftHSM
	c.joinRest(t)
	c.genesis(t)
	unseal := func() {
		c.unseal(t, "alice", "bob")
		c.serving(t, time.Minute)
	}
	unseal()
	first := c.checkValues(t, "genesis")
	c.crossed(t, "the first unseal", first, c.nodes...)

	warned := func(key string, want bool) {
		t.Helper()
		for _, args := range [][]string{
			{"status"}, {"doctor"}, {"class", "show", "critical"}, {"class", "create", key, "--hardware-only"},
			{"key", "create", key, "--algorithm", "ecdsa-p256", "--class", "critical"},
			{"report", "inventory"}, {"unseal", "--identity", c.custodian("alice")},
		} {
			o := c.admin.run(t, args...)
			if o.code != 0 && args[0] != "doctor" { // its exit code also depends on the alerts of a busy machine
				t.Fatal(o)
			}
			said := strings.Join(strings.Fields(o.out+o.errors), " ")
			if strings.Contains(said, "controls m1 (seal: peers) can") != want || strings.Contains(said, "copy every key") != want {
				t.Errorf("%q must warn: %t\n%s", args, want, said)
			}
		}
	}
	warned("before", true)
	sign := []string{"sign", "before", "--in", file(t, []byte("m"))}
	for _, n := range c.nodes {
		c.admin.at(n.api).ok(t, sign...)
	}
	c.crossed(t, "creating and using a key", first)

	restart := func(n *member) {
		c.stop(t, n)
		c.start(t, n)
		c.back(t)
	}
	eventually(t, time.Minute, "another node has the restart key", func() error {
		if o := c.admin.run(t, "node", "can-restart", peers.id); o.code != 0 {
			return fmt.Errorf("%s", o)
		}
		return nil
	})
	for _, n := range []*member{peers, persistent} {
		restart(n)
		c.serving(t, time.Minute)
	}
	restart(ceremony)
	c.admin.at(ceremony.api).exits(t, 7, sign...)
	c.crossed(t, "restarts without custodians", first, peers)
	unseal()
	c.crossed(t, "unsealing one node", first, ceremony)

	restartFile := filepath.Join(peers.data(), "restart")
	mode(t, restartFile, 0o600)
	c.replaced(t, "seal: peers", "seal: persistent")
	restart(peers)
	c.admin.at(peers.api).exits(t, 7, sign...)
	c.crossed(t, "a restart in another mode", first)
	unseal()
	c.crossed(t, "unsealing in that mode", first, peers)
	if _, err := os.Stat(restartFile); !os.IsNotExist(err) {
		t.Errorf("the restart file remains: %v", err)
	}

	rotations := [][]string{manualtest.Says(t, "devices.md#device-boundary", "ceremony rotate-master",
		"alice.identity", c.custodian("alice"))}
	for _, name := range custodians[1:] {
		rotations = append(rotations, []string{"ceremony", "rotate-master", "--identity", c.custodian(name)})
	}
	life{T: t, ownCluster: c.ownCluster}.together(rotations...)
	c.admin.ok(t, manualtest.Says(t, "devices.md#device-boundary", "ceremony retire-master",
		"after.backup", filepath.Join(c.dir, "after.backup"))...)
	second := c.checkValues(t, "rotate-master")
	c.crossed(t, "a rotation", slices.Concat(first, second), c.nodes...)
	restart(peers)
	c.serving(t, time.Minute)
	c.admin.at(peers.api).ok(t, sign...)
	c.crossed(t, "a restart after the procedure", second)
	warned("after", false)
}
