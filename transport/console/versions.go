package console

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/internal/keydates"
	"github.com/conclave-vault/conclave/transport/advice"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

const shownVersions, shownCallers = 12, 3

// nextSteps has the changes that lead on from a version's state. Where there are two, the last one leads towards destruction.
var nextSteps = map[string][]string{
	"pre-active": {"activate"}, "active": {"deactivate"}, "suspended": {"resume", "deactivate"},
	"deactivated": {"destroy"}, "compromised": {"destroy"}, "destroy-scheduled": {"cancel-destroy"},
}

// step is a link to the form that changes one version. For a rotation, that is the version which it would create.
type step struct {
	keyChange
	Key     string
	Version uint32
}

// Words name the act and the version.
func (s step) Words() string { return fmt.Sprintf(s.will, versionList([]uint32{s.Version})) }

// Address is that of the form.
func (s step) Address() string {
	if s.action == rotate {
		return to("change", "name", s.Key, "do", s.Name)
	}
	return to("change", "name", s.Key, "do", s.Name, "version", s.Version)
}

// nextVersion is the number that a rotation would give.
func nextVersion(k *vaultpb.Key) (n uint32) {
	for _, v := range k.GetVersions() {
		n = max(n, v.GetVersion())
	}
	return n + 1
}

// versionList names versions, which are in ascending order.
func versionList(numbers []uint32) string {
	const named = 5
	var all []string
	for _, n := range numbers {
		all = append(all, text(n))
	}
	switch last := len(all) - 1; {
	case last < 0:
		return "the whole key"
	case last == 0:
		return "version " + all[0]
	case last < named:
		return "versions " + strings.Join(all[:last], ", ") + " and " + all[last]
	default:
		return fmt.Sprintf("%d versions from %s to %s", len(all), all[0], all[last])
	}
}

// plan is something that happens to a version by itself.
type plan struct {
	keydates.Event
	At *timestamppb.Timestamp
}

var planWords = map[keydates.Event]string{
	keydates.Rotation: "Rotation", keydates.Activation: "Activation", keydates.OriginatorEnd: "Deactivation",
	keydates.RecipientEnd: "End of processing", keydates.EndOfUse: "End of use", keydates.Destruction: "Destruction",
}

// String says what happens, and when.
func (p plan) String() string {
	if p.At.AsTime().Before(time.Now()) {
		return planWords[p.Event] + " was due " + when(p.At)
	}
	return planWords[p.Event] + " " + when(p.At)
}

// due is the next thing that happens to a key by itself.
func due(k *vaultpb.Key) string {
	dates := advice.KeyDates(k)
	if len(dates) == 0 {
		return ""
	}
	words := plan{dates[0].Event, timestamppb.New(dates[0].At)}.String()
	if version := dates[0].Version; version != 0 && version != k.GetPrimaryVersion() {
		return fmt.Sprintf("%s (v%d)", words, version)
	}
	return words
}

// versionRow is a version on its key's page.
type versionRow struct {
	*vaultpb.KeyVersion
	Primary    bool
	ReplacedAt *timestamppb.Timestamp     // nil: it is not older than the primary version
	Use        *vaultpb.VersionDependants // nil: not known
	Plans      []plan
	Steps      []step
	Releases   bool // it is kept, and the viewer may sign it off by name
	phases     []phase
	issues     string // what its key issues
}

// Dependants has a line for each thing that needs the version.
func (r versionRow) Dependants() []string { return advice.DependantLines(r.Use, r.issues) }

// Outlook says what becomes of the version, where the rest of its row does not say so already.
func (r versionRow) Outlook() string {
	if r.GetFate().GetKind() == advice.FateKept || advice.AwaitsOfficer(r.GetState(), r.GetDestroyAt() != nil) {
		return strings.Join(advice.Protections(r.GetFate()), "; ")
	}
	return advice.FateText(r.KeyVersion)
}

// StillDoes says what the version does after a planned deactivation, or returns "".
func (r versionRow) StillDoes(p plan) string {
	stops := r.GetFate().GetStopsAt()
	if p.Event != keydates.OriginatorEnd || (stops != nil && !stops.AsTime().After(p.At.AsTime())) {
		return ""
	}
	return advice.StillDoes(r.GetFate().GetRemainingUse())
}

// callers names the latest callers of a version, each once.
func callers(d *vaultpb.VersionDependants) string {
	var names []string
	for _, c := range d.GetCallers() {
		if name := advice.CallerName(c); name != "" && !slices.Contains(names, name) {
			names = append(names, name)
		}
	}
	if len(names) > shownCallers || d.GetOtherUses() > 0 {
		return strings.Join(names[:min(len(names), shownCallers)], ", ") + " and others"
	}
	if d.GetCallersHidden() && d.GetLastUsedAt() != nil {
		return "callers that you may not see"
	}
	return strings.Join(names, ", ")
}

// listVersions fills in a page of versions, the newest first.
func (v *visit) listVersions(view *keyView, history []*vaultpb.Event) error {
	from, _ := strconv.ParseUint(v.get("from"), 10, 32) // else the newest
	uses := advice.AskDependants(v.ctx(), v, &vaultpb.ListDependantsRequest{Name: view.GetName()}, glance)
	view.Gaps = uses.Gaps()
	dates := advice.KeyDates(view.Key)
	var successor *timestamppb.Timestamp
	for _, kv := range slices.Backward(view.GetVersions()) {
		n := kv.GetVersion()
		row := versionRow{KeyVersion: kv, Primary: n == view.GetPrimaryVersion(), issues: view.GetIssues()}
		if n < view.GetPrimaryVersion() {
			row.ReplacedAt = successor
		}
		if successor = cmp.Or(kv.GetActivatedAt(), successor); from != 0 && uint64(n) > from {
			continue
		}
		if len(view.Rows) == shownVersions {
			view.Older = n
			break
		}
		row.phases = phasesOf(kv, history)
		if i := slices.IndexFunc(uses.Items, func(d *vaultpb.VersionDependants) bool { return d.GetVersion() == n }); i >= 0 {
			row.Use = uses.Items[i]
		}
		for _, d := range dates {
			if cmp.Or(d.Version, view.GetPrimaryVersion()) == n {
				row.Plans = append(row.Plans, plan{d.Event, timestamppb.New(d.At)})
			}
		}
		view.Rows = append(view.Rows, row)
	}
	return v.offerSteps(view)
}

// offerSteps gives each version the next steps that the viewer has the right to.
func (v *visit) offerSteps(view *keyView) error {
	rotates := slices.ContainsFunc(view.Changes, func(o offer) bool { return o.action == rotate && o.Offered() })
	for i := range view.Rows {
		row := &view.Rows[i]
		names := nextSteps[row.GetState()]
		switch state := fsm.StateNamed(row.GetState()); {
		case row.Primary && rotates && state == fsm.StateActive:
			row.Steps, names = []step{{changeNamed("rotate"), view.GetName(), nextVersion(view.Key)}}, nil
		case advice.AwaitsOfficer(row.GetState(), row.GetDestroyAt() != nil):
			names = slices.Concat(names, []string{"destroy"})
		case state == fsm.StateDeactivated && row.GetSuspendedFor() != "":
			names = slices.Concat([]string{"resume"}, names)
		}
		if periodEnded(row.KeyVersion) || advice.AgreementStopped(row.KeyVersion) {
			names = slices.Concat([]string{"reopen"}, names)
		}
		if finishable(view.Key, row.KeyVersion) {
			p, err := v.signOffPermission(view.GetName())
			if err != nil {
				return err
			}
			view.SignsOff = p.Offered()
			if p, err = v.permission(fsm.ActionDestroy, view.GetName()); err != nil {
				return err
			}
			row.Releases = view.SignsOff && p.Offered() && row.GetFinish().GetKeptFor() != ""
		}
		for _, name := range names {
			p, err := v.permission(changeNamed(name).right(), view.GetName())
			if err != nil {
				return err
			}
			if p.Offered() {
				row.Steps = append(row.Steps, step{changeNamed(name), view.GetName(), row.GetVersion()})
			}
		}
	}
	return nil
}
