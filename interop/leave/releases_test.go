package leave_test

import (
	"encoding/binary"
	"encoding/json"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/conclave-vault/conclave/interop/rig"
)

// TestWhatEachReleaseStored: the script reads every ciphertext that a release has left, and OpenSSL uses its private keys.
func TestWhatEachReleaseStored(t *testing.T) {
	releases := checked(filepath.Glob(rig.Root() + "/cmd/conclave/testdata/release-*"))
	if len(releases) < 6 {
		t.Fatalf("the releases are %q", releases)
	}
	for _, release := range releases {
		t.Run(filepath.Base(release), func(t *testing.T) {
			t.Parallel()
			m := newMachine(t, rig.NewShell(t))
			m.Run(t, "export R="+release+`
				conclave-extract $R/cluster.backup --share $R/custodians/bob.paper --share $R/custodians/alice.identity --out keys --all \
					$([ -e $R/cluster.increment ] || echo --increment none) || [ $? -eq 4 ]`)
			for _, s := range samplesOf(release) {
				m.wantOutput(s)
			}
			m.Run(t, `for pair in ecdsa-p256:sha256 ecdsa-p384:sha384 ecdsa-p521:sha512 ecdsa-secp256k1:sha256; do
					openssl dgst -${pair#*:} -prverify keys/${pair%:*}.v1.pem -signature $R/made/${pair%:*}.signature $R/made/message
				done
				for key in rsa-{2048,3072,4096}; do
					openssl dgst -sha256 -sigopt rsa_padding_mode:pss -prverify keys/$key.v1.pem -signature $R/made/$key.signature $R/made/message
				done
				openssl pkeyutl -sign -rawin -inkey keys/ed25519.v1.pem -in $R/made/message | cmp - $R/made/ed25519.signature
				for key in ecdh-{p256,x25519}; do
					openssl pkeyutl -derive -inkey keys/$key.v1.pem -peerkey $R/made/$key.peer | cmp - $R/made/$key.secret
				done`)
		})
	}
}

// samplesOf follows cmd/conclave/testdata/write-corpus.sh.
func samplesOf(release string) (all []sample) {
	read := func(name string) []byte { return checked(os.ReadFile(filepath.Join(release, name))) }
	has := func(name string) bool { _, err := os.Stat(filepath.Join(release, name)); return err == nil }
	message := read("made/message")
	add := func(arguments, name string, output []byte) {
		all = append(all, sample{name, arguments, read(name), output})
	}
	add("conclave", "made/aes-128-gcm.ciphertext", message)
	add("conclave", "made/aes-256-gcm.ciphertext", message)
	add("conclave tenant=acme table=cards", "made/data.context", message)
	add("conclave", "made/data.datakey", read("made/data.key"))
	add("file", "made/data.file", make([]byte, 65600))
	for _, key := range []string{"rsa-2048-oaep", "rsa-3072-oaep", "rsa-4096-oaep"} {
		add("bare "+key+" 1", "made/"+key+".ciphertext", message)
	}
	for _, key := range []string{"hmac-sha256", "hmac-sha384", "hmac-sha512"} {
		all = append(all, sample{key, "mac " + key + " 1", message, fromBase64(strings.TrimSpace(string(read("made/" + key + ".mac"))))})
	}
	fieldsIn := func(name string) (fields struct {
		Ciphertext, Context, IV string
		AssociatedData          string `json:"associated_data"`
		CiphertextBlob, Data    []byte
	}) {
		checked(0, json.Unmarshal(read(name), &fields))
		return fields
	}
	for _, name := range []string{"made/bare.transit", "made/associated.transit", "made/context.transit"} {
		f, arguments := fieldsIn(name), "vault data"
		for pair, value := range map[string]string{" context=": f.Context, " associated_data=": f.AssociatedData} {
			if value != "" {
				arguments += pair + value
			}
		}
		all = append(all, sample{name, arguments, []byte(f.Ciphertext), message})
	}
	// The file is a protobuf message with two fields, the ciphertext and the key ID.
	var parts [][]byte
	for rest := read("made/data.kms"); len(rest) > 0; {
		size, n := binary.Uvarint(rest[1:])
		parts, rest = append(parts, rest[1+n:][:size]), rest[1+n+int(size):]
	}
	all = append(all, sample{"made/data.kms", "kubernetes kubernetes-key-id=" + string(parts[1]), parts[0], message})

	if has("cluster.increment") { // from release 0.3
		add("conclave", "made/late.ciphertext", message)
		all = append(all, sample{"aws", "conclave table=cards", fieldsIn("aws/decrypt.json").CiphertextBlob, message})
	}
	if has("kmip/import.json") { // from release 0.4
		for _, mode := range []string{"cbc", "gcm"} {
			f := fieldsIn("kmip/" + mode + ".ciphertext")
			all = append(all, sample{mode, "kmip moved-1 " + mode + " iv=" + f.IV, f.Data, message})
		}
	}
	return all
}

// TestKeysOfADevice: SoftHSM pads the private keys that it wraps, and the extracted files must not have that padding.
func TestKeysOfADevice(t *testing.T) {
	c := rig.Start(t, "--nodes", "1", "--hsm", "softhsm")
	m := newMachine(t, c.Shell)
	m.Run(t, `for key in ecdsa-p256 ecdsa-p384 rsa-2048; do
			conclave key create device/$key --algorithm $key
			conclave key public device/$key >$key.public
		done
		conclave key create device/aes --algorithm aes-256-gcm
		printf hello | conclave encrypt device/aes --out hello.enc
		conclave backup save last.backup`)
	c.Stop()
	m.Run(t, "conclave-extract last.backup --increment none --out keys device/ --share="+filepath.Dir(c.CACert)+"/{alice,bob}.custodian")
	m.wantOutput(sample{"a device's ciphertext", "conclave", m.read("hello.enc"), []byte("hello")})
	m.Run(t, `for key in ecdsa-p256 ecdsa-p384 rsa-2048; do
			openssl pkey -in keys/device_$key.v1.pem -pubout | cmp - $key.public
			sed '/^-/d' keys/device_$key.v1.pem | base64 -d | openssl asn1parse -inform DER >parsed
			if grep -E 'd=0 .*EOC' parsed; then exit 1; fi
		done`)
}
