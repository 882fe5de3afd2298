package console

import (
	"slices"
	"strings"
	"time"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/internal/suggest"
	"github.com/conclave-vault/conclave/transport/advice"
	"github.com/conclave-vault/conclave/transport/kind"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

const (
	pageSize = 50
	// searchTime is how long one search goes on through pages that a filter has left empty. Then the visitor is asked.
	searchTime = time.Second
	dueWithin  = 30 * day
	// A key's history has the latest events of so many pages. Only the first few are unfolded.
	historyPages, shownEvents, unfoldedEvents = 10, 30, 6
)

type keyView struct {
	*vaultpb.Key
	Halted          bool       // no node uses keys
	Oversees        bool       // the visitor may know who else uses it
	Public          *publicKey // nil: the key has none
	Issuer          issuerHealth
	Dated           datedKey
	Rows            []versionRow
	Older           uint32           // the version with which the next page of rows begins; 0: there is none
	Gaps            []advice.Finding // in the record of who uses the versions
	Access          access
	Changes         []offer
	SignsOff        bool            // the visitor may sign off versions, and withdraw that
	Sets            map[string]bool // the settings that the visitor may change
	Chart           *chart          // nil: the visitor may not read the usage logs
	History, Folded []moment        // the newest first
	Earlier         string          // what the history leaves out
}

// Decrypts reports whether data may rest under the key.
func (k keyView) Decrypts() bool {
	opens := func(a fsm.Action) bool {
		return a == fsm.OpDecrypt || a == fsm.OpDecapsulate || a == fsm.OpDerive || a == fsm.OpFetch
	}
	return slices.ContainsFunc(usesOf(k.Key), opens)
}

// Spent reports whether its budget allows no further use for now.
func (k keyView) Spent() bool {
	b, limit := k.GetBudget(), k.GetBudget().GetLimit()
	return limit.GetOperations() > 0 && b.GetSpentOperations() >= limit.GetOperations() || limit.GetBytes() > 0 && b.GetSpentBytes() >= limit.GetBytes()
}

// Impossible returns the changes that are offered neither for the whole key nor for a version.
func (k keyView) Impossible() []offer {
	return slices.DeleteFunc(slices.Clone(k.Changes), func(o offer) bool {
		return o.Offered() || slices.ContainsFunc(k.Rows, func(r versionRow) bool {
			return slices.ContainsFunc(r.Steps, func(s step) bool { return s.Name == o.Name })
		})
	})
}

// OtherLabels leaves out the label of users if the table of access names all of them.
func (k keyView) OtherLabels() []*vaultpb.Label {
	unlisted := func(user string) bool {
		return !slices.ContainsFunc(k.Access.Holders, func(h holder) bool { return h.Who == user })
	}
	return slices.DeleteFunc(slices.Clone(k.GetLabels()), func(l *vaultpb.Label) bool {
		return l.GetName() == fsm.UsersLabel && !slices.ContainsFunc(strings.Split(l.GetValue(), ","), unlisted)
	})
}

// troubled counts the versions that the key's own standing does not tell of.
func troubled(k *vaultpb.Key) (all []badge) {
	count := func(tone, words string, applies func(*vaultpb.KeyVersion) bool) {
		n := 0
		for _, v := range k.GetVersions() {
			if applies(v) {
				n++
			}
		}
		if n > 0 {
			all = append(all, badge{tone, text(n) + " " + words})
		}
	}
	differs := func(v *vaultpb.KeyVersion, state fsm.KeyState) bool {
		return v.GetState() == state.String() && v.GetState() != k.GetState()
	}
	count("bad", "compromised", func(v *vaultpb.KeyVersion) bool { return differs(v, fsm.StateCompromised) })
	count("bad", "to destroy", func(v *vaultpb.KeyVersion) bool {
		return differs(v, fsm.StateDestroying) || (differs(v, fsm.StateDestroyScheduled) && v.GetDestroyAt() != nil)
	})
	count("warn", "held for an officer", func(v *vaultpb.KeyVersion) bool {
		return v.GetVersion() != k.GetPrimaryVersion() && advice.AwaitsOfficer(v.GetState(), v.GetDestroyAt() != nil)
	})
	count("plain", "kept", func(v *vaultpb.KeyVersion) bool { return v.GetFinish().GetKeptFor() != "" })
	return all
}

func keyPage(v *visit) error {
	name := v.get("name")
	k, err := v.key(name)
	if err != nil {
		return err
	}
	view := keyView{Key: k, Halted: v.halted()}
	if view.Oversees, err = v.may(string(fsm.ReadGrants), name); err != nil {
		return err
	}
	if view.Public, err = v.publicKey(k); err != nil {
		return err
	}
	if view.Issuer, err = v.issuerHealth(k); err != nil {
		return err
	}
	if view.Access, err = v.access(k, view.Oversees); err != nil {
		return err
	}
	if err := v.offerChanges(&view); err != nil {
		return err
	}
	history, earlier := v.history(name)
	view.showHistory(history, earlier)
	if err := v.listVersions(&view, history); err != nil {
		return err
	}
	if view.Chart, err = v.keyChart(name); err != nil {
		return err
	}
	view.Dated = v.dated(k)[0]
	return v.render("key", frame{Title: name, Section: "keys", Trail: trail(parent(name))}, view)
}

// offerChanges finds what the visitor can do with the whole key.
func (v *visit) offerChanges(view *keyView) error {
	for _, c := range changes {
		if c.action == vaultpb.KeyAction_KEY_ACTION_REOPEN { // only a version's row offers it, because few keys need it
			continue
		}
		req := &vaultpb.ChangeKeyRequest{Name: view.GetName(), Action: c.action, Reason: anyReason}
		req.Unneeded = c.action == vaultpb.KeyAction_KEY_ACTION_DESTROY // the form asks for that statement if it is needed
		o, err := v.check(c, view.Key, req)
		if err != nil {
			return err
		}
		view.Changes = append(view.Changes, o)
	}
	if view.GetKind() == "" { // it is destroyed
		return nil
	}
	view.Sets = map[string]bool{}
	for name, s := range settings {
		p, err := v.permission(s.action, view.GetName())
		if err != nil {
			return err
		}
		view.Sets[name] = p.Offered() && (name != "rotation" || advice.KindOf(view.Key).Rotation == fsm.RotatesByTime)
	}
	return nil
}

// moment is an event in a key's history.
type moment struct{ Event *vaultpb.Event }

// history returns a key's events, the oldest first. Earlier says what it leaves out.
func (v *visit) history(name string) (all []*vaultpb.Event, earlier string) {
	q := &vaultpb.KeyHistoryRequest{Name: name, PageSize: 1000}
	for n := 0; n == 0 || q.GetPageToken() != ""; n++ {
		page, err := v.KeyHistory(v.ctx(), q)
		switch {
		case err != nil:
			return nil, "The history is not known here: " + kind.Received(err).Error()
		case n == historyPages:
			return nil, "The history is too long for this page: " + suggest.Command("conclave key history %s", name)
		case page.GetArchived() != nil:
			earlier = "Earlier events may be in the archives: conclave help archive"
		}
		all, q.PageToken = append(all, page.GetItems()...), page.GetNextPageToken()
	}
	return all, earlier
}

// showHistory leaves out the ends of barriers. The top of the page says if one is pending.
func (k *keyView) showHistory(events []*vaultpb.Event, earlier string) {
	var all []moment
	for _, e := range slices.Backward(events) {
		if e.GetAction() != string(fsm.ActionOf(fsm.CompleteBarrier{})) {
			all = append(all, moment{e})
		}
	}
	if k.Earlier = earlier; len(all) > shownEvents {
		all, k.Earlier = all[:shownEvents], "There are earlier events: "+suggest.Command("conclave key history %s", k.GetName())
	}
	n := min(len(all), unfoldedEvents)
	k.History, k.Folded = all[:n], all[n:]
}
