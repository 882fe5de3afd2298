package uses

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/vault/audit/usage"
	"github.com/conclave-vault/conclave/vault/control"
	"github.com/conclave-vault/conclave/vault/identity/access"
	"github.com/conclave-vault/conclave/vault/policy"
)

// kindReaderUses is kindUses for a usesReader. It is a separate call, so that a node which cannot filter refuses it.
const kindReaderUses = "reader-uses"

// maxHiddenKeys bounds the gaps that name a key. Beyond it, one gap stands for all keys.
const maxHiddenKeys = 20

// usesReader is a caller who lacks usage.list, and sees only the uses of the keys on which they have key.usage.
type usesReader struct {
	state *fsm.State
	who   policy.Principal
}

// readerQuery asks a node for the records that a usesReader may see.
type readerQuery struct {
	Query  usage.Query
	Reader policy.Principal
}

func (r usesReader) sees(on fsm.Resource) bool {
	return policy.Authorize(r.state, r.who, fsm.ReadKeyUses, on) == nil
}

func (r usesReader) seesAllOf(scope fsm.Scope) bool {
	return r.sees(fsm.Resource{Scopes: []fsm.Scope{scope}})
}

// authorize decides whether the reader may ask about a key, or about all of their keys if the name is empty. ofAll
// is the error with which usage.list was refused. The result is the same whether or not the key exists.
func (r usesReader) authorize(key fsm.KeyName, ofAll error) error {
	if (key != "" && r.sees(r.state.OfKey(key))) || (key == "" && r.seesAny()) {
		return nil
	}
	if !errors.Is(ofAll, policy.ErrRole) { // a deny rule, for example, which no grant overcomes
		return ofAll
	}
	return fmt.Errorf("%w on '*'; for the keys of one path, a grant of %s on that path is enough", ofAll, fsm.ReadKeyUses)
}

// seesAny reports whether any of the reader's grants survives denies and conditions. If no grant does, the reader
// must be refused, because an empty answer would read as "no uses".
func (r usesReader) seesAny() bool {
	granted := policy.GrantedOn(r.state, r.who, fsm.ReadKeyUses)
	if len(granted) == 0 {
		return false
	}
	if slices.ContainsFunc(granted, r.seesAllOf) {
		return true
	}
	mayReach := policy.Sieve(r.state, r.who, fsm.ReadKeyUses)
	for k := range r.state.Walk(fsm.KeyWalk{Destroyed: true}) {
		if mayReach(k) && r.sees(fsm.Resource{Key: k}) {
			return true
		}
	}
	return false
}

// view returns the reader's usage.Query.View.
func (r usesReader) view() func(usage.Entry) (usage.Entry, bool) {
	decided := map[string]bool{}
	return func(e usage.Entry) (usage.Entry, bool) {
		switch {
		case e.Kind == usage.KindLost || e.Kind == usage.KindCrash:
			return e, true
		case e.Kind == usage.KindGap || (e.Count != 0 && e.KeyID == ""): // its caller and its count may belong to any key
			return usage.Entry{Kind: usage.KindGap, Sequence: e.Sequence, Time: e.Time, Boot: e.Boot}, true
		case e.Kind == usage.KindRead || e.KeyID == "" || fsm.Action(e.Action).On() != "key": // a class may have a key's name
			return e, false
		}
		visible, known := decided[e.KeyID]
		if !known {
			k, _ := r.state.KeyByID(fsm.KeyID(e.KeyID))
			visible = r.sees(r.state.OfKey(cmp.Or(k.Name, fsm.KeyName(e.Key), fsm.KeyName(e.KeyID))))
			decided[e.KeyID] = visible
		}
		e.Missing = 0 // it counts the refusals of all keys
		return e, visible
	}
}

// askLogPage reads a page of one node's log. That node applies the reader's view itself. If pages were filtered
// afterwards, their lengths and tokens would reveal which hidden records match a filter.
func (u *Evidence) askLogPage(ctx context.Context, node fsm.NodeID, q usage.Query, reader *policy.Principal) (usage.Page, error) {
	if reader == nil {
		return control.Ask[usage.Page](ctx, u.plane, node, kindUses, q)
	}
	return control.Ask[usage.Page](ctx, u.plane, node, kindReaderUses, readerQuery{q, *reader})
}

func (u *Evidence) answerReader(ctx context.Context, q readerQuery) (usage.Page, error) {
	s, err := u.plane.Current(ctx) // this node may not have applied the grant yet
	if err != nil {
		return usage.Page{}, err
	}
	q.Query.View = usesReader{s, q.Reader}.view()
	return u.local(q.Query)
}

// markHidden adds gaps to a page, so that clients do not report a key or a grant as unused when its uses are only
// hidden. It names only the keys and the grants that the reader can list.
func (r usesReader) markHidden(page *PreviewPage, prefix string) {
	for _, g := range access.Visible(r.state, r.who) {
		if !g.Deny && !r.seesAllOf(g.Scope) {
			page.Grants = append(page.Grants, g.ID()) // release 0.5 ignores UnknownGrants
			page.UnknownGrants = append(page.UnknownGrants, g.ID())
		}
	}
	page.Grants = slices.Compact(slices.Sorted(slices.Values(page.Grants)))
	page.UnknownGrants = slices.Compact(slices.Sorted(slices.Values(page.UnknownGrants)))
	for _, key := range r.hiddenKeys(prefix) {
		gap := PreviewGap{UseGap: UseGap{Gap: usage.Gap{Cause: gapHidden}}, Key: key}
		page.Gaps = append(page.Gaps, gap)
		page.Unanswered = append(page.Unanswered, Unanswered{"*", errors.New(gap.Reason())}) // release 0.5 ignores Gaps
	}
}

// hiddenKeys lists the keys that the reader may see, but whose uses they may not see. If there are too many, it returns one empty name.
func (r usesReader) hiddenKeys(prefix string) (names []fsm.KeyName) {
	mayReach := policy.Sieve(r.state, r.who, fsm.ReadKey)
	for k := range r.state.Walk(fsm.KeyWalk{Prefix: prefix, Destroyed: true}) {
		on := fsm.Resource{Key: k}
		if k.Name.Own() || !mayReach(k) || r.sees(on) || policy.Authorize(r.state, r.who, fsm.ReadKey, on) != nil {
			continue
		}
		if len(names) == maxHiddenKeys {
			return []fsm.KeyName{""}
		}
		names = append(names, k.Name)
	}
	return names
}
