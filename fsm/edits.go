package fsm

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
)

// Edit records the old and the new value of one field of a key, for the event that logs an update. See UpdateKey.LogValues.
type Edit struct {
	Field string // owner, description, purpose, "label NAME" or "link KIND"
	// Was is the old value, or nil if there was none. Now is the new value, or nil if the update has removed the value.
	Was, Now *string
}

// These constants limit the text that lists an update's edits. The whole event must stay below maxEvent, even if it also holds its command
// and a label "users" of the maximum size.
const (
	maxEditsBytes = 4 << 10
	maxEditRunes  = MaxDescription // a longer value is truncated; only a label's value can be longer
)

// WithLogValues makes an UpdateKey command log its old and new values. It returns any other command unchanged. The node that proposes the
// command calls it.
func WithLogValues(c Command) Command {
	if update, is := c.(UpdateKey); is {
		update.LogValues = true
		return update
	}
	return c
}

// withoutLogValues clears LogValues before a command is stored in an approval request or an event. An approver who runs an older release
// does not know that field, and could not read the command otherwise.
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

// editsDetail formats edits for an event's detail, for example: changed="label team" was="web" now="pay". If the text would grow too long,
// it ends with unlisted=N, where N is the number of edits that were left out.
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
