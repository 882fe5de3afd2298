package kmip_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/conclave-vault/conclave/interop/rig"
)

// appliance is a script that verifies DIR/NAME.crt with OpenSSL and with Python, and then calls the cluster from an address.
func appliance(c *rig.Cluster, dir, name, from string) string {
	return fmt.Sprintf(`openssl verify -x509_strict -purpose sslclient -CAfile %[1]s/ca.crt %[1]s/%[2]s.crt
		%[3]sappliance.py %[1]s/ca.crt %[1]s/%[2]s.crt %[1]s/%[2]s.key %[4]s %[5]s`, dir, name, python, c.Nodes[0].KMIP, from)
}

func TestAppliances(t *testing.T) {
	t.Parallel()
	c := rig.Start(t, "--nodes", "1")
	works := func(dir, name string) {
		t.Helper()
		says(t, c.Run(t, appliance(c, dir, name, "127.0.0.1")), "located []")
	}
	c.Run(t, `mkdir nas; openssl req -newkey rsa:2048 -nodes -keyout nas/nas.key -out nas.csr -subj /CN=localhost \
			-addext subjectAltName=IP:127.0.0.1 -addext basicConstraints=CA:TRUE -addext extendedKeyUsage=serverAuth
		conclave kmip client nas --out nas --csr nas.csr
		openssl x509 -in nas/nas.crt -noout -checkend $((1824 * 86400))
		conclave kmip client db --out db`)
	works("nas", "nas")
	works("db", "db")
	text := c.Run(t, "openssl x509 -in nas/nas.crt -noout -text")
	if strings.Contains(text, "127.0.0.1") || strings.Contains(text, "CA:TRUE") {
		t.Errorf("more than the key was taken from the request:\n%s", text)
	}

	const renew = "conclave client-cert renew --cacert db/ca.crt --cert db/db.crt --key db/db.key -o json"
	c.Run(t, renew)
	works("db", "db")
	says(t, c.Run(t, renew+" --if-within 30d"), `"renewed":false`)

	c.Run(t, "conclave client-cert rotate-authority --reason test")
	rig.Eventually(t, "the node's next certificate", func() error {
		_, err := c.Try("conclave client-cert authority --out next.crt; conclave status --cacert next.crt")
		return err
	})
	works("nas", "nas") // with its old files
	says(t, c.Run(t, renew+" --if-within 30d; cmp db/ca.crt next.crt"), `"renewed":true`)
	works("db", "db")

	c.Run(t, "conclave client-cert revoke --role user --name nas --yes")
	says(t, c.Refuses(t, appliance(c, "nas", "nas", "127.0.0.1")), "AUTHENTICATION_NOT_SUCCESSFUL")
	says(t, c.Run(t, `grep 'request refused' "$(dirname `+c.CACert+`)/../n1/server.log" | tr -d '"' | tr : =`), "port=kmip")
}

// TestAReplicaKeepsTheAlert: the primary renews a certificate of which its replica has a copy.
func TestAReplicaKeepsTheAlert(t *testing.T) {
	t.Parallel()
	c := rig.Start(t, "--nodes", "1")
	c.Run(t, "conclave kmip client db --out db --ttl 20d; cp -r db replica")
	c.Run(t, appliance(c, "db", "db", "127.0.0.1"))
	c.Run(t, appliance(c, "replica", "db", "127.0.0.2"))
	c.Run(t, "conclave kmip client db --out next")
	c.Run(t, appliance(c, "next", "db", "127.0.0.1"))
	rig.Eventually(t, "the alert to name only the replica", func() error {
		_, err := c.Try("conclave status -o json | grep 'of db is still used from 127.0.0.2\"'")
		return err
	})
}
