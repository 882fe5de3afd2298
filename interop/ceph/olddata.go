package ceph

import (
	"errors"
	"strings"
	"testing"

	"github.com/conclave-vault/conclave/interop/rig"
)

// WriteOldData uploads an object and its backup under one KMS key ID. Their re-encryption uses another ID, which may be the same.
// The caller adds which key version that is.
func (g *Gateway) WriteOldData(t *testing.T, keyID, nextKeyID string) rig.OldData {
	const content = "the accounts of last year"
	put := func(path, body string, headers ...string) {
		if answer := g.S3(t, "PUT", path, body, headers...); answer != "200 " {
			t.Fatalf("PUT %s: %s", path, answer)
		}
	}
	read := func(path string) error {
		g.Restart(t)
		answer := g.S3(t, "GET", path, "")
		if !strings.HasPrefix(answer, "200 ") {
			return errors.New(answer)
		}
		if answer != "200 "+content {
			t.Fatalf("the gateway returns garbage for %s: %q", path, answer)
		}
		return nil
	}
	put("/archive", "")
	put("/archive/accounts", content, Encrypted(keyID)...)
	put("/archive/backup", content, Encrypted(keyID)...)
	return rig.OldData{
		Read:       func() error { return read("/archive/accounts") },
		ReadBackup: func() error { return read("/archive/backup") },
		Reencrypt: func() {
			downloaded := strings.TrimPrefix(g.S3(t, "GET", "/archive/accounts", ""), "200 ")
			put("/archive/accounts", downloaded, Encrypted(nextKeyID)...)
		},
	}
}

// Encrypted returns the headers of an upload with SSE-KMS.
func Encrypted(keyID string) []string {
	return []string{"x-amz-server-side-encryption:aws:kms", "x-amz-server-side-encryption-aws-kms-key-id:" + keyID}
}
