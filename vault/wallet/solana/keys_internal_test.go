package solana

import (
	"bytes"
	"encoding/hex"
	"errors"
	"slices"
	"strings"
	"testing"

	"github.com/btcsuite/btcd/address/v2/base58"

	"github.com/conclave-vault/conclave/vault/wallet/hd"
)

func keyFiles(t testing.TB) []string {
	secrets, err := account{own}.Recover(key.Seed(), nil)
	if err != nil {
		t.Fatal(err)
	}
	return []string{
		secrets.KeyFile, strings.ReplaceAll(secrets.KeyFile, ",", ",\r\n  "), secrets.Keys[0].PrivateKey + "\n",
		hex.EncodeToString(key), "0x" + hex.EncodeToString(key.Seed()),
	}
}

func TestEveryFormOfAKeyIsImported(t *testing.T) {
	for _, file := range keyFiles(t) {
		if got, err := (Chain{}).FromKeyFile([]byte(file)); err != nil || string(got) != pkcs8Prefix+string(key.Seed()) {
			t.Errorf("%s: %x, %v", file, got, err)
		}
	}
}

func TestOtherFilesAreNoKeys(t *testing.T) {
	numbers := keyFiles(t)[0]
	for file, says := range map[string]string{
		own.String(): "no Solana key",
		base58.Encode(slices.Concat(key.Seed(), other[:])): "damaged",
		strings.Replace(numbers, "[1,", "[2,", 1):          "damaged",
		strings.Replace(numbers, "[1,", "[257,", 1):        "no Solana key",
		strings.Replace(numbers, "[1,", "[", 1):            "no Solana key",
		strings.TrimSuffix(numbers, "]"):                   "no Solana key",
		"abandon abandon about":                            "--phrase-file",
	} {
		_, err := Chain{}.FromKeyFile([]byte(file))
		if !errors.Is(err, hd.ErrInvalid) || !strings.Contains(err.Error(), says) || strings.Contains(err.Error(), file[:4]) {
			t.Errorf("%s: %v", file, err)
		}
	}
}

func TestThePathOfAPhraseIsHardenedOrEmpty(t *testing.T) {
	phrase := []byte(strings.Repeat("abandon ", 11) + "about")
	if _, _, err := (Chain{}).FromPhrase(phrase, nil, hd.Path{hd.Hardened + 44, 501}); !errors.Is(err, hd.ErrInvalid) {
		t.Errorf("an unhardened step: %v", err)
	}
	seed, err := hd.Seed(phrase, nil)
	got, _, phraseErr := Chain{}.FromPhrase(phrase, nil, nil)
	if err = errors.Join(err, phraseErr); err != nil || !bytes.HasSuffix(got, seed[:32]) {
		t.Errorf("without a path: %x, %v", got, err)
	}
}

func FuzzKeysAndAddressesAreReadOrRefused(f *testing.F) {
	for _, file := range append(keyFiles(f), own.String(), systemProgram.String(), "1"+own.String(), "é") {
		f.Add(file)
	}
	f.Fuzz(func(t *testing.T, text string) {
		if got, err := (Chain{}).FromKeyFile([]byte(text)); !errors.Is(err, hd.ErrInvalid) && len(got) != len(pkcs8Prefix)+32 {
			t.Errorf("%x, %v", got, err)
		}
		if a, err := parseAddress(text); err == nil && a.String() != text {
			t.Errorf("%q is a second spelling of %s", text, a)
		}
	})
}
