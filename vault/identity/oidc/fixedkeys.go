package oidc

import (
	"bytes"
	"crypto/x509"
	"encoding/json"
	"encoding/pem"
	"errors"
	"fmt"
	"strings"

	"github.com/go-jose/go-jose/v4"

	"github.com/conclave-vault/conclave/internal/textfile"
)

var errPrivateKey = errors.New("the key set has a private or secret key; give only the provider's public keys")

// ReadKeySet turns a JSON Web Key Set, a single JSON Web Key, or PEM public keys and certificates into the key set that is stored.
// Keys for encryption are left out. Any other key that cannot verify tokens is an error.
func ReadKeySet(file []byte) ([]byte, error) {
	read := keysOfPEM
	if file = bytes.TrimSpace(textfile.Text(file)); bytes.HasPrefix(file, []byte("{")) {
		read = keysOfSet
	}
	keys, err := read(file)
	if err != nil {
		return nil, err
	}
	var set jose.JSONWebKeySet
	for i, key := range keys {
		switch {
		case key.Use == "enc":
		case !key.IsPublic():
			return nil, errPrivateKey
		case !key.Valid():
			return nil, fmt.Errorf("key %d of the key set is incomplete", i+1)
		default:
			set.Keys = append(set.Keys, jose.JSONWebKey{Key: key.Key, KeyID: key.KeyID})
		}
	}
	if len(set.Keys) == 0 {
		return nil, errors.New("the key set has no signing key; give a JSON Web Key Set, or public keys in PEM")
	}
	return json.Marshal(set)
}

// keysOfJSON returns the keys of a JSON Web Key Set, or the one key that a file is.
func keysOfJSON(file []byte) ([]json.RawMessage, error) {
	var set struct {
		Keys []json.RawMessage
		Type string `json:"kty"`
	}
	if err := json.Unmarshal(file, &set); err != nil {
		return nil, fmt.Errorf("the key set cannot be read: %w", textfile.JSONError(err))
	}
	if set.Type != "" {
		return []json.RawMessage{file}, nil
	}
	return set.Keys, nil
}

func keysOfSet(file []byte) ([]jose.JSONWebKey, error) {
	members, err := keysOfJSON(file)
	if err != nil {
		return nil, err
	}
	keys := make([]jose.JSONWebKey, len(members))
	for i, raw := range members {
		switch keys[i], err = readKey(raw); {
		case errors.Is(err, errForEncryption):
			keys[i].Use = "enc"
		case errors.Is(err, errNotPublic):
			return nil, errPrivateKey
		case err != nil:
			return nil, fmt.Errorf("key %d of the key set cannot be read: %w", i+1, err)
		}
	}
	return keys, nil
}

func keysOfPEM(file []byte) ([]jose.JSONWebKey, error) {
	blocks, err := textfile.PEM(file)
	if err != nil {
		return nil, fmt.Errorf("the key set cannot be read: %w", err)
	}
	keys := make([]jose.JSONWebKey, len(blocks))
	for i, block := range blocks {
		if strings.Contains(block.Type, "PRIVATE") {
			return nil, errPrivateKey
		}
		if keys[i], err = keyOfBlock(block); err != nil {
			return nil, fmt.Errorf("key %d of the key set cannot be read: %w", i+1, err)
		}
	}
	return keys, nil
}

func keyOfBlock(block *pem.Block) (key jose.JSONWebKey, err error) {
	switch block.Type {
	case "CERTIFICATE":
		var c *x509.Certificate
		if c, err = x509.ParseCertificate(block.Bytes); err == nil {
			key.Key = c.PublicKey
		}
	case "RSA PUBLIC KEY":
		key.Key, err = x509.ParsePKCS1PublicKey(block.Bytes)
	default:
		key.Key, err = x509.ParsePKIXPublicKey(block.Bytes)
	}
	if err == nil && !key.IsPublic() {
		err = errors.New("it is not an RSA, ECDSA or Ed25519 key")
	}
	return key, err
}
