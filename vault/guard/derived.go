package guard

import "github.com/conclave-vault/conclave/hsm/keyuse"

// Deriver is an optional interface of the Key that Use provides. The Key implements it if the node's token can derive keys.
type Deriver = keyuse.Deriver
