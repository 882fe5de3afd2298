package console

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/internal/suggest"
	"github.com/conclave-vault/conclave/transport/advice"
	"github.com/conclave-vault/conclave/transport/advice/plain"
	"github.com/conclave-vault/conclave/transport/kind"
	"github.com/conclave-vault/conclave/transport/vaultpb"
	"github.com/conclave-vault/conclave/vault/keyinfo/keydates"
)

const (
	pageSize = 50
	// searchTime is how long one search goes on through pages that a filter has left empty. Then the visitor is asked.
	searchTime = time.Second
	dueWithin  = 30 * day
	// The timeline has the latest events of so many pages.
	historyPages, shownEvents = 10, 30
	// Uses of so long are looked at, as by the command line.
	lastDays, shownUses = 7 * day, 10
)

type keyView struct {
	*vaultpb.Key
	Halted   bool       // no node uses keys
	Oversees bool       // the visitor may know who else uses it
	Public   *publicKey // nil: the key has none
	Uses     []use
	Changes  []offer
	Recent   recent
	Chart    *chart // nil: the visitor may not read the usage logs
	Timeline []moment
	Earlier  string // what the timeline leaves out
}

// Decrypts reports whether data may rest under the key.
func (k keyView) Decrypts() bool {
	opens := func(a fsm.Action) bool { return a == fsm.OpDecrypt || a == fsm.OpDecapsulate || a == fsm.OpFetch }
	return slices.ContainsFunc(usesOf(k.Key), opens)
}

// Spent reports whether its budget allows no further use for now.
func (k keyView) Spent() bool {
	b, limit := k.GetBudget(), k.GetBudget().GetLimit()
	return limit.GetOperations() > 0 && b.GetSpentOperations() >= limit.GetOperations() || limit.GetBytes() > 0 && b.GetSpentBytes() >= limit.GetBytes()
}

// Changeable reports whether the visitor is offered any change.
func (k keyView) Changeable() bool {
	return slices.ContainsFunc(k.Changes, func(o offer) bool { return o.Refused == "" || o.Factor })
}

// troubled counts the versions that the key's own state does not tell of.
func troubled(k *vaultpb.Key) map[string]int {
	all := map[string]int{}
	for _, v := range k.GetVersions() {
		if state := v.GetState(); state != k.GetState() && tone(state) == "bad" {
			all[state]++
		}
	}
	return all
}

// dateWords describe an event of a key in the list, and in its timeline.
var dateWords = map[keydates.Event]struct{ short, long string }{
	keydates.Rotation:      {"is rotated", "Another version takes over."},
	keydates.Activation:    {"becomes active", "Version # becomes active."},
	keydates.OriginatorEnd: {"ends", "Version # signs and encrypts no more."},
	keydates.RecipientEnd:  {"stops processing", "What version # has protected is opened no more."},
	keydates.Destruction:   {"is destroyed", "Version # is destroyed."},
}

// due is the next thing that happens to a key by itself.
func due(k *vaultpb.Key) string {
	dates := advice.KeyDates(k)
	if len(dates) == 0 {
		return "no date"
	}
	next, subject := dates[0], ""
	if next.Version != 0 && next.Version != k.GetPrimaryVersion() {
		subject = fmt.Sprintf("version %d ", next.Version)
	}
	return subject + dateWords[next.Event].short + " " + when(timestamppb.New(next.At))
}

// use is something that a key is for.
type use struct {
	Verb    string
	Yours   *vaultpb.ExplainReply
	Holders []*vaultpb.Holder
}

// usesOf are the actions that a key's page shows. For an issuer that is only its main one.
func usesOf(k *vaultpb.Key) []fsm.Action {
	switch ops := advice.KeyOperations(k); {
	case ops.Main == fsm.OpIssue:
		return []fsm.Action{ops.Main}
	case k.GetExportable() == "yes":
		return append(slices.Clone(ops.All), fsm.OpExport)
	default:
		return ops.All
	}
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
	for _, action := range usesOf(view.Key) {
		u := use{Verb: plain.Action(string(action))}
		if u.Yours, err = v.Explain(v.ctx(), &vaultpb.ExplainRequest{Action: string(action), Path: name}); err != nil {
			return err
		}
		if view.Oversees {
			holders, err := v.WhoCan(v.ctx(), &vaultpb.WhoCanRequest{Action: string(action), Path: name})
			if err != nil {
				return err
			}
			u.Holders = holders.GetItems()
		}
		view.Uses = append(view.Uses, u)
	}
	for _, c := range changes {
		o, err := v.offerFor(c, view.Key)
		if err != nil {
			return err
		}
		view.Changes = append(view.Changes, o)
	}
	if view.Oversees {
		view.Recent = v.recentUses(name)
	}
	if view.Chart, err = v.keyChart(name); err != nil {
		return err
	}
	view.Timeline, view.Earlier = v.timeline(view.Key)
	return v.render("key", frame{Title: name, Section: "keys"}, view)
}

// recent is who would notice if a key stopped.
type recent struct {
	Count   uint64
	Lines   []*vaultpb.UseSum // the most frequent
	More    int
	Missing []string // why there may have been other uses
}

func (v *visit) recentUses(name string) (r recent) {
	v, cancel := v.briefly()
	defer cancel()
	lines := map[[3]string]*vaultpb.UseSum{}
	for q := (&vaultpb.ReplayUsesRequest{Key: name, Since: timestamppb.New(time.Now().Add(-lastDays))}); ; {
		page, err := v.ReplayUses(v.ctx(), q)
		if err != nil && v.ctx().Err() != nil {
			r.Missing = append(r.Missing, "The usage logs take too long to read here: "+
				suggest.Command("conclave usage list --key %s", name))
		} else if err != nil {
			r.Missing = append(r.Missing, message(err))
		}
		for _, sum := range page.GetItems() {
			r.Count += sum.GetCount()
			alike := [3]string{sum.GetPrincipal(), sum.GetAction(), sum.GetAddress()}
			if line := lines[alike]; line == nil {
				lines[alike], r.Lines = sum, append(r.Lines, sum)
			} else if line.Count += sum.GetCount(); sum.GetLast().AsTime().After(line.GetLast().AsTime()) {
				line.Last = sum.GetLast()
			}
		}
		for _, n := range page.GetUnanswered() {
			if why := fmt.Sprintf("Uses of node %s are missing: %s", n.GetNode(), n.GetError()); !slices.Contains(r.Missing, why) {
				r.Missing = append(r.Missing, why)
			}
		}
		if q.PageToken = page.GetNextPageToken(); q.PageToken == "" {
			break
		}
	}
	slices.SortStableFunc(r.Lines, func(a, b *vaultpb.UseSum) int { return cmp.Compare(b.GetCount(), a.GetCount()) })
	if len(r.Lines) > shownUses {
		r.Lines, r.More = r.Lines[:shownUses], len(r.Lines)-shownUses
	}
	return r
}

// moment is a point of a timeline: an event, or what is planned.
type moment struct {
	At      *timestamppb.Timestamp
	Event   *vaultpb.Event
	Planned string
}

// timeline has the past from the log, and the future from the key's dates. earlier says what it leaves out.
func (v *visit) timeline(k *vaultpb.Key) (all []moment, earlier string) {
	q := &vaultpb.KeyHistoryRequest{Name: k.GetName(), PageSize: 1000}
	for n := 0; n == 0 || q.GetPageToken() != ""; n++ {
		page, err := v.KeyHistory(v.ctx(), q)
		switch {
		case err != nil:
			return plans(k), "Its past is not known here: " + kind.Received(err).Error()
		case n == historyPages:
			return plans(k), "Its past is too long for this page: " + suggest.Command("conclave key history %s", k.GetName())
		case page.GetArchived() != nil:
			earlier = "Earlier events may be in the archives: conclave help archive"
		}
		for _, e := range page.GetItems() {
			all = append(all, moment{At: e.GetTime(), Event: e})
		}
		q.PageToken = page.GetNextPageToken()
	}
	if over := len(all) - shownEvents; over > 0 {
		all, earlier = all[over:], fmt.Sprintf("%d events came before these: %s", over,
			suggest.Command("conclave key history %s", k.GetName()))
	}
	return append(all, plans(k)...), earlier
}

// plans are the dates ahead, the nearest first.
func plans(k *vaultpb.Key) (all []moment) {
	for _, d := range advice.KeyDates(k) {
		all = append(all, moment{At: timestamppb.New(d.At), Planned: strings.Replace(dateWords[d.Event].long, "#", fmt.Sprint(d.Version), 1)})
	}
	return all[:min(len(all), shownEvents)]
}
