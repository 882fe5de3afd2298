package vault_test

import (
	"testing"

	"github.com/conclave-vault/conclave/interop/rig"
)

// python is Debian's, which has Debian's modules.
const python = "/usr/bin/python3"

const testdata = "/interop/vault/testdata/"

// appRole starts a cluster, and runs the manual's commands that make the AppRole "shop".
func appRole(t *testing.T) *rig.Cluster {
	c := rig.Start(t, "--nodes", "1")
	page := connectClient(t, c)
	says(t, page.Next("auth/approle/login"), "shop")
	page.Rest()
	c.Run(t, "unset VAULT_TOKEN")
	return c
}

func TestHvac(t *testing.T) {
	t.Parallel()
	c := appRole(t)
	c.Run(t, "conclave grant shop user,key.create,key.rotate,key.update,key.suspend,key.revoke,key.destroy '*'")
	says(t, c.Run(t, "ROLE_ID=shop SECRET_ID=$(cat shop.token) "+python+" -B "+rig.Root()+testdata+"hvac_client.py 2>&1"), "Ran 7 tests")
}

func TestAnsible(t *testing.T) {
	t.Parallel()
	c := appRole(t)
	c.Run(t, `conclave ca create pki --subject 'CN=Example Root'
		conclave ca template set pki web --allow 'dns:*.example.com' --usage server
		conclave grant shop issue pki
		export ANSIBLE_HASHI_VAULT_AUTH_METHOD=approle ANSIBLE_HASHI_VAULT_ROLE_ID=shop ANSIBLE_HASHI_VAULT_SECRET_ID=$(cat shop.token)`)
	playbook := rig.Root() + testdata + "playbook.yaml"
	run := "ansible-playbook -i localhost, -c local -e ansible_python_interpreter=" + python + " " + playbook
	says(t, c.Run(t, run+" </dev/null 2>&1 | cat"), "failed=0") // Ansible refuses non-blocking standard streams
}
