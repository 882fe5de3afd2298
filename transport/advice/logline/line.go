package logline

import (
	"cmp"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/transport/advice/plain"
)

// Line describes one event.
type Line struct {
	event      fsm.Event
	fields     fsm.Fields
	name       string // the subject without its kind
	nameAction func(string) string

	summary  string    // stands in place of the new state
	addition string    // follows the new state
	about    []fsm.Who // whom the event affects
}

// ExactAction names an action as commands take it. plain.Action is the alternative.
func ExactAction(action string) string { return action }

// Describe reads an event. nameAction names the actions that the event mentions, such as those of a grant.
func Describe(e fsm.Event, nameAction func(string) string) Line {
	kind, name, _ := strings.Cut(e.Subject, "/")
	l := Line{event: e, fields: e.Fields(), name: name, nameAction: nameAction}
	switch kind {
	case "identity":
		l.who(name)
	case "group":
		l.who("@" + name)
	case "node", "custodian":
		l.who(e.Subject)
	}
	l.describe()
	l.noteGroups()
	return l
}

// Note is for a page that shows the event's states and reason itself. It is empty if those say enough.
func (l Line) Note() string {
	note := cmp.Or(l.summary, l.addition)
	if note == "" && l.event.To == "" && l.event.Action != "barrier.done" {
		return Shortened(l.details())
	}
	return note
}

// Full is for a list that shows neither the event's states nor its details. It shortens no id.
func (l Line) Full() string {
	state := cmp.Or(l.event.To, labelled("no longer ", l.event.From))
	return cmp.Or(l.summary, join(", ", state, l.details()))
}

// details words the stored fields, as in "deactivate at 2027-01-06 16:47 UTC". Values keep their quotes.
func (l Line) details() (text string) {
	for _, f := range l.fields {
		value, named := strings.CutPrefix(l.withPlainPeriod(f), f.Name+"=")
		if !named {
			text = join(" ", text, value)
			continue
		}
		if at, err := time.Parse(time.RFC3339, value); err == nil {
			value = plain.Date(at)
		}
		text = join(", ", text, strings.ReplaceAll(f.Name, "_", " ")+" "+cmp.Or(value, "(none)"))
	}
	return text
}

// periodFields hold a duration, as do a class's controls. Elsewhere, text that looks like one may be a name.
var periodFields = []string{"rotate_every", "restart_within", "max_life", "per"}

// withPlainPeriod returns a field's text, with "30 days" for a final 720h0m0s.
func (l Line) withPlainPeriod(f fsm.Field) string {
	start := strings.LastIndexAny(f.Text, "=/") + 1
	period, err := time.ParseDuration(f.Text[start:])
	isControl := strings.HasPrefix(l.event.Subject, "class/") && f.Name != "decrypt_without_quorum_for"
	if err != nil || period == 0 || (!isControl && !slices.Contains(periodFields, f.Name)) {
		return f.Text
	}
	return f.Text[:start] + plain.Duration(period)
}

// Change is for a table that shows only the actor, the action and the subject. The reason follows the change, because terminals cut lines.
func (l Line) Change() string {
	e := l.event
	change := l.summary
	switch {
	case change != "":
	case e.Action == "barrier.done": // pages say this in the action's name
		change = "in force everywhere"
	case e.To != "":
		change = join(" ", e.To, l.addition)
	case e.Reason != "" && e.Detail != "":
		return e.Reason + " (" + Shortened(e.Detail) + ")"
	default:
		change = Shortened(e.Detail)
	}
	return join(": ", change, e.Reason)
}

// who notes that the event affects an identity, and returns its name. Quotes keep a name with spaces from reading as our own words.
func (l *Line) who(name string) string {
	if name == "" {
		return ""
	}
	l.about = append(l.about, fsm.ShortName(name))
	return fsm.Quoted(name)
}

// each is who for the items of a field. The prefix is their role, if the field leaves it out.
func (l *Line) each(prefix, field string) string {
	var names []string
	for _, name := range l.fields.Find(field).Items {
		names = append(names, l.who(labelled(prefix, name)))
	}
	return join(",", names...)
}

// labelled puts a label before a value, unless the value is empty.
func labelled(label, value string) string {
	if value == "" {
		return ""
	}
	return label + value
}

// join leaves out empty parts.
func join(separator string, parts ...string) (text string) {
	for _, part := range parts {
		text += labelled(separator, part)
	}
	return strings.TrimPrefix(text, separator)
}

// longID are ids and serial numbers, of which the first digits tell one from another.
var longID = regexp.MustCompile(`([0-9a-f]{8})(-[0-9a-f]{4}-[0-9a-f]{4}-[0-9a-f]{4}-[0-9a-f]{12}|[0-9a-f]{24,})`)

// timeOrderedID is a UUID of version 7 (RFC 9562), as in the name of a KMIP object. Its first eight digits change only once a minute.
var timeOrderedID = regexp.MustCompile(`[0-9a-f]{8}-[0-9a-f]{4}-7[0-9a-f]{3}-[0-9a-f]{4}-[0-9a-f]{4}([0-9a-f]{8})`)

// Shortened cuts the ids and hashes in a text to eight digits.
func Shortened(text string) string {
	return longID.ReplaceAllString(timeOrderedID.ReplaceAllString(text, "…$1"), "$1…")
}
