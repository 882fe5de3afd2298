package programs

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/conclave-vault/conclave/interop/rig"
)

func TestThePageOnPrograms(t *testing.T) {
	if !rig.Isolated(t) {
		return
	}
	c := rig.StartWithClock(t)
	port := fmt.Sprintf("127.0.0.1:%d", rig.Port(t))
	page := c.Page(t, "programs.md", "https://conclave.example.com:8200", c.Balancer(t), "127.0.0.1:8100", port,
		"python3 ", "/usr/bin/python3 ")
	says := func(got, want string) {
		t.Helper()
		if !strings.Contains(got, want) {
			t.Errorf("%q is not in:\n%s", want, got)
		}
	}
	save := func(language, name string) {
		t.Helper()
		if err := os.WriteFile(filepath.Join(c.Dir, name), []byte(page.Take(language)), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	save("python", "with_hvac.py")
	save("python", "with_boto3.py")
	save("python", "with_both.py")
	save("python", "seal.py")
	save("python", "unseal.py")
	save("python", "sign_jwt.py")
	save("python", "verify.py")
	save("python", "verify_url.py")
	save("bash", "with-conclave.sh")
	save("java", "Encrypt.java")
	page.Next("key create")
	page.Next("VAULT_ADDR")
	page.Next("aws credential create")
	says(c.Run(t, "/usr/bin/python3 with_hvac.py"), "hello")
	says(c.Run(t, "/usr/bin/python3 with_boto3.py"), "hello")
	says(c.Run(t, "cat with_hvac.py with_boto3.py with_both.py | /usr/bin/python3"), "'plaintext': 'aGVsbG8='")

	page.Next("conclave agent")
	rig.Eventually(t, "the agent", func() error { _, err := c.Try(`grep -q "ready at" agent.log`); return err })
	says(page.Next(":decrypt"), "hello")
	says(page.Next(":rewrap"), `{"from_version":1,"version":2}`)
	says(page.Next("key sign-off"), "version 1 signed off")
	sealAndCompare := page.Take("")
	unseal := page.Take("")
	for _, size := range []int{0, 65535, 65536, 65537, 20 << 20} {
		c.Run(t, fmt.Sprintf("head -c %d /dev/urandom >orders.csv\n%s", size, sealAndCompare))
		c.Run(t, unseal+"cmp restored.csv orders.csv; rm restored.csv orders.enc")
		c.Run(t, "conclave encrypt shop/orders orders.csv --envelope --out orders.enc\n"+unseal+"cmp restored.csv orders.csv; rm restored.csv")
	}
	// The file ends with a chunk that is only a tag, so the first damage cuts it between two chunks.
	for _, damage := range []string{"head -c -16 whole.enc", "head -c -100 whole.enc", "cat whole.enc whole.enc"} {
		says(c.Refuses(t, "test -e whole.enc || cp orders.enc whole.enc; "+damage+" >orders.enc\n"+unseal+"test -e restored.csv"), "InvalidTag")
	}
	says(c.Refuses(t, "/usr/bin/python3 unseal.py <orders.csv"), "not a conclave-file/1")
	checkTink(t, c, "http://"+port)

	// The first call after each replacement succeeds, in either protocol.
	const replace = "conclave client-cert renew --cert shop.crt --key shop.key --revoke-old"
	c.Run(t, replace)
	says(c.Run(t, "/usr/bin/python3 with_hvac.py"), "hello")
	says(c.Run(t, "java Encrypt.java"), "hello")
	c.Run(t, replace)
	says(c.Run(t, "VAULT_ADDR=http://"+port+" VAULT_TOKEN=$(cat agent.token) /usr/bin/python3 with_hvac.py"), "hello")
	says(c.Refuses(t, "VAULT_ADDR=http://"+port+" /usr/bin/python3 with_hvac.py"), "lacks the agent's token")
	says(c.Run(t, "stat -c %a agent.token"), "600")

	// An agent with an API token reads its file again, too.
	c.Run(t, "conclave token create --name shop --out shop.token; conclave token create --name shop --out next.token")
	c.Background(t, "exec conclave agent --token-file shop.token --socket token.sock")
	const throughSocket = "curl -fsS --unix-socket token.sock http://localhost/api/v1/keys"
	rig.Eventually(t, "the second agent", func() error { _, err := c.Try(throughSocket); return err })
	c.Run(t, `old=$(cut -d_ -f2 shop.token); mv next.token shop.token; conclave token revoke "$old" --reason replaced`)
	says(c.Run(t, throughSocket), "shop/orders")

	const second = "conclave agent --listen 127.0.0.1:0"
	says(c.Refuses(t, second), "listen-token-file")
	says(c.Refuses(t, "chmod 644 agent.token; "+second+" --listen-token-file agent.token"), "chmod")

	page.Next("shop/sessions")
	checkJWTs(t, c, page.Take(""))

	// The script ignores this shell's cluster, which already has the key. It passes on the exit code, and leaves nothing behind.
	const withConclave = "TMPDIR=$PWD/tmp CONCLAVE_TOKEN_FILE=shop.token bash with-conclave.sh "
	says(c.Run(t, "mkdir tmp; "+withConclave+"/usr/bin/python3 with_hvac.py"), "hello")
	says(c.Refuses(t, withConclave+`sh -c 'echo $VAULT_ADDR >address; conclave key rotate shop/orders || exit 42'`), "exit status 42")
	says(c.Refuses(t, `rmdir tmp; curl -sS "$(cat address)"`), "Failed to connect")

	// This comes last, because it moves the clock, and a new cluster's certificates would then not be valid yet.
	c.Run(t, page.Line()) // the key's URL
	checkSwitch(t, c, page.Take(""))
}
