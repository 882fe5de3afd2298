package e2e_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/http/cookiejar"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/conclave-vault/conclave/cmd/e2e/harness"
	"github.com/conclave-vault/conclave/cmd/manual/manualtest"
)

// wine is a Windows machine with one user.
type wine struct {
	prefix  string
	loader  string // a script that runs any program for Windows
	program string // a script that runs conclave.exe with its arguments
}

// wineScript has the whole environment, because a sitter has none. The overrides keep Wine from offering downloads, and from writing menus.
const wineScript = `#!/bin/sh
export PATH='%s' WINEPREFIX='%s' WINEDEBUG=-all LANG=C.UTF-8 WINEDLLOVERRIDES='mscoree,mshtml,winemenubuilder.exe='
exec %s "$@"
`

// wineDrawing removes the escape sequences with which Wine's console draws plain text.
var wineDrawing = strings.NewReplacer("\x1b[?25l", "", "\x1b[?25h", "", "\x1b[K", "", "\x1b[1C", " ")

var forWindows = harness.Shell{Limit: 30 * time.Minute}.With("GOOS=windows", "GOARCH=amd64", "CGO_ENABLED=0")

func startWine(t *testing.T) wine {
	t.Helper()
	dir := t.TempDir()
	w := wine{prefix: filepath.Join(dir, "prefix")}
	run := func(shell harness.Shell, name string, args ...string) {
		t.Helper()
		if _, err := shell.Output(context.Background(), name, args...); err != nil { // it also cleans up, when the test's context is done
			t.Fatal(err)
		}
	}
	script := func(name, command string) string {
		path := filepath.Join(dir, name)
		if err := os.WriteFile(path, fmt.Appendf(nil, wineScript, dir+"/bin:"+os.Getenv("PATH"), w.prefix, command), 0o700); err != nil {
			t.Fatal(err)
		}
		return path
	}
	exe := filepath.Join(dir, "conclave.exe")
	run(forWindows, "go", "build", "-o", exe, "../conclave")

	// Wine's own processes outlive the command that starts them, so they must not inherit its pipes or its terminal.
	detached, home := script("detached", "</dev/null >/dev/null 2>&1 setsid --wait"), harness.Shell{Env: []string{"HOME=" + dir}}
	if err := errors.Join(os.Mkdir(w.prefix, 0o700), os.Mkdir(filepath.Join(dir, "bin"), 0o700)); err != nil {
		t.Fatal(err)
	}
	script("bin/xdg-open", "curl --silent --noproxy '*'") // Wine's default browser
	run(home, detached, "wineserver", "--persistent")
	t.Cleanup(func() { run(home, detached, "sh", "-c", "wineserver --kill; wineserver --wait") }) // only that of this prefix
	run(home, detached, "wine", "wineboot", "--init")
	run(harness.Shell{}, "x86_64-w64-mingw32-gcc", "-shared", "-o", filepath.Join(w.prefix, "drive_c/windows/system32/bcryptprimitives.dll"),
		"testdata/wine/bcryptprimitives.c", "-ladvapi32")
	w.loader, w.program = script("wine", "wine"), script("conclave", "wine '"+exe+"'")
	return w
}

// passes runs one file of tests. The other tests of its package do not compile for Windows.
func (w wine) passes(t *testing.T, file string) {
	exe := filepath.Join(t.TempDir(), "test.exe")
	if _, err := forWindows.Output(t.Context(), "go", "test", "-vet=off", "-c", "-o", exe, filepath.Join("../..", file)); err != nil {
		t.Fatal(err)
	}
	if out, err := (harness.Shell{}).Output(t.Context(), w.loader, exe, "-test.v"); err != nil || !strings.Contains(out, "--- PASS") {
		t.Errorf("%v\n%s", err, out)
	}
}

// has fails unless exactly one file in the user's profile matches the pattern.
func (w wine) has(t *testing.T, pattern string) {
	t.Helper()
	if found, err := filepath.Glob(filepath.Join(w.prefix, "drive_c/users/*", pattern)); err != nil || len(found) != 1 {
		t.Errorf("the profile has %q for %s: %v", found, pattern, err)
	}
}

// closedToOthers checks the mode into which Wine translates a file's access list.
func closedToOthers(t *testing.T, path string, want bool) {
	t.Helper()
	info, err := os.Stat(path)
	if err != nil {
		t.Fatal(err)
	}
	if (info.Mode()&0o007 == 0) != want {
		t.Errorf("%s has mode %s", path, info.Mode())
	}
}

// TestAWindowsUser: Alice is a custodian on Windows, Bob and Carol are on Linux, and the administrator has a Windows machine too.
func TestAWindowsUser(t *testing.T) {
	t.Parallel()
	if testing.Short() {
		t.Skip("slow")
	}
	w := startWine(t)
	t.Run("wholefile", func(t *testing.T) { w.passes(t, "internal/wholefile/files_windows_test.go") })
	t.Run("system", func(t *testing.T) { w.passes(t, "internal/system/system_windows_test.go") })
	c := unfounded(t, "ceremony")
	c.found(t)
	c.joinRest(t)
	c.admin.dir = t.TempDir()
	alice, bob := windowsCeremony(t, w, c)

	pc := caller{program: w.program, dir: t.TempDir(), env: map[string]string{"HOME": c.dir}, said: c.said}
	if o := pc.ok(t, manualtest.Says(t, "install.md", "version")...); !strings.Contains(o.out, "windows/amd64") {
		t.Fatal(o)
	}
	pc.refuses(t, 2, "try: $env:CONCLAVE_ADDR='host:port'", "status")
	c.admin.ok(t, "client-cert", "issue", "--role", "administrator", "--name", "walter", "--out", pc.dir)
	pc.ok(t, "context", "add", "prod", "--addr", strings.Join(c.addresses(), ","), "--cacert", "ca.crt", "--cert", `.\walter.crt`,
		"--key", "walter.key")
	w.has(t, "AppData/Roaming/conclave/contexts.yaml")

	t.Run("the help is the same, and a node needs Linux", func(t *testing.T) {
		for _, args := range [][]string{{"--help"}, {"server", "--help"}, {"help", "install"}} {
			if there, here := pc.ok(t, args...).out, c.admin.ok(t, args...).out; there != here {
				t.Errorf("%s on Windows:\n%s\non Linux:\n%s", args, there, here)
			}
		}
		for _, command := range []string{"server", "dev", "hsm probe", "wallet recover"} {
			pc.refuses(t, 2, "needs Linux", strings.Fields(command)...)
		}
	})
	t.Run("keys and files", func(t *testing.T) { windowsFiles(t, pc, c.admin) })
	t.Run("credentials", func(t *testing.T) { windowsCredentials(t, pc) })
	t.Run("the console", func(t *testing.T) { windowsConsole(t, pc) })

	pc.ok(t, "request", "require", "destroy", "1")
	pc.ok(t, "key", "create", "old", "--algorithm", "aes-256-gcm")
	pc.ok(t, "key", "deactivate", "old", "--reason", "it is old")
	var refused struct{ Request string }
	pc.exits(t, 5, "key", "destroy", "old", "-o", "json").decode(t, &refused)
	alice.runs("request", "approve", refused.Request, "--identity", "alice.identity", "--yes").answers(".identity:", alicesPhrase)
	alice.ends(0)
	pc.ok(t, "request", "wait", refused.Request)

	// Her share, with the passphrase that she typed on Windows, also works on Linux, and from a file as Notepad saves it.
	phrase := c.secret(t, "alice.txt", "\ufeff"+alicesPhrase+"\r\n")
	identity := filepath.Join(alice.dir, "alice.identity")
	drill := []string{"ceremony", "drill", "--identity", identity, "--passphrase-file", phrase}
	pc.ok(t, drill...)
	pc.input([]byte(alicesPhrase+"\r\n")).ok(t, "ceremony", "drill", "--identity", identity, "--passphrase-fd", "0")
	alice.must(os.Chmod(identity, 0o644))
	pc.refuses(t, 1, "icacls", drill...)
	alice.must(os.Chmod(identity, 0o600))
	c.admin.ok(t, drill...)

	t.Run("a recovery", func(t *testing.T) {
		spare, doc := &member{dir: filepath.Join(c.dir, "spare")}, c.docs[2]
		doc.Node, doc.Join.TokenFile = "spare", ""
		doc.write(t, spare)
		pc.ok(t, "backup", "save", "monday.backup")
		pc.ok(t, "backup", "verify", "monday.backup")
		linux := c.admin
		linux.dir = pc.dir
		restore := []string{"restore", "monday.backup", "--rehearse", "--config", spare.config()}
		asked := linux.ok(t, append(restore, "--out", "request.txt")...).errors
		said := fingerprintLine.FindStringSubmatch(asked)
		if said == nil {
			t.Fatalf("the machine shows no fingerprint:\n%s", asked)
		}
		answer := []string{"custodian", "answer", "request.txt", "--fingerprint", strings.Join(strings.Fields(said[1]), " ")}
		pc.ok(t, append(answer, "--identity", identity, "--passphrase-file", phrase, "--out", "alice.answer")...)
		linux.ok(t, append(answer, "--identity", filepath.Join(bob.dir, "bob.identity"),
			"--passphrase-file", c.secret(t, "bob.txt", carolsPhrase), "--out", "bob.answer")...)
		linux.ok(t, append(restore, "--answer", "alice.answer", "--answer", "bob.answer")...)
	})
	t.Run("a node's usage log", func(t *testing.T) {
		n := c.nodes[2]
		key := c.admin.logKey(t, n)
		c.stop(t, n)
		pc.ok(t, "usage", "verify", "--data-dir", n.data(), "--log-key", key)
	})
}

const alicesPhrase = "grüne Äpfel für die Straße"

// windowsCeremony holds the first ceremony, and after a restart unseals the cluster with Alice's share and Bob's.
func windowsCeremony(t *testing.T, w wine, c *ownCluster) (alice, bob *sitter) {
	site := &newSite{t: t, desk: newSitter(t)}
	host, err := harness.Start(harness.Shell{Dir: site.desk.dir, Env: c.admin.environ()}.Command(
		program, "ceremony", "host", "alice", "bob", "carol", "--threshold", "2"))
	site.desk.must(err)
	t.Cleanup(host.Kill)
	site.desk.must(host.Await(t.Context(), harness.Patience, "waiting for alice"))

	alice = site.invited("alice")
	alice.program = w.program
	invitation := filepath.Join(alice.dir, "alice.invite")
	alice.must(os.WriteFile(invitation, bytes.ReplaceAll(read(t, invitation), []byte("\n"), []byte("\r\n")), 0o644)) // it came by mail
	alice.runs("custodian", "join", "alice.invite").answers("Your full name:", "Alice Müller")
	alice.answers("work for:", "Example Ltd")
	alice.answers("nobody:", "nobody")
	alice.answers("yes or no:", "yes")
	alice.answers("what you type:", alicesPhrase)
	alice.answers("The same again:", alicesPhrase)
	bob, carol := site.invited("bob"), site.invited("carol")
	bob.runs("custodian", "join", "bob.invite").introduces("Bob Example", "nobody")
	carol.runs("custodian", "join", "carol.invite").introduces("Carol Example", "nobody")

	asked := bob.answers(yesOrNo, "yes")
	if !strings.Contains(asked, "Alice Müller") {
		t.Errorf("Bob does not see the name that Alice typed:\n%s", asked)
	}
	carol.answers(yesOrNo, "yes")
	alice.sees(wordsIn(t, asked))
	alice.answers("yes or no:", "yes")
	alice.ends(0, "Your share is now in alice.identity")
	if strings.Contains(alice.screen, "Äpfel") {
		t.Errorf("the passphrase is on the screen:\n%s", alice.screen)
	}
	bob.ends(0)
	carol.ends(0)
	if code, err := host.Wait(harness.Patience); err != nil || code != 0 {
		t.Fatalf("ceremony host: exit %d, %v\n%s", code, err, host.Output())
	}
	closedToOthers(t, filepath.Join(alice.dir, "alice.identity"), true)

	c.restart(t)
	alice.runs("unseal", "--identity", "alice.identity").answers(".identity:", "\x03") // Ctrl-C
	alice.ends(1, "interrupted")
	alice.runs("unseal", "--identity", "alice.identity", "--timeout", "2s").ends(6, "--timeout expired")
	bob.runs("unseal", "--identity", "bob.identity").opens().ends(0, "1 more of the custodians")
	alice.runs("unseal", "--identity", "alice.identity").answers(".identity:", alicesPhrase)
	alice.ends(0, "Unsealed: m1, m2, m3")
	c.serving(t, time.Minute)
	return alice, bob
}

func windowsFiles(t *testing.T, pc, linux caller) {
	plain := []byte("line one\r\nline two\n\x1a\x00\xff") // what a stream in text mode would change
	path := filepath.Join(pc.dir, "ledger")
	if err := os.WriteFile(path, plain, 0o644); err != nil {
		t.Fatal(err)
	}
	pc.ok(t, "key", "create", "app/signing", "--algorithm", "ed25519")
	pc.input(plain).ok(t, "sign", "app/signing", "--out", "ledger.sig")
	linux.input(plain).ok(t, "verify", "app/signing", "--signature-file", path+".sig")
	pc.ok(t, "sign", "app/signing", "--in", "ledger", "--out", "NUL")
	pc.refuses(t, 1, "cannot contain ':'", "sign", "app/signing", "--in", "ledger", "--out", "at 12:00")
	pc.refuses(t, 1, "name of a device", "sign", "app/signing", "--in", "ledger", "--out", "con.sig")

	pc.ok(t, "key", "create", "app/files", "--algorithm", "aes-256-gcm")
	pc.ok(t, "encrypt", "app/files", "--in", "ledger", "--out", "ledger")
	pc.ok(t, "bulk", "rotate", "--prefix", "app/", "--yes", "--results", "rotated.jsonl")
	pc.ok(t, "bulk", "continue", "rotated.jsonl", "--yes")
	pc.ok(t, "rewrap", "app/files", "--in", "ledger", "--out", "ledger")
	closedToOthers(t, path, true)
	for _, who := range []caller{pc, linux} {
		if got := who.input(read(t, path)).ok(t, "decrypt", "app/files").out; got != string(plain) {
			t.Errorf("decrypted: %q", got)
		}
	}

	pc.ok(t, "log", "export", "--out", "log.jsonl")
	pc.ok(t, "log", "verify", "log.jsonl")
	if drafts, _ := filepath.Glob(filepath.Join(pc.dir, ".*.new")); len(drafts) > 0 {
		t.Errorf("drafts are left: %s", drafts)
	}
}

func windowsCredentials(t *testing.T, pc caller) {
	o := pc.ok(t, "client-cert", "issue", "--role", "user", "--name", "app", "--out", `app\`)
	if !regexp.MustCompile(`\$env:CONCLAVE_KEY='[A-Z]:\\.*\\app\\app.key'`).MatchString(o.errors) {
		t.Errorf("the advice is not for PowerShell:\n%s", o.errors)
	}
	closedToOthers(t, filepath.Join(pc.dir, "app", "app.key"), true)
	closedToOthers(t, filepath.Join(pc.dir, "app", "app.crt"), false)

	key := filepath.Join(pc.dir, "walter.key")
	before := read(t, key)
	pc.ok(t, "client-cert", "renew")
	if bytes.Equal(before, read(t, key)) {
		t.Error("the key was not replaced")
	}
	closedToOthers(t, key, true)
	if o := pc.run(t, "doctor"); !regexp.MustCompile(`ok +client key`).MatchString(o.out) {
		t.Errorf("doctor says:\n%s", o.out)
	}
}

func windowsConsole(t *testing.T, pc caller) {
	console, err := harness.Start(pc.shell().Command(pc.program, "console"))
	if err != nil {
		t.Fatal(err)
	}
	defer console.Kill()
	if err := console.Await(t.Context(), harness.Patience, "http://"); err != nil {
		t.Fatal(err)
	}
	jar, _ := cookiejar.New(nil) // it never fails
	// The link's host is a name below localhost, which only browsers resolve.
	loopback := &http.Transport{DialContext: func(ctx context.Context, _, addr string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, "tcp4", "127.0.0.1"+addr[strings.LastIndex(addr, ":"):])
	}}
	page, err := (&http.Client{Jar: jar, Transport: loopback}).Get(strings.TrimSpace(console.Stdout()))
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = page.Body.Close() }()
	if page.StatusCode != http.StatusOK || !strings.HasPrefix(page.Header.Get("Content-Type"), "text/html") {
		t.Errorf("the console answers %s, %s", page.Status, page.Header)
	}
}
