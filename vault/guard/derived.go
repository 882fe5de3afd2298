package guard

import "github.com/conclave-vault/conclave/hsm/keyuse"

// Deriver is the additional interface that a Key from Use implements on a token that derives keys.
type Deriver = keyuse.Deriver
