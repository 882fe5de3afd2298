package client

import (
	"context"
	"crypto"
	"crypto/ecdsa"
	"crypto/ed25519"
	"crypto/rsa"
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/conclave-vault/conclave/transport/kind"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

// Signer returns the private half of a key of the cluster, for whoever takes a crypto.Signer: x509.CreateCertificate, a tls.Certificate, ssh.NewSignerFromSigner,
// cryptosigner.Opaque of go-jose. Each signature is made by a node, and needs ctx to last.
// For golang-jwt, use [Client.JWTSigner].
//
// It stays with the version that is primary now, because others rely on its public key. For a key that rotates,
// use [Client.FollowSigner].
//
// An ECDSA key signs digests of the hash that fits its curve (P-256 SHA-256, P-384 SHA-384) and returns ASN.1 DER. So a tls.Certificate for P-384 and TLS 1.2 needs
// SupportedSignatureAlgorithms. An RSA key signs digests of SHA-256, SHA-384 and SHA-512, by PKCS #1 v1.5 or with rsa.PSSOptions; an Ed25519 key messages. The standard
// library does not know the keys of other algorithms: use Sign.
func (c *Client) Signer(ctx context.Context, key string) (crypto.Signer, error) {
	h, err := c.half(ctx, key, false)
	if err != nil {
		return nil, err
	}
	return signer{h}, nil
}

// Decrypter returns the private half of an RSA-OAEP key of the cluster, for whoever takes a crypto.Decrypter. Hash and MGF1 are SHA-256, and there is no label.
// It opens only what was encrypted with the version that is primary now.
func (c *Client) Decrypter(ctx context.Context, key string) (crypto.Decrypter, error) {
	h, err := c.half(ctx, key, true)
	if err != nil {
		return nil, err
	}
	return decrypter{h}, nil
}

// half is the private half of one version of a key.
type half struct {
	client  *Client
	ctx     context.Context // of all its uses: the interfaces have none
	key     string
	version uint32
	public  crypto.PublicKey
}

// Two types, because package tls takes a key that also decrypts for one of RSA.
type (
	signer    struct{ *half }
	decrypter struct{ *half }
)

func (c *Client) half(ctx context.Context, key string, decrypts bool) (*half, error) {
	reply, err := c.GetPublicKey(ctx, &vaultpb.GetPublicKeyRequest{Name: key})
	if err != nil {
		return nil, err
	}
	block, _ := pem.Decode([]byte(reply.GetPem()))
	if block == nil {
		return nil, kind.New(kind.Internal, fmt.Sprintf("the public key of %s is not in PEM format", key), nil)
	}
	public, err := x509.ParsePKIXPublicKey(block.Bytes)
	if err != nil || strings.HasSuffix(reply.GetAlgorithm(), "-oaep") != decrypts || !slices.Contains([]string{"ecdsa", "ed25519", "rsa"}, family(reply.GetAlgorithm())) {
		return nil, kind.New(kind.Unsupported, fmt.Sprintf("key %s is for %s, which this interface of the standard library does not know", key, reply.GetAlgorithm()), nil)
	}
	return &half{client: c, ctx: ctx, key: key, version: reply.GetVersion(), public: public}, nil
}

func family(algorithm string) string {
	name, _, _ := strings.Cut(algorithm, "-")
	return name
}

// Public implements crypto.Signer and crypto.Decrypter.
func (h *half) Public() crypto.PublicKey { return h.public }

// Sign implements crypto.Signer. The node's HSM has random numbers of its own.
func (s signer) Sign(_ io.Reader, digest []byte, opts crypto.SignerOpts) ([]byte, error) {
	if opts == nil { // ecdsa.PrivateKey takes that
		opts = crypto.Hash(0)
		if key, is := s.public.(*ecdsa.PublicKey); is {
			opts = map[int]crypto.Hash{256: crypto.SHA256, 384: crypto.SHA384, 521: crypto.SHA512}[key.Params().BitSize]
		}
	}
	scheme, err := schemeOf(s.public, opts)
	if err != nil {
		return nil, err
	}
	reply, err := s.client.Sign(s.ctx, &vaultpb.SignRequest{Name: s.key, Version: s.version, Data: digest, Scheme: scheme, Prehashed: opts.HashFunc() != 0})
	return reply.GetSignature(), err
}

// schemeOf is what the API calls the way in which the options have a key sign.
func schemeOf(public crypto.PublicKey, opts crypto.SignerOpts) (string, error) {
	hash := opts.HashFunc()
	name := map[crypto.Hash]string{crypto.SHA256: "sha256", crypto.SHA384: "sha384", crypto.SHA512: "sha512"}[hash]
	pss, isPSS := opts.(*rsa.PSSOptions)
	switch public.(type) {
	case ed25519.PublicKey:
		if options, has := opts.(*ed25519.Options); hash == 0 && (!has || options.Context == "") {
			return "ed25519", nil
		}
	case *ecdsa.PublicKey:
		if name != "" {
			return "ecdsa-" + name, nil
		}
	case *rsa.PublicKey:
		switch {
		case name == "":
		case !isPSS:
			return "rsa-pkcs1-" + name, nil
		case pss.SaltLength == rsa.PSSSaltLengthEqualsHash, pss.SaltLength == rsa.PSSSaltLengthAuto, pss.SaltLength == hash.Size():
			return "rsa-pss-" + name, nil
		}
	}
	return "", kind.New(kind.Unsupported, fmt.Sprintf("keys like %T do not sign with %+v; take SHA-256, SHA-384 or SHA-512 (for Ed25519 the message itself), and in RSA-PSS a salt as long as the hash", public, opts), nil)
}

// Decrypt implements crypto.Decrypter.
func (d decrypter) Decrypt(_ io.Reader, ciphertext []byte, opts crypto.DecrypterOpts) ([]byte, error) {
	if oaep, given := opts.(*rsa.OAEPOptions); !given || oaep.Hash != crypto.SHA256 || oaep.MGFHash != 0 && oaep.MGFHash != crypto.SHA256 || len(oaep.Label) != 0 {
		return nil, kind.New(kind.Unsupported, "keys of the cluster decrypt with rsa.OAEPOptions{Hash: crypto.SHA256} alone, without a label", nil)
	}
	reply, err := d.client.Decrypt(d.ctx, &vaultpb.DecryptRequest{Name: d.key, Version: d.version, Ciphertext: ciphertext})
	return reply.GetPlaintext(), err
}
