package console

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/transport/advice"
	"github.com/conclave-vault/conclave/transport/kind"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

// keyFilter is what the list's address selects.
type keyFilter struct {
	Folder, Query, State, Class, Owner, Sort string
	Due, Old                                 string // not empty: that view is shown
}

func (v *visit) keyFilter() keyFilter {
	f := keyFilter{Folder: v.folder(), Query: v.get("q"), Class: v.get("class"), Old: v.get("old")}
	if f.Old == "" {
		f.State, f.Owner, f.Sort, f.Due = v.get("state"), v.get("owner"), v.get("sort"), v.get("due")
	}
	return f
}

func (f keyFilter) request() *vaultpb.ListKeysRequest {
	q := search(f.Query)
	q.Prefix = f.Folder + strings.TrimPrefix(q.GetPrefix(), f.Folder)
	q.States, q.Classes, q.Owner = strings.Fields(f.State), strings.Fields(f.Class), f.Owner
	if f.Due != "" {
		q.DueWithin = durationpb.New(dueWithin)
	}
	return q
}

// With is the address of a page with this filter, and with further names and values of its query that replace the filter's.
func (f keyFilter) With(page string, changed ...string) string {
	values := map[string]string{
		"folder": f.Folder, "q": f.Query, "state": f.State, "class": f.Class, "owner": f.Owner, "sort": f.Sort, "due": f.Due, "old": f.Old,
	}
	for pair := range slices.Chunk(changed, 2) {
		values[pair[0]] = pair[1]
	}
	var query []any // as to takes it
	for name, value := range values {
		query = append(query, name, value)
	}
	return to(page, query...)
}

// Parent is the folder above the chosen one.
func (f keyFilter) Parent() string { return parent(f.Folder) }

type keysView struct {
	keyFilter
	States, Classes          []string
	Folders                  []string
	FoldersFrom, MoreFolders string // page tokens
	Keys                     []*vaultpb.Key
	Rows                     []datedKey // one for each of Keys
	Issuers                  map[string]issuerHealth
	Versions                 []*vaultpb.VersionDependants // in the view of old versions
	Total                    uint64                       // on all pages of a sorted list
	After, Next              string                       // page tokens
	Problem                  string                       // with the search
	SeesAll                  bool                         // known only if nothing fits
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
	view := keysView{keyFilter: v.keyFilter(), After: v.get("after"), Next: v.get("after"), FoldersFrom: v.get("folders")}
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
	find := v.findKeys
	if view.Old != "" {
		find = v.findOld
	}
	if view.Folders, view.MoreFolders, err = v.subfolders(view.Folder, view.FoldersFrom); err == nil {
		err = find(&view)
	}
	if kind.Of(err) == kind.InvalidArgument {
		view.Problem, view.Next = message(err), ""
	} else if err != nil {
		return err
	}
	if view.Issuers, err = v.issuersHealth(view.Keys); err != nil {
		return err
	}
	if len(view.Keys)+len(view.Versions) == 0 {
		view.SeesAll = v.seesAllKeys()
	}
	view.Rows = v.dated(view.Keys...)
	f := frame{Title: "Keys", Section: "keys"}
	if view.Folder != "" {
		f.Title += " in " + view.Folder
	}
	return v.render("keys", f, view)
}

func (v *visit) findKeys(view *keysView) error {
	q := view.request()
	q.OrderBy = view.Sort
	for begun := time.Now(); ; {
		q.PageToken, q.PageSize = view.Next, int32(pageSize-len(view.Keys))
		reply, err := v.ListKeys(v.ctx(), q)
		if err != nil {
			return err
		}
		view.Keys, view.Next, view.Total = append(view.Keys, reply.GetItems()...), reply.GetNextPageToken(), reply.GetTotal()
		if view.Next == "" || len(view.Keys) >= pageSize || time.Since(begun) > searchTime {
			return nil
		}
	}
}

// order is a value of ListKeysRequest.order_by, and its name in the form.
type order struct{ Value, Label string }

// Orders are the choices of the form, which a phone shows instead of the table's headings.
func (keysView) Orders() []order {
	return []order{
		{"", "name"}, {"-name", "name, Z to A"}, {"state", "state"}, {"-state", "state, Z to A"},
		{"algorithm", "algorithm"}, {"-algorithm", "algorithm, Z to A"}, {"class", "class"}, {"-class", "class, Z to A"},
		{"owner", "owner"}, {"-owner", "owner, Z to A"},
		{"-last-used", "recently used"}, {"last-used", "longest unused"}, {"due", "due first"}, {"-due", "due last"},
		{"-created", "newest"}, {"created", "oldest"}, {"-changed", "state changed"}, {"destruction", "next destroyed"},
	}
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
	h.Address = k.With("keys", "sort", order)
	return h
}

// lastUse says when any version was last known to be used.
func lastUse(k *vaultpb.Key) string {
	last := advice.LastUse(k)
	if last == nil {
		return "none known"
	}
	return when(last)
}
