package console

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/transport/kind"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

// shownLabels bounds a row of the list. The key's page has them all.
const shownLabels = 4

type keysView struct {
	Query, State, Class, Due string
	Owner                    string
	States, Classes          []string
	Keys                     []*vaultpb.Key
	Sort                     string
	Total                    uint64 // on all pages of a sorted list
	Unsorted                 bool   // the node has ignored Sort
	Next                     string
	Problem                  string // with the search
}

// search reads the box: NAME=VALUE is a label, ^TEXT the beginning of a name, any other word a part of it.
func search(query string) *vaultpb.ListKeysRequest {
	q := &vaultpb.ListKeysRequest{}
	for word := range strings.FieldsSeq(query) {
		if prefix, begins := strings.CutPrefix(word, "^"); begins {
			q.Prefix = prefix
		} else if strings.Contains(word, "=") {
			q.Labels = append(q.Labels, word)
		} else {
			q.Contains = append(q.Contains, word)
		}
	}
	return q
}

func keysPage(v *visit) error {
	view := keysView{Query: v.get("q"), State: v.get("state"), Class: v.get("class"), Due: v.get("due"), Next: v.get("after")}
	classes, err := v.ListClasses(v.ctx(), &vaultpb.ListClassesRequest{})
	if err != nil {
		return err
	}
	for _, c := range classes.GetItems() {
		view.Classes = append(view.Classes, c.GetName())
	}
	for s := fsm.StatePreActive; s <= fsm.StateDestroyedCompromised; s++ {
		view.States = append(view.States, s.String())
	}
	q := search(view.Query)
	q.States, q.Classes = strings.Fields(view.State), strings.Fields(view.Class)
	view.Sort, view.Owner = v.get("sort"), v.get("owner")
	q.OrderBy, q.Owner = view.Sort, view.Owner
	if view.Due != "" {
		q.DueWithin = durationpb.New(dueWithin)
	}
	for begun := time.Now(); ; {
		q.PageToken, q.PageSize = view.Next, int32(pageSize-len(view.Keys))
		reply, err := v.ListKeys(v.ctx(), q)
		if kind.Of(err) == kind.InvalidArgument {
			view.Problem = message(err)
		} else if err != nil {
			return err
		}
		owned := slices.DeleteFunc(slices.Clone(reply.GetItems()), view.ofAnother) // a node of an earlier release ignores the owner
		view.Keys, view.Next = append(view.Keys, owned...), reply.GetNextPageToken()
		view.Total, view.Unsorted = reply.GetTotal(), err == nil && view.Sort != "" && reply.Total == nil
		if len(owned) < len(reply.GetItems()) {
			view.Total = 0
		}
		if view.Next == "" || len(view.Keys) >= pageSize || time.Since(begun) > searchTime {
			return v.render("keys", frame{Title: "Keys", Section: "keys"}, view)
		}
	}
}

func (k keysView) ofAnother(key *vaultpb.Key) bool {
	owner := strings.TrimPrefix(strings.TrimPrefix(k.Owner, "user/"), "foreign/")
	return owner != "" && string(fsm.WhoOf(fsm.Actor(key.GetOwner()))) != owner
}

// order is a value of ListKeysRequest.order_by, and its name in the form.
type order struct{ Value, Label string }

// Orders are the choices of the form, which a phone shows instead of the table's headings.
func (keysView) Orders() []order {
	return []order{
		{"", "name"}, {"-name", "name, Z to A"}, {"state", "state"}, {"-state", "state, Z to A"},
		{"algorithm", "algorithm"}, {"-algorithm", "algorithm, Z to A"}, {"class", "class"}, {"owner", "owner"}, {"-owner", "owner, Z to A"},
		{"-last-used", "recently used"}, {"last-used", "longest unused"}, {"due", "due first"}, {"-due", "due last"},
		{"-created", "newest"}, {"created", "oldest"}, {"-changed", "state changed"}, {"destruction", "next destroyed"},
	}
}

// Address is that of the same search in an order, from a page token on.
func (k keysView) Address(order, after string) string {
	return to("keys", "q", k.Query, "state", k.State, "class", k.Class, "owner", k.Owner, "due", k.Due, "sort", order, "after", after)
}

// heading is that of a column that sorts.
type heading struct {
	Label, Address string
	Sorted         string // as in aria-sort; empty: the list is sorted by something else
}

// Heading links to the given order or, if the list is sorted by that column, to the reverse of the current one.
func (k keysView) Heading(label, order string) heading {
	h, field := heading{Label: label}, strings.TrimPrefix(order, "-")
	switch cmp.Or(k.Sort, "name") {
	case field:
		h.Sorted, order = "ascending", "-"+field
	case "-" + field:
		h.Sorted, order = "descending", field
	}
	if order == "name" { // the catalog's own order needs no scan
		order = ""
	}
	h.Address = k.Address(order, "")
	return h
}

// Labels returns those that a row shows.
func (keysView) Labels(k *vaultpb.Key) []*vaultpb.Label {
	return k.GetLabels()[:min(len(k.GetLabels()), shownLabels)]
}

// lastUse says when any version was last known to be used.
func lastUse(k *vaultpb.Key) string {
	var last *timestamppb.Timestamp
	for _, v := range k.GetVersions() {
		if v.GetLastUsedAt().AsTime().After(last.AsTime()) {
			last = v.GetLastUsedAt()
		}
	}
	if last == nil {
		return "none known"
	}
	return when(last)
}
