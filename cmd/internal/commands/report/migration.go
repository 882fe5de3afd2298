package report

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"google.golang.org/protobuf/proto"

	"github.com/conclave-vault/conclave/cmd/internal/cli"
	"github.com/conclave-vault/conclave/cmd/internal/commands/keys"
	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/hsm"
	"github.com/conclave-vault/conclave/internal/quote"
	"github.com/conclave-vault/conclave/internal/suggest"
	"github.com/conclave-vault/conclave/transport/advice"
	"github.com/conclave-vault/conclave/transport/kind"
	"github.com/conclave-vault/conclave/transport/vaultpb"
	"github.com/conclave-vault/conclave/vault/keyinfo/keyops"
)

// move is the plan for one key.
type move struct {
	item
	Successor  string   `json:"successor"` // its algorithm
	NewName    string   `json:"new_name"`
	Plan       string   `json:"plan"`
	Obstacles  []string `json:"obstacles"`
	Change     string   `json:"change"`      // what programs have to do differently
	MustChange []string `json:"must_change"` // who has used the key or has a right to, and its certificates
	Commands   []string `json:"commands"`    // in their order
}

// Where a key stands in the plan.
const (
	ready   = "ready"
	blocked = "blocked"
	begun   = "begun"   // its successor exists
	retired = "retired" // it makes no new protection, so it needs no successor
)

// changes says what a move means for programs, by what the old key is for.
var changes = map[hsm.Family]string{
	hsm.FamilySign:    "Every verifier needs the new public key and ML-DSA, and room for signatures of several kilobytes. Signers send the message, not a digest.",
	hsm.FamilyDecrypt: "Senders encapsulate a key and encrypt with that; receivers call decapsulate. Encrypt stored data anew. Begin here: what is recorded today can be opened later.",
	hsm.FamilyAgree:   "The peer encapsulates instead of sending a public key; this side calls decapsulate. Begin here: what is recorded today can be opened later.",
}

// becomes are the actions that have another name with a key for encapsulation.
var becomes = map[fsm.Action]fsm.Action{fsm.OpEncrypt: fsm.OpEncapsulate, fsm.OpDecrypt: fsm.OpDecapsulate, fsm.OpDerive: fsm.OpDecapsulate}

// planner plans moves.
type planner struct {
	*survey
	table   *Strengths
	nodes   []*vaultpb.Node
	classes []*vaultpb.Class
}

func migrationCommand(env *cli.Env) *cobra.Command {
	c := &cobra.Command{
		Use: "migration [KEY]", Short: "Plan the migration to post-quantum keys, without changing anything", Args: cobra.MaximumNArgs(1),
		Long: `Plan a successor for each key that a quantum computer would break. The plan gives the successor's algorithm and name, any
obstacles, the clients that must change, and the commands to run. -o yaml shows all fields. With KEY, only that key is planned.

A successor's name is below the old key's path, so the old key's grants and deny rules also apply to it. --manifest prints the
successors that are ready, as input for conclave apply. See conclave help reports.`,
		Example: "  conclave report migration --algorithm rsa-2048 -o yaml\n  conclave report migration --algorithm rsa-2048 --manifest > successors.yaml",
	}
	p, load := &planner{survey: newSurvey(env, c)}, StrengthsFlag(c)
	out := cli.NewListing(env, c, "name algorithm successor plan must_change obstacles",
		"name algorithm disallowed_after owner successor new_name plan obstacles must_change used_by last_used tokens change commands kind")
	manifest := c.Flags().Bool("manifest", false, "print the successors that can be created now, as a file for conclave apply")
	c.MarkFlagsMutuallyExclusive("manifest", "csv")
	c.ValidArgsFunction, _ = c.GetFlagCompletionFunc("prefix") // names of keys
	c.RunE = func(cmd *cobra.Command, args []string) (err error) {
		if len(args) == 1 {
			if c.Flags().Changed("prefix") || args[0] == "" {
				return badArgument("give the name of a key or --prefix, not both", "")
			}
			p.only, p.keys.Prefix = args[0], args[0]
		}
		if p.table, err = load(); err != nil {
			return err
		}
		return p.run(cmd.Context(), env, func() error {
			if *manifest {
				return p.manifest(cmd.Context(), env)
			}
			return p.list(cmd.Context(), out)
		})
	}
	return c
}

func (p *planner) list(ctx context.Context, out *cli.Listing) error {
	plans := map[string]int{}
	err := p.each(ctx, func(_ []*vaultpb.Key, moves []move) error {
		for _, m := range moves {
			plans[m.Plan]++
		}
		return cli.AddRows(out, moves)
	})
	if err != nil {
		return err
	}
	p.missed(outside)
	return out.End(struct {
		basis
		Plans     map[string]int `json:"plans"`
		Strengths judgedBy       `json:"strengths"`
	}{p.basis, plans, p.table.named()}, p.notes(fmt.Sprintf("nothing was changed; ready: %d; blocked: %d; begun: %d; retired: %d", plans[ready], plans[blocked], plans[begun], plans[retired])))
}

func (p *planner) manifest(ctx context.Context, env *cli.Env) error {
	var successors []*vaultpb.Key
	left := 0
	err := p.each(ctx, func(keys []*vaultpb.Key, moves []move) error {
		for i, m := range moves {
			if m.Plan == blocked {
				left++
			} else if m.Plan == ready {
				k := proto.CloneOf(keys[i])
				k.Name, k.Algorithm, k.Versions, k.Exportable = m.NewName, m.Successor, nil, "no" // that a key may leave is decided anew
				k.Links = []*vaultpb.Link{{Kind: string(fsm.LinkReplaces), Target: m.Name}}
				successors = append(successors, k)
			}
		}
		return nil
	})
	if err != nil {
		return err
	}
	if left > 0 {
		p.missed("successors of blocked keys (%d); without --manifest it says why", left)
	}
	for _, note := range p.notes(fmt.Sprintf("nothing was changed; successors: %d", len(successors))) {
		fmt.Fprintln(env.Stderr(), quote.Line(note))
	}
	return keys.PrintManifest(env, successors)
}

// each goes through the keys that are not quantum-safe, a page at a time.
func (p *planner) each(ctx context.Context, do func([]*vaultpb.Key, []move) error) error {
	nodes, err := p.client.ListNodes(ctx, &vaultpb.ListNodesRequest{})
	if err != nil {
		return err
	}
	classes, err := p.client.ListClasses(ctx, &vaultpb.ListClassesRequest{})
	if err != nil {
		return err
	}
	p.nodes, p.classes = nodes.GetItems(), classes.GetItems()
	err = p.eachPage(ctx, func(keys []*vaultpb.Key) (err error) {
		keys = slices.DeleteFunc(keys, func(k *vaultpb.Key) bool { return p.table.Of(k.GetAlgorithm()).QuantumSafe })
		moves := make([]move, len(keys))
		for i, k := range keys {
			if moves[i], err = p.plan(ctx, k); err != nil {
				return err
			}
			p.progress.Add(1)
		}
		p.progress.Erase()
		return do(keys, moves)
	})
	if err == nil && p.only != "" && p.Keys == 0 {
		return kind.New(kind.NotFound, fmt.Sprintf("no key %.60q is visible to you and matches the filters",
			p.only), map[string]string{kind.MetaTry: "conclave key list"})
	}
	return err
}

func (p *planner) plan(ctx context.Context, k *vaultpb.Key) (move, error) {
	strength := p.table.Of(k.GetAlgorithm())
	m := move{item: p.item(k, p.table), Plan: blocked, Successor: strength.Successor, Obstacles: []string{}, Commands: []string{}, Change: strings.TrimSpace(changes[family(k)] + " " + strength.Note)}
	m.MustChange = slices.Concat(m.UsedBy, m.Users, slices.DeleteFunc(slices.Clone(m.Links), func(l string) bool { return !strings.HasPrefix(l, string(fsm.LinkCertificate)) }))
	for _, g := range p.grantsOn(m.Name, m.Class) {
		if !g.Deny && slices.ContainsFunc(keyDeeds, func(d *fsm.Deed) bool { return isUse(d) && fits(d, k) && g.Names(d) }) {
			m.MustChange = append(m.MustChange, string(g.Who))
		}
	}
	m.MustChange = append([]string{}, slices.Compact(slices.Sorted(slices.Values(m.MustChange)))...)
	switch is := advice.KindOf(k); {
	case !protects(k):
		m.Plan = retired
	case m.OwnUse != "":
		m.Obstacles = append(m.Obstacles, "it is the cluster's own, and this release has no successor for it")
	case !is.Migrates:
		m.Obstacles = append(m.Obstacles, cmp.Or(is.NoSuccessor, "it is "+is.Noun+", and this release has no successor for such a key"))
	case m.Successor == "":
		m.Obstacles = append(m.Obstacles, "the table of strengths names no successor")
	default:
		m.NewName = m.Name + "/" + m.Successor
		return m, p.succeed(ctx, k, &m)
	}
	return m, nil
}

// succeed plans the successor of a key that can have one.
func (p *planner) succeed(ctx context.Context, k *vaultpb.Key, m *move) error {
	obstacle := func(format string, args ...any) { m.Obstacles = append(m.Obstacles, fmt.Sprintf(format, args...)) }
	if err := fsm.ValidKeyName(m.NewName); err != nil {
		obstacle("make the successor under another name, with its grants and denies: %v", err)
		return nil
	}
	there, err := p.client.GetKey(ctx, &vaultpb.GetKeyRequest{Name: m.NewName})
	switch {
	case kind.Of(err) == kind.NotFound || refused(err):
	case err != nil:
		return err
	case there.GetKey().GetAlgorithm() != m.Successor || !protects(there.GetKey()):
		obstacle("the name %s is taken by a key that is %s and %s", m.NewName, there.GetKey().GetAlgorithm(), there.GetKey().GetState())
	}
	if k.GetState() == "suspended" || k.GetHeld() || k.GetLockdown() != "" {
		obstacle("it is suspended, held or locked down, and a successor could be used at once")
	}
	if k.GetState() == "pre-active" {
		obstacle("it is not active yet, and a successor could be used at once")
	}
	for _, n := range p.nodes {
		if n.GetStanding() != fsm.StandingServing.String() || slices.Contains(n.GetAlgorithms(), m.Successor) {
			continue
		}
		why := ""
		if i := slices.IndexFunc(n.GetLacks(), func(l *vaultpb.Lack) bool { return l.GetAlgorithm() == m.Successor }); i >= 0 {
			why = ": " + n.GetLacks()[i].GetWhy()
		}
		obstacle("the HSM of node %s (%s) cannot do %s%s", n.GetId(), n.GetHsm(), m.Successor, why)
	}
	for _, c := range p.classes {
		if c.GetName() == m.Class && len(c.GetAlgorithms()) > 0 && !slices.Contains(c.GetAlgorithms(), m.Successor) {
			obstacle("class %s does not allow %s", m.Class, m.Successor)
		}
	}
	denies, grants := p.rulesAnew(k, m)
	if len(denies) > 0 {
		obstacle("a deny of the old key would not count for the new one: give the deny in commands first")
	} else if !p.allGrants && family(k) != hsm.FamilySign {
		obstacle("%s does not see every deny that the new key may need: have an auditor or an administrator plan it", p.Caller)
	}
	m.Commands = append(m.Commands, denies...)
	if there == nil {
		m.Commands = append(m.Commands, suggest.Command("conclave report migration %s --since 0 --manifest > successors.yaml", m.Name),
			"conclave apply -f successors.yaml")
	}
	m.Commands = append(append(m.Commands, grants...),
		suggest.Command("conclave key deactivate %s --reason %s", m.Name, "succeeded by "+m.NewName)+"   # when everybody has moved")
	if len(m.Obstacles) == 0 {
		m.Plan = map[bool]string{true: ready, false: begun}[there == nil]
	}
	return nil
}

// conditionFlags returns the conditions of a rule without a context, as flags of grant and deny.
func conditionFlags(r fsm.Rule) (flags suggest.Part) {
	if r.Factor {
		flags = flags.With("--factor")
	}
	flags = append(flags, suggest.Each("--from %s", r.From)...)
	if r.Hours != "" {
		flags = flags.With("--hours %s", r.Hours)
	}
	return flags
}

// rulesAnew are the commands for grants and denies whose action has another name with the successor, unless they have been given.
func (p *planner) rulesAnew(k *vaultpb.Key, m *move) (denies, grants []string) {
	reaching := p.grantsOn(m.NewName, m.Class)
	for _, g := range p.grantsOn(m.Name, m.Class) {
		for _, op := range keyops.OfAlgorithm(k.GetAlgorithm()).All {
			old := op.Granted()
			next := becomes[old]
			if next == "" || !g.Names(old.Deed()) || len(g.Context) > 0 || slices.ContainsFunc(reaching, func(o grant) bool { // only ciphers have a context
				return o.Who == g.Who && o.Deny == g.Deny && o.Conditions() == g.Conditions() && o.Names(next.Deed())
			}) {
				continue
			}
			rule := suggest.Args("%s %s %s %s", suggest.Grantee(string(g.Who)), next.Verb(), m.NewName, conditionFlags(g.Rule))
			if g.Deny {
				denies = append(denies, suggest.Command("conclave deny %s", rule))
			} else {
				grants = append(grants, suggest.Command("conclave grant %s", rule))
			}
		}
	}
	return slices.Compact(slices.Sorted(slices.Values(denies))), slices.Compact(slices.Sorted(slices.Values(grants)))
}
