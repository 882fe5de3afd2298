package keys

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
	"go.yaml.in/yaml/v3"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/conclave-vault/conclave/cmd/internal/cli"
	"github.com/conclave-vault/conclave/cmd/internal/commands/impact"
	"github.com/conclave-vault/conclave/cmd/internal/listflag"
	"github.com/conclave-vault/conclave/cmd/internal/reconcile"
	"github.com/conclave-vault/conclave/cmd/internal/yamlfile"
	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/internal/suggest"
	"github.com/conclave-vault/conclave/transport/advice"
	"github.com/conclave-vault/conclave/transport/client"
	"github.com/conclave-vault/conclave/transport/kind"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

func classCommand(e *cli.Env) *cobra.Command {
	c := &cobra.Command{
		Use: "class", Short: "Manage classes, which are named sets of rules for keys",
		Long: `Manage classes, which are named sets of rules for keys. See conclave help classes.

A class's approval rules (--approval) apply only to its keys. To require approval in the whole cluster, use conclave request require.
conclave request rules lists the rules of both kinds.`,
	}
	c.AddCommand(classCreate(e), classGet(e), classList(e), classUpdate(e), classDelete(e))
	return c
}

var classTable = cli.Layout{
	Brief: []cli.Column{
		cli.At("name"), cli.As("hardware", "hardware_only"), cli.At("export"), cli.As("rotated", "rotate_every"),
		{Title: "DESTROYS", Value: destroys}, cli.At("lease"), cli.At("keys"),
	},
	Wide: append(cli.ColumnsOf("name", "hardware_only", "lease", "usage_log", "min_destroy_wait", "export", "rotate_every", "originator_period"),
		cli.Column{Title: "APPROVALS", Value: approvalsOf}, cli.At("mfa"), cli.At("keys"), cli.At("built_in"),
		cli.At("data_lifetime"), cli.At("auto_destroy")),
}

// destroys says whether a class destroys versions by itself. It returns any as every cli.Column does.
func destroys(class cli.Object) any {
	if after := (cli.Look{}).Cell(class.Get("auto_destroy")); after != cli.Empty {
		return after + " after finish"
	}
	return "never by itself"
}

// approvalsOf is use:2,destroy:3.
func approvalsOf(class cli.Object) any {
	all, _ := cli.RowsOf(class.Get("approvals"))
	var parts []string
	for _, o := range all {
		parts = append(parts, fmt.Sprintf("%s:%d", o.Get("operation"), o.Get("quorum")))
	}
	return strings.Join(parts, ",")
}

func classGet(e *cli.Env) *cobra.Command {
	return cli.NameArg(e, cli.ClassNames, "show", "Show the controls of a class",
		func(cmd *cobra.Command, c *client.Client, name string) error {
			reply, err := c.GetClass(cmd.Context(), &vaultpb.GetClassRequest{Name: name})
			e.WarnOfBoundary(cmd.Context(), c, reply.GetClass().GetName())
			return e.Show(reply, err)
		})
}

func classList(e *cli.Env) *cobra.Command {
	return &cobra.Command{
		Use: "list", Short: "List the classes, built-in ones first", Args: cobra.NoArgs,
		RunE: e.WithClient(func(cmd *cobra.Command, c *client.Client, _ []string) error {
			reply, err := c.ListClasses(cmd.Context(), &vaultpb.ListClassesRequest{})
			if err != nil {
				return err
			}
			return e.ShowItems(cli.Message(reply.ProtoReflect()), classTable)
		}),
	}
}

func classCreate(e *cli.Env) *cobra.Command {
	flags := &controlFlags{}
	from := ""
	c := cli.NameArg(e, cli.ClassNames, "create", "Create a custom class from a file, or from another class and flags", func(
		cmd *cobra.Command, c *client.Client, name string,
	) error {
		class, err := flags.class(e, cmd, c, name, from)
		if err != nil {
			return err
		}
		sayAll(e, advice.ShortLifetimes(class))
		reply, err := c.CreateClass(cmd.Context(), &vaultpb.CreateClassRequest{RequestId: e.Flags.RequestID, Class: class})
		if copied := flags.file == "" && !cmd.Flags().Changed("rotate-every"); err == nil && copied && rotatesMACKeys(class) {
			e.Say("class %s rotates HMAC keys every %s, which no built-in class does, and a rotation gives the same input another MAC",
				name, cli.Span(class.GetRotateEvery().AsDuration()).Short())
			e.Say("the period is copied from class %s; to remove it, run: %s", from,
				suggest.Command("conclave class update %s --rotate-every 0 --reason <WHY>", name))
		}
		e.WarnOfBoundary(cmd.Context(), c, reply.GetClass().GetName())
		return e.Show(reply, err)
	})
	c.ValidArgsFunction = cobra.NoFileCompletions // the name is new
	c.Flags().StringVar(&from, "from", fsm.ClassStandard, "class to copy; other flags override its settings")
	e.CompleteFlag(c, "from", cli.ClassNames)
	flags.add(c)
	c.MarkFlagsMutuallyExclusive("file", "from")
	return c
}

// rotatesMACKeys reports whether a custom class has a rotation period and admits HMAC keys.
func rotatesMACKeys(class *vaultpb.Class) bool {
	isMAC := func(algorithm string) bool { return strings.HasPrefix(algorithm, "hmac-") }
	return class.GetRotateEvery().AsDuration() != 0 && (len(class.GetAlgorithms()) == 0 || slices.ContainsFunc(class.GetAlgorithms(), isMAC))
}

// class is the one in --file, or else that of the cluster to begin with, with its name and as the flags change it.
func (f *controlFlags) class(e *cli.Env, cmd *cobra.Command, c *client.Client, name, from string) (*vaultpb.Class, error) {
	var class *vaultpb.Class
	if f.file != "" {
		read, err := readClass(e, f.file)
		if err != nil {
			return nil, err
		}
		if read.GetName() != "" && read.GetName() != name {
			return nil, cli.BadArgument(fmt.Sprintf("--file %s describes class %q, not %q", f.file, read.GetName(), name), "")
		}
		class = read
	} else {
		reply, err := c.GetClass(cmd.Context(), &vaultpb.GetClassRequest{Name: from})
		if err != nil {
			return nil, err
		}
		if class = reply.GetClass(); from != name {
			class.Description = ""
		}
	}
	class.Name = name
	return class, f.apply(cmd, class)
}

func classUpdate(e *cli.Env) *cobra.Command {
	flags := &controlFlags{}
	dryRun, reason := false, ""
	c := cli.NameArg(e, cli.ClassNames, "update", "Change the controls of a class and its keys; weakening one needs approval", func(
		cmd *cobra.Command, c *client.Client, name string,
	) error {
		class, err := flags.class(e, cmd, c, name, name)
		if err != nil {
			return err
		}
		sayAll(e, advice.ShortLifetimes(class))
		would, err := c.CheckClass(cmd.Context(), &vaultpb.CheckClassRequest{Class: class})
		impact.WarnIfRefused(e, err, "what this does to the keys of the class")
		impact.WarnOfClass(cmd.Context(), e, c, name, would.GetRaised())
		impact.WarnOfClassEffects(cmd.Context(), e, c, would)
		for _, risk := range advice.AddressRisksOfUpdate(cmd.Context(), c, class) {
			e.Say("warning: %s", risk)
		}
		if dryRun {
			return checkClass(e, cmd, c, &vaultpb.CheckClassRequest{Class: class}, &vaultpb.ReplayUsesRequest{Change: &vaultpb.ReplayUsesRequest_Class{Class: &vaultpb.UpdateClassRequest{Class: class}}})
		}
		if err := confirmRaise(e, cmd, c, class); err != nil {
			return err
		}
		reply, err := c.UpdateClass(cmd.Context(), &vaultpb.UpdateClassRequest{
			RequestId: e.Flags.RequestID, Class: class, Revision: class.GetRevision(), Reason: reason,
		})
		if err == nil {
			impact.SayReopeningInClass(cmd.Context(), e, c, name, would.GetLowered())
		}
		e.WarnOfBoundary(cmd.Context(), c, reply.GetClass().GetName())
		return e.Show(reply, err)
	})
	flags.add(c)
	c.Flags().StringVar(&reason, "reason", "", "reason to record in the log; required to relax periods, rotation or usage limits")
	dryRunFlag(c, &dryRun)
	e.AsksFirst(c)
	return c
}

// confirmRaise: a slip in a control that cannot be lowered again, such as 3000d for 30d, would keep keys from being destroyed for years.
func confirmRaise(e *cli.Env, cmd *cobra.Command, c *client.Client, class *vaultpb.Class) error {
	if class.GetKeys() == 0 || !e.Person() {
		return nil
	}
	would, err := c.CheckClass(cmd.Context(), &vaultpb.CheckClassRequest{Class: class})
	if err != nil {
		return err
	}
	raised := slices.DeleteFunc(would.GetRaised(), fsm.ReasonSufficesToLower)
	if len(raised) == 0 {
		return nil
	}
	return e.Confirm(cmd.Context(),
		fmt.Sprintf("This raises controls of class %s: %s. Lowering them again needs approval, and the class has %d keys. The minimum wait "+
			"before destruction would be %s.",
			class.GetName(), strings.Join(raised, ", "), class.GetKeys(), cli.Span(class.GetMinDestroyWait().AsDuration()).Short()))
}

func dryRunFlag(c *cobra.Command, dryRun *bool) {
	c.Flags().BoolVar(dryRun, "dry-run", false,
		"only show what the change would raise, lower and break, its immediate effects, and the recent uses that it would have stopped; "+
			"exit code 5 if it needs approval, 1 if it would break keys")
}

// checkClass prints the verdict, and fails as the change itself would.
func checkClass(e *cli.Env, cmd *cobra.Command, c *client.Client, q *vaultpb.CheckClassRequest, past *vaultpb.ReplayUsesRequest) error {
	reply, err := c.CheckClass(cmd.Context(), q)
	if err != nil {
		return err
	}
	if err := e.Print(reply); err != nil {
		return err
	}
	if len(reply.GetRaised()) > 0 && len(reply.GetBreaks()) == 0 {
		impact.SayUsers(cmd.Context(), e, c, impact.Trial{}, time.Minute, past, "would have needed approval, or been refused")
	}
	guarded := slices.DeleteFunc(slices.Clone(reply.GetLowered()), fsm.ReasonSufficesToLower)
	switch {
	case len(guarded) > 0:
		return kind.New(kind.NeedsApproval, strings.Join(guarded, ", ")+" would be lowered, which needs approval", nil)
	case len(reply.GetBreaks()) > 0:
		return classConflict(reply.GetBreaks()[0])
	case len(reply.GetLowered()) > 0:
		e.Say("lowering %s requires --reason", strings.Join(reply.GetLowered(), ", "))
	}
	return nil
}

// classConflict repeats the node's reason, because no remedy fits all conflicts. A rotation leaves the old version in the class.
func classConflict(first *vaultpb.ClassEffect) error {
	what := first.GetKey()
	if first.GetVersion() != 0 {
		what = fmt.Sprintf("version %d of %s", first.GetVersion(), what)
	}
	return kind.New(kind.Conflict, fmt.Sprintf("existing keys conflict with the change, starting with %s (%s): %s",
		what, first.GetControl(), first.GetWhy()), nil)
}

// checkMove is checkClass for one key, which may also leave a lockdown, or come under a grant of sign-off.
func checkMove(e *cli.Env, cmd *cobra.Command, c *client.Client, key, class string) error {
	move := &vaultpb.ReplayUsesRequest_KeyClass{KeyClass: &vaultpb.SetKeyClassRequest{Name: key, Class: class}}
	verdict := checkClass(e, cmd, c, &vaultpb.CheckClassRequest{Key: key, Class: &vaultpb.Class{Name: class}},
		&vaultpb.ReplayUsesRequest{Key: key, Change: move})
	if verdict != nil && kind.Of(verdict) != kind.NeedsApproval {
		return verdict
	}
	left, err := reconcile.LockdownsLeftByMove(cmd.Context(), c, key, class)
	if err != nil {
		return cmp.Or(verdict, err)
	}
	var why []string
	if len(left) > 0 {
		why = append(why, "the key would leave the lockdown "+strings.Join(left, ", ")+", which needs approval")
	}
	now, _ := c.GetKey(cmd.Context(), &vaultpb.GetKeyRequest{Name: key}) // without it, only the rule of the key's own class is missed
	if from := now.GetKey().GetClass(); from != class {
		if signOff := advice.MoveUnderSignOff(cmd.Context(), c, class, from); signOff != "" {
			why = append(why, signOff)
		}
	}
	if len(why) == 0 {
		return verdict
	}
	if verdict != nil {
		why = append(why, verdict.Error())
	}
	return kind.New(kind.NeedsApproval, strings.Join(why, "; "), nil)
}

func classDelete(e *cli.Env) *cobra.Command {
	return cli.NameArg(e, cli.ClassNames, "delete", "Delete a class that has no keys", func(
		cmd *cobra.Command, c *client.Client, name string,
	) error {
		return e.Show(c.DeleteClass(cmd.Context(), &vaultpb.DeleteClassRequest{RequestId: e.Flags.RequestID, Name: name}))
	})
}

// controlFlags are the controls of a class as flags. Only those that were given change anything.
type controlFlags struct {
	file                         string
	algorithms, approvals, named []string
}

func (f *controlFlags) add(c *cobra.Command) {
	s := c.Flags()
	s.StringVar(&f.file, "file", "", "the class as YAML or JSON, in the form that get prints; - for stdin")
	listflag.Var(s, &f.algorithms, "algorithm", "allow only these algorithms; repeatable; an empty value allows all")
	listflag.LinesVar(s, &f.approvals, "approval",
		"approval `rule`, repeatable: operation:quorum, optionally followed by :group+group and then :passkeys=N; "+
			"without a group, custodians approve; operations: "+
			strings.Join(fsm.ApprovalOperations(true), ", "))
	listflag.Var(s, &f.named, "decrypt-without-quorum-for",
		"`who` may decrypt without a quorum: an identity, written as in a grant; repeatable; replaces the previous list")
	s.AddFlagSet(controls(&vaultpb.Class{Budget: &vaultpb.Budget{}}))
	cli.Complete(c, "algorithm", cli.AlgorithmNames()...)
	cli.Complete(c, "lease", "strict", "leased", "available")
	cli.Complete(c, "usage-log", "forwarded", "durable", "buffered")
}

// controls are flags that write into a class, and begin with what it has.
func controls(c *vaultpb.Class) *pflag.FlagSet {
	s := pflag.NewFlagSet("", pflag.ContinueOnError)
	s.StringVar(&c.Description, "description", c.GetDescription(), "description of the class")
	s.BoolVar(&c.HardwareOnly, "hardware-only", c.GetHardwareOnly(), "generate and use key material only in hardware")
	s.BoolVar(&c.Export, "export", c.GetExport(), "allow keys to be created as exportable")
	s.Var(cli.Period{Into: &c.OriginatorPeriod}, "originator-period",
		"how long after activation a version may sign or encrypt new data, for example 1y; 0 means no limit")
	s.Var(cli.Period{Into: &c.RecipientPeriod}, "recipient-period",
		"how long after activation a version may process data that it protected, for example 3y; 0 means no limit")
	s.Var(cli.Period{Into: &c.RotateEvery}, "rotate-every", "rotate keys automatically at this interval, for example 90d; 0 means never")
	s.Uint64Var(&c.RotateUses, "rotate-uses", c.GetRotateUses(),
		"rotate a key automatically once nodes report this many uses of a version (AES-GCM counts encryptions; others count all but "+
			"verifications); 0 means never")
	s.Var(cli.Period{Into: &c.CertificateLife}, "certificate-life",
		"maximum validity period of certificates and tokens issued by keys of this class, for example 47d; 0 means 397d")
	s.Uint64Var(&c.Budget.Operations, "limit-operations", c.GetBudget().GetOperations(),
		"maximum operations per key in each --limit-period; 0 means no limit")
	s.Uint64Var(&c.Budget.Bytes, "limit-bytes", c.GetBudget().GetBytes(),
		"maximum bytes processed per key in each --limit-period; 0 means no limit")
	s.Var(cli.Period{Into: &c.Budget.Period}, "limit-period", "period of the usage limit, for example 1d")
	s.Var(cli.Period{Into: &c.MinDestroyWait}, "min-destroy-wait",
		"minimum time between scheduling a key's destruction and destroying it, for example 30d")
	s.Var(cli.Period{Into: &c.ProtectInUse}, "protect-in-use",
		"require an override to destroy a version that was used within this time or is handed out, for example 90d; 0 disables it")
	s.Var(cli.Period{Into: &c.DataLifetime}, "data-lifetime",
		"count a version as finished this long after its replacement or its last write, whichever is later; "+
			"include cache time and backup retention; 0 means never")
	s.Var(cli.Period{Into: &c.PublishBefore}, "publish-before",
		"also rotate signing keys, JWT issuers and SSH CAs, and publish each public key this long before it signs, for example 2d; "+
			"only for verifiers that fetch the whole key set; 0 disables it")
	s.Var(cli.Period{Into: &c.AutoDestroy}, "auto-destroy",
		"schedule the destruction of a version that has been finished for this long, for example 90d; needs --protect-in-use, "+
			"and the approvals to destroy; 0 means never")
	s.BoolVar(&c.Mfa, "mfa", c.GetMfa(), "require a second factor to change or export a key of this class")
	s.StringVar(&c.Lease, "lease", c.GetLease(), "lease mode: strict, leased or available")
	s.StringVar(&c.UsageLog, "usage-log", c.GetUsageLog(), "usage log mode: forwarded (to a SIEM), durable or buffered")
	s.BoolVar(&c.Exact, "exact", c.GetExact(), "commit every use before performing it, so that counts are exact")
	s.BoolVar(&c.DecryptWhileSuspended, "decrypt-while-suspended", c.GetDecryptWhileSuspended(),
		"allow decryption with a suspended key if the caller gives a reason")
	s.Var(cli.Period{Into: &c.DecryptWithoutQuorum}, "decrypt-without-quorum",
		"offline decryption lease: how long a node without a quorum keeps decrypting for the named identities, 1m to 24h; an unreachable "+
			"node delays restrictions on them for that long; 0 disables it")
	return s
}

// apply changes the class by the flags that were given.
func (f *controlFlags) apply(cmd *cobra.Command, class *vaultpb.Class) (err error) {
	if class.GetBudget() == nil {
		class.Budget = &vaultpb.Budget{}
	}
	into := controls(class)
	cmd.Flags().Visit(func(given *pflag.Flag) {
		if control := into.Lookup(given.Name); control != nil {
			err = errors.Join(err, control.Value.Set(given.Value.String()))
		}
	})
	if b := class.GetBudget(); b.GetOperations() == 0 && b.GetBytes() == 0 && b.GetPeriod() == nil {
		class.Budget = nil
	}
	if cmd.Flags().Changed("lease") { // the duration follows from the mode
		class.LeaseDuration = nil
		if class.GetLease() == string(fsm.LeaseAvailable) {
			class.LeaseDuration = durationpb.New(fsm.AvailableLease)
		}
	}
	if cmd.Flags().Changed("decrypt-without-quorum-for") || cmd.Flags().Changed("decrypt-without-quorum") && class.GetDecryptWithoutQuorum().AsDuration() == 0 {
		class.DecryptWithoutQuorumFor = nil
	}
	for _, text := range f.named {
		who, bad := fsm.ReadWho("", text)
		if bad != nil {
			return cli.BadArgument("--decrypt-without-quorum-for: "+bad.Error(), "")
		}
		if cli.ClusterIn(text) != "" { // the node shortens it, if it is of this cluster
			who = fsm.Who(text)
		}
		class.DecryptWithoutQuorumFor = append(class.DecryptWithoutQuorumFor, string(who))
	}
	if cmd.Flags().Changed("algorithm") {
		class.Algorithms = f.algorithms
	}
	class.Algorithms = slices.DeleteFunc(class.GetAlgorithms(), func(a string) bool { return a == "" }) // --algorithm "" allows all
	if cmd.Flags().Changed("approval") {
		class.Approvals = nil
	}
	for _, text := range f.approvals {
		if text == "" { // --approval "" needs none
			continue
		}
		a, bad := parseApproval(text)
		if bad != nil {
			return bad
		}
		class.Approvals = append(class.Approvals, a)
	}
	return err
}

// maxClassFile is far more than a class needs.
const maxClassFile = 64 << 10

// classFile is a class as a file has it: what `class show -o yaml` prints, or the same in JSON. What the cluster says of a class by itself
// (built_in, created_at, keys, index) is read over.
type classFile struct {
	Name       string
	Algorithms []string
	Approvals  []*vaultpb.Approval
	Named      []string `yaml:"decrypt_without_quorum_for"`
	Revision   uint64
	Budget     map[string]*string
	Controls   map[string]*string `yaml:",inline"` // by the names of their flags, with other dashes

	BuiltIn   any `yaml:"built_in"`
	CreatedAt any `yaml:"created_at"`
	Keys      any
	Index     any
}

// readClass reads a file strictly: a misspelt control would be a control that is not there.
func readClass(e *cli.Env, path string) (*vaultpb.Class, error) {
	data, err := e.ReadInput(path, maxClassFile, "")
	if err != nil {
		return nil, err
	}
	f := classFile{Controls: map[string]*string{}}
	if err := yamlfile.Decode(data, &f, yamlfile.Options{Nullable: printedAsNull}); errors.Is(err, yamlfile.ErrDocuments) {
		return nil, cli.BadArgument(fmt.Sprintf("--file %s holds more than one class", path), "")
	} else if err != nil {
		return nil, cli.BadArgument(fmt.Sprintf("--file %s: %v", path, err), classForm)
	}
	if reflect.DeepEqual(f, classFile{Controls: map[string]*string{}}) {
		return nil, cli.BadArgument(fmt.Sprintf("--file %s is empty", path), classForm)
	}
	c := &vaultpb.Class{Name: f.Name, Algorithms: f.Algorithms, Approvals: f.Approvals, DecryptWithoutQuorumFor: f.Named, Revision: f.Revision, Budget: &vaultpb.Budget{}}
	flags := controls(c)
	flags.Var(cli.Period{Into: &c.LeaseDuration}, "lease-duration", "")
	for name, value := range f.Budget {
		f.Controls["limit_"+name] = value
	}
	for _, name := range slices.Sorted(maps.Keys(f.Controls)) {
		control, value := flags.Lookup(strings.ReplaceAll(name, "_", "-")), f.Controls[name]
		if control == nil {
			return nil, cli.BadArgument(fmt.Sprintf("--file %s: field %s not found", path, name), classForm)
		}
		if value == nil {
			continue
		}
		if err := setControl(control.Value, *value); err != nil {
			return nil, cli.BadArgument(fmt.Sprintf("--file %s: %s: %v", path, name, err), classForm)
		}
	}
	return c, nil
}

// printedAsNull reports whether class show prints null for a field that is not set: the budget and the durations.
func printedAsNull(field string) bool {
	control := controls(&vaultpb.Class{Budget: &vaultpb.Budget{}}).Lookup(strings.ReplaceAll(field, "_", "-"))
	return slices.Contains([]string{"budget", "period", "lease_duration"}, field) || control != nil && control.Value.Type() == "duration"
}

// setControl reads numbers and truth values as apply does.
func setControl(control pflag.Value, text string) error {
	switch control.Type() {
	case "uint64":
		if err := yamlfile.WholeNumber(text); err != nil {
			return err
		}
		if control.Set(strings.ReplaceAll(text, "_", "")) != nil {
			return fmt.Errorf("%.40q is negative", text)
		}
		return nil
	case "bool":
		var on bool
		if text != "" && (&yaml.Node{Kind: yaml.ScalarNode, Value: text}).Decode(&on) == nil {
			text = strconv.FormatBool(on)
		}
		if control.Set(text) != nil {
			return fmt.Errorf("%.40q is neither true nor false", text)
		}
		return nil
	}
	return control.Set(text)
}

const classForm = "conclave class show standard -o yaml shows the format"

// parseApproval reads OPERATION:QUORUM or OPERATION:QUORUM:GROUP+GROUP, which :passkeys=N may follow.
func parseApproval(text string) (*vaultpb.Approval, error) {
	rule, count, optsIn := strings.Cut(text, ":passkeys=")
	passkeys, err := strconv.ParseUint(count, 10, 32)
	if optsIn && err != nil {
		return nil, cli.BadArgument(fmt.Sprintf("--approval %q does not end in passkeys=N, where N is a number", text), "")
	}
	parts := strings.Split(rule, ":")
	bad := cli.BadArgument(fmt.Sprintf("--approval %q is not operation:quorum or operation:quorum:group+group", text), "")
	if len(parts) < 2 || len(parts) > 3 {
		return nil, bad
	}
	n, err := strconv.ParseUint(parts[1], 10, 32)
	if err != nil {
		return nil, bad
	}
	a := &vaultpb.Approval{Operation: parts[0], Quorum: uint32(n), Passkeys: uint32(passkeys)}
	if len(parts) == 3 {
		a.Groups = strings.Split(parts[2], "+")
	}
	return a, nil
}
