package main

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/x509"
	"encoding/base64"
	"encoding/json"
	"encoding/pem"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
)

const indexName = "keys.json"

// writeEntries has writeKeys fill an empty directory, and then writes the index. A directory without the index is incomplete.
func writeEntries(dir string, entries []*extractedVersion, writeKeys func(string, []*extractedVersion) error) error {
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return err
	}
	if present, err := os.ReadDir(dir); err != nil {
		return err
	} else if len(present) > 0 {
		return fmt.Errorf("%s is not empty, and no file is ever overwritten; name a new directory", dir)
	}
	if err := writeKeys(dir, entries); err != nil {
		return err
	}
	index, err := json.MarshalIndent(entries, "", "  ")
	if err != nil {
		return err
	}
	return createFile(filepath.Join(dir, indexName), append(index, '\n'))
}

// writeStandardFiles writes a file for each version that has material.
func writeStandardFiles(dir string, entries []*extractedVersion) error {
	uses := map[string]int{}
	for _, entry := range entries {
		if entry.material == nil {
			continue
		}
		if err := entry.write(dir, freeStem(entry, uses)); err != nil {
			return fmt.Errorf("writing key %q: %w", entry.Name, err)
		}
	}
	return nil
}

// maxStem leaves room for a version and an extension within the 255 bytes of a file's name.
const maxStem = 200

// freeStem returns a file name without its extension. The name has no slash, so no key's name leads out of the directory.
// It also differs from the earlier names on a file system that ignores case: uses counts each stem, and because a key's name keeps
// no dot, a stem with a count is never another key's.
func freeStem(v *extractedVersion, uses map[string]int) string {
	name := strings.Map(func(r rune) rune {
		if r >= 'a' && r <= 'z' || r >= 'A' && r <= 'Z' || r >= '0' && r <= '9' || r == '-' {
			return r
		}
		return '_'
	}, v.Name)
	name = name[:min(len(name), maxStem)]
	stem := fmt.Sprintf("%s.v%d", name, v.Version)
	folded := strings.ToLower(stem)
	if uses[folded]++; uses[folded] > 1 {
		return fmt.Sprintf("%s.%d.v%d", name, uses[folded], v.Version)
	}
	return stem
}

func (v *extractedVersion) write(dir, stem string) error {
	content := v.material
	switch {
	case v.key.PublicOnly:
		v.File, content = stem+".pub", pem.EncodeToMemory(&pem.Block{Type: "PUBLIC KEY", Bytes: v.material})
	case v.key.IsSymmetric():
		v.File = stem + ".key"
	default:
		v.File, content = stem+".pem", pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: v.material})
	}
	if err := createFile(filepath.Join(dir, v.File), content); err != nil || v.key.Tang == nil {
		return err
	}
	jwk, err := tangJWK(v.material, v.Kind == "tang-signer")
	if err != nil {
		return err
	}
	v.JWK = stem + ".jwk"
	return createFile(filepath.Join(dir, v.JWK), jwk)
}

type tangKeyFile struct {
	Algorithm  string   `json:"alg"`
	Operations []string `json:"key_ops"`
	Type       string   `json:"kty"`
	Curve      string   `json:"crv"`
	X          string   `json:"x"`
	Y          string   `json:"y"`
	D          string   `json:"d"`
}

// tangJWK returns a private key in the form that Tang's own server reads.
func tangJWK(pkcs8 []byte, signs bool) ([]byte, error) {
	parsed, err := x509.ParsePKCS8PrivateKey(pkcs8)
	key, isEC := parsed.(*ecdsa.PrivateKey)
	if err != nil || !isEC || key.Curve != elliptic.P256() {
		return nil, errors.New("a Tang key must be on P-256")
	}
	scalar, errScalar := key.Bytes()
	point, errPoint := key.PublicKey.Bytes()
	if err := errors.Join(errScalar, errPoint); err != nil {
		return nil, err
	}
	text := base64.RawURLEncoding.EncodeToString
	jwk := tangKeyFile{"ECMR", []string{"deriveKey"}, "EC", "P-256", text(point[1:33]), text(point[33:]), text(scalar)}
	if signs {
		jwk.Algorithm, jwk.Operations = "ES256", []string{"sign", "verify"}
	}
	return json.Marshal(jwk)
}

// createFile never replaces a file or follows a link. It removes a partial file, which could be taken for a shorter key.
func createFile(path string, content []byte) error {
	file, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return err
	}
	_, err = file.Write(content)
	if err = errors.Join(err, file.Sync(), file.Close()); err != nil {
		return errors.Join(err, os.Remove(path))
	}
	return nil
}
