package epoch

import (
	"bytes"
	"crypto/ecdh"
	"crypto/sha256"
	"encoding/hex"
	"encoding/pem"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/fxamacker/cbor/v2"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/internal/quote"
	"github.com/conclave-vault/conclave/internal/release"
	"github.com/conclave-vault/conclave/internal/textfile"
	"github.com/conclave-vault/conclave/vault/custody/ceremony"
)

// Errors of requests and answers.
var (
	// ErrRequest: the file is no request, or asks for what custodians cannot sign.
	ErrRequest = errors.New("not a request for a new epoch")
	// ErrAnswer: the file is no answer to this request, or not its custodian's.
	ErrAnswer = errors.New("not a custodian's answer to this request")
	// ErrTooFew: the answers are good, and fewer than the threshold.
	ErrTooFew = errors.New("more answers are needed")
)

// Request is what a node asks of the custodians.
type Request struct {
	// Begin is what they sign; it has no signatures yet.
	Begin fsm.BeginEpoch `cbor:"1,keyasint"`
	// Chain are the rosters up to the one whose custodians decide.
	Chain []fsm.Roster `cbor:"2,keyasint"`
	// Until is the time of the last entry that goes on.
	Until fsm.Time `cbor:"3,keyasint"`
	// Generation of the master whose shares open the backup; 0: the state is on the node's own disk, and no share is asked for.
	Generation uint32 `cbor:"4,keyasint,omitempty"`
	// Rehearsal asks for shares alone, to see whether the keys of a backup open. Nothing begins: an answer to it has no signature.
	Rehearsal bool `cbor:"5,keyasint,omitempty"`
	// Since are rosters after Chain, where files know them that are newer than the backup. Their nodes are given up, too.
	Since []fsm.Roster `cbor:"6,keyasint,omitempty"`
	// Wallets turn a Rehearsal into the recovery of these wallets' private keys. Nothing begins then either.
	Wallets []fsm.KeyName `cbor:"80,keyasint,omitempty"`
	// Plan is what follows the epoch in a guided recovery, or nil. See WithPlan.
	Plan *Plan `cbor:"-"`
}

// Answer is one custodian's.
type Answer struct {
	Custodian fsm.CustodianName `cbor:"1,keyasint"`
	Roster    []byte            `cbor:"2,keyasint,omitempty"` // signature over fsm.RosterMessage
	Begin     []byte            `cbor:"3,keyasint,omitempty"` // signature over fsm.EpochMessage
	Share     []byte            `cbor:"4,keyasint,omitempty"` // sealed to the node
}

const (
	requestType = "CONCLAVE EPOCH REQUEST"
	answerType  = "CONCLAVE EPOCH ANSWER"
	// MaxFile is above the longest chain of rosters.
	MaxFile = 64 << 20
)

// Lifetime is how long an epoch may begin after custodians were asked: time to reach people on other continents over a weekend. clockError is how far apart the clocks of two machines may be.
const (
	Lifetime   = 72 * time.Hour
	clockError = time.Hour
)

var decoding = func() cbor.DecMode {
	mode, err := cbor.DecOptions{
		DupMapKey: cbor.DupMapKeyEnforcedAPF, IndefLength: cbor.IndefLengthForbidden, TagsMd: cbor.TagsForbidden, ExtraReturnErrors: cbor.ExtraDecErrorUnknownField,
		MaxNestedLevels: 16, MaxArrayElements: 1 << 12, MaxMapPairs: 64,
	}.DecMode()
	if err != nil {
		panic(err) // of constant options
	}
	return mode
}()

// armored writes words for people, which no program reads, and then the value.
func armored(kind, words string, v any) ([]byte, error) {
	body, err := cbor.Marshal(v)
	if err != nil {
		return nil, err
	}
	return append([]byte(words+"\n"), pem.EncodeToMemory(&pem.Block{Type: kind, Bytes: body})...), nil
}

func read(kind string, text []byte, v any) error {
	if len(text) > MaxFile {
		return fmt.Errorf("%d bytes, at most %d", len(text), MaxFile)
	}
	block, err := textfile.One(undoMailFormatting(text))
	switch begins, ends := bytes.Count(text, []byte("BEGIN "+kind)), bytes.Count(text, []byte("END "+kind)); {
	case err == nil && block.Type == kind:
	case begins > ends:
		return fmt.Errorf("its %s is incomplete: ask for the file again", kind)
	case begins == 0:
		return fmt.Errorf("it has no %s, so it is another kind of file", kind)
	default:
		return fmt.Errorf("its %s is damaged, or it has more than one: ask for the file again", kind)
	}
	if err := decoding.Unmarshal(block.Bytes, v); err != nil {
		if _, unknown := errors.AsType[*cbor.UnknownFieldError](err); unknown { // the files have no version number: they grow by fields
			return release.Claimed(nil, "the file has a field that this release does not know")
		}
		return errors.New("it is damaged, or comes from another release of this program")
	}
	return nil
}

// Encode returns the file. ErrRequest.
func (r Request) Encode() ([]byte, error) {
	if err := r.check(); err != nil {
		return nil, fmt.Errorf("%w: %w", ErrRequest, err)
	}
	words := r.Describe() + "\nCustodians: do not rely on the text above. This command shows what you would really sign:\n  conclave "
	if r.Plan == nil {
		return armored(requestType, words+"custodian answer FILE --identity alice.identity --out alice.answer\n", r)
	}
	file, err := armored(requestType, words+"ceremony recover FILE --identity alice.identity\n", r)
	if err != nil {
		return nil, err
	}
	return postscript{r.Plan.KeyMaker, r.Plan.Contact.Addresses, r.Plan.Administrator, r.Plan.Nodes}.appendTo(file)
}

// ParseRequest reads a file and checks what can be known without the state: that the rosters are a chain, and the next one follows it. ErrRequest.
func ParseRequest(text []byte) (Request, error) {
	var r Request
	err := read(requestType, text, &r)
	if err == nil {
		err = r.check()
	}
	var p *postscript
	if err == nil {
		p, err = readPostscript(text)
	}
	if p != nil {
		at := ceremony.Contact{Addresses: p.Addresses}
		r = r.WithPlan(Plan{Contact: at, Administrator: p.Administrator, Nodes: p.Nodes, KeyMaker: p.KeyMaker})
		err = r.checkPlan()
	}
	if err != nil {
		return Request{}, release.Wrap(ErrRequest, err)
	}
	return r, nil
}

func (r Request) check() error {
	if len(r.Chain) == 0 {
		return errors.New("it has no roster")
	}
	if err := fsm.VerifyRosterChain(r.Known()); err != nil {
		return err
	}
	now, next := r.Roster(), r.Begin.Roster
	if err := fsm.ValidRoster(next); err != nil { // custodians read its names
		return err
	}
	same := slices.EqualFunc(now.Custodians, next.Custodians, func(a, b fsm.Custodian) bool {
		return a.Name == b.Name && a.Recipient == b.Recipient && bytes.Equal(a.SigningKey, b.SigningKey)
	})
	switch {
	case next.Version != now.Version+1 || next.Previous != fsm.RosterHash(now) || next.ClusterID != now.ClusterID:
		return errors.New("its next roster does not follow the present one")
	case !same || next.Threshold != now.Threshold || len(next.Nodes) != 1:
		return errors.New("its next roster has other custodians, or not one node")
	case len(next.Signatures)+len(r.Begin.Signatures) > 0:
		return errors.New("it carries signatures")
	case (r.Generation != 0) != (r.Begin.Newcomer != nil):
		return errors.New("it asks for shares in a recovery, which needs none, or for no shares to open a backup")
	case r.Migrates() && (r.Generation == 0 || !r.Begin.Complete):
		return errors.New("it is for a cluster of release 0.1, and is not a migration")
	case r.Rehearsal && r.Generation == 0:
		return errors.New("only a backup is rehearsed")
	}
	return errors.Join(r.checkWallets(), r.checkPlan(), fsm.ValidReason(r.Begin.Reason))
}

// Timely tells whether the request still counts, by the clock of this machine. Nobody gets a signature that counts longer than Lifetime. ErrRequest.
func (r Request) Timely(now time.Time) error {
	switch left := r.Begin.Expires.Sub(fsm.TimeOf(now)); {
	case left < 0:
		return fmt.Errorf("%w: it expired at %s, and much may have happened since: create a new request", ErrRequest, r.Begin.Expires)
	case left > Lifetime+clockError:
		return fmt.Errorf("%w: it is valid until %s, which is too far away: set the clocks of both machines (here it is %s), and create "+
			"a new request", ErrRequest, r.Begin.Expires, fsm.TimeOf(now))
	}
	return nil
}

// Roster is the one whose custodians decide.
func (r Request) Roster() fsm.Roster { return r.Chain[len(r.Chain)-1] }

// Migrates reports whether the request is that of conclave migrate.
func (r Request) Migrates() bool { return r.Roster().Legacy() }

// Known is the chain of rosters up to the newest that the machine knows.
func (r Request) Known() []fsm.Roster { return slices.Concat(r.Chain, r.Since) }

// Node is the one that goes on.
func (r Request) Node() fsm.RosterNode { return r.Begin.Roster.Nodes[0] }

// GivenUp are the nodes of the present roster, and of the newest, that never come back as they are.
func (r Request) GivenUp() []fsm.NodeID {
	if r.Rehearsal {
		return nil
	}
	var all []fsm.NodeID
	known := r.Known()
	for _, n := range slices.Concat(r.Roster().Nodes, known[len(known)-1].Nodes) {
		if !n.Equal(r.Node()) && !slices.Contains(all, n.ID) {
			all = append(all, n.ID)
		}
	}
	return all
}

// Describe says in words what is to be signed.
func (r Request) Describe() string {
	var out strings.Builder
	say := func(what, format string, args ...any) {
		fmt.Fprintf(&out, "  %-13s%s\n", what, fmt.Sprintf(format, args...))
	}
	warnOfWaiver := func() {
		if r.WaivesDigest() {
			say("warning", "%s", WaiverWarning)
		}
	}
	if len(r.Wallets) > 0 {
		return r.describeWallets()
	}
	if r.Rehearsal {
		fmt.Fprintf(&out, "This is a rehearsal: machine %s will open a backup of cluster %s, and check that every key in it can be "+
			"decrypted\n", r.Node().ID, r.Roster().ClusterID)
		say("with", "a backup, up to entry %d of %s", r.Begin.Base, r.Until)
		warnOfWaiver()
		say("effect", "none: nothing is restored, no key is used, and the cluster keeps running")
		say("your share", "goes only to this machine. With enough shares, anyone who controls the machine can take the master key and every "+
			"private key in the backup. The program wipes the shares at the end")
		say("until", "%s", r.Begin.Expires)
		say("fingerprint", "%s", r.Node().Fingerprint().Spoken("\n"+strings.Repeat(" ", 15)))
		return out.String()
	}
	if r.Migrates() {
		fmt.Fprintf(&out, "Cluster %s will move from release 0.1 to this release, on the new node %s\n", r.Roster().ClusterID, r.Node().ID)
		say("with", "one former node's data, up to entry %d of %s", r.Begin.Base, r.Until)
		say("old nodes", "%s: the former nodes must be stopped, and stay stopped", strings.Join(texts(r.GivenUp()), ", "))
		say("keys", "can be used at once: you confirm that nothing was revoked after that time")
		say("your share", "goes to the new node alone, which opens every key once to check it")
		say("until", "%s", r.Begin.Expires)
		say("fingerprint", "%s", r.Node().Fingerprint().Spoken("\n"+strings.Repeat(" ", 15)))
		return out.String()
	}
	from, lost := "its own disk", "any change that the other nodes made after that time"
	if r.Generation != 0 {
		from, lost = "a backup", "any change that the cluster made after that time"
	}
	if r.Begin.Known > r.Until {
		lost += fmt.Sprintf(". Revocations up to %s are known, and will be applied again", r.Begin.Known)
	}
	given := "none"
	if names := r.GivenUp(); len(names) > 0 {
		given = fmt.Sprintf("%s: they must be permanently off", r.NameLost(texts(names)))
	}
	keys := "are held until a new administrator releases them"
	if r.Begin.Complete {
		keys = "can be used at once: you confirm that no revocation is among the lost changes"
	}
	if r.Begin.Complete && r.Generation != 0 {
		keys += ". Wallets, and keys with a usage limit, still need a release"
	}
	fmt.Fprintf(&out, "Cluster %s will continue with only node %s, in epoch %d\n", r.Roster().ClusterID, r.Node().ID, r.Begin.Epoch)
	say("why", "%s", quote.Block(r.Begin.Reason, 60, strings.Repeat(" ", 16))) // by whoever asks: it must not pass for a line of this program
	say("with", "%s, up to entry %d of %s", from, r.Begin.Base, r.Until)
	warnOfWaiver()
	say("lost", "%s", lost)
	say("other nodes", "%s", given)
	say("keys", "%s", keys)
	if r.Generation != 0 {
		say("your share", "is in your answer. Delete the answer after the restore")
	}
	if r.Plan != nil {
		say("then you", "%s", r.Plan.describe())
	}
	say("until", "%s, when your answer expires", r.Begin.Expires)
	say("fingerprint", "%s", r.Node().Fingerprint().Spoken("\n"+strings.Repeat(" ", 15)))
	return out.String()
}

// NameLost lists lost nodes for people. It calls them "the former" if a new machine takes the name of any of them,
// because a custodian would otherwise be asked to confirm that the node which is to continue is off.
func (r Request) NameLost(names []string) string {
	next := []fsm.NodeID{r.Node().ID}
	if r.Plan != nil {
		next = append(next, r.Plan.Nodes...)
	}
	list := strings.Join(names, ", ")
	if slices.ContainsFunc(next, func(id fsm.NodeID) bool { return slices.Contains(names, string(id)) }) {
		return "the former " + list
	}
	return list
}

func texts(ids []fsm.NodeID) []string {
	all := make([]string, len(ids))
	for i, id := range ids {
		all[i] = string(id)
	}
	return all
}

// info binds a share to this request: what another one was answered with does not open.
func (r Request) info(who fsm.CustodianName) ceremony.Info {
	id, what := sha256.Sum256(fsm.EpochMessage(r.Begin)), "epoch-"
	if r.Rehearsal {
		what = "rehearsal-"
	}
	if len(r.Wallets) > 0 {
		id, what = sha256.Sum256(fmt.Appendf(id[:], "%q", r.Wallets)), "wallets-"
	}
	return ceremony.Info{
		ClusterID: r.Roster().ClusterID, Ceremony: fsm.CeremonyID(what + hex.EncodeToString(id[:])), Node: r.Node().ID, Custodian: who, Purpose: ceremony.PurposeShare,
	}
}

// Answer signs a request as a custodian, who has agreed to what Describe says. It changes the identity, which then takes the next roster for the newest. For a rehearsal it signs and
// changes nothing.
func (r Request) Answer(who *ceremony.Identity, now time.Time) (Answer, error) {
	if err := r.Timely(now); err != nil {
		return Answer{}, err
	}
	cluster := r.Roster().ClusterID
	if err := who.CheckRoot(cluster, r.Chain); err != nil {
		return Answer{}, err
	}
	if err := ceremony.CheckMember(r.Roster(), who.Public()); err != nil {
		return Answer{}, err
	}
	hash := fsm.RosterHash(r.Begin.Roster)
	a := Answer{Custodian: who.Name()}
	if !r.Rehearsal {
		a.Roster, a.Begin = who.Sign(fsm.RosterMessage(hash)), who.Sign(fsm.EpochMessage(r.Begin))
	}
	if r.Generation != 0 {
		share, err := who.Share(r.Roster())
		if err != nil {
			return Answer{}, err
		}
		defer share.Wipe()
		key, err := ceremony.NodeKey(r.Node(), r.Begin.Newcomer.Hybrid, who.PostQuantum(r.Roster()))
		if err != nil {
			return Answer{}, err
		}
		text := share.Encode()
		defer clear(text)
		if a.Share, err = ceremony.SealToNode(key, r.info(who.Name()), text); err != nil {
			return Answer{}, err
		}
	}
	if r.Rehearsal {
		return a, nil
	}
	return a, who.Agree(cluster, fsm.RosterHash(r.Chain[0]), hash, r.Node().ID)
}

// Encode returns the file.
func (a Answer) Encode() ([]byte, error) {
	return armored(answerType, fmt.Sprintf("The answer of custodian %s. Give it to whoever made the request.", a.Custodian), a)
}

// ParseAnswer reads a file. ErrAnswer.
func ParseAnswer(text []byte) (Answer, error) {
	var a Answer
	if err := read(answerType, text, &a); err != nil {
		return Answer{}, release.Wrap(ErrAnswer, err)
	}
	return a, nil
}

// Signed is the beginning with the custodians' signatures, of which each is verified. ErrAnswer, ErrTooFew.
func (r Request) Signed(answers []Answer) (fsm.BeginEpoch, error) {
	now, begin := r.Roster(), r.Begin
	if r.Rehearsal {
		return begin, fmt.Errorf("%w: it was a rehearsal, which cannot start a cluster: make a request without --rehearse", ErrAnswer)
	}
	roster, epoch := fsm.RosterMessage(fsm.RosterHash(begin.Roster)), fsm.EpochMessage(begin)
	for _, a := range answers {
		at, err := ceremony.Place(now, a.Custodian)
		if err != nil {
			return begin, fmt.Errorf("%w: %w", ErrAnswer, err)
		}
		key := now.Custodians[at-1].SigningKey
		if err := errors.Join(ceremony.VerifySignature(key, roster, a.Roster), ceremony.VerifySignature(key, epoch, a.Begin)); err != nil {
			return begin, fmt.Errorf("%w: %s has signed another request: %w", ErrAnswer, a.Custodian, err)
		}
		if slices.ContainsFunc(begin.Signatures, func(s fsm.RosterSignature) bool { return s.Custodian == a.Custodian }) {
			continue // the same file twice
		}
		begin.Roster.Signatures = append(begin.Roster.Signatures, fsm.RosterSignature{Custodian: a.Custodian, Signature: a.Roster})
		begin.Signatures = append(begin.Signatures, fsm.RosterSignature{Custodian: a.Custodian, Signature: a.Begin})
	}
	if have, need := len(begin.Signatures), int(now.Threshold); have < need {
		return begin, fmt.Errorf("%w: %d of %d custodians have answered", ErrTooFew, have, need)
	}
	return begin, nil
}

// AnsweredBy reports whether an answer has a custodian's signatures of this request.
func (r Request) AnsweredBy(a Answer) bool {
	_, err := r.Signed([]Answer{a})
	return err == nil || errors.Is(err, ErrTooFew)
}

// Enough tells whether as many custodians as the threshold have given a share. ErrAnswer, ErrTooFew.
func (r Request) Enough(answers []Answer) error {
	seen := map[fsm.CustodianName]bool{}
	for _, a := range answers {
		if _, err := ceremony.Place(r.Roster(), a.Custodian); err != nil {
			return fmt.Errorf("%w: %w", ErrAnswer, err)
		}
		seen[a.Custodian] = len(a.Share) > 0
	}
	maps.DeleteFunc(seen, func(_ fsm.CustodianName, given bool) bool { return !given })
	if need := int(r.Roster().Threshold); len(seen) < need {
		return fmt.Errorf("%w: %d of %d custodians have answered", ErrTooFew, len(seen), need)
	}
	return nil
}

// Secret recovers the master secret from the shares in answers, with the node's key (ceremony.Exchange). The caller wipes it.
// The results are those of ceremony.Recover.
func (r Request) Secret(key ecdh.KeyExchanger, m fsm.Master, answers []Answer) (ceremony.Secret, *ceremony.Inconsistency, error) {
	var shares []ceremony.Share
	defer func() {
		for _, s := range shares {
			s.Wipe()
		}
	}()
	seen := map[fsm.CustodianName]bool{}
	for _, a := range answers {
		if seen[a.Custodian] {
			continue
		}
		seen[a.Custodian] = true
		text, err := ceremony.OpenAtNode(key, r.info(a.Custodian), a.Share)
		if err != nil {
			return nil, nil, fmt.Errorf("%w: the share of %s does not open here: %w", ErrAnswer, a.Custodian, err)
		}
		share, err := ceremony.DecodeShare(text)
		clear(text)
		if err == nil {
			shares = append(shares, share)
			err = share.Verify(m.Commitments, int(m.Threshold))
		}
		if err != nil {
			return nil, nil, fmt.Errorf("%w: the share of %s: %w", ErrAnswer, a.Custodian, err)
		}
	}
	return ceremony.Recover(shares, m.Commitments, int(m.Threshold))
}
