package ceremony

import (
	"crypto/hmac"
	"crypto/sha256"
	"fmt"

	"github.com/conclave-vault/conclave/fsm"
)

// CodeSize is the size of an invitation's code, and of a ticket and a proof, in bytes.
const CodeSize = sha256.Size

// Offer carries a card from an invited custodian to the administrator, through nodes that neither of them trusts yet.
// The nodes see only values derived from the invitation's code, so they cannot replace the card.
type Offer struct {
	Ticket []byte `cbor:"ticket"`
	Card   string `cbor:"card"`
	Proof  []byte `cbor:"proof"`
}

// WellFormed reports whether the fields have valid sizes.
func (o Offer) WellFormed() bool {
	return len(o.Ticket) == CodeSize && len(o.Proof) == CodeSize && len(o.Card) <= maxCardBytes
}

func (v Invitation) derive(purpose, text string) []byte {
	mac := hmac.New(sha256.New, v.Code)
	mac.Write([]byte("conclave/v1/invitation/" + purpose + "/" + text))
	return mac.Sum(nil)
}

// Ticket identifies the invitation to the nodes.
func (v Invitation) Ticket() []byte { return v.derive("ticket", "") }

// Offer answers the invitation with a card.
func (v Invitation) Offer(c fsm.Custodian) Offer {
	card := EncodePublic(c)
	return Offer{Ticket: v.Ticket(), Card: card, Proof: v.derive("card", card)}
}

// CardOf returns the card of an offer that was made with this invitation. Otherwise the error is ErrIdentity.
func (v Invitation) CardOf(o Offer) (fsm.Custodian, error) {
	if len(v.Code) == 0 || !hmac.Equal(o.Proof, v.derive("card", o.Card)) {
		return fsm.Custodian{}, fmt.Errorf("%w: the card was not sent with the invitation of %s", ErrIdentity, v.Name)
	}
	c, err := ParsePublic([]byte(o.Card))
	if err == nil && c.Name != v.Name {
		return fsm.Custodian{}, fmt.Errorf("%w: the invitation of %s was answered with a card for %s", ErrIdentity, v.Name, c.Name)
	}
	return c, err
}
