package minutes

import (
	"bytes"
	"crypto"
	"crypto/rand"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"time"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/internal/release"
	"github.com/conclave-vault/conclave/internal/textfile"
	"github.com/conclave-vault/conclave/vault/audit/proof"
	"github.com/conclave-vault/conclave/vault/custody/ceremony"
)

// MaxFile bounds a file of minutes: a thousand rosters of sixteen custodians and three nodes fit.
const MaxFile = 16 << 20

// ErrMinutes: a file is no minutes, or not as they were signed.
var ErrMinutes = errors.New("the minutes do not verify")

// file is minutes with the node's signature: ECDSA P-256 over SHA-256, ASN.1, of signedText.
type file struct {
	Minutes   Minutes `json:"minutes"`
	Signature []byte  `json:"signature"`
}

func (f file) encode() ([]byte, error) {
	b, err := json.MarshalIndent(f, "", "  ")
	return append(b, '\n'), err
}

// signedText begins with a line that nothing else begins with which a node signs.
func signedText(m Minutes) ([]byte, error) {
	b, err := json.Marshal(m)
	return append([]byte("conclave/v1/minutes\n"), b...), err
}

// Writer is the node that writes minutes, and for whom.
type Writer struct {
	Node     fsm.NodeID
	Identity crypto.Signer
	Software string
	Now      time.Time
	AskedBy  fsm.Actor
	Place    string // may be empty
}

// Write returns the signed file of a ceremony that has ended.
func (w Writer) Write(s *fsm.State, c fsm.Ceremony) ([]byte, error) {
	m := of(s, c)
	m.Place, m.Written, m.AskedBy, m.Node, m.Software = w.Place, w.Now.UTC().Truncate(time.Second), w.AskedBy, w.Node, w.Software
	signer, err := proof.NewSigner(proof.KeyName(m.Cluster, string(w.Node)), w.Identity)
	if err != nil {
		return nil, err
	}
	for text, head := range map[*string]fsm.Head{&m.LogBefore: c.Setting.Before, &m.LogAfter: c.Setting.After} {
		if *text, err = (proof.Checkpoint{Cluster: m.Cluster, Size: head.Size, Root: head.Root}).Sign(signer); err != nil {
			return nil, err
		}
	}
	chain := s.Rosters()
	if len(chain) == 0 {
		chain = []fsm.Roster{c.Roster} // of a genesis that was aborted
	}
	for _, r := range chain {
		m.Rosters = append(m.Rosters, r.Encode())
	}
	text, err := signedText(m)
	if err != nil {
		return nil, err
	}
	digest := sha256.Sum256(text)
	signature, err := w.Identity.Sign(rand.Reader, digest[:], crypto.SHA256)
	if err != nil {
		return nil, fmt.Errorf("signing the minutes: %w", err)
	}
	return file{m, signature}.encode()
}

// Verified are minutes that Verify has accepted.
type Verified struct {
	Minutes
	Chain []fsm.Roster
	// Genesis names the cluster: whoever makes a cluster of his own can write good minutes of it.
	Genesis fsm.Fingerprint
	// Sum is the SHA-256 of the file, which ties a printed page to it.
	Sum fsm.Fingerprint
}

// Verify checks a file by itself: it has the one form that Write gives, a node of the newest roster has signed it, and what it says that custodians signed, they
// did. ErrMinutes.
func Verify(text []byte) (v Verified, err error) {
	text = textfile.Text(text)
	var f file
	if len(text) > MaxFile || json.Unmarshal(text, &f) != nil || f.Minutes.Layout != layout {
		if err := release.Check(ErrMinutes, "the minutes have layout", f.Minutes.Layout, layout); err != nil {
			return v, err
		}
		return v, fmt.Errorf("%w: it is not the file that \"conclave ceremony minutes\" writes", ErrMinutes)
	}
	if again, err := f.encode(); err != nil || !bytes.Equal(again, text) { // else people could read something else in it than was signed
		return v, fmt.Errorf("%w: the file was changed after it was written", ErrMinutes)
	}
	v = Verified{Minutes: f.Minutes, Sum: sha256.Sum256(text)}
	for _, b := range v.Rosters {
		r, err := fsm.DecodeRoster(b)
		if err != nil {
			return v, fmt.Errorf("%w: %w", ErrMinutes, err)
		}
		v.Chain = append(v.Chain, r)
	}
	neverInForce := len(v.Chain) == 1 && v.Purpose == fsm.PurposeGenesis && v.Outcome == fsm.PhaseAborted && fsm.ValidRoster(v.Chain[0]) == nil
	if err := fsm.VerifyRosterChain(v.Chain); err != nil && !neverInForce {
		return v, fmt.Errorf("%w: %w", ErrMinutes, err)
	}
	v.Genesis = fsm.RosterHash(v.Chain[0])
	signed, err := signedText(v.Minutes)
	if err != nil || v.Chain[0].ClusterID != v.Cluster ||
		!slices.ContainsFunc(v.Chain[len(v.Chain)-1].Nodes, func(n fsm.RosterNode) bool { return n.ID == v.Node && n.Verifies(signed, f.Signature) }) {
		return v, fmt.Errorf("%w: no node of the roster has signed what the file says", ErrMinutes)
	}
	return v, v.custodiansAgree()
}

func (v Verified) custodiansAgree() error {
	switch {
	case v.Outcome != fsm.PhaseDone && v.Outcome != fsm.PhaseAborted, !v.Purpose.Deals() && !v.Purpose.Custodial() && v.Purpose != fsm.PurposeUnseal:
		return fmt.Errorf("%w: no ceremony has the purpose %.40q and the outcome %.40q", ErrMinutes, v.Purpose, v.Outcome)
	case v.Outcome == fsm.PhaseAborted:
		return nil
	case v.Facts.RosterVersion == 0 || int(v.Facts.RosterVersion) > len(v.Chain):
		return fmt.Errorf("%w: they name a roster that the custodians have not signed", ErrMinutes)
	}
	at := int(v.Facts.RosterVersion) - 1
	signed := record{before: v.Chain[at], after: v.Chain[at]}
	if v.Vouched() {
		if signed.before = (fsm.Roster{}); at > 0 {
			signed.before = v.Chain[at-1]
		}
		if signed.Purpose = purposeOf(signed.before, signed.after); signed.Purpose != v.Purpose || v.Purpose.Changes() && signed.after.Dealing != v.Ceremony {
			return fmt.Errorf("%w: the custodians have signed that roster for another ceremony", ErrMinutes)
		}
	}
	facts := signed.facts()
	facts.Check, facts.Commitments, facts.Transcript = v.Facts.Check, v.Facts.Commitments, v.Facts.Transcript
	excused := func(e Exception) bool { return e.Reason == signed.after.Exception } // the words around it may change with releases
	if !reflect.DeepEqual(facts, v.Facts) || signed.after.Exception != "" && !slices.ContainsFunc(v.Exceptions, excused) {
		return fmt.Errorf("%w: they say other things than the roster that the custodians have signed", ErrMinutes)
	}
	if !slices.EqualFunc(signed.people(), v.People, func(a, b Person) bool {
		return a.Name == b.Name && a.Declaration == b.Declaration && a.Role == b.Role && a.SigningKey == b.SigningKey && a.Recipient == b.Recipient
	}) {
		return fmt.Errorf("%w: they name other people than the roster", ErrMinutes)
	}
	transcript, _ := hex.DecodeString(v.Facts.Transcript)
	for i, c := range signed.after.Custodians {
		if v.Purpose.Deals() && (len(transcript) != sha256.Size ||
			ceremony.VerifySignature(c.SigningKey, fsm.AcknowledgementMessage(v.Ceremony, c.Name, [32]byte(transcript)), v.People[i].Acknowledgement) != nil) {
			return fmt.Errorf("%w: custodian %s has not acknowledged a share of this ceremony", ErrMinutes, c.Name)
		}
	}
	return nil
}

// Vouched reports whether custodians' signatures show that the ceremony took place. Else only the node says so.
func (v Verified) Vouched() bool {
	return v.Outcome == fsm.PhaseDone && (v.Purpose.Deals() || v.Purpose == fsm.PurposeRoster)
}

// purposeOf is that of the ceremony that leads from one roster to the next.
func purposeOf(before, after fsm.Roster) fsm.Purpose {
	switch {
	case before.Version == 0:
		return fsm.PurposeGenesis
	case before.Dealing == after.Dealing:
		return fsm.PurposeRoster
	case max(before.Generation, 1) < after.Generation:
		return fsm.PurposeRotation
	}
	return fsm.PurposeCustodians
}
