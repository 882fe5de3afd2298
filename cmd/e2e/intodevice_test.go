package e2e_test

import (
	"bytes"
	"crypto/sha256"
	"encoding/asn1"
	"encoding/hex"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// intoADevice imports OpenSSL's keys through a SoftHSM node in every way, uses them on every node, and has OpenSSL unwrap an export.
func intoADevice(t *testing.T, c *devCluster, device *member) {
	t.Helper()
	called := device // in a mixed cluster, a node with the soft token must pass the imports on
	if i := slices.IndexFunc(c.nodes, func(n *member) bool { return n.hsm != "softhsm" }); i >= 0 {
		called = c.nodes[i]
	}
	dir, admin, message := t.TempDir(), c.admin.at(called.api), file(t, []byte("moved"))
	inDevice := func(name string) {
		history := admin.ok(t, "key", "history", name, "-o", "json").out
		importedBy := func(n *member) bool { return n.hsm == "softhsm" && strings.Contains(history, "import_key="+n.id+"/") }
		if !slices.ContainsFunc(c.nodes, importedBy) {
			t.Errorf("no device imported %s: %s", name, history)
		}
	}
	path := func(name string) string { return filepath.Join(dir, name) }
	generate := func(name, algorithm, option string) {
		withOpenssl(t, "genpkey", "-algorithm", algorithm, "-pkeyopt", option, "-out", path(name))
	}
	signsEverywhere := func(name, key string) {
		for _, n := range c.nodes {
			signature := file(t, b64(t, c.admin.at(n.api).field(t, "signature", "sign", name, "--in", message)))
			withOpenssl(t, "dgst", "-sha256", "-prverify", path(key), "-signature", signature, message)
		}
	}

	generate("key.pem", "EC", "ec_paramgen_curve:P-256")
	admin.ok(t, "key", "import", "device/a", "--algorithm", "ecdsa-p256", "--plain-file", path("key.pem"), "--exportable")
	signsEverywhere("device/a", "key.pem")
	inDevice("device/a")

	generate("offline.pem", "EC", "ec_paramgen_curve:secp256k1")
	id := admin.field(t, "id", "key", "import-key", "create", "device/b", "--algorithm", "ecdsa-secp256k1", "--in-device",
		"--out", path("ik.pem"))
	withOpenssl(t, "pkey", "-pubin", "-in", path("ik.pem"), "-outform", "DER", "-out", path("ik.der"))
	fingerprint := func(der string) string { return fmt.Sprintf("%x", sha256.Sum256(read(t, path(der)))) }
	admin.ok(t, "key", "wrap-for-import", "--to", path("ik.pem"), "--fingerprint", fingerprint("ik.der"), "--in", path("offline.pem"),
		"--out", path("wrapped"))
	admin.ok(t, "key", "import", "device/b", "--algorithm", "ecdsa-secp256k1", "--import-key", id, "--in", path("wrapped"))
	signsEverywhere("device/b", "offline.pem")
	inDevice("device/b")

	generate("bank.key", "RSA", "rsa_keygen_bits:3072")
	withOpenssl(t, "pkey", "-in", path("bank.key"), "-pubout", "-outform", "DER", "-out", path("bank.der"))
	node := admin.at(device.api).field(t, "node", "key", "export", "device/a", "--to", path("bank.der"),
		"--fingerprint", fingerprint("bank.der"), "--form", "rsa-aes-sha1", "--out", path("out"))
	unwrap := func() {
		out := read(t, path("out"))
		withOpenssl(t, "pkeyutl", "-decrypt", "-inkey", path("bank.key"), "-in", file(t, out[:384]), "-out", path("kek"),
			"-pkeyopt", "rsa_padding_mode:oaep", "-pkeyopt", "rsa_oaep_md:sha1", "-pkeyopt", "rsa_mgf1_md:sha1")
		withOpenssl(t, "enc", "-d", "-id-aes256-wrap-pad", "-K", hex.EncodeToString(read(t, path("kek"))), "-iv", "A65959A6",
			"-in", file(t, out[384:]), "-out", path("out.der"))
	}
	unwrap()
	withOpenssl(t, "pkey", "-inform", "DER", "-in", path("out.der"), "-out", path("out.pem"))
	if signsEverywhere("device/a", "out.pem"); node != device.id {
		t.Errorf("node %s exported it", node)
	}

	// A cloud gets strict DER, or the user gets a warning.
	o := admin.at(device.api).ok(t, "key", "export", "device/a", "--to", path("bank.der"), "--fingerprint", fingerprint("bank.der"),
		"--for", "aws", "--destination", "1234abcd-12ab-34cd-56ef-1234567890ab", "--form", "rsa-aes-sha1", "--out", path("out"))
	unwrap()
	padding, err := asn1.Unmarshal(read(t, path("out.der")), new(asn1.RawValue))
	if mixed := called != device; err != nil || mixed && len(padding) > 0 || strings.Contains(o.errors, "zero bytes") == mixed {
		t.Errorf("%d bytes follow the key (%v): %s", len(padding), err, o)
	}

	// An export follows the file of a device's import key.
	id = admin.field(t, "id", "key", "import-key", "create", "device/copy", "--algorithm", "ecdsa-p256", "--in-device",
		"--out", path("ik.pem"))
	withOpenssl(t, "pkey", "-pubin", "-in", path("ik.pem"), "-outform", "DER", "-out", path("ik.der"))
	export := []string{"key", "export", "device/a", "--to", path("ik.pem"), "--fingerprint", fingerprint("ik.der"), "--out", path("out")}
	admin.refuses(t, 2, "takes only the form rsa-aes-sha1", append(export, "--form", "rsa-aes")...)
	admin.ok(t, export...)
	admin.ok(t, "key", "import", "device/copy", "--algorithm", "ecdsa-p256", "--import-key", id, "--in", path("out"))
	signsEverywhere("device/copy", "key.pem")

	withOpenssl(t, "req", "-x509", "-key", path("bank.key"), "-subj", "/CN=Old root", "-days", "900", "-out", path("root.pem"),
		"-addext", "keyUsage=critical,keyCertSign,cRLSign")
	admin.ok(t, "ca", "import", "device/root", "--plain-file", path("bank.key"), "--chain", path("root.pem"), "--crl", "none")
	inDevice("device/root")

	rules := file(t, []byte("{period: 1h, chains: [{chain_id: 1, fees: {per_transaction: 1, per_period: 1}}]}"))
	// The address is that of the private key 1.
	wallet := admin.ok(t, "wallet", "import", "device/wallet", "--chain", "ethereum", "--rules", rules, "--key-file",
		file(t, fmt.Appendf(nil, "%064x", 1)))
	if !strings.Contains(wallet.out, "0x7E5F4552091A69125d5DfCb7b8C2659029395Bdf") {
		t.Errorf("the wallet has another address: %s", wallet)
	}
	inDevice("device/wallet")

	secret := file(t, bytes.Repeat([]byte{0xc7}, 32))
	admin.ok(t, "key", "import", "device/stolen", "--algorithm", "hmac-sha256", "--plain-file", secret, "--form", "rsa-aes-sha1")
	inDevice("device/stolen")
	admin.ok(t, "key", "revoke", "device/stolen", "--reason", "key-compromise", "--yes")
	admin.refuses(t, 8, "compromised", "key", "import", "device/again", "--algorithm", "hmac-sha256", "--plain-file", secret, "--exportable")
	if called == device {
		return
	}

	// A released client gets the form that it can wrap, and a form that no device has goes to a soft token. Both are warned of.
	for want, args := range map[string][]string{
		"--in-device":             {"import-key", "create", "device/c"},
		"no device can import it": {"import", "device/d", "--plain-file", path("offline.pem"), "--form", "rsa-aes"},
	} {
		o := admin.at(device.api).ok(t, slices.Concat([]string{"key"}, args, []string{"--algorithm", "ecdsa-secp256k1"})...)
		if !strings.Contains(o.errors, "will unwrap the key in its memory") || !strings.Contains(o.errors, want) {
			t.Errorf("%v: %s", args, o)
		}
	}
}
