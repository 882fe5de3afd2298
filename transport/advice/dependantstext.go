package advice

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/internal/quote"
	"github.com/conclave-vault/conclave/internal/suggest"
	"github.com/conclave-vault/conclave/transport/advice/plain"
	"github.com/conclave-vault/conclave/transport/vaultpb"
	"github.com/conclave-vault/conclave/vault/keyinfo/dependence"
)

// Unseen is the limit of every answer about dependants.
const Unseen = "stored ciphertexts and offline verifiers cannot be seen"

// idleNamed bounds the versions without a dependant that get a line each. Dependants are never left out.
const idleNamed = 3

// Finding is one paragraph of an answer. Its texts are single lines.
type Finding struct {
	Text    string
	Details []string
	Warns   bool
}

// Findings words the answer, for the command line, the console, approvers and Vault's API alike.
func (d Dependants) Findings() (all []Finding) {
	var idle []Finding
	var stated []string
	var since *timestamppb.Timestamp
	for _, v := range d.Items {
		subject := quote.Line(fmt.Sprintf("version %d of %s", v.GetVersion(), v.GetKey()))
		if f := v.GetFinish(); f.GetKeptFor() == "" && (f.GetAt() != nil || f.GetWithdrawnAt() != nil) {
			stated = append(stated, subject+": "+FinishText(f)+datedFate(v))
		}
		all = append(all, needed(subject, v)...)
		if details := DependantLines(v, d.issues[v.GetKey()]); len(details) > 0 {
			all = append(all, Finding{subject + " has dependants", details, true})
		} else if v.GetRecordedSince() != nil {
			idle = append(idle, Finding{Text: subject + " has " + noUseSince(v.GetRecordedSince())})
			since = later(since, v.GetRecordedSince())
		}
	}
	if len(idle) > idleNamed {
		idle = []Finding{{Text: plain.Count(len(idle), "version") + " have " + noUseSince(since)}}
	}
	if len(stated) > 0 {
		idle = append(idle, Finding{Text: "sign-offs and data lifetimes", Details: stated})
	}
	if all = slices.Concat(all, idle, d.Gaps()); len(all) > 0 {
		all = append(all, Finding{Text: Unseen})
	}
	return all
}

// datedFate returns a further clause for a version that has a date of destruction, or "".
func datedFate(v *vaultpb.VersionDependants) string {
	if v.GetFate().GetKind() != FateDated {
		return ""
	}
	return "; it " + fateDates(v.GetFate())
}

// Gaps says what the answer does not cover, each thing once.
func (d Dependants) Gaps() []Finding {
	f, seen := Finding{Text: "the list of dependants may be incomplete", Warns: d.Err != nil}, map[string]bool{}
	for _, v := range d.Items {
		for _, g := range v.GetGaps() {
			line := cmp.Or(g.GetReason(), fmt.Sprintf("uses until %s may be missing (%s)", plain.Date(g.GetTo().AsTime()), g.GetCause()))
			if g.GetNode() != "" {
				line = "node " + g.GetNode() + ": " + line
			}
			if g.GetBrief() {
				line += "; a gap of a few seconds does not prevent a retirement"
			}
			if f.Warns = f.Warns || !g.GetBrief(); !seen[line] {
				seen[line], f.Details = true, append(f.Details, quote.Line(line))
			}
		}
	}
	if d.Err != nil {
		f.Details = append(f.Details, quote.Line(d.Err.Error()))
	}
	if len(f.Details) == 0 {
		return nil
	}
	return []Finding{f}
}

// Warns reports whether something depends on a version, or may do so unseen.
func (d Dependants) Warns() bool {
	return slices.ContainsFunc(d.Findings(), func(f Finding) bool { return f.Warns })
}

// Lines is the answer for a terminal.
func (d Dependants) Lines() (all []string) {
	for _, f := range d.Findings() {
		all = append(all, f.Lines()...)
	}
	return all
}

// Lines is the finding for a terminal.
func (f Finding) Lines() []string {
	all := []string{f.Text}
	if f.Warns {
		all[0] = "warning: " + f.Text
	}
	if len(f.Details) > 0 {
		all[0] += ":"
	}
	for _, detail := range f.Details {
		all = append(all, "  "+detail)
	}
	return all
}

func noUseSince(t *timestamppb.Timestamp) string {
	return "no recorded use since " + plain.Date(t.AsTime())
}

// CallerName names a caller as grants do. Tang has no login, so its clients are known by their addresses.
func CallerName(c *vaultpb.VersionCaller) string {
	onlyAddress := c.GetPrincipal() == "" && c.GetAddress() != ""
	if fsm.Action(c.GetAction()).ServesTang() || onlyAddress {
		return "the machine at " + c.GetAddress()
	}
	return string(fsm.WhoOf(fsm.Actor(c.GetPrincipal())))
}

func callerLine(c *vaultpb.VersionCaller) string {
	what := fsm.Action(c.GetAction()).Verb()
	if c.GetVersion() != 0 {
		what += fmt.Sprintf(" with version %d", c.GetVersion())
	}
	return fmt.Sprintf("%s: %s, %s, last on %s", CallerName(c), what, plain.Count(int(c.GetCount()), "time"), plain.Date(c.GetLast().AsTime()))
}

func refusedCaller(c *vaultpb.VersionCaller) bool {
	return fsm.Action(c.GetAction()) == dependence.Asked
}

func askerLine(v *vaultpb.VersionDependants, c *vaultpb.VersionCaller) string {
	what := " asked for it while it was suspended or had ended, last on " + plain.Date(c.GetLast().AsTime())
	if CallerName(c) == "" {
		return "a caller" + what + whoSeesNames + suggest.Command("conclave usage list --key %s", v.GetKey())
	}
	return CallerName(c) + what
}

const whoSeesNames = "; an administrator or an auditor sees names with: "

// UsedAfter reports whether a last use that the ledger has is a later one than that in a usage log.
func UsedAfter(ledger, logged time.Time) bool { return ledger.Sub(logged) > dependence.LedgerSkew }

// DependantLines has a line for each caller of a version, and for each other thing that needs it. issues is what the key issues, if
// that is known.
func DependantLines(v *vaultpb.VersionDependants, issues string) (all []string) {
	var named *timestamppb.Timestamp
	for _, c := range v.GetCallers() {
		if refusedCaller(c) {
			all = append(all, askerLine(v, c))
			continue
		}
		named = later(named, c.GetLast())
		all = append(all, callerLine(c))
	}
	switch last := v.GetLastUsedAt().AsTime(); {
	case v.GetLastUsedAt() == nil:
	case v.GetCallersHidden():
		all = append(all, "callers whose names you may not see, last on "+plain.Date(last)+whoSeesNames+
			suggest.Command("conclave key dependants %s --version %d", v.GetKey(), v.GetVersion()))
	case v.GetOtherUses() > 0:
		all = append(all, fmt.Sprintf("%s by further callers: %s", plain.Count(int(v.GetOtherUses()), "use"),
			suggest.Command("conclave usage list --key %s --version %d", v.GetKey(), v.GetVersion())))
	case UsedAfter(last, named.AsTime()):
		all = append(all, "a caller who is missing from the record, last on "+plain.Date(last))
	}
	for _, c := range v.GetEarlierCallers() {
		all = append(all, callerLine(c)+"; a call that names no version gets this one")
	}
	if v.GetHeldBy() != "" {
		all = append(all, obstacleText(v.GetHeldBy()))
	}
	if n := v.GetCertificates(); n > 0 {
		line := plain.Count(int(n), "unexpired certificate") + ", until " + plain.Date(v.GetCertificatesExpireAt().AsTime())
		if issues != string(fsm.IssuesSSH) {
			line += "; only an active version signs CRLs and OCSP responses"
		}
		all = append(all, line)
	}
	for _, c := range v.GetCopies() {
		all = append(all, "an exported copy, which no change here reaches: "+Place(c))
	}
	if slices.ContainsFunc(v.GetCopies(), func(c *vaultpb.KeyCopy) bool { return fsm.Cloud(c.GetCloud()) == fsm.CloudAWS }) {
		all = append(all, AWSDurability)
	}
	for i, line := range all {
		all[i] = quote.Line(line)
	}
	return all
}

var obstacleTexts = map[dependence.Obstacle]string{
	dependence.Current:       "it has not been replaced",
	dependence.Reserved:      "the cluster manages it",
	dependence.Kept:          "it is kept",
	dependence.Retiring:      "it waits for the retirement of its folder",
	dependence.Used:          "it was used",
	dependence.New:           "it is younger than the idle time",
	dependence.Gap:           "the record of uses has a gap",
	dependence.Certificates:  "it has unexpired certificates",
	dependence.CloudCopy:     "a cloud may need its copy imported again",
	dependence.ObjectClients: "it is handed out, and a client such as a database may need it at its next start",
	dependence.TangBindings:  "disks that are bound to it with Tang need it at their next boot",
	dependence.WalletFunds:   "funds at the wallet's addresses can be moved only with it",
}

func obstacleText(name string) string { return cmp.Or(obstacleTexts[dependence.Obstacle(name)], name) }

// Verdict says in one line why a version cannot be retired yet and who has used it since a time, or else since when it is idle.
func Verdict(v *vaultpb.VersionDependants, since time.Time) string {
	return cmp.Or(Obstacles(v, v.GetObstacles(), since), noUseSince(later(v.GetRecordedSince(), v.GetLastUsedAt())))
}

// Obstacles words some of the obstacles of a version that should have been idle since a time.
func Obstacles(v *vaultpb.VersionDependants, obstacles []string, since time.Time) string {
	var all []string
	for _, name := range obstacles {
		text := obstacleText(name)
		switch o := dependence.Obstacle(name); {
		case o == dependence.Used:
			text = cmp.Or(usedBy(v, since), text)
		case o == dependence.Gap && len(v.GetGaps()) > 0:
			text += ": " + gapCauses(v.GetGaps(), since)
		case o == dependence.Certificates && v.GetKey() != "" && v.GetCertificates() == 0:
			text = "it may have valid certificates from before an import or a restore"
		case o == dependence.Certificates && v.GetCertificatesExpireAt() != nil:
			text += " until " + plain.Date(v.GetCertificatesExpireAt().AsTime())
		}
		all = append(all, text)
	}
	return strings.Join(all, "; ")
}

// usedBy names those who used a version since a time, and those who were refused it. It returns "" if there are no names.
func usedBy(v *vaultpb.VersionDependants, since time.Time) string {
	var users, askers, clauses []string
	for _, c := range v.GetCallers() {
		switch name := CallerName(c); {
		case !c.GetLast().AsTime().After(since):
		case refusedCaller(c) && name == "":
			askers = append(askers, "a caller")
		case refusedCaller(c):
			askers = append(askers, name)
		case !slices.Contains(users, name):
			users = append(users, name)
		}
	}
	if len(users) > 0 && v.GetOtherUses() > 0 {
		users = append(users, "others")
	}
	if len(users) > 0 {
		clauses = append(clauses, "it was used by "+strings.Join(users, ", "))
	}
	if len(askers) > 0 {
		clauses = append(clauses, strings.Join(askers, ", ")+" asked for it while it was suspended or had ended")
	}
	return strings.Join(clauses, "; ")
}

// gapCauses names the gaps since a time. A gap that still lasts may seem older by this machine's clock, hence the margin.
func gapCauses(gaps []*vaultpb.RecordGap, since time.Time) string {
	var causes []string
	for _, g := range gaps {
		switch {
		case g.GetBrief() || UsedAfter(since, g.GetTo().AsTime()):
		case g.GetNode() != "":
			causes = append(causes, "node "+g.GetNode()+" "+g.GetCause())
		default:
			causes = append(causes, g.GetCause())
		}
	}
	slices.Sort(causes)
	return cmp.Or(strings.Join(slices.Compact(causes), ", "), "see conclave key dependants")
}

// LastCall returns when a version was last used or asked for, or the zero time.
func LastCall(v *vaultpb.VersionDependants) time.Time {
	last := v.GetLastUsedAt()
	for _, c := range v.GetCallers() {
		last = later(last, c.GetLast())
	}
	return timeOf(last)
}
