package ceremony

import (
	"crypto/ed25519"
	"encoding/base64"
	"fmt"
	"net/url"
	"strings"

	"filippo.io/age"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/internal/release"
)

// cardVersion starts a custodian's public card; another layout gets another number.
const cardVersion = "conclave-custodian-1"

// maxCardBytes is above the longest card: what is longer is not read further.
const maxCardBytes = 1000

// CheckName tells whether a custodian may have this name: the rule is fsm's, which refuses others in a roster. Names go into URIs,
// files and tables unquoted. ErrIdentity.
func CheckName(name fsm.CustodianName) error {
	if err := fsm.ValidPersonName(string(name)); err != nil {
		return fmt.Errorf("%w: %w", ErrIdentity, err)
	}
	return nil
}

// EncodePublic writes a custodian's public half as the one line that goes to whoever starts the genesis:
// "conclave-custodian-1 NAME age1… BASE64(Ed25519 public key)", then what he declares, if anything, as the query of a URL.
func EncodePublic(c fsm.Custodian) string {
	words := []string{cardVersion, string(c.Name), c.Recipient, base64.StdEncoding.EncodeToString(c.SigningKey)}
	if d := c.Declared; d != (fsm.Declaration{}) {
		words = append(words, url.Values{"person": {d.Person}, "organisation": {d.Organisation}, "superior": {d.Superior}}.Encode())
	}
	return strings.Join(words, " ")
}

// ParsePublic reads a public card: the words that EncodePublic writes, however mail or an editor has broken the line between them. ErrIdentity.
func ParsePublic(card []byte) (fsm.Custodian, error) {
	if len(card) > maxCardBytes {
		return fsm.Custodian{}, fmt.Errorf("%w: a public card has at most %d bytes", ErrIdentity, maxCardBytes)
	}
	fields := strings.Fields(string(card))
	if err := release.CheckMagic(ErrIdentity, "the public card has layout", strings.Join(fields, " "), cardVersion+" "); err != nil {
		return fsm.Custodian{}, err
	}
	if len(fields) != 4 && len(fields) != 5 || fields[0] != cardVersion {
		return fsm.Custodian{}, fmt.Errorf("%w: a public card is one line \"%s NAME age1… KEY\"", ErrIdentity, cardVersion)
	}
	key, err := base64.StdEncoding.Strict().DecodeString(fields[3])
	if err != nil {
		return fsm.Custodian{}, fmt.Errorf("%w: the signing key is not base64", ErrIdentity)
	}
	c := fsm.Custodian{Name: fsm.CustodianName(fields[1]), Recipient: fields[2], SigningKey: key}
	if len(fields) == 5 {
		said, _ := url.ParseQuery(fields[4]) // what is malformed is written otherwise below
		c.Declared = fsm.Declaration{Person: said.Get("person"), Organisation: said.Get("organisation"), Superior: said.Get("superior")}
	}
	if err := CheckCustodian(c); err != nil {
		return fsm.Custodian{}, err
	}
	// base64 decoding passes over line breaks; one card has one text.
	if EncodePublic(c) != strings.Join(fields, " ") {
		return fsm.Custodian{}, fmt.Errorf("%w: the public card is not in canonical form", ErrIdentity)
	}
	return c, nil
}

// CheckCustodian tells whether a custodian's name and keys are well formed. ErrIdentity.
func CheckCustodian(c fsm.Custodian) error {
	if err := CheckName(c.Name); err != nil {
		return err
	}
	if err := c.Declared.Valid(); err != nil {
		return fmt.Errorf("%w: %w", ErrIdentity, err)
	}
	// The comparison leaves out upper-case spellings of the same recipient.
	//lint:ignore SA1019 shares of a classical master key are encrypted to this key; the others use HybridRecipient
	if r, err := age.ParseX25519Recipient(c.Recipient); err != nil || r.String() != c.Recipient {
		return fmt.Errorf("%w: the recipient of %s is not an age X25519 recipient (age1…)", ErrIdentity, c.Name)
	}
	if len(c.SigningKey) != ed25519.PublicKeySize {
		return fmt.Errorf("%w: the signing key of %s has %d bytes, not %d", ErrIdentity, c.Name, len(c.SigningKey), ed25519.PublicKeySize)
	}
	return nil
}
