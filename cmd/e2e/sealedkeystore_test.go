package e2e_test

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"go.yaml.in/yaml/v3"

	"github.com/conclave-vault/conclave/cmd/e2e/harness"
	"github.com/conclave-vault/conclave/cmd/e2e/releases"
	"github.com/conclave-vault/conclave/cmd/manual/manualtest"
	"github.com/conclave-vault/conclave/hsm/tpm/swtpm"
)

// softwareTPM starts a TPM with its state in dir, and returns its socket.
func softwareTPM(t *testing.T, dir string) (socket string, stop func()) {
	t.Helper()
	stop, err := swtpm.Start(t.Context(), dir)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(stop)
	return swtpm.Socket(dir), stop
}

// configureKeystore gives a node the section hsm.soft of a YAML document.
func (c *ownCluster) configureKeystore(t *testing.T, n *member, document string) {
	t.Helper()
	var parsed nodeConfig
	if err := yaml.Unmarshal([]byte(document), &parsed); err != nil || strings.Contains(document, "/dev/tpm") {
		t.Fatalf("the example is invalid, or names this machine's TPM: %v\n%s", err, document)
	}
	doc := &c.docs[slices.Index(c.nodes, n)]
	doc.HSM.Soft = parsed.HSM.Soft
	doc.write(t, n)
}

func sealedByTPM(socket string) string {
	return fmt.Sprintf("hsm: {soft: {sealed_by: {tpm: %q}}}", socket)
}

// showsProtection waits until status shows these levels for the nodes.
func (c *cluster) showsProtection(t *testing.T, levels ...string) {
	t.Helper()
	eventually(t, time.Minute, "status shows the protection levels", func() error {
		o := c.admin.run(t, "status")
		for i, level := range levels {
			if !regexp.MustCompile(`(?m)^` + c.nodes[i].id + ` .* ` + level + `$`).MatchString(o.out) {
				return fmt.Errorf("%s lacks %q: %s", c.nodes[i].id, level, o)
			}
		}
		return nil
	})
}

// TestAllProtectionLevelsInOneCluster goes through initialisation, a power cut, a master key rotation, the loss of a TPM and a restore.
// Destruction has a waiting period of a day, so cmd/internal/node tests it in virtual time.
func TestAllProtectionLevelsInOneCluster(t *testing.T) {
	t.Parallel()
	c, tpmState := unfounded(t, "persistent"), t.TempDir()
	first := c.nodes[0]
	socket, cutTPM := softwareTPM(t, tpmState)
	c.configureKeystore(t, first, sealedByTPM(socket))
	c.equip(t, c.nodes[1], softHSM(t))
	c.form(t)
	c.asOnThePages(t)
	c.showsProtection(t, "sealed keystore", "keys in device", "PIN only")
	c.admin.ok(t, "class", "create", "hardware", "--hardware-only")
	c.admin.at(first.api).refuses(t, 2, "hardware", "key", "create", "refused", "--algorithm", "ecdsa-p256", "--class", "hardware")

	for _, n := range c.nodes {
		n.signal(t, syscall.SIGKILL)
		if _, err := c.servers[n.id].Wait(stopTime); err != nil {
			t.Fatal(err)
		}
	}
	cutTPM()
	c.admin.refuses(t, 1, "you must replace the node", "server", "--config", first.config())
	_, cutTPM = softwareTPM(t, tpmState)
	for _, n := range c.nodes {
		c.start(t, n)
	}
	c.back(t)
	c.signsEverywhere(t) // without custodians

	cutTPM() // a running node does not need it
	l := life{T: t, ownCluster: c}
	for _, name := range custodians {
		l.files = append(l.files, name+".identity", c.custodian(name))
	}
	l.rotates()
	c.signsEverywhere(t)
	c.admin.ok(t, "ceremony", "minutes", c.admin.field(t, "id", "ceremony", "status", "--purpose", "rotate-master"), "--out", "minutes")
	c.admin.ok(t, "report", "compliance", "--profile", "ccss", "--out", "report")
	for name, want := range map[string]string{
		"minutes.html": `(?s)<td>sealed keystore<.*<td>keys in device<.*<td>PIN only<`,
		"report.html":  `keystore sealed by TPM 2\.0.*\(no hardware boundary\)`,
	} {
		if !regexp.MustCompile(want).Match(read(t, filepath.Join(c.admin.dir, name))) {
			t.Errorf("%s does not match %s", name, want)
		}
	}

	c.admin.ok(t, "backup", "save", "nightly.backup")
	disk := c.dies(t, first)
	for _, n := range c.nodes[1:] {
		c.dies(t, n)
	}
	another, _ := softwareTPM(t, t.TempDir())
	move(t, disk, first.data())
	c.configureKeystore(t, first, "")
	c.admin.refuses(t, 1, "no device is configured", "server", "--config", first.config())
	c.configureKeystore(t, first, sealedByTPM(another))
	c.admin.refuses(t, 1, "this is a different TPM", "server", "--config", first.config())
	move(t, first.data(), disk)

	book := manualtest.Open(t, "recovery.md#recovery-variants")
	c.nodes, c.admin = c.nodes[:1], c.admin.at(first.api)
	c.answered(t, book, c.admin.ok(t, book.Args("restore", "n1.yaml", first.config())...), "--give-up", "m1,m2,m3")
	c.admin.ok(t, book.Args("restore", "n1.yaml", first.config())...)
	book.Args("server")
	c.start(t, first)
	c.comesBack(t, book, c.admin)
	c.showsProtection(t, "sealed keystore")
	c.healthy(t)
}

func TestDevWithSoftwareTPMs(t *testing.T) {
	t.Parallel()
	dir := filepath.Join(t.TempDir(), "dev")
	devAt(t, dir, "--nodes", "2", "--hsm", "swtpm").end(t)
	d := devAt(t, dir)
	d.showsProtection(t, "sealed keystore", "sealed keystore")
	d.healthy(t)
}

// TestThePageOnSealedKeystores seals a node of the last release to a TPM, and then moves it to libtpm2-pkcs11 on another TPM.
func TestThePageOnSealedKeystores(t *testing.T) {
	t.Parallel()
	const devicePIN = "device-pin"
	module, env := tpm2PKCS11(t, "n1", devicePIN)
	socket, stopTPM := softwareTPM(t, t.TempDir())
	c := unplanned(t)
	c.env = env
	n := c.plan(t, "", func(doc *nodeConfig) { doc.Backup = map[string]string{} }) // the old release cannot read "backup: none"
	page := manualtest.Open(t, "devices.md#sealed-keystore", "/dev/tpmrm0", socket, "/usr/lib/vendor/pkcs11.so", module, "n1.yaml", n.config())
	old, err := releases.Level1.Program(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	c.admin.program = old
	c.found(t)
	c.admin.program = ""

	withTPM, seal := page.Take("yaml"), page.Args("hsm seal")
	c.admin.refuses(t, 2, "names no device", seal...)
	c.configureKeystore(t, n, withTPM)
	c.admin.refuses(t, 2, "restart it with this configuration", seal...)
	c.stop(t, n)
	if o := c.admin.run(t, seal...); o.code == 0 || o.has("is not running") != nil {
		t.Error(o)
	}
	c.start(t, n)
	c.back(t)
	c.admin.refuses(t, 2, "needs feature level 2", seal...)
	c.showsProtection(t, "PIN only")
	c.admin.ok(t, "level", "raise")
	c.admin.ok(t, seal...)
	c.admin.ok(t, page.Args("status")...)
	c.showsProtection(t, "sealed keystore")
	c.admin.ok(t, "hsm", "change-pin", "--config", n.config(), "--random")

	runTool(t, env, append(strings.Fields(page.Line()), "--pin", devicePIN)...)
	move(t, c.secret(t, "device.pin", devicePIN), filepath.Join(n.dir, "device.pin"))
	withModule := page.Take("yaml")
	c.configureKeystore(t, n, withModule+"\n"+page.Take("yaml"))
	c.restart(t)
	if err := c.admin.ok(t, page.Args("hsm seal")...).has("sealed by PKCS #11"); err != nil {
		t.Error(err)
	}
	stopTPM()
	c.configureKeystore(t, n, withModule)
	c.restart(t)
	c.showsProtection(t, "sealed keystore")
}

func toolCommand(env []string, args ...string) *exec.Cmd {
	cmd := exec.Command(args[0], args[1:]...)
	cmd.Env = env
	return cmd
}

func runTool(t *testing.T, env []string, args ...string) {
	t.Helper()
	if out, err := toolCommand(env, args...).CombinedOutput(); err != nil {
		t.Fatalf("%s: %v\n%s", args[0], err, out)
	}
}

// tpm2PKCS11 creates a token of libtpm2-pkcs11 on a new software TPM. The module needs a resource manager, which needs a D-Bus.
// The environment directs every TPM library there, because by default they look for the machine's own TPM.
func tpm2PKCS11(t *testing.T, label, pin string) (module string, env []string) {
	t.Helper()
	modules, err := filepath.Glob("/usr/lib/*/pkcs11/libtpm2_pkcs11.so")
	if err != nil || len(modules) == 0 {
		t.Fatal("libtpm2-pkcs11 is missing; run this test with: ./scripts/test.sh tpm2-pkcs11")
	}
	dir, err := os.MkdirTemp("", "tpm") // t.TempDir may be too long for the bus's socket
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = os.RemoveAll(dir) })
	socket, _ := softwareTPM(t, dir)
	const tcti = "tabrmd:bus_type=session"
	bus := "unix:path=" + filepath.Join(dir, "bus")
	env = []string{
		"PATH=" + os.Getenv("PATH"), "HOME=" + dir, "DBUS_SESSION_BUS_ADDRESS=" + bus, "TPM2TOOLS_TCTI=" + tcti, "TPM2_PKCS11_TCTI=" + tcti,
		"TPM2_PKCS11_STORE=" + dir, "TPM2_PKCS11_BACKEND=esysdb", "TSS2_FAPICONF=" + filepath.Join(dir, "none"),
	}
	daemon := func(args ...string) *harness.Process {
		process, err := harness.Start(toolCommand(env, args...))
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _, _ = process.Stop(stopTime) })
		return process
	}
	dbus := daemon("dbus-daemon", "--session", "--nofork", "--print-address", "--address", bus)
	eventually(t, time.Minute, "the bus listens", func() error {
		if dbus.Stdout() == "" {
			return fmt.Errorf("it has printed no address: %s", dbus.Stderr())
		}
		return nil
	})
	daemon("tpm2-abrmd", "--session", "--allow-root", "--tcti", "swtpm:path="+socket)
	eventually(t, time.Minute, "the resource manager answers", func() error { return toolCommand(env, "tpm2_getrandom", "1").Run() })
	runTool(t, env, "tpm2_ptool", "init", "--path", dir)
	runTool(t, env, "tpm2_ptool", "addtoken", "--path", dir, "--pid", "1", "--label", label, "--userpin", pin, "--sopin", "officer-pin")
	return modules[0], env
}
