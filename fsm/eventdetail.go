package fsm

import (
	"slices"
	"strconv"
	"strings"
	"time"
)

// This file parses Event.Detail, the text of name=value words that describes an event. Some facts are recorded nowhere else. The text is
// hashed into the lifecycle log, so it never changes.

// Field is one word of an event's detail. It has the form name=value, or is only a name.
type Field struct {
	Name string
	// Items is the value as a list: it is split at each comma outside quotes, and the quotes are removed. Items is empty if the field has
	// no value.
	Items []string
	Text  string // the whole word, exactly as it appears in the log
}

// Value returns the whole value without its quotes.
func (f Field) Value() string { return strings.Join(f.Items, ",") }

// Fields holds the words of an event's detail, in their original order. A name may occur several times.
type Fields []Field

// ReadDetail splits an event's detail into fields. Quoted text is never split, so it cannot be mistaken for a field of its own. Both Go
// string literals and the single quotes that Quoted adds count as quoting.
func ReadDetail(detail string) Fields { return readFields(detail, unquotePrefix) }

// Fields parses the event's detail into its fields.
func (e Event) Fields() Fields {
	if strings.HasPrefix(e.Subject, WalletSubject("")) {
		return e.walletFields()
	}
	return ReadDetail(e.Detail)
}

// walletFields parses the detail of an event in a wallet's history. Such events never quote their values, so a quotation mark is an
// ordinary character here. The id of a wallet withdrawal may contain that character.
func (e Event) walletFields() Fields {
	return readFields(e.Detail, func(text string) (string, int) { return text[:1], 1 })
}

// readFields splits a text into fields. It handles the separators (space, "=" and ",") itself, and calls next to read everything else. next
// reads one token from the start of its argument, and returns the token's decoded text and the number of bytes that it consumed.
func readFields(text string, next func(string) (string, int)) (all Fields) {
	var part []byte
	for text = strings.TrimLeft(text, " "); text != ""; text = strings.TrimLeft(text, " ") {
		var parts []string // the field's name, followed by the items of its value
		end := 0
		for end < len(text) && text[end] != ' ' {
			if (text[end] == '=' && parts == nil) || (text[end] == ',' && parts != nil) {
				parts, part, end = append(parts, string(part)), part[:0], end+1
				continue
			}
			meaning, length := next(text[end:])
			part, end = append(part, meaning...), end+length
		}
		parts, part = append(parts, string(part)), part[:0]
		all, text = append(all, Field{Name: parts[0], Items: parts[1:], Text: text[:end]}), text[end:]
	}
	return all
}

// unquotePrefix decodes the first token of text, and returns the result and the number of bytes consumed. A token is a quoted string, an
// escaped apostrophe or a single byte. A quotation mark that is never closed is read as an ordinary character.
func unquotePrefix(text string) (meaning string, length int) {
	switch {
	case text[0] == '"':
		if quoted, err := strconv.QuotedPrefix(text); err == nil {
			return must(strconv.Unquote(quoted)), len(quoted)
		}
	case text[0] == '\'':
		if inside, _, closed := strings.Cut(text[1:], "'"); closed {
			return inside, len(inside) + 2
		}
	case strings.HasPrefix(text, `\'`):
		return "'", 2
	}
	return text[:1], 1
}

// Find returns the first field with the given name, or the zero Field.
func (fs Fields) Find(name string) Field {
	if i := slices.IndexFunc(fs, func(f Field) bool { return f.Name == name }); i >= 0 {
		return fs[i]
	}
	return Field{}
}

// Has reports whether a field has the given name.
func (fs Fields) Has(name string) bool { return fs.Find(name).Text != "" }

// Get returns the value of the first field with the given name, or "".
func (fs Fields) Get(name string) string { return fs.Find(name).Value() }

// Time returns the value of a field that holds a time.
func (fs Fields) Time(name string) (Time, error) {
	t, err := time.Parse(time.RFC3339, fs.Get(name))
	return TimeOf(t), err
}

// Without returns a copy that lacks the fields with the given name.
func (fs Fields) Without(name string) Fields {
	return slices.DeleteFunc(slices.Clone(fs), func(f Field) bool { return f.Name == name })
}

// String joins the fields into one text, with each field exactly as it appears in the log.
func (fs Fields) String() string {
	words := make([]string, len(fs))
	for i, f := range fs {
		words[i] = f.Text
	}
	return strings.Join(words, " ")
}

// Edits parses the event of an update to a key. It returns each group of changed=, was= and now= fields as an Edit. All remaining fields,
// such as "labels" or "rotate_every=48h0m0s", are returned in others.
func (fs Fields) Edits() (edits []Edit, others Fields) {
	for _, f := range fs {
		switch last := len(edits) - 1; {
		case f.Name == "changed":
			edits = append(edits, Edit{Field: f.Value()})
		case f.Name == "was" && last >= 0:
			edits[last].Was = new(f.Value())
		case f.Name == "now" && last >= 0:
			edits[last].Now = new(f.Value())
		default:
			others = append(others, f)
		}
	}
	return edits, others
}

// firstAt is the name of a field in an event's detail. A restore adds this field when it repeats an event that the backup lacks.
const firstAt = "first_at"

// isAboutCertificateOf reports whether the given identity holds the certificate that the event is about.
func (e Event) isAboutCertificateOf(who Actor) bool {
	fields := e.Fields()
	return fields.Has("name") && fields.Get("role") == string(who.Role()) && fields.Get("name") == who.Name()
}

// mountSettings reads a mount's settings back from the event that a SetMount command has logged.
func (e Event) mountSettings() Mount {
	path, fields := strings.TrimPrefix(e.Subject, "mount/"), e.Fields()
	return Mount{
		Path: path, Folder: strings.TrimPrefix(strings.TrimSuffix("/"+path, "/transit"), "/"),
		Disabled: fields.Get("disabled") == "true", NoUpsert: fields.Get("disable_upsert") == "true",
		Options: []Label{{MountClass, fields.Get(MountClass)}, {MountExportable, fields.Get(MountExportable)}},
	}
}

// evidence parses an event that suggests that a key version is still needed: its destruction was held, it was marked as kept, or its
// sign-off was withdrawn. It returns nil for any other event. It also returns nil if a restore caused the hold, because that event has no
// in_use field.
func (e Event) evidence() *lostEvidence {
	field := "cause"
	if e.Action == actionHold {
		field = "in_use"
	} else if e.Action != ActionWithdrawSignOff && e.Action != actionKeep {
		return nil
	}
	fields := e.Fields()
	name, ofKey := cutKey(e.Subject)
	if !ofKey || e.Version == 0 || !fields.Has(field) {
		return nil
	}
	age, _ := time.ParseDuration(fields.Get("age")) // the field exists only if the cause is BecauseRead
	cause := FateCause(fields.Get(field))
	return &lostEvidence{action: e.Action, name: name, version: e.Version, cause: cause, age: age, reason: e.Reason}
}

// onlyTightens reports whether the event's text proves that its command gave no new access. It covers the commands that can either widen or
// narrow access, such as a change of a wallet's rules.
func (e Event) onlyTightens() bool {
	switch fields := e.Fields(); e.Action {
	case "key.set-rules":
		return len(fields) == 1 && fields.Get("change") == "tighter"
	case "key.update":
		return len(fields) == 1 && fields.Has("never_exportable")
	case "key.budget":
		return e.From == UseLimit{}.String()
	case "key.mount":
		return e.mountSettings().Disabled
	case "key.kmip-folder":
		return fields.Get("unique_names") == "true"
	case ActionSetNetworks:
		before := fields.Find("before").Items
		return !slices.ContainsFunc(fields.Find("tang").Items, func(n string) bool { return !slices.Contains(before, n) })
	}
	return false
}
