package record

import (
	"cmp"
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"golang.org/x/mod/sumdb/tlog"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/vault/audit/journal"
	"github.com/conclave-vault/conclave/vault/audit/proof"
	"github.com/conclave-vault/conclave/vault/control"
	"github.com/conclave-vault/conclave/vault/policy"
)

// Checkpoint is the head of the log, signed by this node, with what is needed to verify it and, if that was asked for, the proof
// that it continues an earlier size.
type Checkpoint struct {
	Note         string
	Size         uint64
	Root         []byte
	Node         fsm.NodeID
	Certificates [][]byte // DER, of every node
	Consistency  []tlog.Hash
	Index        uint64
	Floor        fsm.Floor
}

// SignCheckpoint signs the head of the log as this node's own state has it. It needs neither quorum nor master: the key is the
// node's identity, so a sealed node and one that is cut off sign too. from is the size of an earlier tree; 0: no proof.
func (k *Keeper) SignCheckpoint(ctx context.Context, c policy.Principal, from uint64) (Checkpoint, error) {
	policy.Note(ctx, fsm.ProveLog)
	s := k.plane.State()
	if policy.Authorize(s, c, fsm.ProveLog, fsm.Resource{}) != nil { // perhaps this state is behind
		var err error
		if s, err = k.plane.CurrentFor(ctx, c, fsm.ProveLog, fsm.Resource{}); err != nil {
			return Checkpoint{}, err
		}
	}
	return k.checkpoint(s, from)
}

// OwnCheckpoint signs the head of a state for the node's own archive.
func (k *Keeper) OwnCheckpoint(s *fsm.State) (Checkpoint, error) { return k.checkpoint(s, 0) }

func (k *Keeper) checkpoint(s *fsm.State, from uint64) (Checkpoint, error) {
	tree := s.Tree()
	if from > tree.Size {
		return Checkpoint{}, fmt.Errorf("%w: the earlier tree has %d leaves, but the log has only %d", control.ErrInvalid, from, tree.Size)
	}
	floor := s.Cluster().Floor
	if from > 0 && from < floor.Leaf {
		return Checkpoint{}, archived(floor, fmt.Sprintf("the earlier checkpoint has %d events", from), proof.InArchive)
	}
	signer, err := proof.NewSigner(proof.KeyName(s.ClusterID(), string(k.plane.Node)), k.cfg.Identity)
	if err != nil {
		return Checkpoint{}, err
	}
	out := Checkpoint{Size: tree.Size, Root: tree.Root[:], Node: k.plane.Node, Index: s.Applied(), Floor: floor}
	if out.Certificates, err = nodeCertificates(s); err != nil {
		return Checkpoint{}, err
	}
	if out.Note, err = (proof.Checkpoint{Cluster: s.ClusterID(), Size: tree.Size, Root: tree.Root}).Sign(signer); err != nil {
		return Checkpoint{}, err
	}
	if from > 0 {
		out.Consistency, err = k.proveConsistency(from, tree)
	}
	return out, overtaken(err)
}

// nodeCertificates are those that the present authority has signed, and the words of former ones for it: who verifies may know any of them.
func nodeCertificates(s *fsm.State) ([][]byte, error) {
	authority, err := x509.ParseCertificate(s.Cluster().Authority.Certificate)
	if err != nil {
		return nil, fmt.Errorf("the cluster's authority: %w", err)
	}
	all := slices.Clone(s.Cluster().Authority.Links)
	for _, n := range s.Nodes() {
		if c, err := x509.ParseCertificate(n.Certificate); err == nil && c.CheckSignatureFrom(authority) == nil {
			all = append(all, n.Certificate)
		}
	}
	return all, nil
}

// proveConsistency reads the proof from the stored tree and checks it before it is given away: it rests on a disk.
func (k *Keeper) proveConsistency(from uint64, tree fsm.Tree) ([]tlog.Hash, error) {
	if err := k.wholeTree(tree.Size); err != nil {
		return nil, err
	}
	hashes := k.cfg.Journal.Hashes()
	consistency, err := tlog.ProveTree(int64(tree.Size), int64(from), hashes)
	if err != nil {
		return nil, err
	}
	old, err := tlog.TreeHash(int64(from), hashes)
	if err != nil {
		return nil, err
	}
	if tlog.CheckTree(consistency, int64(tree.Size), tree.Root, int64(from), old) != nil {
		return nil, k.brokenTree()
	}
	return consistency, nil
}

// wholeTree: proofs need the hashes of every leaf.
func (k *Keeper) wholeTree(size uint64) error {
	if have := k.cfg.Journal.TreeSize(); have < size {
		return fmt.Errorf("%w: this node is still fetching the lifecycle log (it has %d of %d leaves); ask another node", control.ErrUnavailable, have, size)
	}
	return nil
}

func (k *Keeper) brokenTree() error {
	k.noticeDamage(wholeLog)
	return fmt.Errorf("%w: the lifecycle log's tree on this node's disk is damaged and is being checked; ask another node", control.ErrUnavailable)
}

// ProvenEvent is a record with its path to the root.
type ProvenEvent struct {
	Leaf uint64
	Data []byte
	Path []tlog.Hash
}

// ProofPage is a page of a key's proven events. All pages of one proof are of the tree of the first page's checkpoint.
type ProofPage struct {
	Checkpoint Checkpoint // only on the first page
	Count      string     // only on the first page: a signed note that says how many events follow, see proof.Count
	Size       uint64
	Events     []ProvenEvent
	Next       string
}

// Prove proves the events of a key, or of a certificate that it has issued (KEY:SERIAL), for whoever may read the key. size is that of an earlier page's checkpoint; 0 on the first page,
// which signs a new one.
func (k *Keeper) Prove(ctx context.Context, c policy.Principal, name string, size uint64, token string, limit int) (ProofPage, error) {
	key, _, _ := strings.Cut(name, ":")
	if _, _, err := k.plane.Key(ctx, c, fsm.KeyName(key)); err != nil {
		return ProofPage{}, err
	}
	from, limit, err := pageStart(token, limit)
	if err != nil {
		return ProofPage{}, err
	}
	s := k.plane.State()
	page := ProofPage{Size: size}
	if size == 0 {
		if page.Checkpoint, err = k.checkpoint(s, 0); err != nil {
			return ProofPage{}, err
		}
		page.Size = page.Checkpoint.Size
	}
	if page.Size > s.Tree().Size {
		return ProofPage{}, fmt.Errorf("%w: the proof is for a tree of %d leaves, but this node has only %d", control.ErrUnavailable, page.Size, s.Tree().Size)
	}
	if size == 0 { // later pages go on where they were, or fail
		from, _ = fromFloor(s, from)
	}
	if err := k.provePage(&page, fsm.ProvenSubject(name), from, limit); err != nil || size != 0 {
		return page, overtaken(err)
	}
	page.Count, err = k.signCount(ctx, page.Checkpoint, s.ClusterID(), name)
	return page, err
}

// signCount counts a key's events in the checkpoint's tree, from its floor on. Who proves them page by page, and who gets the file from him, leaves none out unseen.
func (k *Keeper) signCount(ctx context.Context, c Checkpoint, cluster, name string) (string, error) {
	count := proof.Count{Checkpoint: proof.Checkpoint{Cluster: cluster, Size: c.Size, Root: tlog.Hash(c.Root)}, Key: name, First: c.Floor.Leaf}
	for next, more := count.First, true; more; {
		found, token, err := k.subjectEvents(fsm.ProvenSubject(name), next, c.Size, defaultRecords)
		if err == nil {
			err = ctx.Err()
		}
		if err != nil {
			return "", err
		}
		count.Events += uint64(len(found))
		if more = token != ""; more {
			if next, err = strconv.ParseUint(token, 10, 64); err != nil {
				return "", err
			}
		}
	}
	signer, err := proof.NewSigner(proof.KeyName(cluster, string(k.plane.Node)), k.cfg.Identity)
	if err != nil {
		return "", err
	}
	return count.Sign(signer)
}

func (k *Keeper) provePage(page *ProofPage, subject string, from uint64, limit int) error {
	if err := k.wholeTree(page.Size); err != nil {
		return err
	}
	hashes := k.cfg.Journal.Hashes()
	root, err := tlog.TreeHash(int64(page.Size), hashes)
	if err != nil {
		return err
	}
	if page.Checkpoint.Note != "" && root != tlog.Hash(page.Checkpoint.Root) {
		return k.brokenTree()
	}
	found, next, err := k.subjectEvents(subject, from, page.Size, limit)
	if err != nil {
		return err
	}
	page.Next = next
	page.Events, err = k.paths(found, page.Size, root)
	return err
}

// paths gives records their way to a root, and checks each before it is given away: it rests on a disk.
func (k *Keeper) paths(records []journal.Record, size uint64, root tlog.Hash) (all []ProvenEvent, _ error) {
	hashes := k.cfg.Journal.Hashes()
	for _, r := range records {
		path, err := tlog.ProveRecord(int64(size), int64(r.Leaf), hashes)
		if err != nil {
			return nil, err
		}
		if tlog.CheckRecord(path, int64(size), root, int64(r.Leaf), tlog.RecordHash(r.Data)) != nil {
			return nil, k.brokenTree()
		}
		all = append(all, ProvenEvent{Leaf: r.Leaf, Data: r.Data, Path: path})
	}
	return all, nil
}

// maxProven events of one call fit into a reply, however large they are.
const maxProven = 50

// ProveLeaves proves events by a new checkpoint. Without leaves it takes the last ones before a leaf (0: the end of the log), down to the floor.
// from is as in SignCheckpoint.
func (k *Keeper) ProveLeaves(ctx context.Context, c policy.Principal, leaves []uint64, before, from uint64) (Checkpoint, []ProvenEvent, error) {
	s, err := k.plane.CurrentFor(ctx, c, fsm.ReadLog, fsm.Resource{})
	if err != nil {
		return Checkpoint{}, nil, err
	}
	tree, floor := s.Tree(), s.Cluster().Floor
	if len(leaves) == 0 {
		end := min(cmp.Or(before, tree.Size), tree.Size)
		for leaf := max(end-min(end, maxProven), floor.Leaf); leaf < end; leaf++ {
			leaves = append(leaves, leaf)
		}
	}
	if len(leaves) > maxProven || slices.ContainsFunc(leaves, func(leaf uint64) bool { return leaf >= tree.Size || leaf < floor.Leaf }) {
		return Checkpoint{}, nil, fmt.Errorf("%w: name at most %d leaves, from %d to below %d", control.ErrInvalid, maxProven, floor.Leaf, tree.Size)
	}
	if err := k.wholeTree(tree.Size); err != nil {
		return Checkpoint{}, nil, err
	}
	var found []journal.Record
	for _, leaf := range leaves {
		one, err := k.readLog(leaf, 1)
		if err != nil {
			return Checkpoint{}, nil, err
		}
		found = append(found, one[0])
	}
	events, err := k.paths(found, tree.Size, tree.Root)
	if err != nil {
		return Checkpoint{}, nil, overtaken(err)
	}
	head, err := k.checkpoint(s, from)
	return head, events, err
}

// subjectEvents finds records of a subject by the journal's index: from leaf from on, before size, at most limit; next is where to go
// on.
func (k *Keeper) subjectEvents(subject string, from, size uint64, limit int) (found []journal.Record, next string, err error) {
	if gap, to := k.cfg.Journal.Gap(size); gap < to {
		return nil, "", fmt.Errorf("%w: this node is still fetching leaves %d to %d of the lifecycle log; ask another node", control.ErrUnavailable, gap, to)
	}
	leaves, err := k.cfg.Journal.Lookup(subject, from, limit+1)
	if err != nil {
		return nil, "", overtaken(err)
	}
	for _, leaf := range leaves {
		if leaf >= size {
			break
		}
		if len(found) == limit {
			return found, strconv.FormatUint(leaf, 10), nil
		}
		recs, err := k.readLog(leaf, 1)
		if err != nil {
			return nil, "", err
		}
		if e, err := k.decodeRecord(recs[0]); err != nil {
			return nil, "", err
		} else if e.Subject == subject {
			found = append(found, recs[0])
		}
	}
	if len(leaves) > limit && leaves[limit] < size { // one of them was another subject's
		return found, strconv.FormatUint(leaves[limit], 10), nil
	}
	return found, "", nil
}

// eventsOf lists the events of the query's subject, whatever the age and size of the log.
func (k *Keeper) eventsOf(s *fsm.State, q EventQuery, leaf uint64, size int) (EventPage, error) {
	page := EventPage{Index: s.Applied()}
	leaf, page.Archived = fromFloor(s, leaf)
	found, next, err := k.subjectEvents(q.Subject, leaf, s.Tree().Size, size)
	if err != nil {
		return page, err
	}
	for _, r := range found {
		e, err := k.decodeRecord(r)
		if err != nil {
			return page, err
		}
		if q.ends(e) {
			return page, nil
		}
		if q.wants(e) {
			page.Events = append(page.Events, e)
		}
	}
	page.Next = next
	return page, nil
}

// readLog reads records, at least one. Damage is looked at at once; the caller hears that another node has them.
func (k *Keeper) readLog(leaf uint64, limit int) ([]journal.Record, error) {
	recs, err := k.cfg.Journal.Read(leaf, min(limit, defaultRecords), maxRecordBytes)
	if d := (*journal.Damage)(nil); errors.As(err, &d) {
		k.noticeDamage(d.Number)
		return nil, fmt.Errorf("%w: the lifecycle log on this node's disk is damaged at leaf %d (%s) and is being repaired; ask "+
			"another node", control.ErrUnavailable, d.Number, d.Reason)
	}
	if err == nil && len(recs) == 0 {
		err = errors.New("nothing is there yet")
	}
	if err != nil {
		return nil, fmt.Errorf("reading the lifecycle log at leaf %d: %w", leaf, overtaken(err))
	}
	return recs, nil
}

// decodeRecord takes a record apart that is as it was written.
func (k *Keeper) decodeRecord(r journal.Record) (fsm.Event, error) {
	e, err := fsm.DecodeEvent(r.Data)
	if err == nil && r.Verifies() {
		return e, nil
	}
	k.noticeDamage(r.Leaf)
	return e, fmt.Errorf("%w: the lifecycle log on this node's disk is damaged at leaf %d and is being repaired; ask "+
		"another node", control.ErrUnavailable, r.Leaf)
}

// subjectOf is what the journal's index goes by.
func subjectOf(record []byte) (string, bool) {
	e, err := fsm.DecodeEvent(record)
	return e.Subject, err == nil
}
