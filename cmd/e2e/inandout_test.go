package e2e_test

import (
	"bytes"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// inAndOut: a key of openssl's comes in through one node, is used at another, and leaves through a third, to openssl, which finds the key that it made.
func inAndOut(t *testing.T, c *devCluster) {
	i := slices.IndexFunc(c.nodes, func(n *member) bool { return n.hsm != "softhsm" })
	if device := slices.IndexFunc(c.nodes, func(n *member) bool { return n.hsm == "softhsm" }); device >= 0 {
		intoADevice(t, c, c.nodes[device])
	}
	dir := t.TempDir()
	path := func(name string) string { return filepath.Join(dir, name) }
	withOpenssl(t, "genpkey", "-algorithm", "RSA", "-pkeyopt", "rsa_keygen_bits:3072", "-out", path("bank.key"))
	withOpenssl(t, "pkey", "-in", path("bank.key"), "-pubout", "-out", path("bank.pem"))
	withOpenssl(t, "pkey", "-pubin", "-in", path("bank.pem"), "-outform", "DER", "-out", path("bank.der"))
	bank := fmt.Sprintf("%x", sha256.Sum256(read(t, path("bank.der"))))
	if i < 0 { // no token here has the usual form, and each says why
		c.admin.ok(t, "key", "create", "moved/a", "--algorithm", "ecdsa-p256", "--exportable")
		o := c.admin.refuses(t, 2, "has the form rsa-aes-sha1", "key", "export", "moved/a", "--to", path("bank.pem"), "--fingerprint", bank,
			"--out", path("w"))
		for _, n := range c.nodes {
			if !strings.Contains(o.errors, "node "+n.id) {
				t.Errorf("the refusal does not name %s: %s", n.id, o.errors)
			}
		}
		return
	}
	at := func(k int) caller { return c.admin.at(c.nodes[(i+k)%len(c.nodes)].api) }
	withOpenssl(t, "genpkey", "-algorithm", "EC", "-pkeyopt", "ec_paramgen_curve:P-256", "-out", path("key.pem"))
	withOpenssl(t, "pkey", "-in", path("key.pem"), "-pubout", "-outform", "DER", "-out", path("pub.der"))
	at(0).ok(t, "key", "import", "moved/a", "--algorithm", "ecdsa-p256", "--plain-file", path("key.pem"), "--form", "ecdh", "--exportable")

	message := file(t, []byte("moved"))
	signature := file(t, b64(t, at(1).field(t, "signature", "sign", "moved/a", "--in", message)))
	withOpenssl(t, "dgst", "-sha256", "-prverify", path("key.pem"), "-signature", signature, message)

	at(2).ok(t, "key", "export", "moved/a", "--version", "1", "--to", path("bank.pem"), "--fingerprint", bank, "--out", path("w"))
	mode(t, path("w"), 0o600)
	wrapped := read(t, path("w"))
	withOpenssl(t, "pkeyutl", "-decrypt", "-inkey", path("bank.key"), "-in", file(t, wrapped[:384]), "-out", path("kek"),
		"-pkeyopt", "rsa_padding_mode:oaep", "-pkeyopt", "rsa_oaep_md:sha256", "-pkeyopt", "rsa_mgf1_md:sha256")
	withOpenssl(t, "enc", "-d", "-id-aes256-wrap-pad", "-K", hex.EncodeToString(read(t, path("kek"))), "-iv", "A65959A6", "-in", file(t, wrapped[384:]), "-out", path("out.der"))
	withOpenssl(t, "pkey", "-inform", "DER", "-in", path("out.der"), "-pubout", "-outform", "DER", "-out", path("again.der"))
	if !bytes.Equal(read(t, path("again.der")), read(t, path("pub.der"))) {
		t.Error("another key came out than went in")
	}

	c.user.exits(t, 4, "key", "export", "moved/a", "--to", path("bank.pem"), "--fingerprint", bank, "--out", path("never"))
	at(1).ok(t, "key", "update", "moved/a", "--never-exportable")
	at(2).refuses(t, 8, "permanently forbidden", "key", "export",
		"moved/a", "--to", path("bank.pem"), "--fingerprint", bank, "--out", path("never"))
	withOpenssl(t, "genpkey", "-algorithm", "EC", "-pkeyopt", "ec_paramgen_curve:P-256", "-out", path("next.pem"))
	at(1).ok(t, "key", "import", "moved/a", "--algorithm", "ecdsa-p256", "--plain-file", path("next.pem"), "--form", "ecdh", "--next-version")
	signature = file(t, b64(t, at(2).field(t, "signature", "sign", "moved/a", "--in", message)))
	withOpenssl(t, "dgst", "-sha256", "-prverify", path("next.pem"), "-signature", signature, message)
	wantHistory(t, c.admin, "moved/a", "key.import", "key.export", "key.update", "key.import-version")
}
