package vault_test

import (
	"strings"
	"testing"

	"github.com/conclave-vault/conclave/cmd/manual/manualtest"
	"github.com/conclave-vault/conclave/interop/ceph"
	"github.com/conclave-vault/conclave/interop/rig"
)

// TestRadosGateway: with SSE-KMS, Ceph asks for a data key for each object, and has it decrypted for each read.
func TestRadosGateway(t *testing.T) {
	t.Parallel()
	c := rig.StartWithClock(t, "--nodes", "1")
	agent := freeAddress(t)
	c.Run(t, `conclave key create bucket --algorithm aes-256-gcm
		conclave client-cert issue --role user --name ceph
		conclave grant ceph datakey,decrypt bucket
		conclave agent --cert ceph.crt --key ceph.key --listen `+agent+` --listen-token-file agent.token 2>agent.log &`)
	awaitAgent(t, c, "agent.log")
	_, settings, _ := strings.Cut(manualtest.Markdown(t, "vault-api.md"), "```ini\n")
	settings, _, _ = strings.Cut(settings, "```")
	gateway := ceph.Start(t, c.Shell, strings.NewReplacer("/var/lib/ceph", c.Dir, "127.0.0.1:8100", agent).Replace(settings))
	says(t, gateway.S3(t, "PUT", "/cards", ""), "200 ")
	says(t, gateway.S3(t, "PUT", "/cards/one", "4111 1111", ceph.Encrypted("bucket")...), "200 ")
	old := gateway.WriteOldData(t, "bucket", "bucket")
	c.Run(t, "conclave key rotate bucket")
	c.Run(t, "conclave client-cert renew --cert ceph.crt --key ceph.key --revoke-old")
	says(t, gateway.S3(t, "GET", "/cards/one", ""), "200 4111 1111")
	c.Run(t, "conclave key suspend bucket --reason drill")
	if answer := gateway.S3(t, "GET", "/cards/one", ""); strings.HasPrefix(answer, "200") {
		t.Errorf("the object can be read while its key is suspended: %s", answer)
	}
	c.Run(t, "conclave key resume bucket --reason drill")

	old.Kind = rig.OrdinaryKey
	old.Key = "bucket"
	old.Version = 1
	old.Dependant = "ceph"
	c.Retire(t, c.Page(t, "storage.md"), old)
}
