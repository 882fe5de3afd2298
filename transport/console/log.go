package console

import (
	"cmp"
	"crypto/x509"
	"encoding/base64"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"golang.org/x/mod/sumdb/tlog"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/internal/suggest"
	"github.com/conclave-vault/conclave/transport/advice/logline"
	"github.com/conclave-vault/conclave/transport/advice/plain"
	"github.com/conclave-vault/conclave/transport/kind"
	"github.com/conclave-vault/conclave/transport/vaultpb"
	"github.com/conclave-vault/conclave/vault/audit/proof"
	"github.com/conclave-vault/conclave/vault/identity/pki"
)

// maxProven bounds the events of a key on one page.
const maxProven = 1000

// proven are events with all that checks them. They are checked here, and by assets/proof.js again, which takes nothing but the bytes from this program.
type proven struct {
	Note    string // the signed checkpoint
	Size    uint64
	Signer  string // its key, as conclave log keys prints it
	Floor   uint64
	Entries []entry
	// Of the comparison with an earlier checkpoint:
	Consistency string // the hashes that lead from an earlier checkpoint to this one
	Continues   uint64 // the size of that one, if they do
	Uncompared  string // why that is not known
	Kept        string // the file that has it
	// Of a key's page:
	Key, Count string // the signed number of its events
	Wrong      string // why it does not verify
}

// entry is an event as its bytes have it.
type entry struct {
	fsm.Event
	At    *timestamppb.Timestamp
	By    string
	Bytes []byte
	Path  string // hashes in base64, one after the other
}

// Note says whom the event affects. It is made from the proven bytes.
func (e entry) Note() string { return logline.Describe(e.Event, plain.Action).Note() }

var trustDomain = regexp.MustCompile(`^spiffe://[^/]*/`)

// signers are the keys in nodes' certificates. On a person's machine the authority that he trusts must have signed them; a node has only its own word to give.
func (v *visit) signers(certificates [][]byte) (keys proof.Keys, _ error) {
	if v.local != nil {
		return proof.KeysOf(certificates, v.local.Trusted)
	}
	for _, der := range certificates {
		c, err := x509.ParseCertificate(der)
		if err != nil {
			return nil, err
		}
		if id, err := pki.ParseID(c); err == nil && id.Role == string(fsm.RoleNode) {
			key, err := proof.NewKey(proof.KeyName(id.Cluster, id.Name), c.PublicKey)
			if err != nil {
				return nil, err
			}
			keys = append(keys, key)
		}
	}
	return keys, nil
}

func hashes(all [][]byte) (path []tlog.Hash) {
	for _, b := range all {
		var h tlog.Hash // one of another length verifies nothing
		copy(h[:], b)
		path = append(path, h)
	}
	return path
}

func joined(all [][]byte) string { return base64.StdEncoding.EncodeToString(slices.Concat(all...)) }

// verify fills the view, and returns the head that was signed. What does not verify is shown all the same, under a warning.
func (p *proven) verify(v *visit, signed *vaultpb.CheckpointReply, records []*vaultpb.ProvenRecord) (head proof.Checkpoint, keys proof.Keys) {
	p.Note, p.Floor = signed.GetNote(), signed.GetFloor().GetLeaf()
	keys, err := v.signers(signed.GetCertificates())
	var by []string
	if err == nil {
		head, by, err = proof.Open(p.Note, keys)
	}
	p.fails(err)
	if i := slices.IndexFunc(keys, func(k proof.Key) bool { return slices.Contains(by, k.Name) }); i >= 0 {
		p.Signer, p.Size = keys[i].String(), head.Size
	}
	if p.Floor > head.Size {
		p.fails(errors.New("the node says that the log begins after its end"))
	}
	for _, r := range records {
		e, err := fsm.DecodeEvent(r.GetData())
		if err != nil || e.Leaf != r.GetLeaf() || tlog.CheckRecord(hashes(r.GetPath()), int64(head.Size), head.Root, int64(e.Leaf), tlog.RecordHash(r.GetData())) != nil {
			p.fails(fmt.Errorf("event %d is not in the tree that was signed", r.GetLeaf()))
		}
		p.Entries = append(p.Entries, entry{e, timestamppb.New(e.Time.Time()), trustDomain.ReplaceAllString(string(e.Actor), ""), r.GetData(), joined(r.GetPath())})
	}
	return head, keys
}

func (p *proven) fails(err error) {
	if err != nil && p.Wrong == "" {
		p.Wrong = err.Error()
	}
}

type logView struct {
	proven
	logFilter
	Archived       bool   // the search has reached the retention point
	Older, Further string // where the list goes on
}

const logReaders = "administrators, auditors, and anyone with a grant to read the log"

func logPage(v *visit) error {
	if err := v.demand(string(fsm.ReadLog), logReaders); err != nil {
		return err
	}
	view := logView{logFilter: v.logFilter()}
	f := frame{Title: "Log", Section: "log"}
	q := &vaultpb.ProveEventsRequest{}
	q.Before, _ = strconv.ParseUint(v.get("before"), 10, 64) // else the end
	if view.Filtered() {
		if err := v.choose(&view, q); kind.Of(err) == kind.InvalidArgument {
			return v.render("log", f.with(err), view)
		} else if err != nil {
			return err
		} else if len(q.GetLeaves()) == 0 {
			return v.render("log", f, view)
		}
	}
	if err := v.prove(&view, q); kind.Of(err) == kind.InvalidArgument {
		f = f.with(err)
	} else if err != nil {
		return err
	}
	if !view.Filtered() && len(view.Entries) > 0 {
		if first := view.Entries[0].Leaf; first > view.Floor {
			view.Older = text(first)
		}
		slices.Reverse(view.Entries)
	}
	return v.render("log", f, view)
}

// prove fetches the events, and compares the log with the checkpoint that the visitor gives, or else with the one that his machine keeps.
func (v *visit) prove(view *logView, q *vaultpb.ProveEventsRequest) (err error) {
	note := strings.ReplaceAll(v.get("earlier"), "\r", "")
	if note == "" && v.local != nil {
		view.Kept = v.local.Checkpoint
		if note, err = v.local.kept(); err != nil {
			return err
		}
	}
	earlier, err := proof.Claimed(note + "\n")
	if note != "" && err != nil {
		return kind.New(kind.InvalidArgument, cmp.Or(view.Kept, "what you have given")+" is no checkpoint: take all lines of what conclave log checkpoint has printed", nil)
	}
	q.From = earlier.Size
	reply, err := v.ProveEvents(v.ctx(), q)
	if q.GetFrom() > 0 && err != nil && kind.Of(err) != kind.Unavailable && kind.Of(err) != kind.Limit { // the log is shorter, or has left the nodes so far
		q.From = 0
		reply, err = v.ProveEvents(v.ctx(), q)
	}
	if err != nil {
		return err
	}
	head, _ := view.verify(v, reply.GetCheckpoint(), reply.GetItems())
	wanted := q.GetLeaves()
	if end := min(cmp.Or(q.GetBefore(), head.Size), head.Size); !view.Filtered() {
		for leaf := max(end-min(end, pageSize), view.Floor); leaf < end; leaf++ {
			wanted = append(wanted, leaf)
		}
	}
	if !slices.EqualFunc(view.Entries, wanted, func(e entry, leaf uint64) bool { return e.Leaf == leaf }) {
		view.fails(errors.New("events are missing among these"))
	}
	if earlier.Size > 0 {
		intact := view.Wrong == ""
		if view.compare(earlier, head, reply.GetCheckpoint().GetConsistency()); intact && view.Wrong != "" && v.migratedAfter(earlier) {
			view.Wrong, view.Uncompared = "", "The node says that the earlier checkpoint is of release "+proof.FormerRelease+
				", which this page cannot compare. The command line can: conclave log verify --from FILE"
		}
	}
	if view.Kept != "" && view.Wrong+view.Uncompared == "" {
		return v.local.keep(view.Note)
	}
	return nil
}

// migratedAfter reports whether the node says that the cluster was migrated after a checkpoint. A failure to ask counts as no.
func (v *visit) migratedAfter(earlier proof.Checkpoint) bool {
	page, err := v.ListEvents(v.ctx(), &vaultpb.ListEventsRequest{Subject: "cluster", Actions: []string{string(fsm.ActionMigrate)}})
	return err == nil && len(page.GetItems()) > 0 && earlier.Size <= page.GetItems()[0].GetLeaf()
}

func (p *proven) compare(earlier, head proof.Checkpoint, consistency [][]byte) {
	p.Consistency = joined(consistency)
	switch {
	case earlier.Cluster != head.Cluster:
		p.Uncompared = "The earlier checkpoint is of another cluster, and was not compared."
	case earlier.Size < p.Floor && earlier.Size < head.Size:
		p.Uncompared = "The node says that it no longer has the log as far back as the earlier checkpoint, so nothing was compared. An archive can tell whether that is true: conclave help archive"
	case tlog.CheckTree(hashes(consistency), int64(head.Size), head.Root, int64(earlier.Size), earlier.Root) != nil:
		p.fails(errors.New("the log does not continue the earlier checkpoint. It was restored from a backup or rewritten, or that checkpoint was not copied right"))
	default:
		p.Continues = earlier.Size
	}
}

// proofPage proves all events of a key, and that there are no others.
func proofPage(v *visit) error {
	p := proven{Key: v.get("name")}
	if err := v.sees(p.Key); err != nil {
		return err
	}
	reply, err := v.ProveKey(v.ctx(), &vaultpb.ProveKeyRequest{Name: p.Key, PageSize: maxProven})
	if err != nil {
		return err
	}
	if reply.GetNextPageToken() != "" {
		return kind.New(kind.Limit, fmt.Sprintf("the key has more than %d events, which is too many for a page", maxProven),
			map[string]string{kind.MetaTry: suggest.Command("conclave log prove %s", p.Key)})
	}
	head, keys := p.verify(v, reply.GetCheckpoint(), reply.GetItems())
	for i, e := range p.Entries {
		if e.Subject != fsm.ProvenSubject(p.Key) || i > 0 && e.Leaf <= p.Entries[i-1].Leaf {
			p.fails(fmt.Errorf("event %d belongs to another key, or appears twice", e.Leaf))
		}
	}
	p.Count = reply.GetCount()
	p.fails(proof.Count{Checkpoint: head, Key: p.Key, Events: uint64(len(p.Entries)), First: p.Floor}.Check(p.Count, keys))
	if err := v.compareKept(&p, head); err != nil {
		return err
	}
	return v.render("proof", frame{Title: "Proof: " + p.Key, Section: "keys"}, p)
}

// compareKept holds a key's proof against the checkpoint that this machine keeps. Else a node would show an older log, or one of its own making.
func (v *visit) compareKept(p *proven, head proof.Checkpoint) error {
	note, err := v.local.kept()
	if note == "" || err != nil || p.Wrong != "" {
		return err
	}
	earlier, err := proof.Claimed(note + "\n")
	if err != nil {
		return kind.New(kind.InvalidArgument, v.local.Checkpoint+" is no checkpoint: move that file away", nil)
	}
	var now *vaultpb.CheckpointReply
	if p.Floor <= earlier.Size && earlier.Size < head.Size {
		may, err := v.may(string(fsm.ProveLog), "")
		if may {
			now, err = v.GetCheckpoint(v.ctx(), &vaultpb.GetCheckpointRequest{From: earlier.Size})
		}
		if err != nil {
			return err
		}
		if now.GetSize() != head.Size { // mostly because the log has grown between the two calls
			p.Uncompared = "The node has not shown that this log continues the earlier checkpoint, so nothing was compared. Load the page again."
			return nil
		}
	}
	p.Kept = v.local.Checkpoint
	if p.compare(earlier, head, now.GetConsistency()); p.Wrong+p.Uncompared != "" {
		return nil
	}
	return v.local.keep(p.Note)
}
