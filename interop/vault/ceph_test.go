package vault_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/conclave-vault/conclave/interop/ceph"
	"github.com/conclave-vault/conclave/interop/rig"
)

// TestRadosGateway: with SSE-KMS, Ceph asks for a data key for each object, and has it decrypted for each read.
func TestRadosGateway(t *testing.T) {
	t.Parallel()
	c := rig.Start(t, "--nodes", "1")
	token(t, c, "ceph", "datakey,decrypt")
	c.Run(t, "conclave key create bucket --algorithm aes-256-gcm")
	gateway := ceph.Start(t, c.Shell, fmt.Sprintf(`rgw_crypt_s3_kms_backend = vault
rgw_crypt_vault_secret_engine = transit
rgw_crypt_vault_auth = token
rgw_crypt_vault_token_file = %s/ceph.token
rgw_crypt_vault_addr = %s
rgw_crypt_vault_prefix = /v1/transit
rgw_crypt_vault_ssl_cacert = %s
`, c.Dir, c.Balancer(t), c.CACert))
	encrypted := []string{"x-amz-server-side-encryption:aws:kms", "x-amz-server-side-encryption-aws-kms-key-id:bucket"}
	says(t, gateway.S3(t, "PUT", "/cards", ""), "200 ")
	says(t, gateway.S3(t, "PUT", "/cards/one", "4111 1111", encrypted...), "200 ")
	c.Run(t, "conclave key rotate bucket")
	says(t, gateway.S3(t, "GET", "/cards/one", ""), "200 4111 1111")
	c.Run(t, "conclave key suspend bucket --reason drill")
	if answer := gateway.S3(t, "GET", "/cards/one", ""); strings.HasPrefix(answer, "200") {
		t.Errorf("the object can be read while its key is suspended: %s", answer)
	}
}
