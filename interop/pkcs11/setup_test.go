package pkcs11

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/conclave-vault/conclave/interop/rig"
)

func read(t *testing.T, c *rig.Cluster, name string) []byte {
	t.Helper()
	b, err := os.ReadFile(filepath.Join(c.Dir, name))
	if err != nil {
		t.Fatal(err)
	}
	return b
}

func contains(t *testing.T, text string, all ...string) {
	t.Helper()
	for _, want := range all {
		if !strings.Contains(text, want) {
			t.Errorf("%q is missing in:\n%s", want, text)
		}
	}
}

// ready waits for the token that logs to p11.log, and shows that log if the test fails.
func ready(t *testing.T, c *rig.Cluster) {
	t.Helper()
	t.Cleanup(func() {
		if t.Failed() {
			t.Logf("p11.log:\n%s", read(t, c, "p11.log"))
		}
	})
	rig.Eventually(t, "the token", func() error {
		_, err := c.Try(`grep -q "conclave p11: ready" p11.log`)
		return err
	})
}

// startToken starts one, and tells the shell's programs where it is.
func startToken(t *testing.T, c *rig.Cluster, flags string) *rig.Process {
	t.Helper()
	c.Run(t, `: >p11.log
		export P11_KIT_SERVER_ADDRESS=unix:path=$HOME/p11.sock MODULE=$(echo /usr/lib/*/pkcs11/p11-kit-client.so)
		export PKCS11_MODULE_PATH=$MODULE
		printf 'name = Conclave\nlibrary = %s\n' $MODULE >conclave.cfg`)
	token := c.Background(t, "echo $$ >p11.pid; exec conclave p11 --socket $HOME/p11.sock "+flags+" 2>p11.log")
	ready(t, c)
	return token
}

// withAgent answers ssh-add's question for a PIN, which would go to the test's terminal. It ends ssh-agent with the test: that leaves the shell's process group.
func withAgent(t *testing.T, c *rig.Cluster) {
	c.Run(t, "export SSH_ASKPASS=/bin/true SSH_ASKPASS_REQUIRE=force")
	t.Cleanup(func() { _, _ = c.Try("ssh-agent -k") })
}

// artifacts makes app.jar and app.exe.
func artifacts(t *testing.T, c *rig.Cluster) {
	t.Helper()
	c.Run(t, `echo 'package main; func main() {}' >main.go; jar cf app.jar main.go`)
	build := exec.Command("go", "build", "-o", "app.exe", "main.go")
	build.Dir, build.Env = c.Dir, append(os.Environ(), "GOOS=windows", "GOARCH=amd64", "CGO_ENABLED=0")
	if out, err := build.CombinedOutput(); err != nil {
		t.Fatalf("building a program for Windows: %v\n%s", err, out)
	}
}

// certify has an authority with root.pem and an intermediate answer a request, with a chain.
func certify(t *testing.T, c *rig.Cluster, request, chain string) {
	t.Helper()
	c.Run(t, `new="openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -addext keyUsage=keyCertSign"
		if [ ! -e root.pem ]; then
			$new -subj /CN=Root -keyout root.key -out root.pem
			$new -subj /CN=Issuer -keyout issuer.key -out issuer.pem -CA root.pem -CAkey root.key
		fi
		openssl x509 -req -in `+request+` -CA issuer.pem -CAkey issuer.key -extfile <(printf 'keyUsage=digitalSignature\nextendedKeyUsage=codeSigning\n') |
			cat - issuer.pem >`+chain)
}

// server is OpenSSH's, on loopback. It has the one user deploy.
type server struct {
	options    string // with which ssh reaches it, under whatever name
	authorized string // the path of its authorized_keys
}

func startServer(t *testing.T, c *rig.Cluster) server {
	t.Helper()
	dir, err := os.MkdirTemp("", "sshd-")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = os.RemoveAll(dir) })
	port := rig.Port(t)
	uid, gid, as := os.Getuid(), os.Getgid(), ""
	if uid == 0 { // as root it would want a user and a folder of its own on this machine
		uid, gid, as = 65534, 65534, "setpriv --reuid 65534 --regid 65534 --clear-groups"
	}
	c.Run(t, fmt.Sprintf(`(cd %[1]s
		cp "$(command -v sshd)" .
		ssh-keygen -q -t ed25519 -N "" -f host
		echo "server $(cat host.pub)" >known_hosts
		echo deploy:x:%[2]d:%[3]d::%[1]s:/bin/sh >passwd; echo deploy:x:%[3]d: >group
		touch authorized_keys
		printf '%%s\n' "ListenAddress 127.0.0.1:%[4]d" "HostKey %[1]s/host" "AuthorizedKeysFile %[1]s/authorized_keys" "PidFile none" "StrictModes no" \
			"AuthenticationMethods publickey" >config
		chown -R %[2]d:%[3]d .)`, dir, uid, gid, port))
	sshd := c.Background(t, fmt.Sprintf("cd %s; exec %s env LD_PRELOAD=libnss_wrapper.so NSS_WRAPPER_PASSWD=$PWD/passwd NSS_WRAPPER_GROUP=$PWD/group $PWD/sshd -D -e -f $PWD/config", dir, as))
	rig.Eventually(t, "sshd", func() error {
		if !strings.Contains(sshd.Output(), "Server listening") {
			return fmt.Errorf("it says: %s", sshd.Output())
		}
		return nil
	})
	return server{
		options:    fmt.Sprintf("-F none -p %d -o HostName=127.0.0.1 -o HostKeyAlias=server -o UserKnownHostsFile=%s/known_hosts -o IdentityFile=none -o BatchMode=yes", port, dir),
		authorized: dir + "/authorized_keys",
	}
}
