package ceremony

import (
	"bytes"
	"crypto/sha256"
	"crypto/subtle"
	"encoding/binary"
	"fmt"
	"slices"

	"github.com/conclave-vault/conclave/fsm"
)

// frame is a message under construction: a domain, then fields, each with its length as 32 bits big endian. Lengths make the
// encoding injective; the domain keeps a message of one purpose from being one of another.
type frame []byte

func newFrame(domain string) frame { return frame(nil).text(domain) }

func (f frame) bytes(b []byte) frame {
	return append(binary.BigEndian.AppendUint32(f, uint32(len(b))), b...)
}

func (f frame) text(s string) frame { return f.bytes([]byte(s)) }

// number writes a count or a place; it has a fixed width, so it needs no length.
func (f frame) number(n int) frame { return binary.BigEndian.AppendUint64(f, uint64(n)) }

// list writes a count and the fields, so that the end of one list is not the start of the next.
func (f frame) list(items [][]byte) frame {
	f = f.number(len(items))
	for _, item := range items {
		f = f.bytes(item)
	}
	return f
}

func (f frame) sum() [32]byte { return sha256.Sum256(f) }

// CommitEntropy is a custodian's commitment to its contribution. The contribution's 256 bits hide it, the hash binds it, and the
// other fields keep a commitment from being copied into another ceremony or under another name.
func CommitEntropy(c fsm.CeremonyID, nonce []byte, who fsm.CustodianName, entropy [EntropySize]byte) [32]byte {
	f := newFrame("conclave/v1/ceremony/entropy").text(string(c)).bytes(nonce).text(string(who)).bytes(entropy[:])
	defer clear(f)
	return f.sum()
}

// CheckEntropy tells whether entropy is what the custodian committed to. ErrEntropy.
func CheckEntropy(commitment []byte, c fsm.CeremonyID, nonce []byte, who fsm.CustodianName, entropy []byte) error {
	if len(entropy) != EntropySize {
		return fmt.Errorf("%w: %d bytes, not %d", ErrEntropy, len(entropy), EntropySize)
	}
	want := CommitEntropy(c, nonce, who, [EntropySize]byte(entropy))
	if subtle.ConstantTimeCompare(want[:], commitment) != 1 {
		return fmt.Errorf("%w: custodian %s", ErrEntropy, who)
	}
	return nil
}

// DealerCommitment is the dealing node's commitment to its HSM's random, made before any custodian commits, so that the node
// cannot choose its part after it saw theirs.
func DealerCommitment(c fsm.CeremonyID, nonce []byte, dealer fsm.NodeID, random []byte) [32]byte {
	f := newFrame("conclave/v1/ceremony/dealer").text(string(c)).bytes(nonce).text(string(dealer)).bytes(random)
	defer clear(f)
	return f.sum()
}

// EntropyTranscript is the hash over what a genesis fixed before the deal; it goes into HashToSecret.
func EntropyTranscript(c fsm.Ceremony) [32]byte {
	return drawn("conclave/v1/ceremony/transcript-entropy", c).sum()
}

// Transcript is the hash over the whole genesis, with the commitments of the deal and the public half of the backup key. Each custodian
// recomputes it and signs it in the acknowledgement, so that custodians who were shown different deals find out.
func Transcript(c fsm.Ceremony, commitments [][]byte, backup []byte) [32]byte {
	return drawn("conclave/v1/ceremony/transcript", c).list(commitments).bytes(backup).sum()
}

// drawn frames what the draw depends on. Commitments stand in roster order, whatever the order in which they came; one that is
// missing is an empty field, which no commitment is.
func drawn(domain string, c fsm.Ceremony) frame {
	roster := fsm.RosterHash(c.Roster)
	f := newFrame(domain).text(string(c.ID)).bytes(c.Nonce).bytes(roster[:]).text(string(c.Dealer)).bytes(c.DealerCommitment)
	f = f.number(len(c.Roster.Custodians))
	for _, custodian := range c.Roster.Custodians {
		f = f.text(string(custodian.Name)).bytes(commitmentOf(c, custodian.Name))
	}
	return f
}

func commitmentOf(c fsm.Ceremony, who fsm.CustodianName) []byte {
	i := slices.IndexFunc(c.Commitments, func(e fsm.EntropyCommitment) bool { return e.Custodian == who })
	if i < 0 {
		return nil
	}
	return c.Commitments[i].Commitment
}

// Place is a custodian's place in the roster, from 1: the number of its share. ErrNotInRoster.
func Place(r fsm.Roster, who fsm.CustodianName) (uint16, error) {
	i := slices.IndexFunc(r.Custodians, func(c fsm.Custodian) bool { return c.Name == who })
	if i < 0 || i >= MaxCustodians {
		return 0, fmt.Errorf("%w: %s", ErrNotInRoster, who)
	}
	return uint16(i + 1), nil
}

// CheckMember tells whether the roster names exactly this custodian: the same name with both keys. A roster with the right name
// and foreign keys would send the share to a stranger. ErrNotInRoster.
func CheckMember(r fsm.Roster, c fsm.Custodian) error {
	place, err := Place(r, c.Name)
	if err != nil {
		return err
	}
	listed := r.Custodians[place-1]
	if listed.Recipient != c.Recipient || !bytes.Equal(listed.SigningKey, c.SigningKey) {
		return fmt.Errorf("%w: %s is listed with keys that differ from this identity's", ErrNotInRoster, c.Name)
	}
	return nil
}
