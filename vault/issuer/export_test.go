package issuer

import (
	"math/big"
	"time"

	"github.com/conclave-vault/conclave/fsm"
)

// IssuerOf finds an issuer in a state that no node serves.
var IssuerOf = issuerOf

// EditionAt returns the thisUpdate and the number that a version's CRL has at any time.
func (i Issuer) EditionAt(v fsm.Version, now time.Time) (time.Time, *big.Int) {
	chain, _ := i.Chain(v)
	at := i.listTime(now)
	return at, i.listNumber(chain, at)
}
