package issuers

import (
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/conclave-vault/conclave/interop/rig"
)

// pastOfAnSSHCA is what a team has made with ssh-keygen. Each name is a key with a certificate.
const pastOfAnSSHCA = `
	new() { ssh-keygen -q -t ed25519 -N '' -C '' -f "$1"; }
	sign() { name=$1; shift; test -f $name || new $name; ssh-keygen -q -s user_ca -I $name "$@" $name.pub; }
	new user_ca; new host_ca; new other_ca
	for name in kept laptop stolen by_id by_any_id by_key by_sha1 by_sha256; do sign $name -n bob -V +52w; done
	cp stolen stolen_too; cp stolen.pub stolen_too.pub; sign stolen_too -n bob -z 70
	sign forever -n bob -z 71; sign anyone -z 72; sign decimal -n bob -z 73; sign hexadecimal -n bob -z 3735928559
	sign single -n bob -z 900000; sign in_range -n bob -z 50000; sign in_bitmap -n bob -z 1004; sign beside_bitmap -n bob -z 1005
	new foreign; ssh-keygen -q -s other_ca -I foreign -z 5 foreign.pub
	(echo 'serial: 900000'; echo 'serial: 10000-90000'; seq -f 'serial: %g' 1000 2 1100; echo 'id: by_id'
		echo "key: $(cat by_key.pub)"; echo "sha1: $(cat by_sha1.pub)"; echo "sha256: $(cat by_sha256.pub)") >spec
	ssh-keygen -q -k -f revoked.krl -s user_ca.pub spec
	echo 'id: by_any_id' >spec; ssh-keygen -q -k -u -f revoked.krl -s none spec
	ssh-keygen -q -k -u -f revoked.krl foreign-cert.pub`

// TestAnImportedSSHCAKeepsItsPast logs in with every certificate after each step, so a step that does too much fails like one that does
// too little.
func TestAnImportedSSHCAKeepsItsPast(t *testing.T) {
	c := rig.Start(t, "--nodes", "1")
	etc, err := os.MkdirTemp("", "sshd-")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = os.RemoveAll(etc) })
	port, hostKey := rig.Port(t), etc+"/ssh_host_ed25519_key"
	c.Run(t, pastOfAnSSHCA+"\nnew "+hostKey+"; ssh-keygen -q -s host_ca -h -I db -n db_1.example.com "+hostKey+".pub")

	sshSays(t, c.Refuses(t, "conclave ca import ssh/users --issues ssh --plain-file user_ca"), "--crl FILE", "--crl none")
	sshSays(t, c.Refuses(t, `(cat revoked.krl; printf '\377\0\0\0\0') >later.krl
		conclave ca import ssh/users --issues ssh --plain-file user_ca --crl later.krl`), "(type 255) cannot be carried over")
	sshSays(t, c.Refuses(t, `ssh-keygen -q -k -f own.krl user_ca.pub
		conclave ca import ssh/users --issues ssh --plain-file user_ca --crl own.krl`), "revokes this CA's own key")
	c.Refuses(t, "conclave key show ssh/users")
	c.Run(t, `conclave ca import ssh/users --issues ssh --plain-file user_ca --crl revoked.krl
		conclave ca import ssh/hosts --issues ssh --plain-file host_ca --crl none`)

	refresh := "conclave ca ssh-trust ssh/users --dir " + etc + "/users; conclave ca ssh-trust ssh/hosts --dir hosts --hosts '*.example.com'"
	c.Run(t, refresh+fmt.Sprintf("; echo \"cert-authority $(cat user_ca.pub)\" >%s/anyone", etc))
	// Only authorized_keys admits a certificate without principals.
	sshd := sshServe(t, c, etc, port, fmt.Sprintf(`HostCertificate %[1]s-cert.pub
		TrustedUserCAKeys %[2]s/users/ca.pub
		RevokedKeys %[2]s/users/revoked.krl
		Match User backup
		AuthorizedKeysFile %[2]s/anyone`, hostKey, etc))
	login := func(name string) string {
		account := map[bool]string{false: "bob", true: "backup"}[name == "anyone"]
		return fmt.Sprintf("ssh -F none -p %d -o HostKeyAlias=db_1.example.com -o UserKnownHostsFile=hosts/known_hosts "+
			"-o RevokedHostKeys=hosts/revoked.krl -o BatchMode=yes -o StrictHostKeyChecking=yes -o IdentitiesOnly=yes -i %s %s@127.0.0.1 true",
			port, name, account)
	}
	admitted := map[string]bool{}
	want := func(in bool, names string) {
		t.Helper()
		for name := range strings.FieldsSeq(names) {
			admitted[name] = in
		}
		c.Run(t, refresh)
		for name, in := range admitted {
			if in {
				c.Run(t, login(name))
			} else {
				sshSays(t, c.Refuses(t, login(name)), "Permission denied")
			}
		}
	}
	for name := range strings.FieldsSeq("single in_range in_bitmap by_id by_any_id by_key by_sha1 by_sha256") {
		admitted[name] = false
	}
	want(true, "kept laptop stolen stolen_too forever anyone decimal hexadecimal beside_bitmap")
	sshLogs(t, sshd, "revoked by file")
	sshSays(t, c.Refuses(t, "ssh-keygen -Q -f "+etc+"/users/revoked.krl foreign-cert.pub"), "REVOKED")

	c.Run(t, `conclave ca revoke ssh/users --yes --certificate laptop-cert.pub
		conclave ca revoke ssh/users --yes --certificate stolen-cert.pub --cause key-compromise
		conclave ca revoke ssh/users --yes --certificate forever-cert.pub
		conclave ca revoke ssh/users --yes --certificate anyone-cert.pub
		conclave ca revoke ssh/users --yes 73 --imported-version 1
		conclave ca revoke ssh/users --yes deadbeef --imported-version 1
		conclave ca template set ssh/users staff --allow user:bob --allow 'user:DOMAIN\*'
		conclave ca ssh ssh/users --template staff --principal 'DOMAIN\bob' --public-key kept.pub --out windows.pub`)
	sshSays(t, c.Run(t, "ssh-keygen -L -f windows.pub"), `DOMAIN\bob`)
	c.Run(t, "conclave ca revoke ssh/users --yes --certificate windows.pub")
	want(false, "laptop stolen stolen_too forever anyone decimal hexadecimal")

	// The guide's rotation locks nobody out, and readmits nobody.
	for _, ca := range []string{"ssh/users", "ssh/hosts"} {
		said := c.Run(t, "conclave key rotate "+ca+"; conclave key deactivate "+ca+" --version 1 --reason replaced --yes 2>&1")
		sshSays(t, said, "servers still trust version 1", "conclave key destroy "+ca+" --version 1")
	}
	c.Run(t, "ssh-keygen -q -t ed25519 -N '' -f next; conclave ca ssh ssh/users --template staff --principal bob --public-key next.pub")
	want(true, "next")
	c.Run(t, "conclave key destroy ssh/users --version 1")
	want(false, "kept beside_bitmap")

	c.Run(t, "conclave ca revoke ssh/hosts --yes --certificate "+hostKey+"-cert.pub; "+refresh)
	sshSays(t, c.Refuses(t, login("next")), "revoked")
	c.Run(t, `conclave ca template set ssh/hosts servers --allow 'host:*.example.com'
		conclave ca ssh ssh/hosts --template servers --principal db_1.example.com --public-key `+hostKey+".pub; chmod a+r "+hostKey+"-cert.pub")
	c.Run(t, login("next")) // sshd reads its certificate again for each connection
}
