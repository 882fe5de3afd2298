package bitcoin

import (
	"bytes"
	"fmt"

	"github.com/conclave-vault/conclave/internal/lazyregexp"
	"github.com/conclave-vault/conclave/vault/wallet/chain"
	"github.com/conclave-vault/conclave/vault/wallet/hd"
)

var _ chain.ExtendedImporter = Chain{}

// rangedDescriptor matches the descriptors of an account's branches. Its groups are all but the checksum, the function, the account's
// key expression, and the checksum.
var rangedDescriptor = lazyregexp.New(`^((wpkh|tr)\(([^(),]+)/(?:0|1|<0;1>)/\*\))(#.*)?$`)

// FromExtended implements chain.ExtendedImporter. The key can stand alone, or in the descriptors of one account.
func (Chain) FromExtended(text []byte, p chain.Plan, accountPath string) (pkcs8 []byte, extended string, err error) {
	network := Network(p.Network)
	m := hd.Import{Versions: []hd.Version{network.version(hd.XPrv, hd.TPrv)}, Usual: p.AccountPath, Chosen: accountPath}
	if Script(p.Script) == P2WPKH {
		m.Versions = append(m.Versions, network.version(hd.ZPrv, hd.VPrv))
	}
	if p.Multisig {
		m.Versions = append(m.Versions, network.version(hd.MultisigZPrv, hd.MultisigVPrv))
	}
	if m.Exact = bytes.Contains(text, []byte("(")) && !bytes.Contains(text, []byte(`"`)); m.Exact { // hd explains quotes and JSON
		if text, err = keyOfDescriptors(text, Script(p.Script)); err != nil {
			return nil, "", err
		}
	}
	return m.FromExtended(text)
}

// keyOfDescriptors returns the key expression that all the descriptors in a text have.
func keyOfDescriptors(text []byte, script Script) (key []byte, _ error) {
	for descriptor := range bytes.FieldsSeq(text) {
		parts := rangedDescriptor.FindSubmatch(descriptor)
		if script == Multisig || bytes.HasPrefix(descriptor, []byte("wsh(")) {
			return nil, fmt.Errorf("%w: a multisig wallet is not imported from a descriptor: give only this signer's xprv "+
				"(the field xprv of a recovered wallet) with the script multisig, and put the descriptor, with xpubs, into the rules",
				hd.ErrInvalid)
		} else if parts == nil {
			return nil, fmt.Errorf("%w: a descriptor must be wpkh(KEY/0/*) or tr(KEY/0/*), or the same for the branch 1", hd.ErrInvalid)
		}
		described := map[string]Script{"wpkh": P2WPKH, "tr": Taproot}[string(parts[2])]
		switch {
		case len(parts[4]) > 0 && withChecksum(string(parts[1])) != string(descriptor):
			return nil, fmt.Errorf("%w: the descriptor's checksum is wrong", hd.ErrInvalid)
		case described != script:
			return nil, fmt.Errorf("%w: the descriptor is for the script %s, and the wallet would have %s", hd.ErrInvalid, described, script)
		case key != nil && !bytes.Equal(key, parts[3]):
			return nil, fmt.Errorf("%w: the descriptors are of several accounts, and a wallet has one", hd.ErrInvalid)
		}
		key = parts[3]
	}
	return key, nil
}
