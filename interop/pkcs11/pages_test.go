package pkcs11

import (
	"testing"

	"github.com/conclave-vault/conclave/interop/rig"
)

func TestThePageOnTheToken(t *testing.T) {
	c := rig.Start(t)
	page := c.Page(t, "pkcs11.md")
	page.Next("conclave p11")
	ready(t, c)
	contains(t, c.Run(t, "stat -c %a p11.sock"), "600")
	contains(t, page.Next("--list-objects"), "readonly", "tools/demo@1", "sensitive, always sensitive, never extractable")
	contains(t, page.Next("--relay"), "tools/demo@1")
	contains(t, page.Next("key rotate"), "Verified OK")
	contains(t, page.Next("key suspend"), "CKR_KEY_FUNCTION_NOT_PERMITTED", "tools/demo@1", "suspended")
}

func TestThePageOnSSH(t *testing.T) {
	c := rig.Start(t)
	server := startServer(t, c)
	withAgent(t, c)
	page := c.Page(t, "ssh.md", "deploy@server.example.com", server.options+" deploy@server.example.com")
	page.Next("key create")
	page.Next("conclave p11")
	ready(t, c)
	page.Next("ssh-keygen -D")
	contains(t, c.Refuses(t, `ssh -I "$MODULE" `+server.options+" deploy@server true"), "Permission denied")
	c.Run(t, "cat deploy.pub >"+server.authorized)
	contains(t, page.Next("ssh -I"), "it works")
	contains(t, page.Next("ssh-agent"), "it works")
	contains(t, page.Next("-Y sign"), `Good "file" signature for deploy`)
	contains(t, page.Next("key suspend"), "it is refused")
	contains(t, string(read(t, c, "p11.log")), "CKR_KEY_FUNCTION_NOT_PERMITTED")
	page.Next("key rotate")
	c.Run(t, "ssh "+server.options+" deploy@server true") // the agent goes on with the old version
	c.Run(t, "cat deploy.pub >"+server.authorized)
	contains(t, page.Next("key deactivate"), "it works")

	// The agent keeps running while its right ends, and then its credential.
	login := "ssh " + server.options + " deploy@server true"
	c.Run(t, `conclave deny deploy sign ssh --reason test`)
	c.Refuses(t, login)
	c.Run(t, `conclave client-cert revoke --role user --name deploy --reason test`)
	c.Refuses(t, login)
	contains(t, string(read(t, c, "p11.log")), "CKR_FUNCTION_REJECTED", "CKR_USER_NOT_LOGGED_IN")
}
