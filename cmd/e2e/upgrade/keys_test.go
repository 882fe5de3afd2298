package upgrade_test

import (
	"bytes"
	"context"
	"crypto/ecdh"
	"crypto/rand"
	"crypto/rsa"
	"crypto/sha256"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"strings"

	"github.com/conclave-vault/conclave/transport/client"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

// algorithms are those of every release, with RSA in one size. The larger sizes take seconds to generate, and
// TestWhatAReleaseStoredOpens in cmd/conclave uses them.
var algorithms = strings.Fields(`aes-128-gcm aes-256-gcm hmac-sha256 hmac-sha384 hmac-sha512
	ecdsa-p256 ecdsa-p384 ecdsa-p521 ecdsa-secp256k1 ed25519 rsa-2048 rsa-2048-oaep
	ecdh-p256 ecdh-x25519 ml-dsa-44 ml-dsa-65 ml-dsa-87 ml-kem-768`)

// softHSMAlgorithms are those that the release can use on SoftHSM 2.6. A later SoftHSM may add some.
var softHSMAlgorithms = strings.Fields(`aes-128-gcm aes-256-gcm hmac-sha256 hmac-sha384 hmac-sha512
	ecdsa-p256 ecdsa-p384 ecdsa-p521 ecdsa-secp256k1 rsa-2048 ecdh-p256`)

var message = []byte("written before the upgrade")

// proof checks that a node still has the key material that produced an earlier result.
type proof func(context.Context, *client.Client) error

// use uses the primary version of a key, and returns the proof for that result.
func use(ctx context.Context, api *client.Client, name, algorithm string) (proof, error) {
	switch family, _, _ := strings.Cut(algorithm, "-"); {
	case family == "aes":
		return encrypted(ctx, api, name)
	case family == "hmac":
		return authenticated(ctx, api, name)
	case family == "ecdh":
		return agreed(ctx, api, name, algorithm)
	case strings.HasSuffix(algorithm, "-oaep"):
		return encryptedOutside(ctx, api, name)
	case strings.HasPrefix(algorithm, "ml-kem"):
		return encapsulated(ctx, api, name)
	}
	return signed(ctx, api, name)
}

func same(got, want []byte, err error) error {
	if err == nil && (len(want) == 0 || !bytes.Equal(got, want)) {
		return fmt.Errorf("got %x, want %x", got, want)
	}
	return err
}

func valid(reply *vaultpb.VerifyReply, err error) error {
	if err == nil && !reply.GetValid() {
		return errors.New("it does not verify")
	}
	return err
}

func decrypts(req *vaultpb.DecryptRequest) proof {
	return func(ctx context.Context, api *client.Client) error {
		reply, err := api.Decrypt(ctx, req)
		return same(reply.GetPlaintext(), message, err)
	}
}

func encrypted(ctx context.Context, api *client.Client, name string) (proof, error) {
	bound := map[string]string{"tenant": "a"}
	reply, err := api.Encrypt(ctx, &vaultpb.EncryptRequest{Name: name, Plaintext: message, Context: bound})
	return decrypts(&vaultpb.DecryptRequest{Name: name, Ciphertext: reply.GetCiphertext(), Context: bound}), err
}

func encryptedOutside(ctx context.Context, api *client.Client, name string) (proof, error) {
	reply, err := api.GetPublicKey(ctx, &vaultpb.GetPublicKeyRequest{Name: name})
	if err != nil {
		return nil, err
	}
	block, _ := pem.Decode([]byte(reply.GetPem()))
	if block == nil {
		return nil, fmt.Errorf("the public key is %q", reply.GetPem())
	}
	public, err := x509.ParsePKIXPublicKey(block.Bytes)
	if err != nil {
		return nil, err
	}
	ciphertext, err := rsa.EncryptOAEP(sha256.New(), rand.Reader, public.(*rsa.PublicKey), message, nil)
	return decrypts(&vaultpb.DecryptRequest{Name: name, Ciphertext: ciphertext}), err
}

func authenticated(ctx context.Context, api *client.Client, name string) (proof, error) {
	reply, err := api.Mac(ctx, &vaultpb.MacRequest{Name: name, Data: message})
	return func(ctx context.Context, api *client.Client) error {
		return valid(api.VerifyMac(ctx, &vaultpb.VerifyMacRequest{Name: name, Data: message, Mac: reply.GetMac()}))
	}, err
}

// signed has the version sign again too, because verifying does not touch the private key.
func signed(ctx context.Context, api *client.Client, name string) (proof, error) {
	first, err := api.Sign(ctx, &vaultpb.SignRequest{Name: name, Data: message})
	return func(ctx context.Context, api *client.Client) error {
		again, err := api.Sign(ctx, &vaultpb.SignRequest{Name: name, Data: message, Version: first.GetVersion()})
		for _, signature := range [][]byte{first.GetSignature(), again.GetSignature()} {
			req := &vaultpb.VerifyRequest{Name: name, Data: message, Signature: signature, Version: first.GetVersion()}
			err = errors.Join(err, valid(api.Verify(ctx, req)))
		}
		return err
	}, err
}

func agreed(ctx context.Context, api *client.Client, name, algorithm string) (proof, error) {
	own, err := map[string]ecdh.Curve{"ecdh-p256": ecdh.P256(), "ecdh-x25519": ecdh.X25519()}[algorithm].GenerateKey(rand.Reader)
	if err != nil {
		return nil, err
	}
	peer, err := x509.MarshalPKIXPublicKey(own.PublicKey())
	if err != nil {
		return nil, err
	}
	first, err := api.Agree(ctx, &vaultpb.AgreeRequest{Name: name, Peer: peer})
	return func(ctx context.Context, api *client.Client) error {
		again, err := api.Agree(ctx, &vaultpb.AgreeRequest{Name: name, Peer: peer, Version: first.GetVersion()})
		return same(again.GetSecret(), first.GetSecret(), err)
	}, err
}

func encapsulated(ctx context.Context, api *client.Client, name string) (proof, error) {
	made, err := api.Encapsulate(ctx, &vaultpb.EncapsulateRequest{Name: name})
	return func(ctx context.Context, api *client.Client) error {
		opened, err := api.Decapsulate(ctx, &vaultpb.DecapsulateRequest{Name: name, Ciphertext: made.GetCiphertext(), Version: made.GetVersion()})
		return same(opened.GetSharedKey(), made.GetSharedKey(), err)
	}, err
}
