package savedsettings

import (
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strconv"

	"github.com/conclave-vault/conclave/cmd/internal/node/config"
	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/internal/quote"
	"github.com/conclave-vault/conclave/internal/suggest"
	"github.com/conclave-vault/conclave/vault/custody/backup"
)

// Join is the advice for a machine that is to join after a restore or a recovery.
type Join struct {
	// Flags are those of conclave join that a production node needs. Placeholders have angle brackets, so that a shell
	// rejects the command until they are filled in. A bare word would be accepted as a relative path.
	Flags suggest.Part
	// Notes are lines that show another node's values for the placeholders, and for what its webhooks need besides.
	Notes []string
}

// JoinFor returns the advice for a new node. Its model is a lost node, or else first, the node that already runs.
// The record is nil after a recovery.
func JoinFor(node fsm.NodeID, r *Record, first config.Config) Join {
	if r != nil {
		if lost := r.modelFor(node, false); r.Nodes[lost] != nil {
			return joinLike(r.Nodes[lost], former(lost), lost == node)
		}
	}
	return joinLike(Of(first), "this node, "+first.Node, false)
}

// joinFlag is a flag of conclave join, with the settings that correspond to it.
type joinFlag struct {
	placeholder suggest.Part
	name        string
	settings    string // a regular expression for their names
	copied      string // the saved value that replaces the placeholder; empty: the operator must choose
}

// joinFlags copies nothing that could lead to production's volumes, chat or HSM, because the restore may be a drill.
func joinFlags(model backup.Settings, sameName bool) []joinFlag {
	datacenter := ""
	if sameName { // another node's label would put both into one failure domain
		datacenter = model["datacenter"]
	}
	name, file, dir := suggest.Args("<NAME>"), suggest.Args("<FILE>"), suggest.Args("<DIR>")
	flags := []joinFlag{
		{name, "--datacenter", `^datacenter$`, datacenter},
		{file, "--pin-file", `^hsm\.pin\.`, ""},
		{dir, "--backup-dir", `^backup\.(directory|command)$`, ""},
	}
	device := model["hsm.type"] == `"pkcs11"`
	if device {
		flags = append(flags,
			joinFlag{file, "--pkcs11-module", `^hsm\.pkcs11\.module$`, ""},
			joinFlag{name, "--pkcs11-token", `^hsm\.pkcs11\.(token|serial)$`, ""})
	} else {
		flags = append(flags, joinFlag{file, "--tpm", `^hsm\.soft\.sealed_by\.`, model["hsm.soft.sealed_by.tpm"]})
	}
	if device || model["seal"] == `"ceremony"` { // without it, join refuses the device, or custodians refuse the node
		flags = append(flags, joinFlag{suggest.Args("<MODE>"), "--seal", `^seal$`, model["seal"]})
	}
	return append(flags, joinFlag{file, "--chat-url-file", `^webhooks\[.*\]\.url(_file)?$`, ""})
}

func joinLike(model backup.Settings, whose string, sameName bool) Join {
	join := Join{Notes: []string{"For comparison, the settings of " + whose + ":"}}
	for _, flag := range joinFlags(model, sameName) {
		if value, err := strconv.Unquote(flag.copied); err == nil {
			join.Flags = join.Flags.With("%s %s", suggest.Words(flag.name), value)
			continue
		}
		join.Flags = join.Flags.With("%s %s", suggest.Words(flag.name), flag.placeholder)
		for _, value := range flag.valuesIn(model) {
			join.Notes = append(join.Notes, fmt.Sprintf("  %-15s  %s", flag.name, quote.Line(value)))
		}
	}
	if routes := matching(model, webhookRoute); len(routes) > 0 {
		join.Notes = append(join.Notes, "No flag sets these. If alerts need them, add them to the settings file before you start the node:")
		for _, value := range routes {
			join.Notes = append(join.Notes, "  "+quote.Line(value))
		}
	}
	return join
}

// webhookRoute matches the settings that a webhook may need, besides its URL, to reach its receiver.
const webhookRoute = `^webhooks\[.*\]\.(proxy|proxy_file|ca|cert|key|token_file)$`

// matching returns the settings whose names match a regular expression, with their saved values.
func matching(model backup.Settings, names string) (values []string) {
	pattern := regexp.MustCompile(names)
	for _, name := range slices.Sorted(maps.Keys(model)) {
		if pattern.MatchString(name) {
			values = append(values, name+": "+model[name])
		}
	}
	return values
}

func (f joinFlag) valuesIn(model backup.Settings) []string {
	values := matching(model, f.settings)
	if len(values) == 0 {
		return []string{"not set; omit the flag if you do not need it"}
	}
	return values
}
