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

// kindReaderUses is the call between nodes that reads a usage log for a caller who may see only some keys (a usesReader). It is separate
// from kindUses, so that a node which cannot filter the records refuses the call instead of returning them all.
const kindReaderUses = "reader-uses"

// maxHiddenKeys is the most keys that Preview names as having uses that the caller may not read. If there are more, it reports a
// single gap without a key name.
const maxHiddenKeys = 20

// usesReader is a caller with limited access to the usage records. They lack the right usage.list, so they see only the uses of keys on
// which they have the right key.usage.
type usesReader struct {
	state *fsm.State
	who   policy.Principal
}

// readerQuery asks a node for the records that a usesReader may see.
type readerQuery struct {
	Query  usage.Query
	Reader policy.Principal
}

func (r usesReader) canSee(on fsm.Resource) bool {
	return policy.Authorize(r.state, r.who, fsm.ReadKeyUses, on) == nil
}

func (r usesReader) canSeeAllOf(scope fsm.Scope) bool {
	return r.canSee(fsm.Resource{Scopes: []fsm.Scope{scope}})
}

// authorize checks that the reader may see the uses of a key. If key is empty, they must be allowed to see the uses of at least some keys.
// ofAll is the error that the reader got for the cluster-wide right usage.list. The result does not reveal whether the key exists.
func (r usesReader) authorize(key fsm.KeyName, ofAll error) error {
	if (key != "" && r.canSee(r.state.OfKey(key))) || (key == "" && r.canSeeAny()) {
		return nil
	}
	if !errors.Is(ofAll, policy.ErrRole) { // for example a deny rule, so advising a grant would not help
		return ofAll
	}
	return fmt.Errorf("%w on '*'; for the keys of one path, a grant of %s on that path is enough", ofAll, fsm.ReadKeyUses)
}

// canSeeAny reports whether the reader may see the uses of any key, once deny rules and conditions are applied. If not, the reader must be
// refused, because they would take an empty answer to mean that there were no uses.
func (r usesReader) canSeeAny() bool {
	granted := policy.GrantedScopes(r.state, r.who, fsm.ReadKeyUses)
	if len(granted) == 0 {
		return false
	}
	if slices.ContainsFunc(granted, r.canSeeAllOf) {
		return true
	}
	mayReach := policy.Sieve(r.state, r.who, fsm.ReadKeyUses)
	for k := range r.state.Walk(fsm.KeyWalk{Destroyed: true}) {
		if mayReach(k) && r.canSee(fsm.Resource{Key: k}) {
			return true
		}
	}
	return false
}

// entryFilter returns the filter, for usage.Query.View, that hides or redacts the usage records which the reader may not see.
func (r usesReader) entryFilter() func(usage.Entry) (usage.Entry, bool) {
	decided := map[string]bool{}
	return func(e usage.Entry) (usage.Entry, bool) {
		switch {
		case e.Kind == usage.KindLost || e.Kind == usage.KindCrash:
			return e, true
		// This record may stand for uses of any key, so its caller and its count are removed.
		case e.Kind == usage.KindGap || (e.Count != 0 && e.KeyID == ""):
			return usage.Entry{Kind: usage.KindGap, Sequence: e.Sequence, Time: e.Time, Boot: e.Boot}, true
		// Hide records that are not about a key. The action is checked too, because a class may have the same name as a key.
		case e.Kind == usage.KindRead || e.KeyID == "" || fsm.Action(e.Action).On() != "key":
			return e, false
		}
		visible, known := decided[e.KeyID]
		if !known {
			k, _ := r.state.KeyByID(fsm.KeyID(e.KeyID))
			visible = r.canSee(r.state.OfKey(cmp.Or(k.Name, fsm.KeyName(e.Key), fsm.KeyName(e.KeyID))))
			decided[e.KeyID] = visible
		}
		e.Missing = 0 // Missing counts refusals for all keys, including hidden keys
		return e, visible
	}
}

// askLogPage reads a page of one node's usage log. If reader is not nil, that node removes the records that the reader may not see before
// it builds the page. If pages were filtered afterwards, their lengths and tokens would reveal which hidden records match a query.
func (u *Evidence) askLogPage(ctx context.Context, node fsm.NodeID, q usage.Query, reader *policy.Principal) (usage.Page, error) {
	if reader == nil {
		return control.Ask[usage.Page](ctx, u.plane, node, kindUses, q)
	}
	return control.Ask[usage.Page](ctx, u.plane, node, kindReaderUses, readerQuery{q, *reader})
}

func (u *Evidence) serveLogPage(ctx context.Context, q readerQuery) (usage.Page, error) {
	s, err := u.plane.Current(ctx) // this node may not have applied the grant yet
	if err != nil {
		return usage.Page{}, err
	}
	q.Query.View = usesReader{s, q.Reader}.entryFilter()
	return u.local(q.Query)
}

// markHidden marks on a page which keys and grants have uses that the reader may not see, so that clients do not report them as unused. It
// names only the keys and the grants that the reader can list.
func (r usesReader) markHidden(page *PreviewPage, prefix string) {
	for _, g := range access.Visible(r.state, r.who) {
		if !g.Deny && !r.canSeeAllOf(g.Scope) {
			page.Grants = append(page.Grants, g.ID()) // it may have allowed a use
			page.UnknownGrants = append(page.UnknownGrants, g.ID())
		}
	}
	page.Grants = slices.Compact(slices.Sorted(slices.Values(page.Grants)))
	page.UnknownGrants = slices.Compact(slices.Sorted(slices.Values(page.UnknownGrants)))
	for _, key := range r.hiddenKeys(prefix) {
		gap := PreviewGap{UseGap: UseGap{Gap: usage.Gap{Cause: gapHidden}}, Key: key}
		page.Gaps = append(page.Gaps, gap)
		page.Unanswered = append(page.Unanswered, Unanswered{"*", errors.New(gap.Reason())}) // marks the page as incomplete
	}
}

// hiddenKeys lists the keys that the reader may see, but whose uses they may not see. If there are more than maxHiddenKeys, it returns a
// single empty name, which stands for all of them.
func (r usesReader) hiddenKeys(prefix string) (names []fsm.KeyName) {
	readable := policy.Readable(r.state, r.who)
	for k := range r.state.Walk(fsm.KeyWalk{Prefix: prefix, Destroyed: true}) {
		if k.Name.Own() || !readable(k) || r.canSee(fsm.Resource{Key: k}) {
			continue
		}
		if len(names) == maxHiddenKeys {
			return []fsm.KeyName{""}
		}
		names = append(names, k.Name)
	}
	return names
}
