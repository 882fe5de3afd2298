package kmip_test

import (
	"fmt"
	"strings"
	"syscall"
	"testing"

	"github.com/conclave-vault/conclave/interop/rig"
)

// python is Debian's, which has Debian's modules. It runs a file of testdata.
var python = "/usr/bin/python3 -B -W ignore " + rig.Root() + "/interop/kmip/testdata/"

func says(t *testing.T, got, want string) {
	t.Helper()
	if !strings.Contains(got, want) {
		t.Errorf("%q is not in:\n%s", want, got)
	}
}

func TestThePageOnKMIP(t *testing.T) {
	t.Parallel()
	c := rig.Start(t, "--nodes", "1")
	page := c.Page(t, "storage.md#kmip")
	says(t, page.Next("--for mysql"), `"client_key": "`+c.Dir+`/orders-db/orders-db.key"`)
	page.Next("orders-replica")
	says(t, page.Next("kmip create"), "rgw_crypt_kmip_addr = "+c.Nodes[0].KMIP)
	says(t, page.Next("--for appliance"), "filer/filer.crt: OK")
	says(t, page.Next("--csr"), "san/san.crt")
	says(t, page.Next("--no-fetch"), "kmip/bao/")
	says(t, page.Next("key suspend"), "photos")
	says(t, c.Run(t, "conclave report access --prefix kmip/ceph/ --who ceph --csv"), "kmip-get")
	says(t, c.Run(t, "conclave report inventory --prefix kmip/ceph/ -o json"), `"handed_out":true`)
	c.Run(t, `conclave kmip client app --out app --folder kmip/ceph --for pykmip -o json | jq -r .settings >pykmip.conf
		/usr/bin/python3 -B -W ignore -c 'import os, kmip.pie.client, kmip.core.enums as e
with kmip.pie.client.ProxyKmipClient(config_file="pykmip.conf") as c:
    c.revoke(e.RevocationReasonCode.SUPERSEDED, os.environ["KEY"])
    c.destroy(os.environ["KEY"])'`)
	says(t, page.Next("kmip restore"), "destroyed by client")
	says(t, page.Next("kmip folder"), "true")
	says(t, page.Next("kmip rename"), "hidden")
	c.Run(t, python+"pykmip_move.py fill "+fmt.Sprint(rig.Port(t))+" supported")
	says(t, page.Next("pykmip.db"), "kmip/nas/1")
	c.Run(t, "echo '"+page.Take("json")+"' >objects.json")
	says(t, page.Next("objects.json"), "kmip/nas/8c1f-77")

	// The timer's command renews the certificate in place.
	says(t, c.Run(t, `conclave kmip client db --out db --for mongodb -o json | jq -r .service >unit
		cp db/db.pem old.pem
		(eval "$(sed -n 's/^Environment=/export /p; s/--if-within 182d/--if-within 400d/; s/^ExecStart[a-zA-Z]*=//p' unit)")
		cat db/db.crt db/db.key | cmp - db/db.pem
		cmp -s db/db.pem old.pem || echo another`), "another")
}

// TestPyKMIP runs on a PKCS #11 token, which can neither import nor export a key.
func TestPyKMIP(t *testing.T) {
	t.Parallel()
	c := rig.Start(t, "--nodes", "1", "--hsm", "softhsm")
	c.Run(t, "conclave kmip client app --out app --for pykmip -o json | jq -r .settings >pykmip.conf")
	says(t, c.Run(t, python+"pykmip_client.py 2>&1"), "Ran 6 tests")
}

// TestLibmongocrypt: what was encrypted through one node is decrypted through another, after the first was killed.
func TestLibmongocrypt(t *testing.T) {
	t.Parallel()
	c := rig.Start(t)
	c.Run(t, "conclave kmip client mongo --out mongo --for mongodb")
	leader := c.Leader(t)
	c.Run(t, python+"mongocrypt.py "+leader.KMIP+" seal '4111 1111'")
	leader.Signal(t, syscall.SIGKILL)
	for _, n := range c.Nodes {
		if n.ID == leader.ID {
			continue
		}
		var text string
		rig.Eventually(t, "the key from "+n.ID, func() (err error) {
			text, err = c.Try(python + "mongocrypt.py " + n.KMIP + " open")
			return err
		})
		says(t, text, "4111 1111")
	}
}
