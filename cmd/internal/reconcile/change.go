package reconcile

import (
	"context"
	"crypto/sha256"
	"encoding/pem"
	"fmt"
	"strings"

	"google.golang.org/protobuf/proto"

	"github.com/conclave-vault/conclave/cmd/internal/document"
)

// effect is what a change does to access.
type effect string

const (
	restricts effect = "restricts"
	neutral   effect = "none"
	mixed     effect = "mixed" // it restricts and widens in one command, or its two sides cannot be compared
	widens    effect = "widens"
)

func effectOf(narrower, wider bool) effect {
	switch {
	case narrower && wider:
		return mixed
	case narrower:
		return restricts
	case wider:
		return widens
	}
	return neutral
}

func (e effect) wider() bool { return e == mixed || e == widens }

// The actions of a change. A kept one is in the cluster and not in the file, and no flag has asked to remove it.
const (
	create = "create"
	update = "update"
	remove = "remove"
	keep   = "keep"
)

// change is one item of a plan, and then its result.
type change struct {
	Kind    string       `json:"kind"`
	Name    string       `json:"name"`
	Action  string       `json:"action"`
	Effect  effect       `json:"effect"`
	Changes []Difference `json:"changes"`
	Result  string       `json:"result"`
	Detail  string       `json:"detail"`
	Request string       `json:"request,omitempty"` // that waits for approval
	LastUse *lastUse     `json:"last_use,omitempty"`

	// A change that needs something comes after the changes that provide it. Both are written as by subject.
	needs, provides []string
	write           func(context.Context) error
	hidden          bool // it stands for the plan of the keys, which shows itself
	err             error
	busy, tried     bool

	edits      []*edit
	extends    extension
	follows    []*edit // must be made first
	after      *change // must be done first
	narrows    bool    // it adds grants within those that are removed, so nothing holds it back
	denies     string  // what it forbids, if it does nothing else
	issuer     string  // of a template that is removed
	refusal    error   // why it is kept although the file and the flags take it away
	deferred   bool    // it is not safe yet
	deferredAt int     // the number of writes by then
}

func subject(kind, name string) string { return kind + " " + name }

func (c *change) String() string { return strings.TrimSpace(subject(c.Kind, c.Name)) }

func (c *change) rights() bool { return c.Action != keep && c.Effect != neutral }

// note adds a line that has the effect of the whole change.
func (c *change) note(field, text string) *change {
	c.Changes = append(c.Changes, Difference{Field: field, Change: text, Rights: c.rights(), Widens: c.Effect.wider()})
	return c
}

// compare adds a line for each field that differs.
func (c *change) compare(f form, have, want proto.Message) *change {
	for _, d := range differences(f, have, want) {
		c.note(d.Field, d.Change)
	}
	return c
}

func (c *change) describe() string {
	text := map[string]string{create: "+", update: "~", remove: "-", keep: "?"}[c.Action] + " " + document.OneLine(c.String()) + "\n"
	for _, d := range c.Changes {
		text += d.String()
	}
	return text + c.LastUse.line()
}

// differences compares two messages as the file writes them. The fields that name an entry, and its denials, are not among them.
func differences(f form, have, want proto.Message) (all []Difference) {
	was, is := f.write(have), f.write(want)
	for _, one := range f.fields() {
		before, after := shown(was.Get(one.name)), shown(is.Get(one.name))
		switch {
		case before == after || one.name == "name" || one.name == "ca" || one.name == "operation" || one.name == "denied":
		case len(was) == 0:
			all = append(all, Difference{Field: one.name, Change: after})
		default:
			all = append(all, Difference{Field: one.name, Change: before + " -> " + after})
		}
	}
	return all
}

// shown is a value of a document.Object on one line. A certificate is shown by its fingerprint.
func shown(v any) string {
	switch v := v.(type) {
	case nil:
		return "none"
	case string:
		if block, _ := pem.Decode([]byte(v)); block != nil && string(pem.EncodeToMemory(block)) == v {
			return fmt.Sprintf("sha256:%x", sha256.Sum256(block.Bytes))
		}
	case []any:
		items := make([]string, len(v))
		for i, item := range v {
			items[i] = shown(item)
		}
		return "[" + strings.Join(items, ", ") + "]"
	}
	text, _ := document.Encode(v) // a form writes only what encodes
	return string(text)
}

// removesAccess asks for the last use of what a change removes. unknown says why no record can show all callers.
func (c *change) removesAccess(unknown string) *change {
	if c.Action != keep {
		c.LastUse = newLastUse(unknown)
	}
	return c
}

// someOf shortens a long list.
func someOf(all []string) string {
	const most = 20
	if len(all) > most {
		return fmt.Sprintf("%s and %d more", strings.Join(all[:most], ", "), len(all)-most)
	}
	return strings.Join(all, ", ")
}
