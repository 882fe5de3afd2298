package e2e_test

import (
	"bytes"
	"crypto/ecdh"
	"crypto/rand"
	"crypto/sha256"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/asn1"
	"encoding/pem"
	"fmt"
	"slices"

	"github.com/decred/dcrd/dcrec/secp256k1/v4"
	"github.com/decred/dcrd/dcrec/secp256k1/v4/ecdsa"

	"github.com/conclave-vault/conclave/transport/client"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

// The public keys of this file are used outside the cluster, which therefore cannot see who depends on them.
const (
	pinnedKey    = "shop/releases"
	misplacedKey = "shop/address" // pinned too, but created in a class that rotates it
)

// publicPoint returns the encoded point of a key's primary version.
func (d *decade) publicPoint(c *client.Client, key string) (point []byte, version uint32, _ error) {
	reply, err := c.GetPublicKey(d.t.Context(), &vaultpb.GetPublicKeyRequest{Name: key})
	if err != nil {
		return nil, 0, err
	}
	var info struct {
		Algorithm pkix.AlgorithmIdentifier
		Point     asn1.BitString
	}
	block, _ := pem.Decode([]byte(reply.GetPem()))
	_, err = asn1.Unmarshal(block.Bytes, &info)
	return info.Point.Bytes, reply.GetVersion(), err
}

// agree derives a secret from the public key, as a sender does. The recipient needs the same version to derive it again.
func (d *decade) agree(c *client.Client, key string) (*storedValue, error) {
	point, version, err := d.publicPoint(c, key)
	if err != nil {
		return nil, err
	}
	recipient, err := ecdh.P256().NewPublicKey(point)
	if err != nil {
		return nil, err
	}
	ephemeral, err := ecdh.P256().GenerateKey(rand.Reader)
	if err != nil {
		return nil, err
	}
	secret, err := ephemeral.ECDH(recipient)
	if err != nil {
		return nil, err
	}
	peer, err := x509.MarshalPKIXPublicKey(ephemeral.PublicKey())
	return &storedValue{version: version, intact: func(c *client.Client) (bool, error) {
		d.tally.count("stored values read with ECDH", 1)
		agreed, err := c.Agree(d.t.Context(), &vaultpb.AgreeRequest{Name: key, Peer: peer, Version: version})
		return bytes.Equal(agreed.GetSecret(), secret), err
	}}, err
}

// addPinned has a verifier check every signature with the public key of the first day.
func (d *decade) addPinned(name string) {
	var pinned *secp256k1.PublicKey
	d.follow(name, 0).firstEndsAs = "active"
	d.inTurn(name, "shop", func(c *client.Client) error {
		if pinned == nil {
			point, _, err := d.publicPoint(c, name)
			if err != nil {
				return err
			}
			if pinned, err = secp256k1.ParsePubKey(point); err != nil {
				return err
			}
		}
		data := fmt.Append(nil, name, " ", d.round)
		signed, err := c.Sign(d.t.Context(), &vaultpb.SignRequest{Name: name, Data: data})
		if err != nil {
			return err
		}
		digest := sha256.Sum256(data)
		signature, err := ecdsa.ParseDERSignature(signed.GetSignature())
		if err != nil || !signature.Verify(digest[:], pinned) {
			return fmt.Errorf("%w: version %d, by the pinned key", validRejected, signed.GetVersion())
		}
		d.tally.count("signatures verified with a pinned key", 1)
		return nil
	})
}

// keepKeyPair follows "Keys that others have pinned". Without the alert, the key is rotated and its verifier fails.
func (d *decade) keepKeyPair(a shownAlert) {
	if !slices.ContainsFunc(d.lists(pinning, a.Next), func(key listedItem) bool { return key.Name == misplacedKey }) {
		return // the alert then lasts, and counts as a harm
	}
	d.types(pinning, "key set-class "+misplacedKey+" pinned --reason pinned")
}
