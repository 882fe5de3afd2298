package bitcoin

import (
	"crypto/sha256"
	"strings"

	btcaddress "github.com/btcsuite/btcd/address/v2"
	"github.com/btcsuite/btcd/address/v2/bech32"
	"github.com/btcsuite/btcd/btcec/v2/schnorr"
	"github.com/btcsuite/btcd/chaincfg/v2"
	"github.com/btcsuite/btcd/txscript/v2"

	"github.com/conclave-vault/conclave/vault/wallet/hd"
)

// Network decides how addresses and keys are written. A signature is valid on whichever network has its inputs.
type Network string

// The networks.
const (
	Mainnet Network = "mainnet"
	Testnet Network = "testnet"
	Signet  Network = "signet"
	Regtest Network = "regtest"
)

var networks = map[Network]*chaincfg.Params{
	Mainnet: &chaincfg.MainNetParams, Testnet: &chaincfg.TestNet3Params,
	Signet: &chaincfg.SigNetParams, Regtest: &chaincfg.RegressionNetParams,
}

// ParseNetwork checks a network's name.
func ParseNetwork(name string) (Network, error) {
	if networks[Network(name)] == nil {
		return "", invalid("network", "%.20q is not mainnet, testnet, signet or regtest", name)
	}
	return Network(name), nil
}

// Script is the kind of a wallet's addresses.
type Script string

// The kinds of address.
const (
	P2WPKH  Script = "p2wpkh"  // BIP-84
	Taproot Script = "taproot" // BIP-86: a key, and no script path

	Multisig Script = "multisig" // BIP-48 and BIP-67: P2WSH, with the keys of a descriptor
)

// ParseScript checks the name of a kind of address.
func ParseScript(name string) (Script, error) {
	if s := Script(name); s == P2WPKH || s == Taproot || s == Multisig {
		return s, nil
	}
	return "", invalid("script", "%.20q is not p2wpkh, taproot or multisig", name)
}

// AccountPath is the first account of BIP-84, BIP-86 or BIP-48.
func AccountPath(n Network, s Script) hd.Path {
	path := hd.Path{hd.Hardened + 84, hd.Hardened, hd.Hardened}
	if s == Taproot {
		path[0] = hd.Hardened + 86
	}
	if s == Multisig {
		path = hd.Path{hd.Hardened + 48, hd.Hardened, hd.Hardened, hd.Hardened + 2}
	}
	if n != Mainnet {
		path[1]++
	}
	return path
}

// maxAddress is the longest string of BIP-173.
const maxAddress = 90

// ParseAddress returns an address in the spelling of Output.Address.
func ParseAddress(n Network, text string) (string, error) {
	if _, err := ParseNetwork(string(n)); err != nil {
		return "", err
	}
	if len(text) <= maxAddress {
		// Writing it back refuses other networks, bare public keys, and the checksum of another witness version.
		if address := n.address(n.scriptOf(text)); address != "" && strings.EqualFold(address, text) {
			return address, nil
		}
	}
	return "", invalid("address", "%.90q is not an address on %s", text, n)
}

// scriptOf returns what an address would pay; nil if it cannot be decoded. btcutil knows only the witness programs that are in use, so
// those are left to its bech32 package.
func (n Network) scriptOf(text string) (script []byte) {
	if _, data, _, err := bech32.DecodeGeneric(text); err == nil && len(data) > 0 {
		if program, err := bech32.ConvertBits(data[1:], 5, 8, false); err == nil {
			script, _ = txscript.NewScriptBuilder().AddInt64(int64(data[0])).AddData(program).Script()
		}
	} else if decoded, err := btcaddress.DecodeAddress(text, networks[n]); err == nil {
		script, _ = txscript.PayToAddrScript(decoded)
	}
	return script
}

// witnessAddress follows BIP-350: version 0 has two lengths and bech32, and the versions 1 to 16 have any length and bech32m.
func (n Network) witnessAddress(version int, program []byte) string {
	encode := bech32.EncodeM
	if version == 0 {
		if encode = bech32.Encode; len(program) != 20 && len(program) != 32 {
			return ""
		}
	}
	data, _ := bech32.ConvertBits(program, 8, 5, true) // neither fails for these widths
	address, _ := encode(networks[n].Bech32HRPSegwit, append([]byte{byte(version)}, data...))
	return address
}

// address returns the empty string for a script that has none.
func (n Network) address(script []byte) string {
	if version, program, err := txscript.ExtractWitnessProgramInfo(script); err == nil {
		return n.witnessAddress(version, program)
	}
	class, addresses, _, err := txscript.ExtractPkScriptAddrs(script, networks[n])
	if err != nil || len(addresses) != 1 || class != txscript.PubKeyHashTy && class != txscript.ScriptHashTy {
		return ""
	}
	return addresses[0].EncodeAddress()
}

// Wallet is the public side of a Bitcoin wallet. Network and Script must be among the constants.
type Wallet struct {
	Account *hd.Account
	Network Network
	Script  Script

	policy *policy // of a Multisig wallet, once it has its descriptor
}

// incomplete reports whether the wallet has no addresses yet.
func (w Wallet) incomplete() bool { return w.Script == Multisig && w.policy == nil }

// Address returns the address of one of the wallet's keys.
func (w Wallet) Address(c hd.Child) string { return w.Network.address(w.script(c)) }

// script is nil if the wallet has no address for the key.
func (w Wallet) script(c hd.Child) []byte {
	if w.incomplete() {
		return nil
	}
	if w.policy != nil {
		script, _, err := w.policy.script(c.Path)
		if err != nil { // BIP-32 leaves out one index in 2^127
			return nil
		}
		hash := sha256.Sum256(script)
		return append([]byte{txscript.OP_0, txscript.OP_DATA_32}, hash[:]...)
	}
	if w.Script == Taproot {
		return append([]byte{txscript.OP_1, txscript.OP_DATA_32}, schnorr.SerializePubKey(txscript.ComputeTaprootKeyNoScript(c.PublicKey))...)
	}
	return append([]byte{txscript.OP_0, txscript.OP_DATA_20}, btcaddress.Hash160(c.PublicKey.SerializeCompressed())...)
}
