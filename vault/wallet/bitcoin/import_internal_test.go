package bitcoin

import (
	"bytes"
	"errors"
	"strings"
	"testing"

	"github.com/btcsuite/btcd/btcutil/v2/hdkeychain"
	"github.com/btcsuite/btcd/chaincfg/v2"

	"github.com/conclave-vault/conclave/vault/wallet/chain"
	"github.com/conclave-vault/conclave/vault/wallet/hd"
)

func TestWhatARecoveryWritesIsImported(t *testing.T) {
	phrase := []byte(strings.Repeat("abandon ", 11) + "about")
	master := must(hdkeychain.NewMaster(must(hd.Seed(phrase, nil)), &chaincfg.MainNetParams)).String()
	for script, other := range map[Script]Script{P2WPKH: Taproot, Taproot: P2WPKH} {
		h, plan := newHolder(script, true), must(Chain{}.Plan(chain.Options{Script: string(script), HD: true}))
		recovered := must(h.Recover(must(h.Account.WithSecret(h.key.Bytes()))))
		first := recovered.Descriptors[0]
		function, _, _ := strings.Cut(first, "(")
		fromMaster := function + "(" + master + "/" + plan.AccountPath.String() + "/<0;1>/*)"
		forms := []string{first, strings.Join(recovered.Descriptors, "\r\n"), fromMaster}
		if script == P2WPKH {
			forms = append(forms, recovered.Electrum)
		}
		for i, text := range forms {
			key, extended, err := Chain{}.FromExtended([]byte(text), plan, "")
			if err != nil || !bytes.HasSuffix(key, h.key.Bytes()) || !strings.HasSuffix(extended, h.XPub()) {
				t.Errorf("%s, form %d: %s, %v", script, i, extended, err)
			}
			for _, o := range []chain.Options{{Script: string(other)}, {Script: string(script), Network: string(Regtest)}} {
				if _, _, err := (Chain{}).FromExtended([]byte(text), must(Chain{}.Plan(o)), ""); !errors.Is(err, hd.ErrInvalid) {
					t.Errorf("%s, form %d, as %+v: %v", script, i, o, err)
				}
			}
		}
		for text, want := range map[string]string{
			first + "q": "checksum", `"` + first + `"`: "quotes", "sh(" + first + ")": "must be", h.Descriptors()[0]: "public key",
			first + "\n" + function + "(" + master + "/0/*)": "several accounts", "wsh(sortedmulti(2," + master + "/0/*))": "the field xprv",
		} {
			if _, _, err := (Chain{}).FromExtended([]byte(text), plan, ""); !errors.Is(err, hd.ErrInvalid) || !strings.Contains(err.Error(), want) {
				t.Errorf("got %v, want %q", err, want)
			}
		}
	}
}

func FuzzImport(f *testing.F) {
	h, plan := newHolder(P2WPKH, true), must(Chain{}.Plan(chain.Options{HD: true}))
	recovered := must(h.Recover(must(h.Account.WithSecret(h.key.Bytes()))))
	descriptor, _, _ := strings.Cut(recovered.Descriptors[0], "#")
	f.Add(descriptor, "")
	f.Add(recovered.Descriptors[1], "")
	f.Add(recovered.Electrum, "m/84h/0h/0h/1")
	f.Fuzz(func(t *testing.T, text, path string) {
		_, _, err := Chain{}.FromExtended([]byte(text), plan, path)
		if err != nil && (!errors.Is(err, hd.ErrInvalid) || path == "" && strings.Contains(err.Error(), recovered.Electrum[60:70])) {
			t.Error(err)
		}
	})
}
