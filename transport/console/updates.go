package console

import (
	"slices"
	"strings"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/transport/advice/plain"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

// update is what an event changed about a key, other than its state.
type update struct {
	Edits []fsm.Edit
	Lines []string
}

// updateWords explains the words of an update's detail. A whole word is looked up first, then its name; # stands for its value.
// A sentence is left out if the event has an edit of that field, which says more.
var updateWords = map[string]struct{ says, field string }{
	"labels":             {"The labels changed", "label "},
	"description":        {"The description changed", "description"},
	"purpose":            {"The purpose changed", "purpose"},
	"links":              {"The links changed", "link "},
	"owner":              {"New owner: #", "owner"},
	"users":              {"Its users are now: #", "label users"},
	"never_exportable":   {says: "Export is permanently forbidden"},
	"rotate_every":       {says: "It is rotated every #"},
	"rotate_every=0s":    {says: "Its own rotation period was removed"},
	"activate_at":        {says: "Activation is planned for #"},
	"activate_at=none":   {says: "The planned activation was put off"},
	"deactivate_at":      {says: "Deactivation is planned for #"},
	"deactivate_at=none": {says: "The planned deactivation was removed"},
	"primary":            {says: "New primary version: #"},
	"before":             {says: "Before: #"},
	"first_at":           {says: "A restore repeated this change of #"},
	"unlisted":           {says: "Further changes that the log does not list: #"},
}

// Update says what the moment's event changed. What it has no words for is shown as the log has it.
func (m moment) Update() (u update) {
	if !isUpdate(m.Event) {
		return u
	}
	var others fsm.Fields
	u.Edits, others = fsm.ReadDetail(m.Event.GetDetail()).Edits()
	for _, f := range others {
		words, known := updateWords[f.Text]
		if !known {
			words, known = updateWords[f.Name]
		}
		covers := func(e fsm.Edit) bool {
			return e.Field == words.field || (strings.HasSuffix(words.field, " ") && strings.HasPrefix(e.Field, words.field))
		}
		if !known {
			u.Lines = append(u.Lines, f.Text)
		} else if !slices.ContainsFunc(u.Edits, covers) {
			u.Lines = append(u.Lines, strings.Replace(words.says, "#", fieldValue(f), 1))
		}
	}
	return u
}

// Detail is that of an event which Update does not explain, such as a new class or budget.
func (m moment) Detail() string {
	if isUpdate(m.Event) || m.Event.GetAction() == string(fsm.ActionOf(fsm.CompleteBarrier{})) {
		return ""
	}
	fields := fsm.ReadDetail(m.Event.GetDetail())
	for i, f := range fields {
		if len(f.Items) > 0 {
			fields[i].Text = f.Name + "=" + fieldValue(f)
		}
	}
	return fields.String()
}

func isUpdate(e *vaultpb.Event) bool {
	return e.GetAction() == string(fsm.ActionOf(fsm.UpdateKey{})) || e.GetAction() == "key.set-primary"
}

// fieldValue formats a value by its field's name, because a user's text may look like a time or an action.
func fieldValue(f fsm.Field) string {
	if f.Name == "age" || fsm.ControlNamed(f.Name).IsPeriod() {
		if period, err := time.ParseDuration(f.Value()); err == nil && period == 0 {
			return "none"
		} else if err == nil {
			return plain.Duration(period)
		}
	}
	switch f.Name {
	case "activate_at", "deactivate_at", "first_at", "before", "processing_ended_at":
		if at, err := time.Parse(time.RFC3339, f.Value()); err == nil {
			return date(timestamppb.New(at))
		}
	case "action":
		return "“" + plain.Action(f.Value()) + "”"
	case "owner":
		return trustDomain.ReplaceAllString(f.Value(), "")
	}
	return strings.TrimPrefix(f.Text, f.Name+"=")
}
