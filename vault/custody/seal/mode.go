package seal

import (
	"crypto/ecdh"
	"fmt"

	"github.com/conclave-vault/conclave/vault/custody/ceremony"
)

// Mode is the value of the setting seal. It says what a node needs in order to unseal after a restart.
type Mode string

// The modes.
const (
	Ceremony   Mode = "ceremony"   // custodians
	Peers      Mode = "peers"      // another unsealed node, which has its restart key
	Persistent Mode = "persistent" // its PIN: the token keeps the master
)

// Mode returns this process's mode, which never changes.
func (k *Keeper) Mode() Mode { return k.cfg.Mode }

// openSealed decrypts a share. A custodian who was shown a node's mode encrypts for that mode, so that the share
// is useless after the setting has changed. The reason is empty if the share opens.
func openSealed(key ecdh.KeyExchanger, info ceremony.Info, sealed []byte, mode Mode) (_ []byte, reason string) {
	for _, shown := range []Mode{mode, "", Ceremony, Peers, Persistent} { // "": the custodian's program was shown no mode
		info.SealMode = string(shown)
		share, err := ceremony.OpenAtNode(key, info, sealed)
		if err != nil {
			continue
		}
		if shown == mode || shown == "" {
			return share, ""
		}
		clear(share)
		return nil, fmt.Sprintf("it was given for seal: %s, but the node now has seal: %s", shown, mode)
	}
	return nil, "it does not open here"
}
