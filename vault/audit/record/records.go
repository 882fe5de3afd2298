package record

import (
	"cmp"
	"context"
	"crypto"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/vault/audit/journal"
	"github.com/conclave-vault/conclave/vault/control"
	"github.com/conclave-vault/conclave/vault/guard"
	"github.com/conclave-vault/conclave/vault/policy"
)

// Config of a Keeper. Every field is needed.
type Config struct {
	Control *control.Plane
	Journal *journal.Journal
	// Guard says which keys are fenced: what happens to them is not shown until the state has it.
	Guard *guard.Guard
	// Identity signs checkpoints.
	Identity crypto.Signer
	// HistoryDiffers reports whether this node knows that its committed history differs from another's. It may be nil.
	HistoryDiffers func() bool
	// Shortening may be zero.
	Shortening Shortening
}

// Keeper keeps and shows the lifecycle log of this node.
type Keeper struct {
	cfg     Config
	plane   *control.Plane
	log     *slog.Logger
	damaged chan uint64 // leaves that this disk does not give back as they were written, for Run
}

// New makes a keeper and starts nothing.
func New(cfg Config) *Keeper {
	k := &Keeper{cfg: cfg, plane: cfg.Control, log: cfg.Control.Logger, damaged: make(chan uint64, damagedLeaves)}
	cfg.Journal.IndexBy(subjectOf)
	control.Handle(k.plane, kindRecords, func(_ context.Context, q recordsQuery) (Records, error) { return k.localRecords(q) })
	control.Handle(k.plane, kindHead, func(context.Context, struct{}) (Head, error) { return k.localHead(), nil })
	control.Handle(k.plane, kindStretch, func(_ context.Context, q stretchQuery) (piece, error) { return k.localStretch(q) })
	control.Handle(k.plane, kindOffer, func(context.Context, struct{}) (uint64, error) { return k.offer(k.plane.State()), nil })
	control.Handle(k.plane, kindReceipt, func(_ context.Context, leaf uint64) ([]byte, error) { return k.signReceipt(leaf) })
	return k
}

// Limits of one answer with records.
const (
	defaultRecords = 1000
	maxRecords     = 10_000
	maxRecordBytes = 2 << 20
)

// Kinds of calls between nodes.
const (
	kindRecords = "records"
	kindHead    = "head"
	kindStretch = "stretch"
)

type recordsQuery struct {
	From  uint64 `cbor:"from"`
	Limit int    `cbor:"limit"`
}

// Record is a stored leaf.
type Record struct {
	Leaf uint64 `cbor:"leaf"`
	Data []byte `cbor:"data"`
	Hash []byte `cbor:"hash"`
}

// Records is a run of stored leaves, and where the disk fails to give the next one.
type Records struct {
	Records []Record `cbor:"records"`
	Damage  *Damage  `cbor:"damage,omitempty"`
}

// Damage is a leaf that a node's disk cannot give back.
type Damage struct {
	Leaf   uint64 `cbor:"leaf"`
	Reason string `cbor:"reason"`
}

func (k *Keeper) localRecords(q recordsQuery) (Records, error) {
	if q.Limit < 0 || q.Limit > maxRecords {
		return Records{}, fmt.Errorf("%w: %d records, at most %d", control.ErrInvalid, q.Limit, maxRecords)
	}
	if q.Limit == 0 {
		q.Limit = defaultRecords
	}
	recs, err := k.cfg.Journal.Read(q.From, q.Limit, maxRecordBytes)
	var d *journal.Damage
	if errors.As(err, &d) {
		k.noticeDamage(d.Number)
		return Records{Damage: &Damage{Leaf: d.Number, Reason: d.Reason}}, nil
	}
	if err != nil {
		return Records{}, overtaken(err)
	}
	out := Records{Records: make([]Record, len(recs))}
	for i, r := range recs {
		if !r.Verifies() {
			k.noticeDamage(r.Leaf) // and shown as it is: whoever verifies wants to see it
		}
		out.Records[i] = Record{Leaf: r.Leaf, Data: r.Data, Hash: r.Hash[:]}
	}
	return out, nil
}

// Read returns leaves as the named node's own disk holds them.
func (k *Keeper) Read(ctx context.Context, c policy.Principal, node fsm.NodeID, from uint64, limit int) (Records, error) {
	if err := k.plane.Authorize(ctx, c, fsm.ReadLog, fsm.Resource{}); err != nil {
		return Records{}, err
	}
	if node == "" {
		node = k.plane.Node
	}
	if _, found := k.plane.State().Node(node); !found {
		return Records{}, fmt.Errorf("%w: there is no node %q", guard.ErrNotFound, node)
	}
	return control.Ask[Records](ctx, k.plane, node, kindRecords, recordsQuery{From: from, Limit: limit})
}

// Head is the tree as one node's state has it.
type Head struct {
	Node  fsm.NodeID `cbor:"node"`
	Size  uint64     `cbor:"size"`
	Root  []byte     `cbor:"root"`
	Index uint64     `cbor:"index"`
	Floor fsm.Floor  `cbor:"floor,omitzero"`
	// Error says why the node's log cannot be verified now.
	Error string `cbor:"error,omitempty"`
	// Differs reports that the node knows of differing histories. Its tree may not show that, because it stops applying entries.
	Differs bool `cbor:"differs,omitempty"`
}

func (k *Keeper) localHead() Head {
	s := k.plane.State()
	t := s.Tree()
	h := Head{Node: k.plane.Node, Size: t.Size, Root: t.Root[:], Index: s.Applied(), Floor: s.Cluster().Floor}
	h.Differs = k.cfg.HistoryDiffers != nil && k.cfg.HistoryDiffers()
	// After a restart, the tree covers only the start of the log on the disk, and would pass as that of a node that merely trails.
	if err := k.plane.Replica.Complete(s); err != nil && !h.Differs {
		h.Error = err.Error()
	}
	return h
}

// Heads asks every node for its tree.
func (k *Keeper) Heads(ctx context.Context, c policy.Principal) ([]Head, error) {
	if err := k.plane.Authorize(ctx, c, fsm.ReadLog, fsm.Resource{}); err != nil {
		return nil, err
	}
	return control.AskAll(ctx, k.plane, k.plane.State(), func(ctx context.Context, n fsm.Node) Head {
		h, err := control.Ask[Head](ctx, k.plane, n.ID, kindHead, struct{}{})
		if err != nil {
			h = Head{Node: n.ID, Error: err.Error()}
		}
		return h
	}), nil
}

// EventPage is a page of decoded events. Next is the leaf to go on with; empty on the last page.
type EventPage struct {
	Events []fsm.Event
	Next   string
	Index  uint64
	// Archived is the floor, if the page begins there: earlier events may be wanted too.
	Archived fsm.Floor
}

// EventQuery chooses events. The zero value chooses all.
type EventQuery struct {
	Subject string    // only of exactly this subject
	Actor   string    // only by this identity, or by whoever has its last part: administrator/ada, ada
	Actions []string  // only these; one that ends in "." stands for all that begin so
	Since   time.Time // only from then on, by the log's time
	Until   time.Time // only before then
	Except  []string  // not these actions, written as in Actions

	NewestFirst bool
}

func (q EventQuery) wants(e fsm.Event) bool {
	actor := string(e.Actor)
	by := q.Actor == "" || actor == q.Actor || strings.HasSuffix(actor, "/"+q.Actor) || fsm.WhoOf(e.Actor).Alike(fsm.ShortName(q.Actor))
	excepted := len(q.Except) > 0 && among(q.Except, e.Action)
	return (q.Subject == "" || e.Subject == q.Subject) && by && among(q.Actions, e.Action) && !excepted
}

// Chooses is for whoever reads a log from its first event on: whether an event is wanted, and whether a later one can be.
func (q EventQuery) Chooses(e fsm.Event) (wanted, more bool) {
	return !q.ends(e) && q.wants(e) && !e.Time.Time().Before(q.Since), !q.ends(e)
}

// among reports whether an action is one of those that somebody named; nobody names none.
func among(wanted []string, action fsm.Action) bool {
	return len(wanted) == 0 || slices.ContainsFunc(wanted, func(a string) bool {
		return a == string(action) || strings.HasSuffix(a, ".") && strings.HasPrefix(string(action), a)
	})
}

// checkFilter refuses a filter that no event can pass: its reader would take silence for an answer.
func checkFilter(subject string, actions []string) error {
	if len(actions) > control.MaxFilter {
		return fmt.Errorf("%w: %d actions, at most %d", control.ErrInvalid, len(actions), control.MaxFilter)
	}
	if subject != "" && !fsm.IsSubject(subject) {
		return fmt.Errorf("%w: the subject %q lacks its kind: write key/%s, or cluster, or begin with %s/", control.ErrInvalid, subject, subject, strings.Join(fsm.SubjectKinds(), "/, "))
	}
	return nil
}

// ends reports whether neither an event nor any after it is wanted: the log's time never goes back.
func (q EventQuery) ends(e fsm.Event) bool {
	return !q.Until.IsZero() && !e.Time.Time().Before(q.Until)
}

// Events lists the lifecycle log, or what a query chooses of it, from this node's journal, oldest first unless the query says
// otherwise. A page may have few events, and none, although others follow.
func (k *Keeper) Events(ctx context.Context, c policy.Principal, q EventQuery, token string, size int) (EventPage, error) {
	s, err := k.plane.CurrentFor(ctx, c, fsm.ReadLog, fsm.Resource{})
	if err != nil {
		return EventPage{}, err
	}
	if err := cmp.Or(checkFilter(q.Subject, q.Actions), checkFilter("", q.Except)); err != nil {
		return EventPage{}, err
	}
	leaf, size, err := pageStart(token, size)
	if err != nil {
		return EventPage{}, err
	}
	if q.NewestFirst {
		if end := s.Tree().Size; token == "" || leaf > end {
			leaf = end
		}
		return k.backwards(ctx, s, q, leaf, size)
	}
	if token == "" && !q.Since.IsZero() {
		if leaf, err = k.firstLeaf(s, func(e fsm.Event) bool { return !e.Time.Time().Before(q.Since) }); err != nil {
			return EventPage{}, err
		}
	}
	if q.Subject == "" {
		return k.events(ctx, s, q, leaf, size)
	}
	return k.eventsOf(s, q, leaf, size)
}

// History lists the events of one key, for whoever may use it.
func (k *Keeper) History(ctx context.Context, c policy.Principal, name fsm.KeyName, token string, size int) (EventPage, error) {
	key, _, err := k.plane.Key(ctx, c, name)
	if err != nil {
		return EventPage{}, err
	}
	leaf, size, err := pageStart(token, size)
	if err != nil {
		return EventPage{}, err
	}
	return k.eventsOf(k.plane.State(), EventQuery{Subject: keySubject(key.Name)}, leaf, size)
}

func keySubject(name fsm.KeyName) string { return "key/" + string(name) }

// pageStart takes a page's arguments apart.
func pageStart(token string, size int) (leaf uint64, n int, err error) {
	if n, err = control.PageSize(size); err != nil || token == "" {
		return 0, n, err
	}
	if leaf, err = strconv.ParseUint(token, 10, 64); err != nil {
		return 0, 0, fmt.Errorf("%w: page token %q", control.ErrInvalid, token)
	}
	return leaf, n, nil
}

// maxScanned is how many events one page looks at: who searches for something rare gets pages without it, and not a call that takes minutes.
const maxScanned = 20_000

// events lists the log as it comes.
func (k *Keeper) events(ctx context.Context, s *fsm.State, q EventQuery, leaf uint64, size int) (EventPage, error) {
	page := EventPage{Index: s.Applied()}
	leaf, page.Archived = fromFloor(s, leaf)
	total, enough := s.Tree().Size, leaf+maxScanned
	for leaf < total {
		if err := ctx.Err(); err != nil {
			return page, err
		}
		recs, err := k.readLog(leaf, max(size-len(page.Events)+1, watchBatch))
		if err != nil {
			return page, err
		}
		for _, r := range recs {
			if leaf = r.Leaf; leaf >= total {
				return page, nil
			}
			e, err := k.decodeRecord(r)
			if err != nil {
				return page, err
			}
			if q.ends(e) {
				return page, nil
			}
			wanted := q.wants(e)
			if leaf >= enough || wanted && len(page.Events) == size {
				page.Next = strconv.FormatUint(leaf, 10)
				return page, nil
			}
			if wanted {
				page.Events = append(page.Events, e)
			}
		}
		leaf++
	}
	return page, nil
}
