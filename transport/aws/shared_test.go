package aws_test

import (
	"bytes"
	"crypto/tls"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/transport/aws"
	"github.com/conclave-vault/conclave/transport/client"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

// These tests use one key through every protocol. They are here because this package's fixture can sign AWS requests.

type pairs = map[string]string

var b64 = base64.StdEncoding.EncodeToString

// protocol encrypts, decrypts or rewraps with the key k, as the user shop.
type protocol func(operation string, in []byte, bound pairs) ([]byte, error)

func isVaults(ciphertext []byte) bool { return bytes.HasPrefix(ciphertext, []byte("vault:v")) }

// poster returns a function that posts JSON with shop's client certificate.
func (f fixture) poster() func(path string, request object) (object, error) {
	transport := f.http.Transport.(*http.Transport).Clone()
	transport.TLSClientConfig.Certificates = []tls.Certificate{f.cluster.Issue(fsm.RoleUser, "shop", time.Hour, 0)}
	f.Cleanup(transport.CloseIdleConnections)
	return func(path string, request object) (o object, _ error) {
		url, body := "https://"+f.cluster.Server("n1").Addr+path, bytes.NewReader(must(json.Marshal(request)))
		answer := must(transport.RoundTrip(must(http.NewRequestWithContext(f.Context(), http.MethodPost, url, body))))
		defer func() { _ = answer.Body.Close() }()
		text := must(io.ReadAll(answer.Body))
		if answer.StatusCode != http.StatusOK || bytes.Contains(text, []byte(`"error":`)) {
			return nil, fmt.Errorf("status %d: %s", answer.StatusCode, text)
		}
		err := json.Unmarshal(text, &o)
		return o, err
	}
}

// at returns a member that is an object, or the first object of a list.
func (o object) at(name string) object {
	member := o[name]
	if list, ok := member.([]any); ok {
		member = list[0]
	}
	inner, _ := member.(map[string]any)
	return inner
}

// overJSON writes a ciphertext as an application stores it: Vault's as it is, and any other in base64.
func overJSON(call func(operation string, request object, bound pairs) (object, error)) protocol {
	return func(operation string, in []byte, bound pairs) ([]byte, error) {
		request := object{"ciphertext": in}
		if operation == "encrypt" {
			request = object{"plaintext": in}
		} else if isVaults(in) {
			request["ciphertext"] = string(in)
		}
		o, err := call(operation, request, bound)
		switch text := []byte(o.text("ciphertext")); {
		case operation == "decrypt":
			return o.bytes("plaintext"), err
		case isVaults(text) || isVaults(in):
			return text, err
		}
		return o.bytes("ciphertext"), err
	}
}

func (f fixture) protocols() map[string]protocol {
	post := f.poster()
	parameters := func(bound pairs) object {
		if bound["tenant"] != "" {
			return object{"encryption_context": bound}
		}
		return object{"context": bound["context"], "associated_data": bound["associated_data"]}
	}
	return map[string]protocol{
		"REST": overJSON(func(operation string, request object, bound pairs) (object, error) {
			return post("/api/v1/keys/k:"+operation, request.with(object{"context": bound}))
		}),
		"REST batch": overJSON(func(operation string, request object, bound pairs) (object, error) {
			o, err := post("/api/v1/batch", object{"items": []object{{operation: request.with(object{"name": "k", "context": bound})}}})
			return o.at("items").at(operation), err
		}),
		"Vault": overJSON(func(operation string, request object, bound pairs) (object, error) {
			o, err := post("/v1/transit/"+operation+"/k", request.with(parameters(bound)))
			return o.at("data"), err
		}),
		"Vault batch": overJSON(func(operation string, request object, bound pairs) (object, error) {
			o, err := post("/v1/transit/"+operation+"/k", object{"batch_input": []object{request.with(parameters(bound))}})
			return o.at("data").at("batch_results"), err
		}),
		"KMS": func(operation string, in []byte, bound pairs) ([]byte, error) {
			target, result, request := "Encrypt", "CiphertextBlob", object{"KeyId": "alias/k", "EncryptionContext": bound, "Plaintext": in}
			switch operation {
			case "decrypt":
				target, result, request = "Decrypt", "Plaintext", request.with(object{"Plaintext": nil, "CiphertextBlob": in})
			case "rewrap":
				target, request = "ReEncrypt", object{"SourceKeyId": "alias/k", "DestinationKeyId": "alias/k", "CiphertextBlob": in,
					"SourceEncryptionContext": bound, "DestinationEncryptionContext": bound}
			}
			status, o := f.post(aws.ServiceKMS, "/", target, must(json.Marshal(request)))
			if status != http.StatusOK {
				return nil, errors.New(o.text("message"))
			}
			return o.bytes(result), nil
		},
	}
}

func TestProtocolsReadEachOthersCiphertexts(t *testing.T) {
	f := start(t)
	f.key("k", "aes-256-gcm", "user", "rewrap")
	all, version := f.protocols(), uint32(1)
	for _, bound := range []pairs{{}, {"context": "YQ=="}, {"associated_data": "Yg=="}, {"context": "YQ==", "associated_data": "Yg=="}} {
		for maker, encrypt := range all {
			made := must(encrypt("encrypt", []byte("hello"), bound))
			opens := func(when string, ciphertext []byte) {
				for reader, call := range all {
					if got, err := call("decrypt", ciphertext, bound); err != nil || string(got) != "hello" {
						t.Errorf("from %s to %s with %v, %s: %q, %v", maker, reader, bound, when, got, err)
					}
				}
			}
			opens("at once", made)
			f.rotate("k")
			version++
			f.kms("ListKeys", object{}, "") // the follower catches up
			opens("after a rotation", made)
			for mover, call := range all {
				moved := must(call("rewrap", made, bound))
				got := must(f.admin.Decrypt(t.Context(), &vaultpb.DecryptRequest{Name: "k", Ciphertext: moved, Context: bound}))
				if isVaults(moved) != isVaults(made) || got.GetVersion() != version {
					t.Errorf("%s rewraps %q of %s to %q, version %d", mover, made, maker, moved, got.GetVersion())
				}
				opens("rewrapped by "+mover, moved)
			}
		}
	}
}

func TestNoProtocolBypassesAGrantOnAContext(t *testing.T) {
	f := start(t)
	f.key("k", "aes-256-gcm", "encrypt")
	own, other, associated := pairs{"context": "YQ=="}, pairs{"context": "Yg=="}, pairs{"associated_data": "YQ=="}
	for _, name := range []string{"context", "associated_data"} {
		f.grant(&vaultpb.Grant{Who: "shop", Actions: []string{"decrypt", "rewrap"}, Path: "k",
			Context: []*vaultpb.Label{{Name: name, Value: "YQ=="}}})
	}
	all := f.protocols()
	seal := func(maker string, bound pairs) []byte { return must(all[maker]("encrypt", []byte("hello"), bound)) }
	forbidden := [][]byte{seal("Vault", nil), seal("Vault", other), seal("Vault", associated), seal("KMS", nil), seal("KMS", other)}
	for reader, call := range all {
		for _, operation := range []string{"decrypt", "rewrap"} {
			must(call(operation, seal("Vault", own), own))
			must(call(operation, seal("KMS", own), own))
			for i, ciphertext := range forbidden {
				for _, claimed := range []pairs{nil, own, other, associated} {
					if _, err := call(operation, ciphertext, claimed); err == nil {
						t.Errorf("%s: %s takes ciphertext %d with %v", reader, operation, i, claimed)
					}
				}
			}
		}
	}
}

func TestEveryProtocolReadsAnyPairsThatAGrantAllows(t *testing.T) {
	f := start(t)
	f.key("k", "aes-256-gcm", "encrypt")
	f.grant(&vaultpb.Grant{Who: "shop", Actions: []string{"decrypt", "rewrap"}, Path: "k",
		Context: []*vaultpb.Label{{Name: "tenant", Value: "7"}}})
	all, own, other := f.protocols(), pairs{"tenant": "7", "context": "Zürich 1", "empty": ""}, pairs{"tenant": "8"}
	seal := func(maker string, bound pairs) []byte { return must(all[maker]("encrypt", []byte("hello"), bound)) }
	allowed, forbidden := seal("KMS", own), [][]byte{seal("KMS", other), seal("KMS", nil), seal("Vault", nil)}
	forbidden = append(forbidden, forbidden[0][21:]) // without its header
	f.rotate("k")
	for reader, call := range all {
		for _, ciphertext := range [][]byte{allowed, must(call("rewrap", allowed, own))} {
			if got, err := call("decrypt", ciphertext, own); err != nil || string(got) != "hello" {
				t.Errorf("%s: %q, %v", reader, got, err)
			}
		}
		for i, ciphertext := range forbidden {
			for _, claimed := range []pairs{nil, own, other} {
				if _, err := call("decrypt", ciphertext, claimed); err == nil {
					t.Errorf("%s decrypts ciphertext %d with %v", reader, i, claimed)
				}
			}
		}
	}
	if _, err := all["Vault"]("encrypt", []byte("hello"), own); err == nil || !strings.Contains(err.Error(), "binds nothing") {
		t.Errorf("Vault's API encrypts with an encryption_context that it would ignore: %v", err)
	}
	_, err := f.poster()("/v1/transit/decrypt/k", object{"ciphertext": allowed, "encryption_context": own, "context": "YQ=="})
	if err == nil || !strings.Contains(err.Error(), "the whole context") {
		t.Errorf("with two contexts: %v", err)
	}
}

func TestARefusalNamesTheProtocolOfTheCiphertext(t *testing.T) {
	f := start(t)
	f.key("k", "aes-256-gcm", "user")
	all, tenant := f.protocols(), pairs{"tenant": "7"}
	seal := func(maker string, bound pairs) []byte { return must(all[maker]("encrypt", []byte("hello"), bound)) }
	native := seal("KMS", nil)
	for _, c := range []struct {
		reader     string
		ciphertext []byte
		bound      pairs
		says       string
	}{
		{"Vault", seal("KMS", tenant), nil, "Conclave's own API or AWS KMS's"},
		{"Vault", []byte("vault:v1:" + b64(native)), nil, "takes no prefix"},
		{"KMS", seal("Vault", nil), tenant, "Vault's API made the ciphertext with another key, or bound no context"},
		{"KMS", seal("Vault", pairs{"context": "YQ=="}), nil, "Vault's API made it with a context"},
		{"KMS", must(all["Vault"]("encrypt", make([]byte, 5000), nil)), nil, "Vault's API made this ciphertext, and it is longer"},
		{"REST", seal("Vault", pairs{"associated_data": "YQ=="}), nil, "associated_data=BASE64"},
		{"Vault", seal("KMS", pairs{"context": "a b"}), pairs{"context": "a b"}, "Conclave's own API or AWS KMS's"},
		{"KMS", []byte(b64(native)), nil, "decode it first"},
		{"KMS", []byte("conclave-file/1\n"), nil, "encrypted file"},
		{"REST", []byte("vault:v1:?"), nil, "begins like one of Vault's API"},
		{"REST", []byte(b64(native)), nil, "decode it first"},
		{"REST", []byte("conclave-file/1\n"), nil, "encrypted file"},
		// The header moves into the associated data, where no grant would see a context.
		{"REST", []byte("vault:v1:" + b64(native[21:])),
			pairs{"associated_data": b64([]byte("conclave/v1/ciphertext" + string(native[:21]) + "\x00\x00\x00\x00"))}, "must not begin with"},
	} {
		if _, err := all[c.reader]("decrypt", c.ciphertext, c.bound); err == nil || !strings.Contains(err.Error(), c.says) {
			t.Errorf("%s: got %v, want %q", c.reader, err, c.says)
		}
	}
	o := f.kms("Decrypt", object{"CiphertextBlob": seal("Vault", nil)}, "InvalidCiphertextException")
	if !strings.Contains(o.text("message"), "Vault's API made") {
		t.Errorf("without a key: %v", o)
	}
}

func TestTheSDKReadsVaultsCiphertextsOfEveryKindOfKey(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	for name, c := range map[string]struct {
		key   *vaultpb.CreateKeyRequest
		size  int
		bound pairs
	}{
		"largest":    {&vaultpb.CreateKeyRequest{Name: "k", Algorithm: "aes-128-gcm"}, 1 << 20, nil},
		"empty":      {&vaultpb.CreateKeyRequest{Name: "k", Algorithm: "aes-256-gcm"}, 0, nil},
		"RSA":        {&vaultpb.CreateKeyRequest{Name: "k", Algorithm: "rsa-2048-oaep"}, 32, nil},
		"convergent": {&vaultpb.CreateKeyRequest{Name: "k", Algorithm: "aes-256-gcm", Convergent: true}, 32, pairs{"context": "YQ=="}},
	} {
		t.Run(name, func(t *testing.T) {
			f := start(t)
			must(f.admin.CreateKey(t.Context(), c.key))
			f.grant(&vaultpb.Grant{Who: "shop", Actions: []string{"user"}, Path: "k"})
			vault, plaintext := f.protocols()["Vault"], bytes.Repeat([]byte("x"), c.size)
			native := must(f.admin.Crypto().Encrypt(t.Context(), "k", plaintext, c.bound))
			if !bytes.Equal(must(vault("decrypt", native, c.bound)), plaintext) {
				t.Error("Vault's API returns another plaintext")
			}
			file := "\ufeff" + string(must(vault("encrypt", plaintext, c.bound))) + "\r\n"
			if c.key.GetConvergent() {
				_, err := f.protocols()["KMS"]("decrypt", []byte(file), c.bound)
				if err == nil || !strings.Contains(err.Error(), "Vault's API made this ciphertext: key k is convergent") {
					t.Errorf("AWS KMS's API answers %v", err)
				}
			}
			f.rotate("k")
			var got bytes.Buffer
			must(f.admin.DecryptFile(t.Context(), &got, strings.NewReader(file), client.FileKey{Name: "k", Context: c.bound}))
			if !bytes.Equal(got.Bytes(), plaintext) {
				t.Error("the SDK returns another plaintext")
			}
		})
	}
}

func TestForgottenBase64IsRefused(t *testing.T) {
	f := start(t)
	f.key("k", "aes-256-gcm", "user")
	f.key("mac", "hmac-sha256", "user")
	f.key("ed", "ed25519", "user")
	post := f.poster()
	for value, refused := range map[string]bool{
		"123456789012345": true, "000-12-3457": true, "aGl=": true, "YR==\n": true, strings.Repeat("A", 400) + "aGl=": true,
		"aGk=": false, "aGk": false, "-_8": false, "YQ==": false, "": false,
	} {
		requests := map[string]object{
			"/api/v1/keys/k:encrypt": {"plaintext": value, "context": pairs{"plaintext": "abc", "data": "ab"}},
			"/api/v1/keys/mac:mac":   {"data": value},
			"/api/v1/keys/ed:sign":   {"data": value},
			"/api/v1/batch":          {"items": []object{{"encrypt": object{"name": "k", "plaintext": value}}}},
		}
		if strings.Contains(value, "=") { // the other protocols have always required padding
			requests["/v1/transit/encrypt/k"] = object{"plaintext": value}
			requests["/v1/transit/sign/ed"] = object{"input": value}
			requests["/v1/transit/hmac/mac"] = object{"batch_input": []object{{"input": value}}}
			fails := map[bool]string{true: "ValidationException"}[refused]
			f.kms("Encrypt", object{"KeyId": "alias/k", "Plaintext": value}, fails)
			f.kms("GenerateMac", object{"KeyId": "alias/mac", "Message": value, "MacAlgorithm": "HMAC_SHA_256"}, fails)
		}
		for path, request := range requests {
			_, err := post(path, request)
			if (err != nil) != refused || refused && (!strings.Contains(err.Error(), "trailing bits") || strings.Contains(err.Error(), value)) {
				t.Errorf("%s with %q: %v", path, value, err)
			}
		}
	}
	// Stored ciphertexts may be bound to such a spelling.
	must(post("/api/v1/keys/k:encrypt", object{"plaintext": "", "bare": object{"associated_data": "123"}}))
	must(post("/v1/transit/encrypt/k", object{"plaintext": "", "context": "aGl="}))
}
