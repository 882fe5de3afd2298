package cli

import (
	"cmp"
	"fmt"
	"strings"
	"time"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/transport/advice"
	"github.com/conclave-vault/conclave/transport/advice/plain"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

var (
	authorityTable = Layout{
		Brief: ColumnsOf("version", "subject", "not_after", "permitted", "excluded", "usages", "imported"),
		Wide:  ColumnsOf("version", "subject", "not_after", "permitted", "excluded", "usages", "path_length", "sha256", "imported"),
	}
	templateTable = Layout{
		Brief: ColumnsOf("name", "names", "usages", "max_life"),
		Wide:  ColumnsOf("name", "names", "usages", "life", "max_life", "wildcards", "fixed", "policies", "key_type"),
	}
	IssuerTable = Layout{
		Brief: []Column{At("name"), At("issues"), {"ENDS", endOfIssuer}, At("url"), At("imported")},
		Wide:  ColumnsOf("name", "issues", "version", "not_after", "url", "imported", "stopped"),
	}
)

// endOfIssuer shows no date for a CA that has stopped, because a date in the future would look healthy.
func endOfIssuer(o Object) any { // any: as in Column
	if why, _ := o.Get("stopped").(string); why != "" {
		return "cannot issue"
	}
	return EndOf("not_after")(o)
}

var effectTable = Layout{Brief: ColumnsOf("key", "version", "control", "why"), Wide: ColumnsOf("key", "version", "control", "why")}

// digestShown is how much of a state digest a table shows: enough to see that two differ.
const digestShown = 12

var statusTable = Layout{
	Brief: []Column{As("node", "id"), As("address", "addr"), At("datacenter"), At("role"), At("standing"), At("applied"), protectionColumn},
	Wide: append(ColumnsOf("id", "addr", "datacenter", "role", "voter", "standing", "sealed", "lease", "applied"),
		Column{"DIGEST", func(o Object) any { digest := TextOf(o.Get("digest")); return digest[:min(len(digest), digestShown)] }},
		As("at", "digest_index"), As("release", "version"), At("seal"), protectionColumn, At("hsm"), At("hsm_library"), At("error")),
}

var alertTable = Layout{
	Brief: ColumnsOf("name", "severity", "node", "since", "what"),
	Wide:  append(ColumnsOf("name", "severity", "node", "since", "what", "why", "next"), Column{"EVENT", eventID}),
}

// eventID is what acknowledges an alert about misuse. It returns any as every Column does.
func eventID(alert Object) any {
	event, _ := alert.Get("event").(Object)
	return event.Get("id")
}

// KeyState is the standing of a key's primary version, followed by the other versions that need attention.
func KeyState(o Object) any {
	state := TextOf(o.Get("state"))
	versions, _ := o.Get("versions").([]any)
	all := []string{Stopped(state, o)} // for a reply without a standing
	others := map[string][]uint32{}
	for _, v := range objects(versions) {
		if standing := TextOf(v.Get("standing")); standing != "" && v.Get("version") == o.Get("primary_version") {
			all[0] = standing
			continue
		}
		for _, concern := range concernsOf(v, fsm.StateNamed(state)) {
			number, _ := v.Get("version").(uint32)
			others[concern] = append(others[concern], number)
		}
	}
	if object, ok := o.Get("object").(Object); ok {
		all = append(all, handedOut(object))
	}
	for _, concern := range []string{areCompromised, areToGo, areToGoAnyway, areKept, areHeld} {
		if those := others[concern]; those != nil {
			all = append(all, fmt.Sprintf(concern, briefVersions(those)))
		}
	}
	return strings.Join(all, ", ")
}

// briefVersions names ascending versions in a cell: "1,2", "1-999", or "500 versions" if even ranges would be too many.
func briefVersions(numbers []uint32) string {
	const maxParts = 6
	var parts []string
	for first := 0; first < len(numbers); first++ {
		last := first
		for last+1 < len(numbers) && numbers[last+1] == numbers[last]+1 {
			last++
		}
		part := fmt.Sprint(numbers[first])
		if last-first >= 2 {
			part, first = fmt.Sprintf("%d-%d", numbers[first], numbers[last]), last
		}
		parts = append(parts, part)
	}
	if len(parts) > maxParts {
		return plain.Count(len(numbers), "version")
	}
	return strings.Join(parts, ",")
}

// What a list of keys says about versions other than the primary one.
const (
	areCompromised = "%s compromised"
	areToGo        = "%s to destroy"
	areToGoAnyway  = areToGo + advice.EvenIfCalled
	areKept        = "%s kept"
	areHeld        = "destruction of %s held"
)

// concernsOf leaves out what the state of the whole key says already.
func concernsOf(version Object, key fsm.KeyState) (all []string) {
	state, fate := fsm.StateNamed(TextOf(version.Get("state"))), fateOf(version)
	compromised := state == fsm.StateCompromised || (state == fsm.StateDestroyScheduled && version.Get("compromised_at") != nil)
	if compromised && key != fsm.StateCompromised {
		all = append(all, areCompromised)
	}
	switch dated := fate.Get("kind") == advice.FateDated; {
	case awaitsOfficer(version):
		all = append(all, areHeld)
	case fate.Get("kind") == advice.FateKept:
		all = append(all, areKept)
	case dated && fate.Get("calls_hold") != true:
		all = append(all, areToGoAnyway)
	case (dated || state == fsm.StateDestroying) && !key.Doomed():
		all = append(all, areToGo)
	}
	return all
}

func awaitsOfficer(version Object) bool {
	if fate := fateOf(version); fate.Get("kind") == advice.FateDated || fate.Get("waits_for") == string(fsm.WaitOfficer) {
		return fate.Get("kind") != advice.FateDated
	}
	return advice.AwaitsOfficer(TextOf(version.Get("state")), version.Get("destroy_at") != nil)
}

// Stopped is the state of a key or a wallet, followed by whatever else stops it. "active" is left out if anything does. No other state is
// hidden, because people decide by it whether to release a key.
func Stopped(state string, key Object) string {
	all := []string{state}
	if TextOf(key.Get("lockdown")) != "" {
		all = append(all, "locked down")
	}
	if key.Get("held") == true {
		all = append(all, "held")
	}
	if budget, ok := key.Get("budget").(Object); ok && budget.Get("held") == true {
		all = append(all, "limit held")
	}
	switch {
	case strings.HasPrefix(state, "destroyed"):
		return state
	case state == "active" && len(all) > 1:
		all = all[1:]
	}
	return strings.Join(all, ", ")
}

// handedOut marks a KMIP object.
func handedOut(object Object) string {
	if object.Get("hidden") == true {
		return "hidden"
	}
	if object.Get("destroyed_at") != nil {
		return "destroyed by client"
	}
	return "handed out"
}

func versionTable(k *vaultpb.Key) Layout {
	next := func(version Object) any { return nextDate(k, version) } // any: as in Column
	return Layout{
		Brief: []Column{At("version"), {"STATE", stateOf}, As("since", "changed_at"), {"LAST USED", lastUsed}, As("exported", "exported_at"),
			{"NEXT", next}, {"ORIGIN", foreignOrigin}, At("reason"),
			{"DATA", finishOf}},
		Wide: append([]Column{At("version"), {"STATE", stateOf}, As("NIST state", "state")}, append(
			ColumnsOf("origin", "reason", "created_at", "changed_at", "compromised_at", "destroy_at", "last_used_at", "exported_at"),
			Column{"PLANNED", planned}, Column{"DATA", finishOf})...),
	}
}

var copyTable = Layout{
	Brief: []Column{At("version"), As("exported", "exported_at"), At("cloud"), {"COPY AT", placeOfCopy}},
	Wide:  ColumnsOf("version", "exported_at", "cloud", "destination", "recipient_sha256"),
}

var (
	skippedColumns = []Column{As("its class skips", "control"), At("why")}
	skippedTable   = Layout{Brief: skippedColumns, Wide: skippedColumns}
)

// placeOfCopy is the cloud's identifier, or else the recipient's key. It returns any as every Column does.
func placeOfCopy(o Object) any {
	return cmp.Or(TextOf(o.Get("destination")), "sha256:"+TextOf(o.Get("recipient_sha256")))
}

// lastUsed is as exact as the cluster knows it.
func lastUsed(o Object) any {
	if at, ok := o.Get("last_used_at").(time.Time); ok {
		return latestTold(at)
	}
	return nil
}

// foreignOrigin is that of a version which was not made here, and may be known elsewhere.
func foreignOrigin(o Object) any {
	if o.Get("origin") == "generated" {
		return nil
	}
	return o.Get("origin")
}

// nextDate is what happens to a version by itself, and when. It returns any as every Column does.
func nextDate(k *vaultpb.Key, version Object) any {
	fate := fateOf(version)
	stops, doesStop := fate.Get("stops_at").(time.Time)
	ends, isDeactivated := version.Get("originator_period_ends_at").(time.Time)
	doesStop = doesStop && version.Get("state") != "destroy-scheduled" && version.Get("processing_ended_at") == nil
	replaced := k.GetNextRotationAt()
	rotates := replaced != nil && version.Get("version") == k.GetPrimaryVersion() && version.Get("state") == "active"

	var next Phrase
	switch {
	case awaitsOfficer(version):
		return "waits for an officer"
	case version.Get("state") == "pre-active" && version.Get("activate_at") != nil: // a compromised version keeps its date
		at, _ := version.Get("activate_at").(time.Time)
		return datedStep("active", "activation", at)
	case rotates && (!isDeactivated || !ends.Before(replaced.AsTime())):
		return replacement(version, replaced.AsTime())
	case isDeactivated && (stops.IsZero() || ends.Before(stops)):
		next = datedStep("deactivated", "deactivation", ends)
		if still := advice.StillDoes(TextOf(fate.Get("remaining_use"))); still != "" {
			next = append(next, "("+still+")")
		}
		if doesStop {
			next = append(next, "then")
		}
	}
	if doesStop {
		next = append(next, "stops", stops)
	}
	if destroyed, dated := cmp.Or(fate.Get("destroy_at"), version.Get("destroy_at")).(time.Time); dated {
		if doesStop {
			next = append(next, "and is")
		}
		next = append(next, datedStep("destroyed", "destruction", destroyed)...)
	}
	if next == nil {
		return nil
	}
	return next
}

// datedStep describes a step that has not run yet. If its date has passed, "destroyed 24h ago" would say that it has.
func datedStep(outcome, step string, at time.Time) Phrase {
	if at.Before(time.Now()) {
		return Phrase{step + " was due", at}
	}
	return Phrase{outcome, at}
}

// replacement is for a primary version that a rotation replaces before any date ends it.
func replacement(version Object, at time.Time) Phrase {
	next := datedStep("replaced", "replacement", at)
	if end := version.Get("deactivate_at"); end != nil { // a rotation passes this date on to the next version
		next = append(next, "and the key is deactivated", end)
	}
	return next
}

func fateOf(version Object) Object {
	fate, _ := version.Get("fate").(Object)
	return fate
}

// StandingColumn shows the state of a version, or of its dependants, in the node's words.
var StandingColumn = Column{"STATE", stateOf}

// stateOf is a version's standing, and which nodes never confirmed that they erased it.
func stateOf(o Object) any {
	standing := cmp.Or(TextOf(o.Get("standing")), TextOf(o.Get("state")))
	if d, ok := o.Get("destruction").(Object); ok {
		if except, ok := d.Get("except").([]any); ok && len(except) > 0 {
			return Phrase{standing, "except on", except}
		}
	}
	return standing
}

// finishOf is what has been stated about a version's data, or why it is kept. It returns any as every Column does.
func finishOf(version Object) any {
	f, _ := version.Get("finish").(Object)
	keptFor, _ := f.Get("kept_for").(string)
	switch {
	case keptFor != "":
		return "kept (" + keptFor + ")"
	case f.Get("finished") == true && f.Get("with_folder") == true:
		return "finished (with its folder)"
	case f.Get("finished") == true:
		return "finished (" + TextOf(f.Get("statement")) + ")"
	case f.Get("at") != nil:
		return Phrase{"finishes", f.Get("at")}
	case f.Get("withdrawn_at") != nil:
		return "sign-off withdrawn (" + TextOf(f.Get("withdrawn_for")) + ")"
	}
	return Blank{}
}

// planned are the dates ahead of a version.
func planned(o Object) any {
	var dates Object
	for _, date := range [][2]string{{"activate_at", "activate_at"}, {"originator_period_ends_at", "deactivate_at"}} { // its own date or its class's
		if v := o.Get(date[0]); v != nil {
			dates = append(dates, member{date[1], v})
		}
	}
	return dates
}

// tables are the columns of the lists in an answer, by the name of the member that holds them. Other lists show what is filled.
func tables(answer any) map[string]Layout {
	switch answer := answer.(type) {
	case interface{ Columns() map[string][]string }:
		all := map[string]Layout{}
		for member, names := range answer.Columns() {
			all[member] = Layout{Brief: ColumnsOf(names...), Wide: ColumnsOf(names...)}
		}
		return all
	case *vaultpb.KeyReply:
		return map[string]Layout{"versions": versionTable(answer.GetKey()), "copies": copyTable, "skipped_controls": skippedTable}
	case *vaultpb.IssuerReply:
		return map[string]Layout{"certificates": authorityTable, "templates": templateTable}
	case *vaultpb.StatusReply:
		return map[string]Layout{"nodes": statusTable, "alerts": alertTable}
	case *vaultpb.CheckClassReply:
		return map[string]Layout{"breaks": effectTable, "follows": effectTable}
	}
	return nil
}

// EndOf a certificate or a token is its revocation, or else the date in a field.
func EndOf(field string) func(Object) any {
	return func(o Object) any {
		if o.Get("revoked") == true {
			return "revoked"
		}
		return o.Get(field)
	}
}
