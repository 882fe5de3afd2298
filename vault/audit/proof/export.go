package proof

import (
	"bufio"
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	"golang.org/x/mod/sumdb/tlog"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/internal/release"
	"github.com/conclave-vault/conclave/internal/textfile"
	"github.com/conclave-vault/conclave/vault/identity/pki"
)

// exportFormat opens an export. A new form gets a new number; the old ones stay readable.
const exportFormat = "conclave lifecycle log 1"

// Trust is what a verification believes in: the cluster's authority, which vouches for the nodes' certificates in the file, or a list
// of nodes' keys.
type Trust struct {
	Roots pki.Trusted
	Keys  Keys
	// Event, if not nil, is called with each event of an export as it is read. Only the end of Verify says whether they were the log's.
	Event func(fsm.Event)
	// Uncounted accepts a proof without a signed count, as one from an archive. It shows that its events happened, and not that there are no others.
	Uncounted bool
	// Former, if not nil, lets Verify read the files of FormerRelease, and compare a migrated log with a checkpoint of that release.
	Former *Layout
}

// ErrTrust: nothing was given to believe in.
var ErrTrust = errors.New("nothing can be verified without the cluster's CA certificate or the nodes' keys")

// keys are those to verify signatures with. Every certificate in the file must be good, so that no byte of it is without meaning.
func (t Trust) keys(certificates [][]byte, former bool) (Keys, error) {
	if t.Roots == nil && len(t.Keys) == 0 {
		return nil, ErrTrust
	}
	if len(certificates) > maxKeys {
		return nil, finding("the file has more than %d certificates", maxKeys)
	}
	if t.Roots == nil {
		return t.Keys, nil
	}
	all, err := KeysOf(certificates, t.Roots)
	if err != nil && len(t.Keys) > 0 { // of an authority that is not known any more; the keys are enough
		return t.Keys, nil
	}
	if err != nil && former {
		return nil, finding("the file's certificates: %v; use the CA certificate that the cluster had under release %s", err, FormerRelease)
	}
	if err != nil {
		return nil, finding("the file's certificates: %v; for a file from before the cluster's authority was replaced, add the nodes' keys: conclave log keys > FILE, then log verify --keys FILE", err)
	}
	return slices.Concat(t.Keys, all), nil
}

// Exporter writes an export, or a proof: the header, then a line for each record.
type Exporter struct {
	w    io.Writer
	next uint64
	size uint64
}

// NewExporterAt writes the header of an export, in which all records follow, from the floor on. checkpoint is a signed note; size is its size.
func NewExporterAt(w io.Writer, checkpoint string, size uint64, certificates [][]byte, floor Floor) (*Exporter, error) {
	e := &Exporter{w: w, next: floor.Leaf, size: size}
	return e, e.write(header{Format: exportFormat, Checkpoint: checkpoint, Certificates: certificates, First: floor.Leaf, Frontier: floor.Frontier})
}

// NewProver writes the header of a proof, in which a key's events from the leaf first on follow: as many as count says, a signed note too.
func NewProver(w io.Writer, key, checkpoint, count string, certificates [][]byte, first uint64) (*Exporter, error) {
	e := &Exporter{w: w}
	return e, e.write(header{Format: proofFormat, Key: key, Checkpoint: checkpoint, Count: count, Certificates: certificates, First: first})
}

func (e *Exporter) write(line any) error {
	b, err := render(line)
	if err == nil {
		_, err = e.w.Write(b)
	}
	return err
}

// Next is the leaf that follows the last one; Done when it is the checkpoint's size.
func (e *Exporter) Next() uint64 { return e.next }

// Done reports whether every record is written.
func (e *Exporter) Done() bool { return e.next >= e.size }

// Add writes a record; in a proof with its path to the root that the checkpoint signs.
func (e *Exporter) Add(leaf uint64, data []byte, path []tlog.Hash) error {
	l, _, err := newLine(leaf, data, path, fsm.DecodeEvent)
	if err != nil {
		return findingAt(leaf, "%v", err)
	}
	e.next = leaf + 1
	return e.write(l)
}

// Report is what a good file proved.
type Report struct {
	Checkpoint Checkpoint
	Signers    []string
	Events     uint64
	First      uint64    // leaf at which the file begins; earlier events are in archives
	Key        string    // of a proof
	Uncounted  bool      // see Trust
	From       uint64    // size of the earlier checkpoint that the log continues; 0 if none was given
	Last       time.Time // of the last event
	// Nodes are the keys of all nodes that an export names, the former ones too, but for those whose machines were stolen.
	Nodes Keys
	// Former is set for a file of FormerRelease, even if it does not verify. FormerFrom is set if the earlier checkpoint is of that
	// release and the file is of the migrated cluster.
	Former, FormerFrom bool
}

// Verify reads an export or a proof and checks all of it: signatures, every byte of every line, the tree, and that it continues
// the earlier checkpoint from ("" for none), a signed note. What is wrong is a *Finding; ErrTrust, ErrSignature and
// ErrCheckpoint say that from or trust are of no use. Memory does not grow with the file.
func Verify(r io.Reader, from string, trust Trust) (Report, error) {
	in := newLines(r)
	first, err := in.next()
	if err != nil {
		return Report{}, finding("the file has no first line: %v", err)
	}
	var h header
	err = decode(first, &h) // it fills in the format even if a newer one has other fields
	if newer := cmp.Or(
		release.CheckMagic(nil, "the export has format", h.Format, exportFormat),
		release.CheckMagic(nil, "the proof has format", h.Format, proofFormat),
	); newer != nil {
		return Report{}, finding("%v", newer)
	}
	if err != nil {
		return Report{}, finding("the file is no export and no proof, or its first line was changed")
	}
	former := isFormer(in.peek())
	switch {
	case former && trust.Former == nil:
		return Report{Former: true}, ErrFormer
	case former && (h.First != 0 || h.Frontier != nil || h.Count != ""):
		return Report{Former: true}, finding("the first line was changed: it has fields that release %s did not write", FormerRelease)
	case former: // its proofs have no count, and it continues only its own checkpoints
		in.event, trust.Uncounted, trust.Former = trust.Former.Decode, true, nil
	}
	keys, err := trust.keys(h.Certificates, former)
	if err != nil {
		return Report{Former: former}, err
	}
	rep := Report{First: h.First, Former: former}
	if rep.Checkpoint, rep.Signers, err = Open(h.Checkpoint, keys); err != nil {
		return Report{Former: former}, finding("the file's checkpoint: %v", err)
	}
	switch {
	case h.Format == exportFormat && h.Key == "" && h.Count == "":
		return rep, rep.export(in, from, Floor{h.First, h.Frontier}, keys, trust)
	case h.Format == proofFormat && h.Frontier == nil:
		rep.Key = h.Key
		return rep, rep.proof(in, from, h.Count, keys, trust.Uncounted)
	}
	return rep, finding("the file has the format %q, which is not known here", h.Format)
}

func (rep *Report) export(in *lines, from string, floor Floor, keys Keys, trust Trust) error {
	before, err := newEarlier(from)
	if err != nil {
		return err
	}
	rep.From = before.Size
	if floor.Leaf == 0 {
		before.former.layout = trust.Former
	}
	tree, err := floor.tree(rep.Checkpoint.Size)
	if err != nil {
		return err
	}
	var named namedKeys
	var agreed, migrated uint64
	for leaf := floor.Leaf; leaf < rep.Checkpoint.Size; leaf++ {
		before.meet(leaf, &tree)
		hash, e, err := rep.record(in, leaf)
		if err != nil {
			return err
		}
		if trust.Event != nil {
			trust.Event(e)
		}
		if leaf < before.Size {
			before.former.add(e)
		}
		named.take(rep.Checkpoint.Cluster, e)
		tree.add(0, hash)
		raised, _ := e.RaisedFloor()
		agreed = max(agreed, raised)
		if e.Action == fsm.ActionMigrate {
			migrated = leaf
		}
	}
	if tree.root() != rep.Checkpoint.Root {
		return finding("the records do not make the root that was signed: one of them was rewritten together with its hash")
	}
	if agreed < floor.Leaf { // else anybody could cut off the beginning of an export
		return finding("the file begins at leaf %d, and no event in it says that the cluster let earlier ones go: they were taken out", floor.Leaf)
	}
	// The tree of FormerRelease cannot be computed from a floor: that has today's hashes.
	if before.Size > 0 && (before.Size < floor.Leaf || floor.Leaf > 0 && before.Size <= migrated) {
		return fmt.Errorf("the earlier checkpoint has %d events, and this log begins at leaf %d; %w: %s", before.Size, floor.Leaf, ErrArchived, InArchive)
	}
	before.meet(0, &edge{})
	before.meet(rep.Checkpoint.Size, &tree)
	if err := before.judge(rep.Checkpoint, keys, named); err != nil {
		return err
	}
	rep.Nodes, rep.FormerFrom = named.keys(false), before.migrated
	if rep.Former { // its events name no keys
		rep.Nodes = keys
	}
	return rep.end(in)
}

// earlier is a checkpoint that somebody kept, and that the log must continue. Its node may have left since, and another may have its name. The log names the keys of all that there
// were; so it is judged when all of the log is read, and known to be what was signed.
type earlier struct {
	Checkpoint
	note string // empty: none was given
	same bool

	former   formerTree
	migrated bool // it is the same only in the layout of FormerRelease
}

func newEarlier(signed string) (earlier, error) {
	if signed == "" {
		return earlier{}, nil
	}
	c, err := Claimed(signed)
	if err != nil {
		err = fmt.Errorf("the earlier checkpoint: %w", err)
	}
	return earlier{Checkpoint: c, note: signed}, err
}

// meet compares the trees where the earlier one ended.
func (b *earlier) meet(size uint64, tree *edge) {
	if b.note != "" && size == b.Size {
		b.migrated = size > 0 && b.former.has(b.Root)
		b.same = b.migrated || tree.root() == b.Root
	}
}

func (b *earlier) judge(now Checkpoint, keys Keys, named namedKeys) error {
	if b.note == "" {
		return nil
	}
	_, _, err := Open(b.note, slices.Concat(keys, named.keys(b.same))) // what the log bears out, no thief made up
	switch {
	case err != nil && b.migrated:
		return fmt.Errorf("the earlier checkpoint is of release %s and matches the log, but: %w; "+
			"add --keys with the output of conclave log keys for the old cluster or for one of its exports", FormerRelease, err)
	case err != nil:
		return fmt.Errorf("the earlier checkpoint: %w", err)
	case b.Cluster != now.Cluster:
		return finding("the earlier checkpoint is of cluster %s, the file of %s", b.Cluster, now.Cluster)
	case b.Size > now.Size:
		return findingAt(now.Size, "the log had %d records at the earlier checkpoint, the file has %d", b.Size, now.Size)
	case !b.same:
		return finding("the first %d records are not those of the earlier checkpoint: the log was rewritten, or the cluster came back from a backup that is older than the checkpoint: then it has the action cluster.epoch", b.Size)
	}
	return nil
}

func (rep *Report) record(in *lines, leaf uint64) (tlog.Hash, fsm.Event, error) {
	b, err := in.next()
	switch {
	case errors.Is(err, io.EOF), errors.Is(err, io.ErrUnexpectedEOF):
		return tlog.Hash{}, fsm.Event{}, findingAt(leaf, "the record is missing: the file ends early")
	case errors.Is(err, errLong):
		return tlog.Hash{}, fsm.Event{}, findingAt(leaf, "%v", err)
	case err != nil:
		return tlog.Hash{}, fsm.Event{}, err
	}
	l, e, err := in.parse(b, leaf)
	if err != nil {
		return tlog.Hash{}, e, findingAt(leaf, "%v", err)
	}
	if len(l.Path) != 0 {
		return tlog.Hash{}, e, findingAt(leaf, "the line is not what was exported")
	}
	rep.Events++
	rep.Last = newest(rep.Last, e.Time.Time())
	return l.Hash, e, nil
}

func (rep *Report) end(in *lines) error {
	if _, err := in.next(); !errors.Is(err, io.EOF) {
		return finding("something follows the last record")
	}
	return nil
}

// maxLine bounds one line of an export or a proof: a record in base64, its event in JSON, a path; and the header with 64
// certificates.
const maxLine = 2 << 20

// timeForm is the time of an event in lines: RFC 3339 with the milliseconds that the log keeps.
const timeForm = "2006-01-02T15:04:05.000Z07:00"

// header is the first line of a file. What follows are one line for each record.
type header struct {
	Format       string   `json:"format"`
	Key          string   `json:"key,omitempty"` // of a proof: the key whose events follow
	Checkpoint   string   `json:"checkpoint"`
	Count        string   `json:"count,omitempty"` // of a proof: see Count
	Certificates [][]byte `json:"certificates"`
	// First is the leaf at which the file begins. Frontier is that of an export there.
	First    uint64      `json:"first_leaf,omitempty"`
	Frontier []tlog.Hash `json:"frontier,omitempty"`
}

// line is a record: what is hashed, its hash, the same for people, and in a proof the path to the root.
type line struct {
	Leaf  uint64      `json:"leaf"`
	Event event       `json:"event"`
	Data  []byte      `json:"data"`
	Hash  tlog.Hash   `json:"hash"`
	Path  []tlog.Hash `json:"path,omitempty"`
}

type event struct {
	Index     uint64 `json:"index"`
	Time      string `json:"time"`
	Actor     string `json:"actor"`
	Action    string `json:"action"`
	Subject   string `json:"subject"`
	SubjectID string `json:"subject_id,omitempty"`
	Version   uint32 `json:"version,omitempty"`
	From      string `json:"from,omitempty"`
	To        string `json:"to,omitempty"`
	Reason    string `json:"reason,omitempty"`
	RequestID string `json:"request_id,omitempty"`
	Detail    string `json:"detail,omitempty"`
}

// newLine decodes a record for people; its leaf number is inside the hashed bytes too.
func newLine(leaf uint64, data []byte, path []tlog.Hash, decode func([]byte) (fsm.Event, error)) (line, fsm.Event, error) {
	e, err := decode(data)
	if err != nil {
		return line{}, e, err
	}
	if e.Leaf != leaf {
		return line{}, e, fmt.Errorf("the record claims to be leaf %d", e.Leaf)
	}
	return line{
		Leaf: leaf, Data: data, Hash: tlog.RecordHash(data), Path: path,
		Event: event{
			Index: e.Index, Time: e.Time.Time().Format(timeForm), Actor: string(e.Actor), Action: string(e.Action), Subject: e.Subject, SubjectID: e.SubjectID,
			Version: uint32(e.Version), From: e.From, To: e.To, Reason: e.Reason, RequestID: string(e.RequestID), Detail: e.Detail,
		},
	}, e, nil
}

// render is the one form of a line, with its end.
func render(v any) ([]byte, error) {
	b, err := json.Marshal(v)
	return append(b, '\n'), err
}

// errLong: a line is longer than any that is ever written.
var errLong = errors.New("a line is too long")

// lines reads a file line by line, bounded.
type lines struct {
	r     *bufio.Reader
	event func(leaf []byte) (fsm.Event, error) // by the file's layout

	held    []byte // by peek
	heldErr error
}

func newLines(r io.Reader) *lines {
	return &lines{r: bufio.NewReaderSize(textfile.NewReader(r), 64<<10), event: fsm.DecodeEvent}
}

// peek returns the next line without consuming it.
func (l *lines) peek() []byte {
	l.held, l.heldErr = l.next()
	return l.held
}

// next returns a line with its end. io.EOF at the clean end, io.ErrUnexpectedEOF for a last line without an end.
func (l *lines) next() ([]byte, error) {
	if b, err := l.held, l.heldErr; b != nil || err != nil {
		l.held, l.heldErr = nil, nil
		return b, err
	}
	var b []byte
	for {
		part, err := l.r.ReadSlice('\n')
		b = append(b, part...)
		switch {
		case len(b) > maxLine:
			return nil, errLong
		case err == nil:
			return b, nil
		case errors.Is(err, bufio.ErrBufferFull):
		case errors.Is(err, io.EOF) && len(b) > 0:
			return nil, io.ErrUnexpectedEOF
		default:
			return nil, err
		}
	}
}

// decode reads one line into v, renders v again and demands the same line. So the text for people cannot differ from the bytes that were
// hashed.
func decode(b []byte, v any) error {
	d := json.NewDecoder(bytes.NewReader(b))
	d.DisallowUnknownFields()
	if err := d.Decode(v); err != nil {
		return errors.New("the line is not what was exported")
	}
	again, err := render(v)
	if err != nil || !bytes.Equal(again, b) {
		return errors.New("the line is not what was exported")
	}
	return nil
}

// parse reads a line and checks it against the record in it.
func (in *lines) parse(b []byte, leaf uint64) (line, fsm.Event, error) {
	var l line
	if err := decode(b, &l); err != nil {
		if _, newer := fsm.DecodeEvent(l.Data); errors.Is(newer, release.ErrNewer) && tlog.RecordHash(l.Data) == l.Hash {
			err = newer // the line shows fields of an event that this release does not know
		}
		return l, fsm.Event{}, err
	}
	if tlog.RecordHash(l.Data) != l.Hash {
		return l, fsm.Event{}, errors.New("the record does not match the hash beside it")
	}
	want, e, err := newLine(leaf, l.Data, l.Path, in.event)
	if err != nil {
		return l, e, err
	}
	if want.Event != l.Event || l.Leaf != leaf {
		return l, e, errors.New("the text does not say what the record says")
	}
	return l, e, nil
}

// newest keeps the time of the last event, for the report.
func newest(a, b time.Time) time.Time {
	if b.After(a) {
		return b
	}
	return a
}

// Finding is what a verification found wrong: from which leaf on the log is not what was signed.
type Finding struct {
	Leaf   *uint64 // nil if it cannot be told which
	Reason string
}

func (f *Finding) Error() string {
	if f.Leaf == nil {
		return f.Reason
	}
	return fmt.Sprintf("leaf %d: %s", *f.Leaf, f.Reason)
}

func finding(format string, args ...any) *Finding {
	return &Finding{Reason: fmt.Sprintf(format, args...)}
}

func findingAt(leaf uint64, format string, args ...any) *Finding {
	f := finding(format, args...)
	f.Leaf = &leaf
	return f
}
