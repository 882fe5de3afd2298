package keys

import (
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
	"google.golang.org/protobuf/types/known/durationpb"
	"gopkg.in/yaml.v3"

	"github.com/conclave-vault/conclave/cmd/internal/cli"
	"github.com/conclave-vault/conclave/cmd/internal/commands/impact"
	"github.com/conclave-vault/conclave/cmd/internal/listflag"
	"github.com/conclave-vault/conclave/cmd/internal/yamlfile"
	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/transport/client"
	"github.com/conclave-vault/conclave/transport/kind"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

func classCommand(e *cli.Env) *cobra.Command {
	c := &cobra.Command{Use: "class", Short: "Classes: rules for many keys"}
	c.AddCommand(classCreate(e), classGet(e), classList(e), classUpdate(e), classDelete(e))
	return c
}

var classTable = cli.Layout{
	Brief: []cli.Column{cli.At("name"), cli.As("hardware", "hardware_only"), cli.At("export"), cli.As("rotated", "rotate_every"), cli.As("destroyed after", "min_destroy_wait"), cli.At("lease"), cli.At("keys")},
	Wide: append(cli.ColumnsOf("name", "hardware_only", "lease", "usage_log", "min_destroy_wait", "export", "rotate_every", "originator_period"),
		cli.Column{Title: "APPROVALS", Value: approvalsOf}, cli.At("mfa"), cli.At("keys"), cli.At("built_in")),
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
	return cli.NameArg(e, cli.ClassNames, "get", "Show the controls of a class", func(cmd *cobra.Command, c *client.Client, name string) error {
		return e.Show(c.GetClass(cmd.Context(), &vaultpb.GetClassRequest{Name: name}))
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
	c := cli.NameArg(e, cli.ClassNames, "create", "Make a class of your own, from a file or from another class and flags", func(cmd *cobra.Command, c *client.Client, name string) error {
		class, err := flags.class(e, cmd, c, name, from)
		if err != nil {
			return err
		}
		return e.Show(c.CreateClass(cmd.Context(), &vaultpb.CreateClassRequest{RequestId: e.Flags.RequestID, Class: class}))
	})
	c.ValidArgsFunction = cobra.NoFileCompletions // the name is new
	c.Flags().StringVar(&from, "from", fsm.ClassStandard, "class to begin with; flags change it")
	e.CompleteFlag(c, "from", cli.ClassNames)
	flags.add(c)
	c.MarkFlagsMutuallyExclusive("file", "from")
	return c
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
			return nil, cli.BadArgument(fmt.Sprintf("--file %s is of class %q, not %q", f.file, read.GetName(), name), "")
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
	c := cli.NameArg(e, cli.ClassNames, "update", "Change the controls of a class and so of its keys; lowering needs approval", func(cmd *cobra.Command, c *client.Client, name string) error {
		class, err := flags.class(e, cmd, c, name, name)
		if err != nil {
			return err
		}
		if dryRun {
			return checkClass(e, cmd, c, &vaultpb.CheckClassRequest{Class: class}, &vaultpb.ReplayUsesRequest{Change: &vaultpb.ReplayUsesRequest_Class{Class: &vaultpb.UpdateClassRequest{Class: class}}})
		}
		if err := confirmRaise(e, cmd, c, class); err != nil {
			return err
		}
		return e.Show(c.UpdateClass(cmd.Context(), &vaultpb.UpdateClassRequest{
			RequestId: e.Flags.RequestID, Class: class, Revision: class.GetRevision(), Reason: reason,
		}))
	})
	flags.add(c)
	c.Flags().StringVar(&reason, "reason", "", "why, for the log; needed to lower periods, rotations and usage limits")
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
	raised := slices.DeleteFunc(would.GetRaised(), fsm.Loosens)
	if len(raised) == 0 {
		return nil
	}
	return e.Confirm(cmd.Context(), fmt.Sprintf("Of class %s this is raised: %s. Lowering it again needs approval, and %d keys are of the class. The least wait before a destruction would be %s.",
		class.GetName(), strings.Join(raised, ", "), class.GetKeys(), cli.Span(class.GetMinDestroyWait().AsDuration()).Short()))
}

func dryRunFlag(c *cobra.Command, dryRun *bool) {
	c.Flags().BoolVar(dryRun, "dry-run", false, "only say what it would raise, lower and break, and what would follow at once, and which uses of the last days it would have stopped; exit 5 if it needs approval, 1 if it would break keys")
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
	guarded := slices.DeleteFunc(slices.Clone(reply.GetLowered()), fsm.Loosens)
	switch {
	case len(guarded) > 0:
		return kind.New(kind.NeedsApproval, strings.Join(guarded, ", ")+" would be lower: that needs approval", nil)
	case len(reply.GetBreaks()) > 0:
		return kind.New(kind.Conflict, "keys stand against it: rotate or destroy what is listed under breaks first", nil)
	case len(reply.GetLowered()) > 0:
		e.Say("lowering %s takes a reason: --reason", strings.Join(reply.GetLowered(), ", "))
	}
	return nil
}

func classDelete(e *cli.Env) *cobra.Command {
	return cli.NameArg(e, cli.ClassNames, "delete", "Delete a class that no key is of", func(cmd *cobra.Command, c *client.Client, name string) error {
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
	listflag.Var(s, &f.algorithms, "algorithm", "allow only these; repeatable; empty: all")
	listflag.LinesVar(s, &f.approvals, "approval",
		"`rule`, repeatable: operation:quorum, or with :group+group after it; without a group custodians approve; operations: "+
			strings.Join(fsm.ApprovalOperations(true), ", "))
	listflag.Var(s, &f.named, "decrypt-without-quorum-for",
		"`who` may decrypt without a quorum: an identity as grants name it; repeatable; replaces those named before")
	s.SetNormalizeFunc(formerNames)
	s.AddFlagSet(controls(&vaultpb.Class{Budget: &vaultpb.Budget{}}))
	cli.Complete(c, "algorithm", cli.AlgorithmNames()...)
	cli.Complete(c, "lease", "strict", "leased", "available")
	cli.Complete(c, "usage-log", "forwarded", "durable", "buffered")
}

// formerNames keeps --budget-operations working, which is --limit-operations now.
func formerNames(_ *pflag.FlagSet, name string) pflag.NormalizedName {
	if rest, former := strings.CutPrefix(name, "budget-"); former {
		name = "limit-" + rest
	}
	return pflag.NormalizedName(name)
}

// controls are flags that write into a class, and begin with what it has.
func controls(c *vaultpb.Class) *pflag.FlagSet {
	s := pflag.NewFlagSet("", pflag.ContinueOnError)
	s.SetNormalizeFunc(formerNames)
	s.StringVar(&c.Description, "description", c.GetDescription(), "what it is for")
	s.BoolVar(&c.HardwareOnly, "hardware-only", c.GetHardwareOnly(), "material is made and used in hardware only")
	s.BoolVar(&c.Export, "export", c.GetExport(), "material may be made exportable")
	s.Var(cli.Period{Into: &c.OriginatorPeriod}, "originator-period", "from activation: how long a version makes new protection, for example 1y; 0: no end")
	s.Var(cli.Period{Into: &c.RecipientPeriod}, "recipient-period", "from activation: how long what it protected may be processed, for example 3y; 0: no end")
	s.Var(cli.Period{Into: &c.RotateEvery}, "rotate-every", "rotate by itself after this time, for example 90d; 0: never")
	s.Uint64Var(&c.RotateUses, "rotate-uses", c.GetRotateUses(), "rotate keys by themselves after so many uses of a version, as nodes report them (AES-GCM: encryptions; others: all but verifications); 0: never")
	s.Var(cli.Period{Into: &c.CertificateLife}, "certificate-life", "how long the certificates and tokens can last that its keys issue, for example 47d; 0: 397d")
	s.Uint64Var(&c.Budget.Operations, "limit-operations", c.GetBudget().GetOperations(), "usage limit: operations with a key in each --limit-period; 0: none")
	s.Uint64Var(&c.Budget.Bytes, "limit-bytes", c.GetBudget().GetBytes(), "usage limit: bytes processed with a key in each --limit-period; 0: none")
	s.Var(cli.Period{Into: &c.Budget.Period}, "limit-period", "of the usage limit, for example 1d")
	s.Var(cli.Period{Into: &c.MinDestroyWait}, "min-destroy-wait", "least time from scheduling a destruction to doing it, for example 30d")
	s.BoolVar(&c.Mfa, "mfa", c.GetMfa(), "whoever changes or exports a key of it must have shown a second factor")
	s.StringVar(&c.Lease, "lease", c.GetLease(), "strict, leased or available")
	s.StringVar(&c.UsageLog, "usage-log", c.GetUsageLog(), "forwarded (to a SIEM), durable or buffered")
	s.BoolVar(&c.Exact, "exact", c.GetExact(), "commit every use before it is done, so that counts are exact")
	s.BoolVar(&c.DecryptWhileSuspended, "decrypt-while-suspended", c.GetDecryptWhileSuspended(), "decryption goes on while suspended, with a reason")
	s.Var(cli.Period{Into: &c.DecryptWithoutQuorum}, "decrypt-without-quorum", "how long a node that has lost the others goes on decrypting for the named identities, 1m to 24h; a lost node holds their restrictions up for that long; 0: not at all")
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

// classFile is a class as a file has it: what `class get -o yaml` prints, or the same in JSON. What the cluster says of a class by itself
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

// printedAsNull reports whether class get prints null for a field that is not set: the budget and the durations.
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

const classForm = "conclave class get standard -o yaml shows the form"

// parseApproval reads OPERATION:QUORUM or OPERATION:QUORUM:GROUP+GROUP.
func parseApproval(text string) (*vaultpb.Approval, error) {
	parts := strings.Split(text, ":")
	bad := cli.BadArgument(fmt.Sprintf("--approval %q is not operation:quorum or operation:quorum:group+group", text), "")
	if len(parts) < 2 || len(parts) > 3 {
		return nil, bad
	}
	n, err := strconv.ParseUint(parts[1], 10, 32)
	if err != nil {
		return nil, bad
	}
	a := &vaultpb.Approval{Operation: parts[0], Quorum: uint32(n)}
	if len(parts) == 3 {
		a.Groups = strings.Split(parts[2], "+")
	}
	return a, nil
}
