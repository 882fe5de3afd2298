package main

import (
	"context"
	"crypto/sha256"
	"encoding/base64"
	"errors"
	"fmt"
	"strings"

	"github.com/smallstep/certificates/acme"
	"github.com/smallstep/nosql"

	"github.com/conclave-vault/conclave/internal/textfile"
)

const (
	// minBindingKey is the size in bytes that HS256 requires (RFC 7518 §3.2).
	minBindingKey   = 32
	maxBindingsFile = 16 << 20
)

// bindingsTable has, for each bound account, the reference of the key that it registered with.
var bindingsTable = []byte("conclave_account_bindings")

// bindingKeys are the MAC keys for external account binding (RFC 8555 §7.3.4), by their IDs. Nil means that accounts need no binding.
// A key can bind any number of accounts, so that a host can register again after it is reinstalled or the server's file is lost.
type bindingKeys map[string][]byte

func readBindingKeys(path string) (bindingKeys, error) {
	file, err := textfile.Read(path, maxBindingsFile)
	if err != nil {
		return nil, err
	}
	return parseBindingKeys(file)
}

// firstFields returns at most n words of a line, so that a line of millions of words takes no memory for each.
func firstFields(line string, n int) (fields []string) {
	for field := range strings.FieldsSeq(line) {
		fields = append(fields, field)
		if len(fields) == n {
			break
		}
	}
	return fields
}

// parseBindingKeys reads lines of the form "ID KEY". Its errors quote nothing, because a key may be in the wrong column.
func parseBindingKeys(file []byte) (bindingKeys, error) {
	keys := bindingKeys{}
	number := 0
	for line := range strings.Lines(string(textfile.Text(file))) {
		number++
		line, _, _ = strings.Cut(line, "#")
		fields := firstFields(line, 3)
		if len(fields) == 0 {
			continue
		}
		if len(fields) != 2 {
			return nil, fmt.Errorf("line %d: write an ID, a space and a key", number)
		}
		key, err := base64.RawURLEncoding.DecodeString(strings.TrimRight(fields[1], "="))
		switch {
		case err != nil:
			return nil, fmt.Errorf("line %d: the key is not in base64url, which has - and _ instead of + and /", number)
		case len(key) < minBindingKey:
			return nil, fmt.Errorf("line %d: the key has %d bytes, and needs at least %d", number, len(key), minBindingKey)
		case keys[fields[0]] != nil:
			return nil, fmt.Errorf("line %d: an earlier line has the same ID", number)
		}
		keys[fields[0]] = key
	}
	if len(keys) == 0 {
		return nil, errors.New("the file has no key, so no client could register")
	}
	return keys, nil
}

// reference names a key without revealing it. It changes if the key is replaced under the same ID.
func (k bindingKeys) reference(id string) string {
	return fmt.Sprintf("%s %x", id, sha256.Sum256(k[id]))
}

// GetExternalAccountKey implements acme.DB.
func (r *records) GetExternalAccountKey(_ context.Context, _, id string) (*acme.ExternalAccountKey, error) {
	if r.keys[id] == nil {
		return nil, acme.NewDetailedError(acme.ErrorUnauthorizedType, "the key ID of the external account binding is not known")
	}
	return &acme.ExternalAccountKey{ID: id, HmacKey: r.keys[id]}, nil
}

// UpdateExternalAccountKey implements acme.DB. The library calls it when it has bound a new account.
func (r *records) UpdateExternalAccountKey(_ context.Context, _ string, key *acme.ExternalAccountKey) error {
	r.log.Info("account bound", "account", key.AccountID, "eab_id", key.ID)
	return r.file.Set(bindingsTable, []byte(key.AccountID), []byte(r.keys.reference(key.ID)))
}

// GetExternalAccountKeyByAccountID implements acme.DB. The library calls it for each new order.
func (r *records) GetExternalAccountKeyByAccountID(_ context.Context, _, account string) (*acme.ExternalAccountKey, error) {
	return nil, r.checkBinding(account)
}

// checkBinding refuses an account unless the server still has the key that the account registered with.
func (r *records) checkBinding(account string) error {
	if r.keys == nil {
		return nil
	}
	reference, err := r.file.Get(bindingsTable, []byte(account))
	if err != nil && !nosql.IsErrNotFound(err) {
		return err
	}
	if id, _, _ := strings.Cut(string(reference), " "); r.keys[id] == nil || r.keys.reference(id) != string(reference) {
		return acme.NewDetailedError(acme.ErrorUnauthorizedType,
			"this account is not bound to a current key; register a new account with external account binding")
	}
	return nil
}
