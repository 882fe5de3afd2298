package ceremony

import (
	"crypto/hmac"
	"crypto/sha256"
	"fmt"

	"github.com/conclave-vault/conclave/fsm"
)

// CodeSize is the size of an invitation's code, and of a ticket and a proof, in bytes.
const CodeSize = sha256.Size

// Offer carries an invited custodian's card (their name and public keys) to the administrator. It travels through nodes that neither person
// trusts yet. The nodes cannot replace the card, because Proof authenticates it with the invitation's secret code, and they see only values
// that are derived from that code.
type Offer struct {
	Ticket []byte `cbor:"ticket"`
	Card   string `cbor:"card"`
	Proof  []byte `cbor:"proof"`
}

// IsWellFormed reports whether the fields have valid sizes.
func (o Offer) IsWellFormed() bool {
	return len(o.Ticket) == CodeSize && len(o.Proof) == CodeSize && len(o.Card) <= maxCardBytes
}

func (v Invitation) derive(purpose, text string) []byte {
	mac := hmac.New(sha256.New, v.Code)
	mac.Write([]byte("conclave/v1/invitation/" + purpose + "/" + text))
	return mac.Sum(nil)
}

// Ticket returns the value by which the nodes identify the invitation. It does not reveal the invitation's code.
func (v Invitation) Ticket() []byte { return v.derive("ticket", "") }

// Offer builds an invited custodian's reply to the invitation: their card, authenticated with the invitation's code.
func (v Invitation) Offer(c fsm.Custodian) Offer {
	card := EncodePublic(c)
	return Offer{Ticket: v.Ticket(), Card: card, Proof: v.derive("card", card)}
}

// VerifyOffer verifies that an offer was made with this invitation, and returns the custodian's card from it. It fails with ErrIdentity if
// the offer does not verify.
func (v Invitation) VerifyOffer(o Offer) (fsm.Custodian, error) {
	if len(v.Code) == 0 || !hmac.Equal(o.Proof, v.derive("card", o.Card)) {
		return fsm.Custodian{}, fmt.Errorf("%w: the card was not sent with the invitation of %s", ErrIdentity, v.Name)
	}
	c, err := ParsePublic([]byte(o.Card))
	if err == nil && c.Name != v.Name {
		return fsm.Custodian{}, fmt.Errorf("%w: the invitation of %s was answered with a card for %s", ErrIdentity, v.Name, c.Name)
	}
	return c, err
}
