package aws_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/conclave-vault/conclave/interop/rig"
)

// certify makes the certificate of a public CA, which is its own here.
const certify = `openssl req -x509 -newkey rsa:2048 -nodes -days 90 -subj /CN=xks.example.com -addext subjectAltName=DNS:xks.example.com \
  -keyout xks.key -out xks.crt`

func TestAnExternalKeyStore(t *testing.T) {
	t.Parallel()
	if !rig.Isolated(t) {
		return
	}
	c := rig.Start(t)
	page, node := c.Page(t, "aws.md#aws-xks", "/etc/conclave", c.Dir), c.Nodes[2]
	c.Run(t, certify)
	settings := page.Take("yaml")
	c.Configure(t, func(rig.Node) string { return settings }, node)
	c.Run(t, fmt.Sprintf("export CURL_CA_BUNDLE=$PWD/xks.crt; echo 'connect-to = xks.example.com:443:%s' >.curlrc", node.API))

	// call asks again after a timeout, which a busy machine causes. The filter makes the request of the guide's request.json.
	call := func(path, filter string) (answer string) {
		t.Helper()
		rig.Eventually(t, path, func() error {
			answer = c.Run(t, "jq '"+filter+"' request.json | curl -sS --path-as-is -K xks.curl --json @- https://xks.example.com"+path)
			if strings.Contains(answer, "DependencyTimeoutException") {
				return fmt.Errorf("it says: %s", answer)
			}
			return nil
		})
		return answer
	}
	page.Next("key create")
	page.Next("metadata")
	const key = "/kms/xks/v1/keys/$ID/"
	says(t, call(key+"metadata", "."), `{"keySpec":"AES_256","keyUsage":["ENCRYPT","DECRYPT"],"keyStatus":"ENABLED"}`)
	says(t, call("//kms/xks/v1/health", "."), `"xksProxyFleetSize":3`)
	const gcm = `. + {encryptionAlgorithm: "AES_GCM", additionalAuthenticatedData: "YWFk"} + `
	ciphertext := call(key+"encrypt", gcm+`{plaintext: "c2VjcmV0", ciphertextDataIntegrityValueAlgorithm: "SHA_256"}`)
	says(t, call(key+"decrypt", gcm+ciphertext), `{"plaintext":"c2VjcmV0"}`)

	c.Run(t, "cp xks.crt old.crt; "+certify)
	says(t, call(key+"decrypt", gcm+ciphertext), "c2VjcmV0")
	says(t, c.Refuses(t, "curl -sS --cacert old.crt https://xks.example.com/health"), "certificate")

	suspension := strings.SplitN(page.Take(""), "\n", 2)
	c.Run(t, suspension[0])
	says(t, call(key+"decrypt", gcm+ciphertext), "InvalidStateException")
	c.Run(t, suspension[1])
	audit := page.Take("")
	rig.Eventually(t, "the usage log", func() error {
		_, err := c.Try(strings.TrimSpace(audit) + ` | jq -e 'any(.items[]; .request_id == "1" and (.reason | test("awsPrincipalArn=a test")))'`)
		return err
	})
}
