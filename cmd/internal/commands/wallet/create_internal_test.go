package wallet

import (
	"strings"
	"testing"

	"github.com/conclave-vault/conclave/cmd/internal/cli"
	"github.com/conclave-vault/conclave/vault/wallet"
)

func TestNoWalletComesFromAPassphraseThatReleasesReadDifferently(t *testing.T) {
	keys, plan, err := wallet.Spec{Chain: "ethereum", HD: true}.Plan()
	if err != nil {
		t.Fatal(err)
	}
	derive := func(file string) (string, error) {
		e := &cli.Env{Ctx: t.Context(), Deps: cli.Deps{Stdin: strings.NewReader(file)}}
		phrase := []byte(strings.Repeat("abandon ", 11) + "about")
		_, xpub, err := secretFiles{passphrase: cli.StandardStream}.fromPhrase(e, keys, phrase, plan.AccountPath)
		return xpub, err
	}
	want, err := derive("öl")
	if err != nil {
		t.Fatal(err)
	}
	for _, file := range []string{"\ufefföl\r\n", "\xff\xfe\xf6\x00l\x00\n\x00"} {
		if got, err := derive(file); err != nil || got != want {
			t.Errorf("%q gives another wallet: %v", file, err)
		}
	}
	for name, file := range map[string]string{
		"big-endian":       "\xfe\xff\x00\xf6\x00l",
		"an odd length":    "\xff\xfe\xf6\x00l\x00\n",
		"a lone surrogate": "\xff\xfe\x00\xd8\xf6\x00l\x00",
		"Windows-1252":     "\xf6l",
	} {
		if _, err := derive(file); err == nil || !strings.Contains(err.Error(), "UTF-8") {
			t.Errorf("%s: %v", name, err)
		}
	}
}
