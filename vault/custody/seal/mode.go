package seal

import (
	"crypto/ecdh"
	"fmt"

	"github.com/conclave-vault/conclave/vault/custody/ceremony"
)

// Mode says what a node needs in order to unseal after a restart. It is the value of the node's "seal" setting.
type Mode string

// These are the values of the "seal" setting.
const (
	Ceremony   Mode = "ceremony"   // the node needs the custodians' shares
	Peers      Mode = "peers"      // the node needs another unsealed node that holds its restart key
	Persistent Mode = "persistent" // the node needs only its token's PIN, because the token keeps the master key
)

// Mode returns this process's mode, which never changes.
func (k *Keeper) Mode() Mode { return k.cfg.Mode }

// openSealed decrypts a share that a custodian has sent to this node. If the custodian was shown the node's seal mode, the ciphertext is
// bound to that mode, and the share is refused once the setting has changed. reason explains a failure, and is empty on success.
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
