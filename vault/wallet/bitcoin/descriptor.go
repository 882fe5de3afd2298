package bitcoin

import (
	"encoding/binary"
	"encoding/hex"
	"strings"

	"github.com/btcsuite/btcd/address/v2/base58"

	"github.com/conclave-vault/conclave/vault/wallet/hd"
)

func (n Network) version(main, test hd.Version) hd.Version {
	if n == Mainnet {
		return main
	}
	return test
}

// XPub returns the account's xpub or tpub, or the empty string for a single key.
func (w Wallet) XPub() string { return w.Account.Extended(w.Network.version(hd.XPub, hd.TPub)) }

// ElectrumKey returns the zpub or vpub of an HD P2WPKH wallet, the Zpub or Vpub of a multisig one, and otherwise the empty string.
// Electrum reads no descriptors, and would derive legacy addresses from an xpub.
func (w Wallet) ElectrumKey() string {
	if w.Script == Multisig {
		return w.Account.Extended(w.Network.version(hd.MultisigZPub, hd.MultisigVPub))
	}
	if w.Script != P2WPKH {
		return ""
	}
	return w.Account.Extended(w.Network.version(hd.ZPub, hd.VPub))
}

// Descriptors returns the output descriptors for watch-only software (BIP-380): one for a single key, or those for receiving and for
// change.
func (w Wallet) Descriptors() []string {
	if w.Script == Multisig {
		return w.policy.descriptors(signer.xpub)
	}
	if w.Account.HD() {
		return w.descriptors(w.XPub())
	}
	key := w.Account.PublicKey().SerializeCompressed()
	if w.Script == Taproot {
		key = key[1:]
	}
	return w.descriptors(hex.EncodeToString(key))
}

// Recovered is a wallet's private key in the forms that other software imports.
type Recovered struct {
	Descriptors []string // for importdescriptors of Bitcoin Core
	Electrum    string   // for Electrum's restore; empty for Taproot, which it cannot spend
	XPrv        string   // of a multisig wallet, whose descriptors have other keys too
	Cosigners   []string // the other signers of a multisig wallet, as Electrum's wizard takes them
}

// Recover writes out the wallet's private key.
func (w Wallet) Recover(secret hd.Secret) (Recovered, error) {
	if w.Script == Multisig {
		return w.recoverMultisig(secret), nil
	}
	key, electrum := "", ""
	if w.Account.HD() {
		key, electrum = secret.ExtendedPrivate(w.Network.version(hd.XPrv, hd.TPrv)), secret.ExtendedPrivate(w.Network.version(hd.ZPrv, hd.VPrv))
	} else {
		scalar, err := secret.Scalar(hd.Child{})
		if err != nil {
			return Recovered{}, err
		}
		defer clear(scalar)
		const compressed = 1
		key = base58.CheckEncode(append(scalar, compressed), networks[w.Network].PrivateKeyID) // WIF
		electrum = "p2wpkh:" + key
	}
	if w.Script != P2WPKH {
		electrum = ""
	}
	return Recovered{Descriptors: w.descriptors(key), Electrum: electrum}, nil
}

func (w Wallet) recoverMultisig(secret hd.Secret) Recovered {
	xprv := secret.ExtendedPrivate(w.Network.version(hd.XPrv, hd.TPrv))
	descriptors := w.policy.descriptors(func(s signer) string {
		if s.is(w.Account) {
			return xprv
		}
		return s.xpub()
	})
	electrum := secret.ExtendedPrivate(w.Network.version(hd.MultisigZPrv, hd.MultisigVPrv))
	return Recovered{XPrv: xprv, Descriptors: descriptors, Electrum: electrum, Cosigners: w.cosigners()}
}

// cosigners returns the Zpubs or Vpubs of the other signers; none before the wallet has its descriptor.
func (w Wallet) cosigners() (all []string) {
	if w.policy == nil {
		return nil
	}
	version := binary.BigEndian.AppendUint32(nil, uint32(w.Network.version(hd.MultisigZPub, hd.MultisigVPub)))
	for _, s := range w.policy.signers {
		if key, err := s.account.CloneWithVersion(version); err == nil && !s.is(w.Account) { // only a version of another length fails
			all = append(all, key.String())
		}
	}
	return all
}

func (w Wallet) descriptors(key string) []string {
	function := "wpkh("
	if w.Script == Taproot {
		function = "tr("
	}
	if !w.Account.HD() {
		return []string{withChecksum(function + key + ")")}
	}
	start := function + w.Account.Origin() + key
	return []string{withChecksum(start + "/0/*)"), withChecksum(start + "/1/*)")}
}

// withChecksum appends the BCH code of BIP-380. Each character gives its position within a group of 32, and every three characters
// give their groups as one more symbol.
func withChecksum(descriptor string) string {
	const (
		input  = "0123456789()[],'/*abcdefgh@:$%{}IJKLMNOPQRSTUVWXYZ&+-.;<=>?!^_|~ijklmnopqrstuvwxyzABCDEFGH`#\"\\ "
		output = "qpzry9x8gf2tvdw0s3jn54khce6mua7l"
		length = 8
	)
	sum := uint64(1)
	feed := func(symbol int) {
		top := sum >> 35
		sum = sum&(1<<35-1)<<5 ^ uint64(symbol)
		for i, generator := range [...]uint64{0xf5dee51989, 0xa9fdca3312, 0x1bab10e32d, 0x3706b1677a, 0x644d626ffd} {
			sum ^= generator * (top >> i & 1)
		}
	}
	groups := 0
	for i, c := range descriptor {
		position := strings.IndexRune(input, c)
		feed(position % 32)
		if groups = groups*3 + position/32; i%3 == 2 || i == len(descriptor)-1 {
			feed(groups)
			groups = 0
		}
	}
	for range length {
		feed(0)
	}
	sum ^= 1
	checksum := make([]byte, length)
	for i := range checksum {
		checksum[i] = output[sum>>(5*(length-1-i))&31]
	}
	return descriptor + "#" + string(checksum)
}
