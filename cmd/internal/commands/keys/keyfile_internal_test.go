package keys

import (
	"bytes"
	"crypto/ecdh"
	"crypto/ed25519"
	"crypto/rand"
	"encoding/asn1"
	"encoding/pem"
	"errors"
	"os/exec"
	"slices"
	"testing"
	"unicode/utf16"

	"golang.org/x/crypto/ssh"

	"github.com/conclave-vault/conclave/cmd/internal/cli"
	"github.com/conclave-vault/conclave/hsm"
	"github.com/conclave-vault/conclave/hsm/soft"
	"github.com/conclave-vault/conclave/internal/testgate"
	"github.com/conclave-vault/conclave/internal/textfile"
)

// sec1 is what openssl ecparam -genkey writes.
const sec1 = `-----BEGIN EC PARAMETERS-----
BggqhkjOPQMBBw==
-----END EC PARAMETERS-----
-----BEGIN EC PRIVATE KEY-----
MHcCAQEEIDYs/f6+IxLDzlukFo0g5FzDNNITlIct6czBN0pjnpUqoAoGCCqGSM49
AwEHoUQDQgAEfZi7+A4hieF/CcPkoIfPsYDFCKSbPpvvXX22acwtfpwe/c89dKAJ
/ASTl2uY7+xxHkQT2355Gs2JgicHqR+aKg==
-----END EC PRIVATE KEY-----
`

// TestTextsOfWindows: what Notepad and PowerShell make of a PEM file is the same key.
func TestTextsOfWindows(t *testing.T) {
	wide := []byte("\xff\xfe")
	for _, u := range utf16.Encode([]rune(sec1)) {
		wide = append(wide, byte(u), byte(u>>8))
	}
	for name, file := range map[string][]byte{"plain": []byte(sec1), "UTF-8": []byte("\xef\xbb\xbf" + sec1), "UTF-16": wide, "lines": bytes.ReplaceAll([]byte(sec1), []byte("\n"), []byte("\r\n"))} {
		block, err := privateBlock(file)
		if err != nil || block == nil {
			t.Errorf("%s: %v", name, err)
			continue
		}
		if der, err := pkcs8Of(block); err != nil || soft.CheckImport(hsm.ECDSAP256, der) != nil {
			t.Errorf("%s: %v", name, err)
		}
	}
}

// pair is a private key as some program writes it, and its public half as it stands in there.
type pair struct{ file, public []byte }

// TestPublicHalfOfAnother: a private key with its own public half comes in, in every form that has one, and with another's does not.
func TestPublicHalfOfAnother(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	check := func(alg hsm.Algorithm, what string, make func() pair) {
		mine, other := make(), make()
		if err := takes(alg, mine.file); err != nil {
			t.Errorf("%s, %s: %v", alg, what, err)
		}
		for _, places := range []int{1, -1} {
			mixed := bytes.Replace(mine.file, mine.public, other.public, places)
			if bytes.Equal(mixed, mine.file) {
				t.Fatalf("%s, %s: nothing was mixed", alg, what)
			}
			if takes(alg, mixed) == nil {
				t.Errorf("%s, %s: taken with the public half of another key", alg, what)
			}
		}
	}
	for alg, curve := range map[hsm.Algorithm]string{hsm.ECDSAP256: "prime256v1", hsm.ECDSAP384: "secp384r1", hsm.ECDSAP521: "secp521r1", hsm.ECDSASecp256k1: "secp256k1"} {
		for _, form := range []string{"uncompressed", "compressed", "hybrid"} {
			sec1 := func() pair {
				key := openssl(t, openssl(t, nil, "ecparam", "-name", curve, "-genkey", "-noout"), "ec", "-conv_form", form, "-outform", "DER")
				var read ecPrivateKey
				if _, err := asn1.Unmarshal(key, &read); err != nil {
					t.Fatal(err)
				}
				return pair{key, read.Public.Bytes}
			}
			check(alg, "SEC 1, "+form, sec1)
			check(alg, "PKCS#8, "+form, func() pair {
				key := sec1()
				return pair{openssl(t, key.file, "pkcs8", "-topk8", "-nocrypt", "-inform", "DER", "-outform", "DER"), key.public}
			})
			check(alg, "RFC 5958, "+form, func() pair {
				key := sec1()
				var inner ecPrivateKey
				_, err := asn1.Unmarshal(key.file, &inner)
				attribute := asn1.RawValue{FullBytes: []byte("\x30\x07\x06\x03\x55\x1d\x0f\x31\x00")} // Windows writes the key's usage
				outer := ecPKCS8{Version: 1, Attributes: []asn1.RawValue{attribute}, Public: inner.Public}
				outer.Algorithm.ID, outer.Algorithm.Curve = cli.IdECPublicKey, inner.Curve
				inner.Public = asn1.BitString{}
				var err2 error
				outer.Key, err2 = asn1.Marshal(inner)
				der, err3 := asn1.Marshal(outer)
				if err := errors.Join(err, err2, err3); err != nil {
					t.Fatal(err)
				}
				return pair{der, key.public}
			})
		}
	}
	for alg, id := range map[hsm.Algorithm]string{hsm.Ed25519: "\x70", hsm.ECDHX25519: "\x6e"} {
		for what, field := range map[string]string{"RFC 5958": "\x81\x21\x00", "ring": "\xa1\x23\x03\x21\x00"} {
			check(alg, what, func() pair {
				key, err := ecdh.X25519().GenerateKey(rand.Reader)
				if err != nil {
					t.Fatal(err)
				}
				public := key.PublicKey().Bytes()
				if alg == hsm.Ed25519 {
					public = ed25519.NewKeyFromSeed(key.Bytes())[ed25519.SeedSize:]
				}
				body := slices.Concat([]byte("\x02\x01\x01\x30\x05\x06\x03\x2b\x65"+id+"\x04\x22\x04\x20"), key.Bytes(), []byte(field), public)
				return pair{append([]byte{0x30, byte(len(body))}, body...), public}
			})
		}
	}
	check(hsm.Ed25519, "OpenSSH", func() pair {
		public, private, err := ed25519.GenerateKey(rand.Reader)
		if err != nil {
			t.Fatal(err)
		}
		block, err := ssh.MarshalPrivateKey(private, "")
		if err != nil {
			t.Fatal(err)
		}
		return pair{block.Bytes, public}
	})
}

// takes reads a key file as an import does.
func takes(alg hsm.Algorithm, file []byte) error {
	if !bytes.HasPrefix(file, []byte("openssh-key-v1")) {
		return soft.CheckImport(alg, asPKCS8(file))
	}
	plain, err := textfile.Unpack(pem.EncodeToMemory(&pem.Block{Type: "OPENSSH PRIVATE KEY", Bytes: file}), nil)
	if err != nil {
		return err
	}
	block, _ := pem.Decode(plain)
	return soft.CheckImport(alg, block.Bytes)
}

func openssl(t *testing.T, in []byte, args ...string) []byte {
	t.Helper()
	testgate.NeedProgram(t, "openssl")
	c := exec.Command("openssl", args...)
	c.Stdin = bytes.NewReader(in)
	out, err := c.Output()
	if err != nil {
		t.Fatalf("openssl %v: %v", args, err)
	}
	return out
}

// TestScalarWithoutLeadingZeros: some programs write the scalar as a number. One key in 256 is shorter then.
func TestScalarWithoutLeadingZeros(t *testing.T) {
	for _, c := range cli.Curves {
		for _, scalar := range [][]byte{{7}, append(make([]byte, c.Size), 7)} {
			der, err := asn1.Marshal(ecPrivateKey{Version: 1, Scalar: scalar, Curve: c.Id})
			if err != nil {
				t.Fatal(err)
			}
			if err := takes(c.Alg, der); err != nil {
				t.Errorf("%s, %d bytes: %v", c.Alg, len(scalar), err)
			}
		}
	}
}

// FuzzKeyFile: whatever a file has, it is read or refused, and PKCS#8 stays what it is.
func FuzzKeyFile(f *testing.F) {
	f.Add([]byte(sec1))
	f.Add([]byte("-----BEGIN OPENSSH PRIVATE KEY-----\nb3BlbnNzaC1rZXktdjEA\n-----END OPENSSH PRIVATE KEY-----\n"))
	f.Add([]byte("-----BEGIN PRIVATE KEY-----\n-----END PRIVATE KEY-----\n"))
	_, rest := pem.Decode([]byte(sec1))
	block, _ := pem.Decode(rest)
	f.Add(block.Bytes)
	f.Fuzz(func(t *testing.T, file []byte) {
		block, err := privateBlock(file)
		if err != nil || block == nil {
			asPKCS8(file)
			return
		}
		der, err := pkcs8Of(block)
		if err == nil && !bytes.Equal(asPKCS8(der), der) {
			t.Errorf("%x becomes %x", der, asPKCS8(der))
		}
	})
}

// FuzzPublicKeyFile: whatever a file has, it is read or refused, and what was read is read as the same key again.
func FuzzPublicKeyFile(f *testing.F) {
	f.Add([]byte("-----BEGIN PUBLIC KEY-----\nMCowBQYDK2VwAyEAGb9ECWmEzf6FQbrBZ9w7lshQhqowtrbLDFw4rXAxZuE=\n-----END PUBLIC KEY-----\n"))
	f.Add([]byte("-----BEGIN PUBLIC KEY-----\nMDkwEwYHKoZIzj0CAQYIKoZIzj0DAQcDIgACfZi7+A4hieF/CcPkoIfPsYDFCKSbPpvvXX22acwtfpw=\n-----END PUBLIC KEY-----\n"))
	f.Add([]byte("ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIOMqqnkVzrm0SdG6UOoqKLsabgH5C9okWi0dh2l9GKJl ada@example.com"))
	f.Add([]byte("-----BEGIN RSA PUBLIC KEY-----\n-----END RSA PUBLIC KEY-----\n"))
	f.Fuzz(func(t *testing.T, file []byte) {
		spki, err := cli.PublicKeyOf(file)
		if err != nil {
			return
		}
		if again, err := cli.PublicKeyOf([]byte(hsm.PublicKeyPEM(spki))); err != nil || !bytes.Equal(again, spki) {
			t.Errorf("%x becomes %x: %v", spki, again, err)
		}
	})
}
