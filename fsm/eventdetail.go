package fsm

import (
	"slices"
	"strconv"
	"strings"
	"time"
)

// Some facts exist only in the text of an event's detail. These texts are hashed into the log, so they never change. This file has
// the parser for their fields.

// Field is one word of a detail: name=value, or a name alone.
type Field struct {
	Name  string
	Items []string // the value without its quotes, split at the commas outside them; empty for a name alone
	Text  string   // the word as the log has it
}

// Value returns the whole value without its quotes.
func (f Field) Value() string { return strings.Join(f.Items, ",") }

// Fields are the words of a detail in their order. A name may occur several times.
type Fields []Field

// ReadDetail splits a detail into its fields. Text inside a Go string literal, or inside the quotes that Quoted adds, is never taken
// for a field.
func ReadDetail(detail string) Fields { return readFields(detail, unquotePrefix) }

// Fields reads the event's detail.
func (e Event) Fields() Fields {
	if strings.HasPrefix(e.Subject, WalletSubject("")) {
		return e.walletFields()
	}
	return ReadDetail(e.Detail)
}

// walletFields parses an event of a wallet's history. Its values are never quoted, so a quote in the id of a wallet withdrawal is
// part of the id.
func (e Event) walletFields() Fields {
	return readFields(e.Detail, func(text string) (string, int) { return text[:1], 1 })
}

// readFields splits a text into fields. It calls next wherever the text does not continue with a separator. next returns the decoded
// text of the first token in its argument, and that token's length in bytes.
func readFields(text string, next func(string) (string, int)) (all Fields) {
	var part []byte
	for text = strings.TrimLeft(text, " "); text != ""; text = strings.TrimLeft(text, " ") {
		var parts []string // the name, and then the items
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

// unquotePrefix reads a quotation, an escaped apostrophe or one byte. A quote that is never closed stands for itself.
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

// String returns the fields as the log has them.
func (fs Fields) String() string {
	words := make([]string, len(fs))
	for i, f := range fs {
		words[i] = f.Text
	}
	return strings.Join(words, " ")
}

// Edits separates the edits of a key's update from its other fields, such as "labels" or "rotate_every=48h0m0s".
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

// firstAt names the field that a restore adds to an event which it repeats.
const firstAt = "first_at"

// heldBy reports whether the event of a certificate names the given identity as the holder.
func (e Event) heldBy(who Actor) bool {
	fields := e.Fields()
	return fields.Has("name") && fields.Get("role") == string(who.Role()) && fields.Get("name") == who.Name()
}

// mountSettings returns the settings that the event of a SetMount records.
func (e Event) mountSettings() Mount {
	path, fields := strings.TrimPrefix(e.Subject, "mount/"), e.Fields()
	return Mount{
		Path: path, Folder: strings.TrimPrefix(strings.TrimSuffix("/"+path, "/transit"), "/"),
		Disabled: fields.Get("disabled") == "true", NoUpsert: fields.Get("disable_upsert") == "true",
		Options: []Label{{MountClass, fields.Get(MountClass)}, {MountExportable, fields.Get(MountExportable)}},
	}
}

// evidence returns what the event of a hold, a keep or a withdrawn sign-off says about a version being needed, or nil. A hold that a
// restore has caused has no in_use field, and gives nil.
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
	age, _ := time.ParseDuration(fields.Get("age")) // only a read has one
	cause := FateCause(fields.Get(field))
	return &lostEvidence{action: e.Action, name: name, version: e.Version, cause: cause, age: age, reason: e.Reason}
}

// onlyTightens reports whether the event's text shows that the command gave no access, although commands of its kind can give access.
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
