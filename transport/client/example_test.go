package client_test

import (
	"context"
	"crypto"
	"crypto/ed25519"
	"crypto/rand"
	"crypto/rsa"
	"crypto/sha256"
	"crypto/x509"
	"crypto/x509/pkix"
	"errors"
	"fmt"
	"log"

	"github.com/conclave-vault/conclave/transport/client"
	"github.com/conclave-vault/conclave/transport/kind"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

func sign(ctx context.Context, message []byte) ([]byte, error) {
	c, err := client.FromEnv() // a long-running program keeps one client
	if err != nil {
		return nil, err
	}
	defer c.Close()
	return c.Crypto().Sign(ctx, "payments/eu", message)
}

// A program signs with a key that it may use. It goes on when a node is lost.
func Example() {
	signature, err := sign(context.Background(), []byte("hello"))
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println(len(signature), "bytes")
	// Output: 64 bytes
}

// What went wrong is told apart by its kind, whatever the text says.
func Example_errors() {
	c, err := client.FromEnv()
	if err != nil {
		log.Fatal(err)
	}
	defer c.Close()
	_, err = c.Crypto().Sign(context.Background(), "payments/mars", []byte("hello"))
	switch {
	case errors.Is(err, kind.NotFound):
		fmt.Println("there is no such key")
	case errors.Is(err, kind.Sealed):
		fmt.Println("custodians have to unseal the cluster")
	default:
		fmt.Println(err)
	}
	// Output: there is no such key
}

// A certificate request for a key that never leaves the cluster. A tls.Certificate, an SSH key and a JWT are signed in the same way.
func ExampleClient_Signer() {
	c, err := client.FromEnv()
	if err != nil {
		log.Fatal(err)
	}
	defer c.Close()
	signer, err := c.Signer(context.Background(), "payments/eu")
	if err != nil {
		log.Fatal(err)
	}
	der, err := x509.CreateCertificateRequest(rand.Reader, &x509.CertificateRequest{Subject: pkix.Name{CommonName: "shop"}}, signer)
	if err != nil {
		log.Fatal(err)
	}
	request, err := x509.ParseCertificateRequest(der)
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println(request.CheckSignature(), len(request.PublicKey.(ed25519.PublicKey)))
	// Output: <nil> 32
}

// Anybody encrypts with the public half, and only the cluster decrypts.
func ExampleClient_Decrypter() {
	c, err := client.FromEnv()
	if err != nil {
		log.Fatal(err)
	}
	defer c.Close()
	decrypter, err := c.Decrypter(context.Background(), "inbox")
	if err != nil {
		log.Fatal(err)
	}
	ciphertext, err := rsa.EncryptOAEP(sha256.New(), rand.Reader, decrypter.Public().(*rsa.PublicKey), []byte("for your eyes only"), nil)
	if err != nil {
		log.Fatal(err)
	}
	plaintext, err := decrypter.Decrypt(nil, ciphertext, &rsa.OAEPOptions{Hash: crypto.SHA256})
	if err != nil {
		log.Fatal(err)
	}
	fmt.Printf("%s\n", plaintext)
	// Output: for your eyes only
}

// All keys of a team, page by page.
func ExamplePages() {
	c, err := client.FromEnv()
	if err != nil {
		log.Fatal(err)
	}
	defer c.Close()
	query := &vaultpb.ListKeysRequest{Prefix: "payments/"}
	for page, err := range client.Pages(context.Background(), c.ListKeys, query, func(q *vaultpb.ListKeysRequest, token string) { q.PageToken = token }) {
		if err != nil {
			log.Fatal(err)
		}
		for _, key := range page.GetItems() {
			fmt.Println(key.GetName())
		}
	}
	// Output: payments/eu
}
