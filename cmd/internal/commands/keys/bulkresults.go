package keys

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"sync"

	"github.com/conclave-vault/conclave/cmd/internal/cli"
	"github.com/conclave-vault/conclave/cmd/internal/keybatch"
	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/internal/filelock"
	"github.com/conclave-vault/conclave/internal/textfile"
	"github.com/conclave-vault/conclave/internal/wholefile"
)

// journal is an open results file: a job, then one result a line. A key's last line counts.
type journal struct {
	job
	before map[string]*keyResult // of earlier runs, for each key; pointers, because a map has up to twice as many slots as entries
	file   *os.File
	head   []byte // the first bytes of the file, which show its encoding

	mu     sync.Mutex
	broken error // a write failed and may have left half a line, so nothing may follow
}

const (
	// maxJournal has room for a job on a million keys, which is what a cluster holds.
	maxJournal = 1 << 30
	// maxJournalKeys leaves room for destroyed keys, which a job lists and skips.
	maxJournalKeys = 2 * fsm.MaxKeys
	// maxJournalValue bounds one result, one key or one setting of the job. The file is read one such value at a time.
	maxJournalValue = 1 << 20
	// maxJournalWord bounds an id or the name of a result. A UUID has 36 bytes.
	maxJournalWord = 64
	// maxJournalDetails bounds the details of earlier runs that are kept for display. Later ones are only in the file.
	maxJournalDetails = 64 << 20
)

var errJournal = keybatch.ErrJournal

func createJournal(path string, todo job) (*journal, error) {
	if err := wholefile.CreateBy(path, func(w io.Writer) error { return json.NewEncoder(w).Encode(todo) }); err != nil {
		return nil, cli.BadArgument(err.Error()+"; nothing was done", "--results FILE in another folder")
	}
	return openJournal(path)
}

func openJournal(path string) (_ *journal, err error) {
	f, err := os.OpenFile(path, os.O_RDWR, 0) // Windows does not truncate a file that is opened for appending
	if err != nil {
		return nil, cli.BadArgument(err.Error(), "")
	}
	defer func() {
		if err != nil {
			_ = filelock.Close(f) // nothing was written
		}
	}()
	if err := filelock.Try(f); err != nil {
		return nil, fmt.Errorf("another process is using %s (%w); wait until it finishes", path, err)
	}
	info, err := f.Stat()
	if err != nil || !wholefile.IsFile(info) || info.Size() > maxJournal {
		return nil, cli.BadArgument(path+" cannot hold results: they need a regular file of at most 1 GiB", "")
	}
	head := make([]byte, min(info.Size()&^1, 64))
	if _, err := f.ReadAt(head, 0); err != nil {
		return nil, err
	}
	if !bytes.HasPrefix(bytes.TrimSpace(textfile.Unmarked(head)), []byte("{")) {
		return nil, cli.BadArgument(path+" is not a results file of conclave bulk: it does not begin with a JSON object", "")
	}
	size, err := wholeLines(f, info.Size(), textfile.EncodeLike(head, []byte("\n"))) // a crash may have left half a line
	if err != nil {
		return nil, err
	}
	defer cli.CollectEarly()()
	j, err := parseJournal(io.NewSectionReader(f, 0, size))
	if err != nil {
		return nil, cli.BadArgument(fmt.Sprintf("%s is not a results file of conclave bulk: %v", path, textfile.JSONError(err)), "")
	}
	j.file, j.head = f, head
	_, err = f.Seek(size, io.SeekStart)
	return j, errors.Join(err, f.Truncate(size))
}

// wholeLines returns the length of a file up to and including its last line end, which is one code unit of its encoding.
func wholeLines(f io.ReaderAt, size int64, lineEnd []byte) (int64, error) {
	unit, buffer := len(lineEnd), make([]byte, 64<<10)
	for end := size - size%int64(unit); end > 0; end -= int64(len(buffer)) {
		start := max(0, end-int64(len(buffer)))
		part := buffer[:end-start]
		if _, err := f.ReadAt(part, start); err != nil {
			return 0, err
		}
		if bytes.IndexByte(part, '\n') < 0 {
			continue
		}
		for ; len(part) > 0; part = part[:len(part)-unit] {
			if bytes.HasSuffix(part, lineEnd) {
				return start + int64(len(part)), nil
			}
		}
	}
	return 0, nil
}

// journalDecoder reads JSON values of at most maxJournalValue bytes. A json.Decoder alone would buffer a value of any size.
type journalDecoder struct {
	*json.Decoder
	text io.Reader
	read int64
}

// Read feeds the decoder.
func (d *journalDecoder) Read(p []byte) (int, error) {
	if d.read-d.InputOffset() > maxJournalValue {
		return 0, errors.New("it has a value of more than 1 MiB")
	}
	n, err := io.ReadFull(d.text, p[:min(len(p), 64<<10)])
	if d.read += int64(n); n > 0 && errors.Is(err, io.ErrUnexpectedEOF) {
		err = nil
	}
	return n, err
}

// each calls read for every item of the object or list that begins with open.
func (d *journalDecoder) each(open json.Delim, read func() error) error {
	if token, err := d.Token(); err != nil || token != open {
		return cmp.Or(err, errors.New("its first line must be an object with a list named keys"))
	}
	for d.More() {
		if err := read(); err != nil {
			return err
		}
	}
	_, err := d.Token()
	return err
}

// job reads the first line, which is as long as its list of keys.
func (d *journalDecoder) job(j *job) error {
	settings := map[json.Token]func() error{
		"action":        func() error { return d.Decode(&j.Action) },
		"reason":        func() error { return d.Decode(&j.Reason) },
		"suspended_for": func() error { return d.Decode(&j.SuspendedFor) },
		"states":        func() error { return d.Decode(&j.States) },
		"set":           func() error { return d.Decode(&j.Set) },
		"remove":        func() error { return d.Decode(&j.Remove) },
		"class":         func() error { return d.Decode(&j.Class) },
		"idle_for_ns":   func() error { return d.Decode(&j.IdleFor) },
		"destroy":       func() error { return d.Decode(&j.Destroy) },
		"keys":          func() error { return d.each('[', func() error { return d.key(j) }) },

		"include_unfinished": func() error { return d.Decode(&j.Unfinished) },
		"finished":           func() error { return d.Decode(&j.Finished) },
		"accept_gaps":        func() error { return d.Decode(&j.AcceptGaps) },
		"below":              func() error { return d.Decode(&j.Below) },
		"replaced_before":    func() error { return d.Decode(&j.ReplacedBefore) },
	}
	return d.each('{', func() error {
		name, err := d.Token()
		read := settings[name]
		if delete(settings, name); err != nil || read == nil {
			return cmp.Or(err, fmt.Errorf("the field %.40q is unknown or duplicated", name))
		}
		return read()
	})
}

func (d *journalDecoder) key(j *job) error {
	var k chosenKey
	switch err := d.Decode(&k); {
	case err != nil:
		return err
	case len(j.Keys) == maxJournalKeys:
		return fmt.Errorf("it has more than %d keys", maxJournalKeys)
	case k.Name == "" || len(k.Name) > fsm.MaxKeyName || len(k.ID) > maxJournalWord:
		return fmt.Errorf("key %d has no valid name or id", len(j.Keys)+1)
	case len(k.Versions) > fsm.MaxVersions:
		return fmt.Errorf("key %d has more than %d versions", len(j.Keys)+1, fsm.MaxVersions)
	}
	j.Keys = append(j.Keys, k)
	return nil
}

// parseJournal reads a results file. Its memory depends on the job's keys, and not on the number of lines.
func parseJournal(file io.Reader) (*journal, error) {
	j, d := &journal{}, &journalDecoder{text: textfile.NewReader(file)}
	d.Decoder = json.NewDecoder(d)
	d.DisallowUnknownFields()
	if err := d.job(&j.job); err != nil {
		return nil, err
	}
	j.before = make(map[string]*keyResult, len(j.Keys))
	for _, k := range j.Keys {
		j.before[k.Name] = &keyResult{Name: k.Name}
	}
	for details := 0; ; {
		var o keyResult
		switch err := d.Decode(&o); {
		case errors.Is(err, io.EOF):
			return j, j.validate()
		case err != nil:
			return nil, err
		case len(o.Result) > maxJournalWord || len(o.RequestID) > maxJournalWord:
			return nil, fmt.Errorf("a line for %.80q has no valid result or request id", o.Name)
		}
		last, chosen := j.before[o.Name]
		if !chosen {
			continue
		}
		if details+detailBytes(o) > maxJournalDetails {
			o.Detail = "see the results file"
			o.Skipped = nil
		}
		details += detailBytes(o) - detailBytes(*last)
		o.Name, o.RequestID = last.Name, cmp.Or(o.RequestID, last.RequestID) // one copy of each name is kept
		*last = o
	}
}

// detailBytes is about how much memory the parts of a result take that are only for display.
func detailBytes(o keyResult) int {
	const perVersion = 24
	n := len(o.Detail) + perVersion*cap(o.Skipped)
	for _, s := range o.Skipped {
		n += len(s.Cause)
	}
	return n
}

// note appends a line. Only a request id must be durable: whatever else a crash loses, the next run reads from the keys.
func (j *journal) note(o keyResult) error {
	line, err := json.Marshal(o)
	j.mu.Lock()
	if err = cmp.Or(j.broken, err); err == nil {
		_, err = j.file.Write(textfile.EncodeLike(j.head, append(line, '\n')))
	}
	j.broken = err
	j.mu.Unlock()
	if err == nil && o.RequestID != "" {
		err = j.file.Sync()
	}
	if err != nil {
		return fmt.Errorf("%w: %w", errJournal, err)
	}
	return nil
}
