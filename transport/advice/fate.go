package advice

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"google.golang.org/grpc"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/internal/quote"
	"github.com/conclave-vault/conclave/internal/suggest"
	"github.com/conclave-vault/conclave/transport/advice/plain"
	"github.com/conclave-vault/conclave/transport/client"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

// The values of VersionFate.kind.
const (
	FateDated   = "dated"
	FateKept    = "kept"
	FateUndated = "undated"
)

// Fated is a version of a key, or the dependants of a version.
type Fated interface {
	GetVersion() uint32
	GetFate() *vaultpb.VersionFate
	GetFinish() *vaultpb.VersionFinish
}

var undatedTexts = map[fsm.Wait]string{
	fsm.WaitOrder:   "it stays until someone destroys it",
	fsm.WaitSignOff: "it waits for a sign-off, and its class then destroys it",
	fsm.WaitExpiry:  "it waits for its last certificate or token to expire, and its class then destroys it",
	fsm.WaitRelease: "it waits for the key's suspension, lockdown or hold to end",
	fsm.WaitOfficer: "its destruction waits for an officer, who cancels it or orders it again",
}

// FateText says what becomes of a version if nobody acts. It returns "" for a destroyed version.
func FateText(v Fated) string {
	f := v.GetFate()
	if f == nil {
		return ""
	}
	kept := Kept(v.GetFinish())
	if kept != "" {
		kept += keeper(f)
	}
	var clauses []string
	add := func(applies bool, clause string) {
		if applies {
			clauses = append(clauses, clause)
		}
	}
	if f.GetKind() == FateDated {
		dates := fateDates(f)
		if kept != "" {
			dates += ", as a person ordered, although it is " + kept
		}
		add(true, dates)
		add(f.GetCallsHold() && !isOverdue(f), "a call before then holds the destruction")
		add(f.GetCallsHold() && isOverdue(f), "a call still holds the destruction")
		add(!f.GetCallsHold(), "no call holds the destruction")
		return quote.Line(strings.Join(clauses, "; "))
	}
	undated := "no date: "
	if f.GetStopsAt() != nil {
		add(true, stopDate(f, cmp.Or(useWords[f.GetRemainingUse()].doing, "working"))+", at the end of its recipient period")
		undated = ""
	}
	switch {
	case f.GetKind() == FateKept:
		add(true, kept)
	case fsm.Wait(f.GetWaitsFor()) == fsm.WaitRotation:
		add(true, undated+sequel(f))
	default:
		add(true, undated+waitText(f.GetWaitsFor()))
	}
	add(f.GetWithFolder(), "it then goes with the retirement of its folder")
	add(f.GetHeldByCaller() != "", "a call by "+actorName(f.GetHeldByCaller())+" has held its destruction")
	clauses = append(clauses, Protections(f)...)
	add(f.GetKind() == FateKept, "if no data needs it, run: "+f.GetCommand())
	return quote.Line(strings.Join(clauses, "; "))
}

// Protections says from when a protected version can be destroyed.
func Protections(f *vaultpb.VersionFate) (clauses []string) {
	protected, needed := timeOf(f.GetProtectedUntil()), timeOf(f.GetNeededUntil())
	from := func(t time.Time) string { return "it can be destroyed from " + plain.Date(t) + " at the earliest" }
	if !protected.IsZero() {
		clauses = append(clauses, "its class protects it, so "+from(protected))
	}
	if needed.After(protected) {
		clauses = append(clauses, "unless someone states that no data needs it, "+from(needed))
	}
	return clauses
}

func actorName(actor string) string { return string(fsm.WhoOf(fsm.Actor(actor))) }

func waitText(wait string) string { return cmp.Or(undatedTexts[fsm.Wait(wait)], "it waits for "+wait) }

func stopDate(f *vaultpb.VersionFate, doing string) string {
	stops := "stops "
	if f.GetStopsAt().AsTime().Before(time.Now()) {
		stops = "stopped "
	}
	return stops + doing + " on " + plain.Date(f.GetStopsAt().AsTime())
}

// isOverdue reports whether the date of a destruction has passed. It can wait for long, as for the report of a node that is down.
func isOverdue(f *vaultpb.VersionFate) bool { return f.GetDestroyAt().AsTime().Before(time.Now()) }

func fateDates(f *vaultpb.VersionFate) string {
	destroyed := ", and is destroyed on "
	if isOverdue(f) {
		destroyed = ", and was due to be destroyed on "
	}
	dates := stopDate(f, "working") + destroyed + plain.Date(f.GetDestroyAt().AsTime())
	if f.GetWithFolder() {
		dates += ", with the retirement of its folder"
	}
	return dates
}

// sequel says what follows a version's replacement.
func sequel(f *vaultpb.VersionFate) string {
	if fsm.Wait(f.GetThenWaitsFor()) != fsm.WaitDate {
		return quote.Line("after its replacement, " + waitText(f.GetThenWaitsFor()))
	}
	return fmt.Sprintf("it stops working %s after its replacement, and is destroyed %s after its replacement, at the earliest",
		plain.Duration(f.GetStopsAfter().AsDuration()), plain.Duration(f.GetDestroyedAfter().AsDuration()))
}

// keeper says who kept a version and why, as far as the fate has that.
func keeper(f *vaultpb.VersionFate) string {
	who := actorName(f.GetKeptBy())
	switch {
	case f.GetKeptBy() == "":
		return ""
	case f.GetKeptReason() == "":
		return " (" + who + ")"
	}
	return fmt.Sprintf(" (%s: %q)", who, f.GetKeptReason())
}

// Fates has a line for each fate among the versions of a key.
func Fates[V Fated](versions []V) (lines []string) {
	for _, g := range groupVersions(versions, func(v V) string { return FateText(v) }) {
		if g.shared != "" {
			lines = append(lines, VersionRanges(g.versions)+": "+g.shared)
		}
	}
	return lines
}

// History is what NameKeepers reads.
type History interface {
	KeyHistory(context.Context, *vaultpb.KeyHistoryRequest, ...grpc.CallOption) (*vaultpb.EventList, error)
}

// NameKeepers completes the fates of the versions that a person has kept. The state has neither the person nor their reason, so it
// reads the key's history. If that is refused, slow or archived, the fates stay as they are.
func NameKeepers[V Fated](ctx context.Context, c History, key string, versions []V) {
	keptByPerson := slices.DeleteFunc(slices.Clone(versions), func(v V) bool {
		cause := fsm.FateCause(v.GetFinish().GetKeptFor())
		return v.GetFate() == nil || (cause != fsm.BecauseCancelled && cause != fsm.BecauseOrdered)
	})
	if len(keptByPerson) == 0 {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, KeyPatience)
	defer cancel()
	next := func(q *vaultpb.KeyHistoryRequest, token string) { q.PageToken = token }
	for page, err := range client.Pages(ctx, c.KeyHistory, &vaultpb.KeyHistoryRequest{Name: key}, next) {
		if err != nil {
			return
		}
		for _, e := range page.GetItems() {
			for _, v := range keptByPerson {
				// The first event at that time is the person's command. Those that follow have the cluster's own reasons.
				keeps := e.GetVersion() == v.GetVersion() && e.GetTime().AsTime().Equal(v.GetFinish().GetKeptAt().AsTime())
				if f := v.GetFate(); keeps && f.GetKeptBy() == "" && slices.Contains(keepingActions, fsm.Action(e.GetAction())) {
					f.KeptBy, f.KeptReason = e.GetActor(), e.GetReason()
				}
			}
		}
	}
}

var keepingActions = []fsm.Action{fsm.ActionCancelDestroy, fsm.ActionWithdrawSignOff, "key.keep"}

// ReleaseCommand returns the command with which a person lets a kept version go.
func ReleaseCommand(k *fsm.Key, v *fsm.KeyVersion) string {
	// Only a replaced version can be signed off, and a sign-off gives no new date to a destruction that did not depend on one.
	if v.Version < k.Primary && (v.State != fsm.StateDestroyScheduled || v.DestroyIfFinished) {
		return signOffByName(string(k.Name), uint32(v.Version))
	}
	return suggest.Command("conclave key destroy %s --version %d --unneeded", k.Name, v.Version)
}

// ClassDestroys begins each warning about a class with auto_destroy.
const ClassDestroys = "THE CLASS DESTROYS finished versions by itself"

// DestroyingClass warns of a class with auto_destroy that keys are about to enter, or returns "". The class may be nil.
func DestroyingClass(c *vaultpb.Class) string {
	after := c.GetAutoDestroy().AsDuration()
	if after == 0 {
		return ""
	}
	return quote.Line(ClassDestroys + ": in class " + c.GetName() + ", a version stops working when it has been finished for " +
		plain.Duration(after) + ", and is destroyed " + plain.Duration(c.GetMinDestroyWait().AsDuration()) + " later")
}

// DestroyedByClass is DestroyingClass for a key that has entered its class. It is "" if the class destroys no version of such a key.
func DestroyedByClass(k *vaultpb.Key) string {
	for _, v := range k.GetVersions() {
		then := fsm.Wait(v.GetFate().GetThenWaitsFor())
		if v.GetVersion() == k.GetPrimaryVersion() && then != "" && then != fsm.WaitOrder {
			return quote.Line(fmt.Sprintf("%s: in class %s, version %d of %s has this fate: %s",
				ClassDestroys, k.GetClass(), v.GetVersion(), k.GetName(), sequel(v.GetFate())))
		}
	}
	return ""
}
