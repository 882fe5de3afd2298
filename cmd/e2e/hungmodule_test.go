package e2e_test

import (
	"encoding/binary"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/conclave-vault/conclave/cmd/e2e/harness"
)

// hangingModule builds SoftHSM behind faults.c. While hold is 1, no call of the module returns.
func hangingModule(t *testing.T) (module string, hold func(uint64)) {
	t.Helper()
	const header, rule, calls = 6 * 8, 6 * 8, 68 // of struct control; hold is the last field of a rule
	dir := t.TempDir()
	module = filepath.Join(dir, "faults.so")
	control, err := os.Create(filepath.Join(dir, "control"))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = control.Close() })
	hold = func(value uint64) {
		for call := range int64(calls) {
			if _, err := control.WriteAt(binary.NativeEndian.AppendUint64(nil, value), header+(call+1)*rule-8); err != nil {
				t.Fatal(err)
			}
		}
	}
	hold(0)
	out, err := exec.Command("cc", "-shared", "-fPIC", fmt.Sprintf("-DREAL=%q", softHSM(t)), fmt.Sprintf("-DCONTROL=%q", control.Name()),
		"-o", module, filepath.Join("..", "..", "hsm", "pkcs11", "testdata", "faults.c"), "-ldl", "-lpthread").CombinedOutput()
	if err != nil {
		t.Fatalf("building the module: %v\n%s", err, out)
	}
	return module, hold
}

// TestAHungModuleEndsItsNode waits the real five minutes. The test is the supervisor.
func TestAHungModuleEndsItsNode(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	t.Parallel()
	module, hold := hangingModule(t)
	c := unfounded(t, "peers")
	victim, other := c.nodes[0], c.nodes[1] // the first node leads
	c.equip(t, victim, module)
	c.form(t)
	m := file(t, []byte("m"))
	c.admin.ok(t, "key", "create", "kept", "--algorithm", "ecdsa-p256")
	c.admin.at(victim.api).ok(t, "sign", "kept", "--in", m)

	hold(1)
	c.admin.at(victim.api).run(t, "sign", "kept", "--in", m, "--timeout", "2s") // leaves a handshake inside the module
	server := c.servers[victim.id]
	if err := server.Await(t.Context(), 4*time.Minute, "alert=module-hung", `"alert":"module-hung"`); err != nil {
		t.Fatal(err)
	}
	for _, command := range []string{"status", "alerts"} {
		eventually(t, time.Minute, command+" says when the node exits", func() error {
			return c.admin.at(other.api).run(t, command).has("the node exits at")
		})
	}
	code, err := server.Wait(6 * time.Minute)
	if err != nil || code != 1 || !strings.Contains(server.Output(), "has not returned for 5 minutes") {
		t.Fatalf("exit code %d, %v:\n%s", code, err, harness.Tail(server.Output()))
	}
	c.admin.at(other.api).ok(t, "key", "create", "meanwhile", "--algorithm", "ecdsa-p256")

	hold(0)
	c.start(t, victim)
	c.serving(t, time.Minute)
	c.admin.at(victim.api).ok(t, "sign", "meanwhile", "--in", m)
	c.healthy(t)
}
