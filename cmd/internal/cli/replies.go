package cli

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/transport/advice"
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

// KeyState is why a key cannot be used, if it cannot, and which of its other versions others may know, or are to be destroyed.
func KeyState(o Object) any {
	state, _ := o.Get("state").(string)
	versions, _ := o.Get("versions").([]any)
	all := []string{Stopped(state, o)}
	if object, ok := o.Get("object").(Object); ok {
		all = append(all, handedOut(object))
	}
	for _, concern := range []struct {
		words  string
		states []string
	}{{"compromised", []string{"compromised"}}, {"to destroy", []string{"destroy-scheduled", "destroying"}}} {
		var those []any
		for _, v := range objects(versions) {
			is, _ := v.Get("state").(string)
			if fateOf(v).Get("kind") == advice.FateDated && slices.Contains(concern.states, "destroy-scheduled") {
				is = "destroy-scheduled" // its class will schedule that
			}
			if slices.Contains(concern.states, is) && !awaitsOfficer(v) {
				those = append(those, v.Get("version"))
			}
		}
		if those != nil && !slices.Contains(concern.states, state) {
			all = append(all, Look{}.Cell(those)+" "+concern.words)
		}
	}
	var held, kept []any // any: as Cell takes lists
	for _, v := range objects(versions) {
		if awaitsOfficer(v) {
			held = append(held, v.Get("version"))
		} else if fateOf(v).Get("kind") == advice.FateKept {
			kept = append(kept, v.Get("version"))
		}
	}
	if kept != nil {
		all = append(all, Look{}.Cell(kept)+" kept")
	}
	if held != nil {
		all = append(all, "destruction of "+Look{}.Cell(held)+" held")
	}
	return strings.Join(all, ", ")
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

var versionTable = Layout{
	Brief: []Column{At("version"), {"STATE", stateOf}, As("since", "changed_at"), {"LAST USED", lastUsed}, As("exported", "exported_at"),
		{"NEXT", NextDate}, {"ORIGIN", foreignOrigin}, At("reason"),
		{"DATA", finishOf}},
	Wide: append([]Column{At("version"), {"STATE", stateOf}}, append(
		ColumnsOf("origin", "reason", "created_at", "changed_at", "compromised_at", "destroy_at", "last_used_at", "exported_at"),
		Column{"PLANNED", planned}, Column{"DATA", finishOf})...),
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

// NextDate is what happens to a version by itself, and when.
func NextDate(o Object) any {
	if awaitsOfficer(o) {
		return "waits for an officer"
	}
	if next := nextOfFate(o); next != nil {
		return next
	}
	for _, date := range [][2]string{{"destroyed", "destroy_at"}, {"active", "activate_at"}, {"deactivated", "originator_period_ends_at"}} {
		if date[1] == "activate_at" && o.Get("state") != "pre-active" { // a compromised version keeps its date
			continue
		}
		if v := o.Get(date[1]); v != nil {
			return Phrase{date[0], v}
		}
	}
	if v := o.Get("recipient_period_ends_at"); v != nil && o.Get("processing_ended_at") == nil {
		return Phrase{"recipient period ends", v}
	}
	return nil
}

func fateOf(version Object) Object {
	fate, _ := version.Get("fate").(Object)
	return fate
}

// nextOfFate has both dates of a version that will be destroyed, after a deactivation that comes first. It is nil for other fates.
func nextOfFate(version Object) Phrase {
	stops, dated := fateOf(version).Get("stops_at").(time.Time)
	if !dated {
		return nil
	}
	var next Phrase
	if ends, planned := version.Get("originator_period_ends_at").(time.Time); planned && ends.Before(stops) {
		next = Phrase{"deactivated", ends, "then"}
	}
	if version.Get("state") != "destroy-scheduled" && version.Get("processing_ended_at") == nil {
		next = append(next, "stops", stops, "and is")
	}
	return append(next, "destroyed", fateOf(version).Get("destroy_at"))
}

// stateOf is a version's state, and which nodes never confirmed that they erased it.
func stateOf(o Object) any {
	if d, ok := o.Get("destruction").(Object); ok {
		if except, ok := d.Get("except").([]any); ok && len(except) > 0 {
			return Phrase{o.Get("state"), "except on", except}
		}
	}
	if cause, _ := o.Get("destruction_held_for").(string); cause != "" {
		return TextOf(o.Get("state")) + ", held for an officer (" + cause + ")"
	}
	if o.Get("signatures_refused") == true {
		return TextOf(o.Get("state")) + ", signatures refused"
	}
	if o.Get("in_use_overridden") == true {
		return TextOf(o.Get("state")) + ", with override"
	}
	return o.Get("state")
}

// finishOf is what has been stated about a version's data, or why it is kept. It returns any as every Column does.
func finishOf(version Object) any {
	f, _ := version.Get("finish").(Object)
	keptFor, _ := f.Get("kept_for").(string)
	switch {
	case keptFor != "":
		return "kept (" + keptFor + ")"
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
		return map[string]Layout{"versions": versionTable, "copies": copyTable, "skipped_controls": skippedTable}
	case *vaultpb.IssuerReply:
		return map[string]Layout{"certificates": authorityTable, "templates": templateTable}
	case *vaultpb.StatusReply:
		return map[string]Layout{"nodes": statusTable}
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
