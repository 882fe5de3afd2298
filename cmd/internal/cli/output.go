package cli

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"google.golang.org/protobuf/proto"

	"github.com/conclave-vault/conclave/cmd/internal/document"
	"github.com/conclave-vault/conclave/cmd/internal/lookup"
	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/internal/suggest"
	"github.com/conclave-vault/conclave/transport/advice"
	"github.com/conclave-vault/conclave/transport/advice/plain"
	"github.com/conclave-vault/conclave/transport/client"
	"github.com/conclave-vault/conclave/transport/kind"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

// Formats of --output.
const (
	formatTable = "table"
	formatWide  = "wide"
	formatJSON  = "json"
	FormatYAML  = "yaml"
)

// formats lists them as users are told.
var formats = []string{formatTable, formatWide, formatJSON, FormatYAML}

// checkOutput refuses a format that does not exist before anything is done in the cluster.
func (e *Env) checkOutput() error {
	if c := e.Flags.colour; !slices.Contains(colourings, c) {
		return BadArgument(fmt.Sprintf("--color %q is not one of %s", c, strings.Join(colourings, ", ")), "")
	}
	if f := e.Flags.Output; !slices.Contains(formats, f) {
		return BadArgument(fmt.Sprintf("unknown output format %q; valid formats: %s", f, strings.Join(formats, ", ")), "")
	}
	return nil
}

// Structured reports whether the user wants the object and not what is easiest to read.
func (e *Env) Structured() bool {
	return e.Flags.Output == formatJSON || e.Flags.Output == FormatYAML || e.Flags.Field != ""
}

// Print writes v to stdout in the chosen format: a protobuf message, or anything that has a JSON form.
func (e *Env) Print(v any) error {
	if p, ok := v.(interface{ ForPeople() any }); ok && !e.Structured() {
		v = p.ForPeople()
	}
	o, err := DocumentOf(v)
	if err != nil {
		return err
	}
	switch {
	case e.Flags.Field != "":
		return e.PrintField(o)
	case e.Structured():
		return e.PrintTree(o)
	}
	if status, ok := v.(*vaultpb.StatusReply); ok && status.GetRotation() != nil {
		o = o.Set("rotation", describeRotation(status.GetRotation()))
	}
	l := e.Look()
	if !l.Wide {
		if o = brief(v, o); len(o) == 0 {
			e.Say("done")
		}
	}
	return e.WriteText(l.describe(o, tables(v)))
}

// usual are members that say something to a person only where they have another value; "": never. -o wide shows them all.
var usual = map[string]string{
	"index": "", "revision": "", "uses_known_since": "",
	"dev": "false", "held": "false", "public_only": "false", "more": "false", "modified": "false", "mfa": "false", "exact": "false", "decrypt_while_suspended": "false", "exportable": "no",
	"derived": "false", "convergent": "false", "no_rotation": "false", "kind": "ordinary", "decoy": "false",
	"move_complete": "false",
	"epoch":         "1", "version": "0", "rotate_uses": "0", "threshold": "0", "master_generation": "0", "wallets": "0",
}

// brief is an answer without what is empty, as usual, or for programs.
func brief(answer any, o Object) Object {
	hidden := map[string]bool{}
	switch answer := answer.(type) {
	case *vaultpb.KeyReply:
		hidden = map[string]bool{"id": true, "still_admitted": true, "warnings": true} // the last two are said on stderr
		// Someone who has chosen no class expects nothing of one.
		if answer.GetKey().GetClass() == fsm.ClassStandard {
			o = o.Without("skipped_controls")
		}
		o = o.Without("steps", "rolls_over").With("next_step", advice.Standing(answer.GetKey()))
		o = o.Set("state", advice.KeyStanding(answer.GetKey()))
	case *vaultpb.IssuerReply:
		hidden = map[string]bool{"warnings": true} // they are said on stderr
	case *vaultpb.StatusReply: // what matters of these is said as a warning
		for _, name := range strings.Fields("node master_generation roster_version log_size feature_level keys_left destroyed_keys names_left roster_gone held_since needed_datacenters unsealed_datacenter may_decrypt") {
			hidden[name] = true
		}
		o = o.Without("master_post_quantum", "master_post_quantum_since").With("master_key", advice.MasterKey(answer))
		o = o.With("release", advice.Releases(answer.GetNodes())) // a column would make the table wider than a terminal
		o = withNetwork(o.With("seal", advice.SealModes(answer.GetNodes())), answer)
	case *vaultpb.ImportKeyReply: // it is in the file, or follows
		hidden = map[string]bool{"public_key": true}
	}
	o = slices.Clone(o)
	for i, m := range o {
		switch m.Name {
		case "barrier":
			o[i] = member{"in_force", inForce(m.Value)}
		case "object":
			if object, ok := m.Value.(Object); ok {
				o[i] = member{"kmip_object", Phrase{handedOut(object) + ";", "clients see it as", object.Get("state")}}
			}
		case "auto_renew":
			o[i].Value = standingOrder(m.Value)
		case "budget":
			o[i] = member{"usage_limit", usageLimit(m.Value)}
		}
	}
	return slices.DeleteFunc(o, func(m member) bool {
		value, listed := usual[m.Name]
		text := Look{Wide: true}.Cell(m.Value)
		return hidden[m.Name] || text == Empty || listed && (value == "" || value == text)
	})
}

// describeRotation is brief, because the status has a warning that says what an unfinished rotation waits for.
func describeRotation(r *vaultpb.Rotation) string {
	former := fmt.Sprint("master key generation ", r.GetFormerGeneration())
	switch {
	case fsm.Step(r.GetStep()) != fsm.StepDone:
		return former + " is being replaced (step: " + r.GetStep() + ")"
	case len(r.GetExcept()) > 0:
		return former + " is erased, except on " + strings.Join(r.GetExcept(), ", ")
	}
	return former + " is erased"
}

// withNetwork adds to a status what the nodes report about the network, in words.
func withNetwork(o Object, s *vaultpb.StatusReply) Object {
	var routes []any // any: the element type of a list in an Object
	for _, r := range advice.Routes(s) {
		routes = append(routes, Object{{"between", r.From}, {"and", r.To}, {"round_trip", r.RoundTrip}})
	}
	return o.Without("lease_length", "revocation_wait", "revocation_wait_low").
		With("round_trips", advice.RoundTrips(s)).With("cut_links", advice.CutLinks(s)).
		With("lease_length", advice.LeaseLength(s)).With("revocation_wait", advice.RevocationWait(s)).With("routes", routes)
}

// inForce says which nodes a restriction still waits for; nil if it is in force everywhere.
func inForce(v any) any {
	if b, ok := v.(Object); ok && b.Get("state") != "done" {
		var says Phrase
		graces, _ := RowsOf(b.Get("may_decrypt"))
		for _, g := range graces {
			until, _ := g.Get("until").(time.Time) // "in 29h" would be too rough
			says = append(says, "not yet:", g.Get("node"), "may decrypt until", plain.Stamp(until))
		}
		if says != nil {
			return says
		}
		return Phrase{"not yet:", "waiting for nodes that do not answer"}
	}
	return nil
}

// usageLimit is the limit of a key with what is used of it, or of a class.
func usageLimit(v any) any {
	b, ok := v.(Object)
	if !ok {
		return nil
	}
	limit, per, spent := b, b.Get("period"), Phrase(nil)
	if l, ok := b.Get("limit").(Object); ok {
		limit, per = l, l.Get("per")
	}
	var text Phrase
	for _, what := range []string{"operations", "bytes"} {
		if n, _ := limit.Get(what).(uint64); n > 0 {
			text = append(text, n, what)
			if used, ok := b.Get("spent_" + what).(uint64); ok {
				spent = append(spent, usedOf(used, b.Get("reserved_"+what)))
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

// Show prints what the cluster answered.
func (e *Env) Show(reply proto.Message, err error) error {
	if err != nil {
		return err
	}
	return e.Print(reply)
}

// ShowItems prints a whole list: as a table, or as the answer that it is a part of.
func (e *Env) ShowItems(answer Object, table Layout) error {
	if e.Structured() {
		return e.Print(answer)
	}
	rows, _ := RowsOf(answer.Get("items"))
	return e.paged(func() error { return e.WriteText(e.Look().Table(table).Add(rows)) })
}

// PrintTree writes an object or a part of one as YAML if that was asked for, else as JSON.
func (e *Env) PrintTree(v any) error {
	if e.Flags.Output == FormatYAML {
		text, err := EncodeYAML(v)
		if err != nil {
			return err
		}
		return e.WriteText(string(text))
	}
	text, err := Encode(v)
	if err != nil {
		return err
	}
	return e.WriteText(string(text) + "\n")
}

// PrintField writes one field raw: texts unquoted, objects and lists as JSON or YAML, null as an empty line.
func (e *Env) PrintField(o Object) error {
	value, err := lookUp(o, e.Flags.Field)
	if err != nil {
		return err
	}
	switch value := document.Plain(value).(type) {
	case nil:
		return e.WriteText("\n")
	case string:
		return e.WriteText(strings.TrimSuffix(value, "\n") + "\n")
	}
	return e.PrintTree(value)
}

// lookUp follows a path: names and list positions from 0, with dots between. The whole rest of the path is tried as
// a name first, so that a label whose name has dots can be reached.
func lookUp(v any, path string) (any, error) {
	switch v := v.(type) {
	case Object:
		for _, m := range v {
			if m.Name == path {
				return m.Value, nil
			}
		}
		first, rest, deeper := strings.Cut(path, ".")
		for _, m := range v {
			if deeper && m.Name == first {
				return lookUp(m.Value, rest)
			}
		}
		return nil, noField(path, names(v))
	case []any:
		first, rest, deeper := strings.Cut(path, ".")
		if len(v) == 0 {
			return nil, noField(path, "none, because the list is empty")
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
	return nil, noField(path, "none at that level")
}

func names(o Object) string {
	all := make([]string, len(o))
	for i, m := range o {
		all[i] = m.Name
	}
	return strings.Join(all, ", ")
}

func noField(path, there string) error {
	return BadArgument(fmt.Sprintf("the response has no field %q; available fields: %s", path, there),
		"-o json shows the whole response; the command itself has already run")
}

// MaxPage is the largest page that the cluster gives.
const MaxPage = lookup.MaxPage

func objects(items []any) []Object {
	rows := make([]Object, len(items))
	for i, item := range items {
		rows[i], _ = item.(Object)
	}
	return rows
}

// report is the one place that prints errors: what, why, and the next command.
func (e *Env) report(cmd *cobra.Command, err error, interrupted bool) {
	what := strings.TrimPrefix(strings.TrimPrefix(cmd.CommandPath(), cmd.Root().Name()), " ")
	text := "conclave: "
	if what != "" {
		text += what + ": "
	}
	e.sayWrapped(text + OneLine(err.Error()))
	known := kind.Metadata(err)
	fields := Object{
		{Name: "request", Value: known[kind.MetaRequest]}, {Name: "refusal", Value: known[kind.MetaRefusal]},
		{Name: "signed_withdrawal", Value: known[kind.MetaSignedWithdrawal]},
		{Name: "signed_transaction", Value: known[kind.MetaSignedTransaction]},
	}
	fields = slices.DeleteFunc(fields, func(f document.Member) bool { return f.Value == "" })
	if len(fields) > 0 && e.Flags.Field == "" && e.Structured() {
		_ = e.Print(fields) // it has been said
	}
	if !e.started {
		e.Say("  usage: %s", call(cmd))
	}
	unanswered := kind.Of(err) == kind.Unavailable || kind.Of(err) == kind.Deadline
	resumable := known[kind.MetaTry] != "" || known[kind.MetaRequest] != "" || known[client.MetaRequestID] != ""
	if interrupted && unanswered && !resumable { // the usual advice would blame the cluster
		e.Say("  the command was interrupted, so any output is incomplete")
	} else if try := e.next(cmd, err); try != "" {
		e.Say("  try: %s", here.hint(e.named(cmd, try)))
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
	return suggest.Fill(try, "NAME", name)
}

// OneLine joins the lines of a text, and makes them safe for a terminal.
func OneLine(text string) string { return document.OneLine(text) }

// next is the command that helps on: what the error itself says, else what usually helps with its kind.
func (e *Env) next(cmd *cobra.Command, err error) string {
	metadata := kind.Metadata(err)
	if try := metadata[kind.MetaTry]; try != "" {
		return try
	}
	if id := metadata[kind.MetaRequest]; id != "" {
		return fmt.Sprintf("ask an approver to run: %s; then repeat your command, or run: %s",
			suggest.Command("conclave request approve %s", id), suggest.Command("conclave request wait %s", id))
	}
	sealed := kind.Of(err) == kind.Sealed // nothing was done, and no repetition helps before custodians came
	if id := metadata[client.MetaRequestID]; id != "" && !sealed {
		return "the same command with " + suggest.Command("--request-id %s", id) +
			": it waits for the first attempt, and applies nothing twice"
	}
	if kind.Of(err) == kind.InvalidArgument || kind.Of(err) == kind.Unsupported {
		return cmd.CommandPath() + " --help"
	}
	if kind.Of(err) == kind.AlreadyExists && slices.ContainsFunc([]string{" grant", " deny", " group", " request", " factor", " class", " trust", " provider"}, func(word string) bool { return strings.Contains(cmd.CommandPath(), word) }) {
		return ""
	}
	if kind.Of(err) == kind.KeyState && cmd.Name() == "import" {
		return "" // the material may be what is refused, and then there is no key to show
	}
	if kind.Of(err) == kind.AlreadyExists && cmd.Name() == "import" {
		return "" // what exists may be the private key, and then another name does not help
	}
	if kind.Of(err) == kind.AlreadyExists && cmd.Flags().Lookup("returning") != nil { // the error says when the name can be used again
		return ""
	}
	if path := cmd.CommandPath(); kind.Of(err) == kind.NotFound && (strings.HasSuffix(path, " client-cert deny") ||
		strings.HasSuffix(path, " client-cert distrust")) {
		return "conclave client-cert trusted"
	}
	if kind.Of(err) == kind.NotFound && cmd.HasParent() {
		switch group := cmd.Parent(); group.Name() {
		case "request":
			if cmd.Name() == "require" {
				return group.CommandPath() + " rules"
			}
			return group.CommandPath() + " list"
		case "node", "class", "ca", "wallet", "client-cert", "token", "grant", "group", "lockdown", "provider", "credential", "tang", "passkey":
			return group.CommandPath() + " list"
		case "ceremony", "factor": // there has been none
			return ""
		}
	}
	if kind.Of(err) == kind.AlreadyExists && (cmd.Name() == "cancel-destroy" || cmd.HasParent() && cmd.Parent().Name() == "kmip") {
		return "conclave kmip list" // unlike a key's name, an object's can be used again
	}
	if identity := cmd.Flags().Lookup("identity"); kind.Of(err) == kind.Unauthenticated && identity != nil && identity.Changed && cmd.Name() != "deny" {
		return "" // a custodian has no certificate to check
	}
	if kind.Of(err) == kind.Unauthenticated && (e.Session || cmd.Name() == "login") {
		return "conclave login"
	}
	if kind.Of(err) == kind.Unauthenticated && e.selected.name != "" {
		check := "check the credentials of context " + e.selected.name + " with: conclave context list -o wide; "
		if e.HasToken() {
			return check + refusedToken
		}
		return e.previousPair(err) + check + "if it has none: conclave login"
	}
	if kind.Of(err) == kind.Unauthenticated && e.HasToken() {
		return "you called with an API token (CONCLAVE_TOKEN_FILE, CONCLAVE_TOKEN); " + refusedToken
	}
	if try := remedies[kind.Of(err)]; try != cmd.CommandPath() {
		return e.previousPair(err) + try
	}
	return "on a node's machine: conclave health --config FILE   (shows which nodes are missing)"
}

// refusedToken covers every cause, because only the text of a node's error tells them apart.
const refusedToken = "if the token has expired, an administrator can renew it (conclave token renew ID) or replace it " +
	"(conclave token create --returning); otherwise they can check it with: conclave token list -o wide"

// remedies are what usually helps. A kind without one has none that fits all its errors, which say themselves what helps: conflicts, denials.
var remedies = map[kind.Kind]string{
	kind.NotFound:      "conclave key list",
	kind.AlreadyExists: "another name: names are never reused, even after a key is destroyed",
	kind.Unauthenticated: "check CONCLAVE_CERT and CONCLAVE_KEY; an administrator issues a certificate with: conclave client-cert issue " +
		"--role user --name HOLDER",
	kind.NeedsApproval:  "conclave request rules   (shows who approves what)",
	kind.Unavailable:    "conclave status",
	kind.BarrierPending: "conclave status",
	kind.Sealed:         "conclave unseal --identity FILE",
	kind.KeyState:       "conclave key show NAME   (shows the state and its reason)",
	kind.RequestReused:  "leave --request-id out",
	kind.RequestExpired: "check the outcome of the first request (conclave log list), then leave --request-id out",
	kind.Ceremony:       "conclave ceremony status",
	kind.Uninitialised:  "conclave init",
	kind.Deadline:       "conclave status",
}

// Verdict prints what a verification found, also where it found that the input is not valid: a script that reads the object must
// see "valid": false and not nothing.
func (e *Env) Verdict(reply *vaultpb.VerifyReply, err error) error {
	if reply == nil {
		return err
	}
	if reply.GetWarning() != "" && err == nil { // else the error says it
		e.Say("warning: %s", reply.GetWarning())
	}
	if failed := e.Print(reply); failed != nil {
		return failed
	}
	return err
}

// Warn prints each warning on standard error.
func (e *Env) Warn(warnings []string) {
	for _, warning := range warnings {
		e.Say("warning: %s", warning)
	}
}
