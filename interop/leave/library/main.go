// Command library serves a few routes of the transit engine from Vault's key library, or with the build tag openbao from OpenBao's.
// It is a program because the two libraries register the same protobuf names, and so cannot be in one test.
//
// Usage: library ADDRESS. Every mount exists, and is empty at first.
package main

import (
	"context"
	"crypto/hmac"
	"crypto/rand"
	"crypto/sha256"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"log"
	"net/http"
	"os"
	"strings"
	"sync"
)

type request struct {
	Backup, Plaintext, Ciphertext, Signature string
	Input, Context                           []byte
	AssociatedData                           associatedData `json:"associated_data"`
	KeyVersion                               int            `json:"key_version"`
	MinDecryptionVersion                     int            `json:"min_decryption_version"`
}

type associatedData []byte

func (a associatedData) GetAssociatedData() ([]byte, error) { return a, nil }

type answer map[string]any // any: a JSON object

func main() {
	var mu sync.Mutex
	mounts := map[string]*storage{}
	log.Fatal(http.ListenAndServe(os.Args[1], http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		mu.Lock()
		defer mu.Unlock()
		mount, route, _ := strings.Cut(strings.TrimPrefix(r.URL.Path, "/v1/"), "/")
		if mounts[mount] == nil {
			mounts[mount] = new(storage)
		}
		var in request
		_ = json.NewDecoder(r.Body).Decode(&in) // a read has no body
		data, err := serve(r.Context(), mounts[mount], route, in)
		if err != nil {
			http.Error(w, err.Error(), http.StatusBadRequest)
			return
		}
		_ = json.NewEncoder(w).Encode(answer{"data": data}) // the client reports a broken answer
	})))
}

func serve(ctx context.Context, s *storage, route string, in request) (answer, error) {
	if route == "restore" {
		return nil, restore(ctx, s, in.Backup)
	}
	operation, rest, _ := strings.Cut(route, "/")
	name, step, _ := strings.Cut(rest, "/")
	p, err := load(ctx, s, name)
	if err != nil || p == nil {
		return nil, errors.Join(errors.New("no such key"), err)
	}
	message := in.Input
	if p.Type.HashSignatureInput() {
		message = new(sha256.Sum256(in.Input))[:]
	}
	switch operation + step {
	case "encrypt":
		text, err := p.EncryptWithFactory(in.KeyVersion, in.Context, nil, in.Plaintext, in.AssociatedData)
		return answer{"ciphertext": text}, err
	case "decrypt":
		text, err := p.DecryptWithFactory(in.Context, nil, in.Ciphertext, in.AssociatedData)
		return answer{"plaintext": text}, err
	case "sign":
		signed, err := p.Sign(in.KeyVersion, nil, message, hashSHA256, "", marshalASN1)
		if err != nil {
			return nil, err
		}
		return answer{"signature": signed.Signature}, nil
	case "verify":
		valid, err := p.VerifySignature(nil, message, hashSHA256, "", marshalASN1, in.Signature)
		return answer{"valid": valid}, err
	case "hmac":
		key, err := p.HMACKey(in.KeyVersion)
		if key == nil {
			return nil, errors.Join(errors.New("no HMAC key"), err)
		}
		mac := hmac.New(sha256.New, key)
		mac.Write(in.Input)
		return answer{"hmac": fmt.Sprintf("vault:v%d:%s", in.KeyVersion, base64.StdEncoding.EncodeToString(mac.Sum(nil)))}, nil
	case "keysrotate":
		return nil, p.Rotate(ctx, s, rand.Reader)
	case "keysconfig":
		p.MinDecryptionVersion = in.MinDecryptionVersion
		return nil, p.Persist(ctx, s)
	}
	return answer{
		"type": p.Type.String(), "derived": p.Derived, "exportable": p.Exportable, "auto_rotate_period": p.AutoRotatePeriod.Seconds(),
		"latest_version": p.LatestVersion, "min_available_version": p.MinAvailableVersion,
		"min_decryption_version": p.MinDecryptionVersion, "min_encryption_version": p.MinEncryptionVersion,
	}, nil
}
