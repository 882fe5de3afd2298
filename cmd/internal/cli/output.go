package cli

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"google.golang.org/protobuf/proto"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/transport/client"
	"github.com/conclave-vault/conclave/transport/kind"
	"github.com/conclave-vault/conclave/transport/vaultpb"
	"github.com/conclave-vault/conclave/vault/quote"
)

// Formats of --output.
const (
	formatTable = "table"
	formatWide  = "wide"
	formatJSON  = "json"
	formatYAML  = "yaml"
)

// formats lists them as users are told.
var formats = []string{formatTable, formatWide, formatJSON, formatYAML}

// checkOutput refuses a format that does not exist before anything is done in the cluster.
func (e *Env) checkOutput() error {
	if c := e.flags.colour; !slices.Contains(colourings, c) {
		return badArgument(fmt.Sprintf("--color %q is none of %s", c, strings.Join(colourings, ", ")), "")
	}
	if f := e.flags.output; !slices.Contains(formats, f) {
		return badArgument(fmt.Sprintf("unknown output format %q; there are: %s", f, strings.Join(formats, ", ")), "")
	}
	return nil
}

// structured reports whether the user wants the object and not what is easiest to read.
func (e *Env) structured() bool {
	return e.flags.output == formatJSON || e.flags.output == formatYAML || e.flags.field != ""
}

// Print writes v to stdout in the chosen format: a protobuf message, or anything that has a JSON form.
func (e *Env) Print(v any) error {
	if p, ok := v.(interface{ ForPeople() any }); ok && !e.structured() {
		v = p.ForPeople()
	}
	o, err := documentOf(v)
	if err != nil {
		return err
	}
	switch {
	case e.flags.field != "":
		return e.printField(o)
	case e.structured():
		return e.printTree(o)
	}
	l := e.look()
	if !l.wide {
		if o = brief(v, o); len(o) == 0 {
			e.say("done")
		}
	}
	return e.write(l.describe(o, tables(v)))
}

// usual are members that say something to a person only where they have another value; "": never. -o wide shows them all.
var usual = map[string]string{
	"index": "", "revision": "", "uses_known_since": "",
	"dev": "false", "held": "false", "public_only": "false", "more": "false", "modified": "false", "mfa": "false", "exact": "false", "decrypt_while_suspended": "false", "exportable": "no",
	"epoch": "1", "version": "0", "rotate_uses": "0", "threshold": "0", "master_generation": "0",
}

// brief is an answer without what is empty, as usual, or for programs.
func brief(answer any, o object) object {
	hidden := map[string]bool{}
	switch answer.(type) {
	case *vaultpb.KeyReply:
		hidden = map[string]bool{"id": true, "still_admitted": true} // which is said as a warning
	case *vaultpb.IssuerReply:
		hidden = map[string]bool{"warnings": true} // they are said on stderr
	case *vaultpb.StatusReply: // what matters of these is said as a warning
		for _, name := range strings.Fields("node master_generation roster_version log_size feature_level keys_left destroyed_keys names_left roster_gone held_since needed_datacenters unsealed_datacenter may_decrypt") {
			hidden[name] = true
		}
	case *vaultpb.ImportKeyReply: // it is in the file, or follows
		hidden = map[string]bool{"public_key": true}
	}
	o = slices.Clone(o)
	for i, m := range o {
		switch m.name {
		case "barrier":
			o[i] = member{"in_force", inForce(m.value)}
		case "budget":
			o[i] = member{"usage_limit", usageLimit(m.value)}
		}
	}
	return slices.DeleteFunc(o, func(m member) bool {
		value, listed := usual[m.name]
		text := look{wide: true}.cell(m.value)
		return hidden[m.name] || text == empty || listed && (value == "" || value == text)
	})
}

// inForce says which nodes a restriction still waits for; nil if it is in force everywhere.
func inForce(v any) any {
	if b, ok := v.(object); ok && b.get("state") != "done" {
		var says phrase
		graces, _ := rowsOf(b.get("may_decrypt"))
		for _, g := range graces {
			until, _ := g.get("until").(time.Time) // "in 29h" would be too rough
			says = append(says, "not yet:", g.get("node"), "may decrypt until", until.UTC().Format(time.RFC3339))
		}
		if says != nil {
			return says
		}
		return phrase{"not yet:", "waiting for nodes that do not answer"}
	}
	return nil
}

// usageLimit is the limit of a key with what is used of it, or of a class.
func usageLimit(v any) any {
	b, ok := v.(object)
	if !ok {
		return nil
	}
	limit, per, spent := b, b.get("period"), phrase(nil)
	if l, ok := b.get("limit").(object); ok {
		limit, per = l, l.get("per")
	}
	var text phrase
	for _, what := range []string{"operations", "bytes"} {
		if n, _ := limit.get(what).(uint64); n > 0 {
			text = append(text, n, what)
			if used, ok := b.get("spent_" + what).(uint64); ok {
				spent = append(spent, usedOf(used, b.get("reserved_"+what)))
			}
		}
	}
	if per != nil {
		text = append(text, "per", per)
	}
	return append(text, spent...)
}

// usedOf says how much of a limit is used. What nodes have in hand may be used already: they tell when it is, or when they need no more.
func usedOf(spent uint64, reserved any) string {
	if n, _ := reserved.(uint64); n > 0 {
		return fmt.Sprintf("(%d to %d used)", spent, spent+n)
	}
	return fmt.Sprintf("(%d used)", spent)
}

// tables are the columns of the lists in an answer, by the name of the member that holds them. Other lists show what is filled.
func tables(answer any) map[string]layout {
	switch answer := answer.(type) {
	case interface{ Columns() map[string][]string }:
		all := map[string]layout{}
		for member, names := range answer.Columns() {
			all[member] = layout{columnsOf(names...), columnsOf(names...)}
		}
		return all
	case *vaultpb.KeyReply:
		return map[string]layout{"versions": versionTable}
	case *vaultpb.IssuerReply:
		return map[string]layout{"certificates": authorityTable, "templates": templateTable}
	case *vaultpb.StatusReply:
		return map[string]layout{"nodes": statusTable}
	case *vaultpb.CheckClassReply:
		return map[string]layout{"breaks": effectTable, "follows": effectTable}
	}
	return nil
}

// show prints what the cluster answered.
func (e *Env) show(reply proto.Message, err error) error {
	if err != nil {
		return err
	}
	return e.Print(reply)
}

// showItems prints a whole list: as a table, or as the answer that it is a part of.
func (e *Env) showItems(answer object, table layout) error {
	if e.structured() {
		return e.Print(answer)
	}
	rows, _ := rowsOf(answer.get("items"))
	return e.paged(func() error { return e.write(e.look().table(table).add(rows)) })
}

// printTree writes an object or a part of one as YAML if that was asked for, else as JSON.
func (e *Env) printTree(v any) error {
	if e.flags.output == formatYAML {
		text, err := encodeYAML(v)
		if err != nil {
			return err
		}
		return e.write(string(text))
	}
	text, err := encode(v)
	if err != nil {
		return err
	}
	return e.write(string(text) + "\n")
}

// printField writes one field raw: texts unquoted, objects and lists as JSON or YAML, null as an empty line.
func (e *Env) printField(o object) error {
	value, err := lookUp(o, e.flags.field)
	if err != nil {
		return err
	}
	switch value := plain(value).(type) {
	case nil:
		return e.write("\n")
	case string:
		return e.write(strings.TrimSuffix(value, "\n") + "\n")
	}
	return e.printTree(value)
}

// lookUp follows a path: names and list positions from 0, with dots between. The whole rest of the path is tried as
// a name first, so that a label whose name has dots can be reached.
func lookUp(v any, path string) (any, error) {
	switch v := v.(type) {
	case object:
		for _, m := range v {
			if m.name == path {
				return m.value, nil
			}
		}
		first, rest, deeper := strings.Cut(path, ".")
		for _, m := range v {
			if deeper && m.name == first {
				return lookUp(m.value, rest)
			}
		}
		return nil, noField(path, names(v))
	case []any:
		first, rest, deeper := strings.Cut(path, ".")
		if len(v) == 0 {
			return nil, noField(path, "none, for the list is empty")
		}
		i, err := strconv.Atoi(first)
		if err != nil || i < 0 || i >= len(v) {
			return nil, noField(path, fmt.Sprintf("positions 0 to %d", len(v)-1))
		}
		if !deeper {
			return v[i], nil
		}
		return lookUp(v[i], rest)
	}
	return nil, noField(path, "nothing below it")
}

func names(o object) string {
	all := make([]string, len(o))
	for i, m := range o {
		all[i] = m.name
	}
	return strings.Join(all, ", ")
}

func noField(path, there string) error {
	return badArgument(fmt.Sprintf("the answer has no field %q; there are: %s", path, there), "-o json shows the whole answer")
}

// maxPage is the largest page that the cluster gives.
const maxPage = 1000

func objects(items []any) []object {
	rows := make([]object, len(items))
	for i, item := range items {
		rows[i], _ = item.(object)
	}
	return rows
}

// report is the one place that prints errors: what, why, and the next command.
func (e *Env) report(cmd *cobra.Command, err error) {
	what := strings.TrimPrefix(strings.TrimPrefix(cmd.CommandPath(), cmd.Root().Name()), " ")
	text := "conclave: "
	if what != "" {
		text += what + ": "
	}
	for line := range strings.SplitSeq(Fit(e.deps.Stderr, text+oneLine(err.Error())), "\n") {
		e.say("%s", line)
	}
	if id := kind.Metadata(err)[kind.MetaRequest]; id != "" && e.flags.field == "" && e.structured() {
		_ = e.Print(object{{"request", id}}) // it has been said
	}
	if !e.started {
		e.say("  usage: %s", call(cmd))
	}
	if try := e.next(cmd, err); try != "" {
		e.say("  try: %s", e.named(cmd, try))
	}
}

// named puts the name that the user gave into a hint where it says NAME, so that the hint can be copied as it is.
func (e *Env) named(cmd *cobra.Command, try string) string {
	if !strings.HasSuffix(strings.TrimSuffix(cmd.Use, " [FILE]"), " NAME") || len(e.args) == 0 {
		return try
	}
	name := e.args[0]
	if fsm.ValidKeyName(name) != nil { // no name of anything: as an argument of a shell it could be anything
		return try
	}
	return strings.ReplaceAll(try, " NAME", " "+name)
}

// oneLine joins the lines of a text: one error is one line in a log, and may have reasons in it that others wrote.
func oneLine(text string) string {
	var parts []string
	for line := range strings.Lines(text) {
		if line = quote.Line(line); line != "" {
			parts = append(parts, line)
		}
	}
	return strings.Join(parts, "; ")
}

// next is the command that helps on: what the error itself says, else what usually helps with its kind.
func (e *Env) next(cmd *cobra.Command, err error) string {
	metadata := kind.Metadata(err)
	if try := metadata[kind.MetaTry]; try != "" {
		return try
	}
	if id := metadata[kind.MetaRequest]; id != "" {
		return fmt.Sprintf("an approver gives: conclave request approve %s; you then the same command again, or: conclave request wait %[1]s", id)
	}
	sealed := kind.Of(err) == kind.Sealed // nothing was done, and no repetition helps before custodians came
	if id := metadata[client.MetaRequestID]; id != "" && !sealed {
		return fmt.Sprintf("the same command with --request-id %s: it waits for the first one, and does nothing twice", id)
	}
	if kind.Of(err) == kind.InvalidArgument || kind.Of(err) == kind.Unsupported {
		return cmd.CommandPath() + " --help"
	}
	if kind.Of(err) == kind.AlreadyExists && slices.ContainsFunc([]string{" grant", " deny", " group", " request", " factor", " class", " trust", " provider"}, func(word string) bool { return strings.Contains(cmd.CommandPath(), word) }) {
		return ""
	}
	if path := cmd.CommandPath(); kind.Of(err) == kind.NotFound && (strings.HasSuffix(path, " pki deny") || strings.HasSuffix(path, " pki distrust")) {
		return "conclave pki trusted"
	}
	if kind.Of(err) == kind.NotFound && cmd.HasParent() {
		switch group := cmd.Parent(); group.Name() {
		case "node", "class", "ca", "pki", "token", "request", "grants", "group", "approval", "lockdown", "provider":
			return group.CommandPath() + " list"
		case "ceremony", "factor": // there has been none
			return ""
		}
	}
	if identity := cmd.Flags().Lookup("identity"); kind.Of(err) == kind.Unauthenticated && identity != nil && identity.Changed && cmd.Name() != "deny" {
		return "" // a custodian has no certificate to check
	}
	if kind.Of(err) == kind.Unauthenticated && (e.session || cmd.Name() == "login") {
		return "conclave login"
	}
	if kind.Of(err) == kind.Unauthenticated && e.HasToken() {
		return "you called with an API token (CONCLAVE_TOKEN_FILE, CONCLAVE_TOKEN); an administrator sees its terms with: conclave token list -o wide"
	}
	if try := remedies[kind.Of(err)]; try != cmd.CommandPath() {
		return try
	}
	return "on a node's machine: conclave health --config FILE   (says who is missing)"
}

// remedies are what usually helps. A kind without one has none that fits all its errors, which say themselves what helps: conflicts, denials.
var remedies = map[kind.Kind]string{
	kind.NotFound:        "conclave key list",
	kind.AlreadyExists:   "another name: names are never reused, not even after a destruction",
	kind.Unauthenticated: "check CONCLAVE_CERT and CONCLAVE_KEY; an administrator issues a certificate with: conclave pki issue --role user --name HOLDER",
	kind.NeedsApproval:   "conclave approval list   (shows who approves what)",
	kind.Unavailable:     "conclave status",
	kind.BarrierPending:  "conclave status",
	kind.Sealed:          "conclave ceremony unseal --identity FILE",
	kind.KeyState:        "conclave key get NAME   (shows the state and its reason)",
	kind.RequestReused:   "leave --request-id out",
	kind.RequestExpired:  "look what became of the first request (conclave log list), then leave --request-id out",
	kind.Ceremony:        "conclave ceremony status",
	kind.Uninitialised:   "conclave init",
	kind.Deadline:        "conclave status",
}
