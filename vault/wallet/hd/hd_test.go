package hd_test

import (
	"bytes"
	"errors"
	"slices"
	"strings"
	"testing"

	"github.com/btcsuite/btcd/btcutil/v2/hdkeychain"
	"github.com/btcsuite/btcd/chaincfg/v2"
	"github.com/cosmos/go-bip39"

	"github.com/conclave-vault/conclave/hsm"
	"github.com/conclave-vault/conclave/hsm/k256"
	"github.com/conclave-vault/conclave/vault/wallet/hd"
)

var (
	phrase      = strings.Repeat("abandon ", 11) + "about"
	accountPath = hd.Path{hd.Hardened + 84, hd.Hardened, hd.Hardened}
)

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

// imported returns the key, its SubjectPublicKeyInfo and the stored extended key.
func imported(t testing.TB, phrase, passphrase string) (*k256.PrivateKey, []byte, string) {
	t.Helper()
	pkcs8, extended, err := hd.FromPhrase([]byte(phrase), []byte(passphrase), accountPath)
	if err != nil {
		t.Fatal(err)
	}
	key := must(k256.NewPrivateKey(pkcs8[len(pkcs8)-k256.Size:]))
	return key, must(hsm.MarshalPublicKey(hsm.BIP32Secp256k1, key.PublicKey())), extended
}

func TestAPhraseGivesTheAccountThatOtherLibrariesDerive(t *testing.T) {
	for size := 16; size <= 32; size += 4 {
		words := must(bip39.NewMnemonic(bytes.Repeat([]byte{byte(7 * size)}, size)))
		want := must(hdkeychain.NewMaster(bip39.NewSeed(words, "cafe\u0301"), &chaincfg.MainNetParams))
		for _, index := range accountPath {
			want = must(want.Derive(index))
		}
		saved := "\ufeff " + strings.ToUpper(strings.ReplaceAll(words, " ", "\r\n")) + "\n"
		key, spki, extended := imported(t, saved, "caf\u00e9")
		secret := must(must(hd.NewAccount(spki, extended, 10)).WithSecret(key.Bytes()))
		if got := secret.ExtendedPrivate(hd.XPrv); got != want.String() || secret.XPub() != must(want.Neuter()).String() {
			t.Errorf("%d bytes of entropy: the account is %s, want %s", size, got, want)
		}
		child := must(secret.Child("1/9"))
		private := must(must(must(want.Derive(1)).Derive(9)).ECPrivKey())
		if !child.PublicKey.IsEqual(private.PubKey()) || !bytes.Equal(must(secret.Scalar(child)), private.Serialize()) {
			t.Errorf("%d bytes of entropy: the key at 1/9 differs", size)
		}
	}
}

func TestABadPhraseIsExplainedWithoutItsWords(t *testing.T) {
	for text, want := range map[string]string{
		"1. " + strings.ReplaceAll(phrase, " ", "\n2. "): "numbered",
		strings.ReplaceAll(phrase, " ", " 7)"):           "numbered",
		strings.ReplaceAll(phrase, " ", ", "):            "commas",
		"xprv9s21":                                       "import it as a key",
		"abandon about":                                  "has 2",
		strings.Repeat("abandon ", 12):                   "checksum",
		strings.Repeat("abandon ", 11) + "abandn":        "word 12",
		strings.Repeat("abandon ", 200):                  "at most 1024 bytes",
	} {
		_, _, err := hd.FromPhrase([]byte(text), nil, accountPath)
		if !errors.Is(err, hd.ErrInvalid) || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "aband") {
			t.Errorf("got %v, want an error with %q", err, want)
		}
	}
}

func TestAnExtendedKeyGivesTheAccountOfItsPhrase(t *testing.T) {
	at := func(path string) *hdkeychain.ExtendedKey {
		key := must(hdkeychain.NewMaster(bip39.NewSeed(phrase, ""), &chaincfg.MainNetParams))
		for _, index := range must(hd.ParsePath(path)) {
			key = must(key.Derive(index))
		}
		return key
	}
	read := func(text, chosen string) ([]byte, string, error) {
		return hd.Import{Versions: []hd.Version{hd.XPrv}, Usual: accountPath, Chosen: chosen}.FromExtended([]byte(text))
	}
	master, account := at("m").String(), at("84h/0h/0h").String()
	for i, c := range []struct{ text, chosen, fingerprint, path string }{
		{master + "\n", "", "73c5da0a", "84h/0h/0h"},
		{master, "m/44h/0h/7h", "73c5da0a", "44h/0h/7h"},
		{master + "/1h/2", "", "73c5da0a", "1h/2"},
		{account, "", "00000000", "84h/0h/0h"},
		{at("84h/0h/5h").String(), "", "00000000", "84h/0h/5h"},
		{at("0h").String(), "", "00000000", "0h"},
		{at("1/2").String(), "1/2", "00000000", "1/2"},
		{"[73c5da0a/44'/1'/0']" + at("44h/1h/0h").String(), "", "73c5da0a", "44h/1h/0h"},
	} {
		key, extended, err := read(c.text, c.chosen)
		want := "[" + c.fingerprint + "/" + c.path + "]" + must(at(c.path).Neuter()).String()
		if err != nil || extended != want || !bytes.HasSuffix(key, must(at(c.path).ECPrivKey()).Serialize()) {
			t.Errorf("key %d: %s, %v; want %s", i, extended, err, want)
		}
	}
	for _, c := range []struct{ text, chosen, want string }{
		{account[:100], "", "cut short"},
		{`"` + account + `"`, "", "quotes"},
		{must(at("m").Neuter()).String(), "", "public key"},
		{must(at("m").CloneWithVersion(chaincfg.TestNet3Params.HDPrivateKeyID[:])).String(), "", "another network"},
		{at("84h/0h/0h/0/0").String(), "", "depth 5"},
		{account, "84h/0h/1h", "does not fit"},
		{account, "84h", "does not fit"},
		{account + "/" + account, "", "malformed"},
		{account + strings.Repeat("/0", 8), "", "more than 10 steps"},
		{hdkeychain.NewExtendedKey(at("m").Version(), bytes.Repeat([]byte{1}, 32), make([]byte, 32), make([]byte, 4), 0, 0, true).String(),
			"", "no chain code"},
	} {
		_, _, err := read(c.text, c.chosen)
		if !errors.Is(err, hd.ErrInvalid) || !strings.Contains(err.Error(), c.want) || strings.Contains(err.Error(), c.text[20:30]) {
			t.Errorf("got %v, want an error with %q", err, c.want)
		}
	}
}

func TestPathsMustLieInTheDeclaredRange(t *testing.T) {
	_, spki, extended := imported(t, phrase, "")
	account := must(hd.NewAccount(spki, extended, 100))
	if got := account.Origin(); got != "[73c5da0a/84h/0h/0h]" {
		t.Errorf("the origin is %s", got)
	}
	for path, want := range map[string]string{"": "0/0", "0/99": "0/99", "m/84'/0'/0'/1/5": "1/5", "84h/0H/0h/0/7": "0/7"} {
		if child, err := account.Child(path); err != nil || child.Path.String() != want {
			t.Errorf("%q leads to %s, %v; want %s", path, child.Path, err, want)
		}
	}
	for _, path := range []string{
		"0/100", "2/0", "0", "0/0/0", "0h/0", "0/1h", "m/44'/0'/0'/0/0", "0/-1", "0/+1", "0/", "0/1''", "0/2147483648", strings.Repeat("0/", 99),
	} {
		if _, err := account.Child(path); !errors.Is(err, hd.ErrInvalid) {
			t.Errorf("%q: %v", path, err)
		}
	}
	single := must(hd.NewAccount(spki, "", 0))
	if _, err := single.Child("0/0"); !errors.Is(err, hd.ErrInvalid) || single.XPub() != "" || must(single.Child("")).Path != nil {
		t.Errorf("a single key has children: %v", err)
	}
}

func TestAnExtendedKeyMustBelongToItsKey(t *testing.T) {
	key, spki, extended := imported(t, phrase, "")
	other, otherSPKI, _ := imported(t, phrase, "another")
	account := must(hd.NewAccount(spki, extended, 1))
	xprv := account.Origin() + must(account.WithSecret(key.Bytes())).ExtendedPrivate(hd.XPrv)
	for _, c := range []struct {
		spki      []byte
		extended  string
		addresses uint32
	}{{otherSPKI, extended, 1}, {spki, account.XPub(), 1}, {spki, xprv, 1}, {spki, extended, 0}, {nil, "", 0}} {
		if _, err := hd.NewAccount(c.spki, c.extended, c.addresses); !errors.Is(err, hd.ErrInvalid) || strings.Contains(err.Error(), "xprv") {
			t.Errorf("%s with %d addresses: %v", c.extended, c.addresses, err)
		}
	}
	if _, err := account.WithSecret(other.Bytes()); !errors.Is(err, hd.ErrInvalid) {
		t.Errorf("another private key: %v", err)
	}
	first, second := must(hd.Extend(spki, accountPath)), must(hd.Extend(spki, accountPath))
	if generated := must(hd.NewAccount(spki, first, 1)); first == second || generated.Origin() != "" || !generated.HD() {
		t.Errorf("generated accounts: %s and %s", first, second)
	}
}

func FuzzPathsPhrasesAndExtendedKeys(f *testing.F) {
	_, spki, extended := imported(f, phrase, "")
	for _, seed := range []string{"m/44'/60'/0'/0/5", extended, phrase} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, text string) {
		if path, err := hd.ParsePath(text); err == nil && !slices.Equal(must(hd.ParsePath(path.String())), path) {
			t.Errorf("%q is written as %s", text, path)
		}
		if account, err := hd.NewAccount(spki, text, 1); err == nil && !strings.HasSuffix(text, account.XPub()) {
			t.Errorf("%q has the xpub %s", text, account.XPub())
		}
		if _, _, err := hd.FromPhrase([]byte(text), nil, accountPath); err != nil && !errors.Is(err, hd.ErrInvalid) {
			t.Error(err)
		}
	})
}
