package fsm

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
)

// Edit is one value of a key that an update has changed. See UpdateKey.LogValues.
type Edit struct {
	Field    string  // owner, description, purpose, "label NAME" or "link KIND"
	Was, Now *string // nil: the value was absent before, or is absent now
}

// An event must stay below maxEvent together with its command and a full label "users".
const (
	maxEditsBytes = 4 << 10
	maxEditRunes  = MaxDescription // of one value; only a label can be longer
)

// WithLogValues sets LogValues on an update if the feature level allows it, and returns any other command as it is. It is for the proposer.
func (s *State) WithLogValues(c Command) Command {
	if update, is := c.(UpdateKey); is {
		update.LogValues = s.Admits(UpdateKey{LogValues: true}).Code == CodeOK
		return update
	}
	return c
}

// withoutLogValues returns the command without LogValues, for a request or an event, so that approvers with an older program can still read
// it.
func withoutLogValues(c Command) Command {
	if update, is := c.(UpdateKey); is {
		update.LogValues = false
		return update
	}
	return c
}

func editsBetween(old, k *Key) (all []Edit) {
	text := func(field, was, now string) {
		if was != now {
			all = append(all, Edit{field, pointerUnlessEmpty(was), pointerUnlessEmpty(now)})
		}
	}
	before, after := old.Meta(), k.Meta()
	text("owner", string(WhoOf(old.Owner)), string(WhoOf(k.Owner)))
	text("description", before.Description, after.Description)
	text("purpose", before.Purpose, after.Purpose)
	for _, l := range k.Labels {
		if !slices.Contains(old.Labels, l) {
			all = append(all, Edit{"label " + l.Name, labelValue(old, l.Name), &l.Value})
		}
	}
	for _, l := range old.Labels {
		if labelValue(k, l.Name) == nil {
			all = append(all, Edit{Field: "label " + l.Name, Was: &l.Value})
		}
	}
	for _, l := range after.Links {
		if !slices.Contains(before.Links, l) {
			all = append(all, Edit{Field: "link " + string(l.Kind), Now: &l.Target})
		}
	}
	for _, l := range before.Links {
		if !slices.Contains(after.Links, l) {
			all = append(all, Edit{Field: "link " + string(l.Kind), Was: &l.Target})
		}
	}
	return all
}

func pointerUnlessEmpty(s string) *string {
	if s == "" {
		return nil
	}
	return &s
}

func labelValue(k *Key, name string) *string {
	if i := slices.IndexFunc(k.Labels, func(l Label) bool { return l.Name == name }); i >= 0 {
		return &k.Labels[i].Value
	}
	return nil
}

// editEscaper is used instead of strconv.Quote, which depends on the Unicode tables of the Go release. All nodes must write the same
// bytes.
var editEscaper = strings.NewReplacer(`\`, `\\`, `"`, `\"`)

// editsDetail formats edits as: changed="label team" was="web" now="pay". Edits that do not fit are counted in unlisted=N.
func editsDetail(all []Edit) (detail string) {
	part := func(name string, value *string) string {
		if value == nil {
			return ""
		}
		short := fmt.Sprintf("%.*s", maxEditRunes, *value)
		if short != *value {
			short += "…"
		}
		return " " + name + `="` + editEscaper.Replace(short) + `"`
	}
	for i, e := range all {
		one := part("changed", &e.Field) + part("was", e.Was) + part("now", e.Now)
		if len(detail)+len(one) > maxEditsBytes {
			return detail + " unlisted=" + strconv.Itoa(len(all)-i)
		}
		detail += one
	}
	return detail
}
