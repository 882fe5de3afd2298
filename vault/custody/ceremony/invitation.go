package ceremony

import (
	"encoding/json"
	"encoding/pem"
	"fmt"
	"net"
	"slices"
	"strings"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/internal/textfile"
)

// Contact is where a custodian's program finds a cluster. It decides nothing: shares go only where rosters say.
type Contact struct {
	ClusterID string   `json:"cluster_id"`
	Addresses []string `json:"addresses"` // host:port of nodes
	Authority []byte   `json:"authority"` // its certificate, DER
}

// maxAuthorityBytes is far above an authority's certificate.
const maxAuthorityBytes = 8 << 10

// Valid reports whether the contact names a cluster, its addresses and its CA.
func (c Contact) Valid() bool { return c.check() == nil }

func (c Contact) check() error {
	if fsm.ValidClusterID(c.ClusterID) != nil || len(c.Addresses) == 0 || len(c.Addresses) > fsm.MaxNodes || len(c.Authority) == 0 || len(c.Authority) > maxAuthorityBytes {
		return fmt.Errorf("%w: it does not say where the cluster is", ErrIdentity)
	}
	for _, a := range c.Addresses {
		if _, _, err := net.SplitHostPort(a); err != nil || len(a) > 300 || strings.ContainsFunc(a, func(r rune) bool { return r <= ' ' || r > '~' || r == ',' }) {
			return fmt.Errorf("%w: %.80q is no HOST:PORT", ErrIdentity, a)
		}
	}
	return nil
}

// Meet notes where a cluster is, in the place of what was known. ErrIdentity.
func (i *Identity) Meet(c Contact) error {
	others := slices.DeleteFunc(i.Contacts(), func(have Contact) bool { return have.ClusterID == c.ClusterID })
	if len(others) >= maxPins {
		return fmt.Errorf("%w: more than %d clusters", ErrIdentity, maxPins)
	}
	if err := c.check(); err != nil {
		return err
	}
	i.contacts = append(others, c)
	return nil
}

// Contacts are the clusters to which the custodian was invited.
func (i *Identity) Contacts() []Contact { return slices.Clone(i.contacts) }

// Invitation is the one file that somebody needs to become a custodian.
type Invitation struct {
	Name fsm.CustodianName `json:"name"`
	Contact
	// Purpose is the ceremony that is to come.
	Purpose fsm.Purpose `json:"purpose"`
	// Code lets the invited person send their card through the nodes: see Offer. Without it, they send the card as a file.
	Code []byte `json:"code,omitempty"`
}

const invitationType = "CONCLAVE INVITATION"

// MaxInvitation bounds its file.
const MaxInvitation = 64 << 10

// Encode returns the file: a letter for people, then what programs read. ErrIdentity.
func (v Invitation) Encode(letter string) ([]byte, error) {
	if err := v.check(); err != nil {
		return nil, err
	}
	text, err := json.Marshal(v)
	return append([]byte(letter+"\n"), pem.EncodeToMemory(&pem.Block{Type: invitationType, Bytes: text})...), err
}

func (v Invitation) check() error {
	if !v.Purpose.Deals() {
		return fmt.Errorf("%w: it is not for a ceremony that deals shares", ErrIdentity)
	}
	if len(v.Code) != 0 && len(v.Code) != CodeSize {
		return fmt.Errorf("%w: its code has %d bytes instead of %d", ErrIdentity, len(v.Code), CodeSize)
	}
	if err := CheckName(v.Name); err != nil {
		return err
	}
	return v.Contact.check()
}

// ParseInvitation reads one, whatever mail has put around it. ErrIdentity.
func ParseInvitation(file []byte) (v Invitation, err error) {
	block, err := textfile.One(file[:min(len(file), MaxInvitation)])
	if err != nil || block.Type != invitationType || json.Unmarshal(block.Bytes, &v) != nil {
		return v, fmt.Errorf("%w: it is not exactly one complete invitation; ask the administrator for your .invite file", ErrIdentity)
	}
	return v, v.check()
}
