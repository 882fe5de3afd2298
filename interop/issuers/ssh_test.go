package issuers

import (
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/conclave-vault/conclave/interop/rig"
)

func sshSays(t *testing.T, text string, parts ...string) {
	t.Helper()
	for _, part := range parts {
		if !strings.Contains(text, part) {
			t.Fatalf("%q is not in:\n%s", part, text)
		}
	}
}

// sshServe runs OpenSSH's server from a folder that stands for /etc/ssh, with the accounts bob and backup.
func sshServe(t *testing.T, c *rig.Cluster, etc string, port int, settings string) *rig.Process {
	t.Helper()
	uid, gid, as := os.Getuid(), os.Getgid(), ""
	if uid == 0 { // as root it would want a user and a folder of its own on this machine
		uid, gid, as = 65534, 65534, "setpriv --reuid 65534 --regid 65534 --clear-groups"
	}
	c.Run(t, fmt.Sprintf(`(cd %[1]s
		cp "$(command -v sshd)" .
		printf '%%s:x:%[2]d:%[3]d::%[1]s:/bin/sh\n' bob backup >passwd; echo staff:x:%[3]d: >group
		printf '%%s\n' "ListenAddress 127.0.0.1:%[4]d" "HostKey %[1]s/ssh_host_ed25519_key" "AuthorizedKeysFile none" "PidFile none" "StrictModes no" \
			"AuthenticationMethods publickey" '%[5]s' >config
		chown -R %[2]d:%[3]d .)`, etc, uid, gid, port, settings))
	sshd := c.Background(t, fmt.Sprintf("cd %s; exec %s env LD_PRELOAD=libnss_wrapper.so NSS_WRAPPER_PASSWD=$PWD/passwd NSS_WRAPPER_GROUP=$PWD/group $PWD/sshd -D -e -f $PWD/config", etc, as))
	sshLogs(t, sshd, "Server listening")
	return sshd
}

func sshLogs(t *testing.T, p *rig.Process, part string) {
	t.Helper()
	rig.Eventually(t, part, func() error {
		if !strings.Contains(p.Output(), part) {
			return fmt.Errorf("it says: %s", p.Output())
		}
		return nil
	})
}

func TestThePageOnSSHCertificates(t *testing.T) {
	c := rig.Start(t)
	etc, err := os.MkdirTemp("", "sshd-")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = os.RemoveAll(etc) })
	port := rig.Port(t)
	const asBob, mine = " --cert bob.crt --key bob.key", " --public-key .ssh/id_ed25519.pub"
	ssh := fmt.Sprintf("ssh -F .ssh/config -p %d -o HostName=127.0.0.1 -o HostKeyAlias=web1.example.com -o BatchMode=yes -o StrictHostKeyChecking=yes -i .ssh/id_ed25519 ", port)
	login := ssh + "bob@web1.example.com echo it works"
	page := c.Page(t, "ssh.md#ssh-certificates", "https://vault.example.com", "https://"+c.Nodes[0].API, "/etc/ssh", etc, "~/", c.Dir+"/",
		"/home/bob", c.Dir, "   # as bob", asBob, "ssh bob@", ssh+"bob@", "--every 30s", "--every 1s")
	c.Run(t, `conclave client-cert issue --role user --name bob; mkdir .ssh; ssh-keygen -q -t ed25519 -N "" -f .ssh/id_ed25519; `+
		`ssh-keygen -q -t ed25519 -N "" -f `+etc+"/ssh_host_ed25519_key")
	until := func(what, script string) {
		t.Helper()
		rig.Eventually(t, what, func() error { _, err := c.Try(script); return err })
	}
	refused := func() { t.Helper(); until("the refusal", "("+login+" 2>&1 || true) | grep 'Permission denied'") }
	renew := "conclave ca ssh ssh/users --template staff" + mine + asBob

	page.Next("ca create")
	page.Next("force-command")
	page.Next("--principal web1")
	sshd := sshServe(t, c, etc, port, page.Take("text"))
	page.Next("--every")
	page.Next("--hosts")
	sshSays(t, c.Run(t, "stat -c %a .ssh/hosts/*; cat .ssh/hosts/known_hosts"), "644\n644\n644\n@cert-authority *.example.com ecdsa-sha2-nistp256 ")
	c.Run(t, "echo '"+page.Take("text")+"' >.ssh/config")
	sshSays(t, c.Refuses(t, login), "Permission denied")
	sshSays(t, page.Next("--template staff"), "it works")
	sshLogs(t, sshd, "ID bob (serial ")
	sshSays(t, c.Refuses(t, ssh+"backup@web1.example.com true"), "Permission denied")
	sshLogs(t, sshd, "name is not a listed principal")
	sshSays(t, c.Refuses(t, strings.Replace(login, "Alias=web1", "Alias=web2", 1)), "Host key verification failed")
	sshSays(t, c.Refuses(t, renew+" --principal backup"), "does not allow you user:backup")
	sshSays(t, c.Refuses(t, "conclave ca ssh ssh/users --template staff --public-key .ssh/id_ed25519"+asBob), "holds no OpenSSH public key")

	// sshd obeys the options of a template.
	dump := "conclave ca ssh ssh/users --template dump --public-key .ssh/id_ed25519.pub --out dump.pub; " + ssh + "-o CertificateFile=dump.pub backup@web1.example.com echo mine"
	sshSays(t, c.Refuses(t, dump), "Permission denied")
	sshLogs(t, sshd, "not from a permitted source address")
	c.Run(t, "conclave ca template set ssh/users dump --allow user:backup --set 'force-command=echo dumping' --set source-address=127.0.0.0/8,::1/128")
	sshSays(t, c.Run(t, dump), "dumping")

	page.Next("ca revoke")
	refused()
	sshSays(t, page.Next("ssh-keygen -Q"), "REVOKED")
	sshLogs(t, sshd, "revoked by file")

	c.Failover(t, func() {
		c.Run(t, renew+"; "+login)
		c.Run(t, "conclave ca revoke ssh/users --certificate .ssh/id_ed25519-cert.pub --yes"+asBob)
		refused()
	})

	c.Run(t, renew)
	page.Next("key rotate")
	until("both versions", "grep ssh/users@2 "+etc+"/users/ca.pub")
	c.Run(t, "conclave ca ssh-trust ssh/users --dir now; ssh-keygen -Q -f now/revoked.krl .ssh/id_ed25519-cert.pub; "+login)
	c.Run(t, renew+"; "+login)
	page.Next("key suspend")
	refused()
	c.Run(t, "conclave key resume ssh/users --reason 'it was a drill'")
	until("the way in", login)

	// A fetch that fails leaves the files, and ssh refuses a host whose certificate is revoked.
	c.Refuses(t, "conclave ca ssh-trust ssh/absent --dir "+etc+"/users")
	c.Run(t, login)
	c.Run(t, "conclave ca revoke ssh/hosts --yes --certificate "+etc+"/ssh_host_ed25519_key-cert.pub; conclave ca ssh-trust ssh/hosts --dir .ssh/hosts --hosts '*.example.com'")
	sshSays(t, c.Refuses(t, login), "revoked")

	// OpenSSH verifies what the other algorithms sign, and reads their lists.
	for _, algorithm := range []string{"ed25519", "rsa-2048", "ecdsa-p521"} {
		c.Run(t, strings.ReplaceAll(`conclave ca create ALG --issues ssh --algorithm ALG --publish https://vault.example.com
			conclave ca template set ALG t --allow user:bob
			conclave ca ssh ALG --template t --out kept.pub`+mine+`
			conclave ca ssh ALG --template t --out gone.pub`+mine+`
			conclave ca revoke ALG --certificate gone.pub --yes
			conclave ca ssh-trust ALG --dir ALG
			ssh-keygen -L -f kept.pub
			ssh-keygen -Q -f ALG/revoked.krl kept.pub`, "ALG", algorithm))
		sshSays(t, c.Refuses(t, "ssh-keygen -Q -f "+algorithm+"/revoked.krl gone.pub"), "REVOKED")
	}
	c.Run(t, "conclave key compromise ecdsa-p521 --reason test --yes; conclave ca ssh-trust ecdsa-p521 --dir ecdsa-p521; test ! -s ecdsa-p521/ca.pub")
	sshSays(t, c.Refuses(t, "ssh-keygen -Q -f ecdsa-p521/revoked.krl kept.pub"), "REVOKED")
}
