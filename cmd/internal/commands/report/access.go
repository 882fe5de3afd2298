package report

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/conclave-vault/conclave/cmd/internal/cli"
	"github.com/conclave-vault/conclave/cmd/internal/listflag"
	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/hsm"
	"github.com/conclave-vault/conclave/transport/advice"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

// keyDeeds is what can be granted on keys, each under the name that grants have for it.
var keyDeeds = func() (all []*fsm.Deed) {
	for d := range fsm.Deeds() {
		if d.Action.On() == "key" && d.Grantable() && d.Action.Granted() == d.Action {
			all = append(all, d)
		}
	}
	return all
}()

// notOnAKey is done before there is a key, or to many at once.
var notOnAKey = []fsm.Action{
	"key.create", "key.import", "key.lockdown", "key.lift-lockdown", fsm.ActionCreateObject, fsm.ActionImportObject, fsm.ActionSetFolder,
}

func family(k *vaultpb.Key) hsm.Family { return hsm.Algorithm(k.GetAlgorithm()).Family() }

func isUse(d *fsm.Deed) bool { return d.Uses() && d.Action != fsm.OpExport }

// ofSomeKinds reports whether an action is a command that only some kinds of key have.
func ofSomeKinds(a fsm.Action) bool {
	return slices.ContainsFunc(slices.Collect(fsm.KeyKinds()), func(is *fsm.KeyKind) bool { return slices.Contains(is.Commands, a) })
}

// fits reports whether an action can be done with a key. Of an algorithm that this program does not know, every use may.
func fits(d *fsm.Deed, k *vaultpb.Key) bool {
	switch is := advice.KindOf(k); {
	case !isUse(d):
		return !slices.Contains(notOnAKey, d.Action) && (is.Allows(d.Action) || !ofSomeKinds(d.Action))
	case family(k) == hsm.FamilyUnknown && is.Allows(d.Action):
		return true
	}
	return advice.KeyOperations(k).Granted(d.Action) != ""
}

// logged reports whether an action uses the private or secret half, so that the usage logs have it each time.
func logged(d *fsm.Deed, k *vaultpb.Key) bool {
	return isUse(d) && cmp.Or(advice.KeyOperations(k).Granted(d.Action), d.Action).Deed().Has(fsm.NeedsMaster)
}

// right is one way by which somebody can do something with a key, or could but for a deny.
type right struct {
	Who      string     `json:"who"`
	Key      string     `json:"key"`
	State    string     `json:"state"` // of the key
	KeyKind  string     `json:"key_kind"`
	Kind     string     `json:"kind"` // use, public (with the public half), or manage
	Actions  []string   `json:"actions"`
	May      string     `json:"may"` // yes, sometimes, no
	Through  string     `json:"through"`
	Why      string     `json:"why"`   // of anything but a plain yes
	Rules    []string   `json:"rules"` // the grants and denies that Through and Why name
	Needs    []string   `json:"needs"` // beside the right
	LastUsed *time.Time `json:"last_used"`
	Count    uint64     `json:"count"`
	Used     string     `json:"used"` // yes, no, or unknown
}

// review asks the cluster who can do what.
type review struct {
	*survey
	who, by string
	actions []string
	unused  bool
	unknown int // lines that --unused has left out because they may have been used

	// The cluster's answers, by all that they depend on.
	holding map[string][]*vaultpb.Holder
	needing map[string][]string
	lines   map[string][]right // the results of rightsOn
	cached  int                // holders and lines
}

func accessCommand(env *cli.Env) *cobra.Command {
	c := &cobra.Command{
		Use: "access", Short: "List who can do what with each key, why, and when they last did", Args: cobra.NoArgs,
		Long: `List one line for each person, key and source of permission: a role, the "users" label or a grant. MAY is yes, sometimes
(conditions apply) or no (a deny rule applies, or there is no valid credential).

Lines with the key * show who can change grants, and can therefore obtain any other permission. See conclave help reports.`,
		Example: "  conclave report access --prefix payments/\n  conclave report access --who bob\n  conclave report access --by person --csv > access.csv\n  conclave report access --unused --since 90d",
	}
	r := &review{
		survey: newSurvey(env, c), holding: map[string][]*vaultpb.Holder{}, needing: map[string][]string{}, lines: map[string][]right{},
	}
	out := cli.NewListing(env, c, "key who may through used last_used actions why",
		"key state who kind actions may through why rules needs used last_used count key_kind")
	c.Flags().StringVar(&r.who, "who", "", "only the permissions of this person or @group")
	c.Flags().StringVar(&r.by, "by", "key", "sort by key or by person")
	listflag.Var(c.Flags(), &r.actions, "action", "only these actions, such as sign,export")
	c.Flags().BoolVar(&r.unused, "unused", false,
		"only permissions to use a key that are known to be unused")
	_ = c.RegisterFlagCompletionFunc("by", cobra.FixedCompletions([]string{"key", "person"}, cobra.ShellCompDirectiveNoFileComp)) // the flag is there
	c.RunE = func(cmd *cobra.Command, _ []string) error {
		if err := r.check(); err != nil {
			return err
		}
		return r.run(cmd.Context(), env, func() error { return r.list(cmd.Context(), out) })
	}
	return c
}

func (r *review) check() error {
	if r.by != "key" && r.by != "person" {
		return badArgument(fmt.Sprintf("--by %.60q is neither key nor person", r.by), "")
	}
	if r.who != "" {
		who, err := fsm.ReadWho("", r.who)
		if err != nil {
			return badArgument(err.Error(), "")
		}
		r.who = string(who)
	}
	for i, name := range r.actions {
		d, err := fsm.ParseAction(name)
		if err != nil || d.Action != fsm.ActionGrant && (!slices.Contains(keyDeeds, d.Action.Granted().Deed()) || slices.Contains(notOnAKey, d.Action.Granted())) {
			return badArgument(fmt.Sprintf("%.60q is not an action on an existing key",
				name), "conclave actions; for other actions: conclave who-can ACTION PATH")
		}
		r.actions[i] = string(d.Action.Granted())
	}
	return nil
}

func (r *review) asked(a fsm.Action) bool {
	return len(r.actions) == 0 || slices.Contains(r.actions, string(a))
}

func (r *review) list(ctx context.Context, out *cli.Listing) error {
	var kept []right
	lines := 0
	flush := func() error {
		page := kept
		kept = kept[:0]
		lines += len(page)
		r.progress.Erase()
		for part := range slices.Chunk(page, pageSize) {
			if err := cli.AddRows(out, rowsOf(part)); err != nil {
				return err
			}
		}
		return nil
	}
	if r.asked(fsm.ActionGrant) && !r.unused {
		governors, err := r.ask(ctx, &vaultpb.Key{Name: string(fsm.Everything)}, []*fsm.Deed{fsm.ActionGrant.Deed()})
		if refused(err) {
			r.missed("who can change grants: %s does not oversee everything", r.Caller)
		} else if err != nil {
			return err
		}
		kept = r.appendLines(kept, &vaultpb.Key{Name: string(fsm.Everything)}, governors)
	}
	hidden := 0
	err := r.eachPage(ctx, func(keys []*vaultpb.Key) error {
		for _, k := range keys {
			r.progress.Add(1)
			rights, err := r.rightsOn(ctx, k)
			if refused(err) {
				hidden++
			} else if err != nil {
				return err
			}
			kept = append(kept, r.tangRights(k)...)
			kept = r.appendLines(kept, k, rights)
			if r.by == "key" && len(kept) >= 10*pageSize {
				if err := flush(); err != nil {
					return err
				}
			} else if len(kept) > maxKept {
				return badArgument(fmt.Sprintf("there are more than %d lines to sort by person", maxKept), "--who, --prefix or --action; or --by key, which has no limit")
			}
		}
		return nil
	})
	if err != nil {
		return err
	}
	if r.by == "person" {
		slices.SortStableFunc(kept, func(a, b right) int { return cmp.Compare(a.Who, b.Who) })
	}
	if err := flush(); err != nil {
		return err
	}
	if r.unknown > 0 {
		r.missed("whether %d more permissions were used; they are left out, and show as unknown without --unused", r.unknown)
	}
	if hidden > 0 {
		r.missed("the rights on %d of the keys: %s does not oversee them", hidden, r.Caller)
	}
	return out.End(r.basis, r.notes(fmt.Sprintf("keys: %d; lines: %d", r.Keys, lines)))
}

// rightsOn computes the lines once for all keys that have the same traits, users and rules. The caller must not modify the result.
func (r *review) rightsOn(ctx context.Context, k *vaultpb.Key) ([]right, error) {
	alike := slices.Concat([]string{traits(k), walletName(k)}, labelled(k), []string{""})
	for _, g := range r.grantsOn(k.GetName(), k.GetClass()) {
		alike = append(alike, g.id)
	}
	same := strings.Join(alike, "\n")
	if lines, known := r.lines[same]; known {
		return lines, nil
	}
	lines, err := r.ask(ctx, k, slices.DeleteFunc(slices.Clone(keyDeeds), func(d *fsm.Deed) bool {
		return !fits(d, k) || !r.asked(d.Action) || (r.unused && !isUse(d))
	}))
	if err == nil && r.allGrants {
		r.makeRoom(len(lines))
		r.lines[same] = lines
	}
	return lines, err
}

// traits are the properties of a key that decide which actions apply to it, and which approvals they need.
func traits(k *vaultpb.Key) string {
	return fmt.Sprintln(family(k), k.GetClass(), fsm.KeyName(k.GetName()).Own(), k.GetState(), k.GetHeld(),
		k.GetLockdown() != "", advice.KindOf(k).Name, k.GetExportable(), k.GetObject().GetState())
}

// walletName is empty for other keys. A wallet's approvers may read it without a grant, so no other key has the same readers.
func walletName(k *vaultpb.Key) string {
	if k.GetWallet() == "" {
		return ""
	}
	return k.GetName()
}

// makeRoom counts a new entry with that many items, and empties the caches when they are full.
func (r *review) makeRoom(items int) {
	if r.cached += items + 1; r.cached > maxKept {
		clear(r.holding)
		clear(r.lines)
		r.cached = 0
	}
}

// holders asks once for all keys on which the same rules name the action, so that a large catalog takes few calls. Who does not see all grants cannot tell which these are.
func (r *review) holders(ctx context.Context, d *fsm.Deed, k *vaultpb.Key, rules []grant) ([]*vaultpb.Holder, error) {
	alike := []string{string(d.Action), strconv.FormatBool(fsm.KeyName(k.GetName()).Own())}
	if d.Action == fsm.ReadKey {
		alike = append(alike, walletName(k))
	}
	if fsm.RoleUser.Has(d) {
		alike = append(alike, labelled(k)...)
	}
	alike = append(alike, "")
	for _, g := range rules {
		if (&fsm.Grant{Rule: g.Rule}).Covers(d, "") {
			alike = append(alike, g.id)
		}
	}
	same := strings.Join(alike, "\n")
	if holders, known := r.holding[same]; known {
		return holders, nil
	}
	reply, err := r.client.WhoCan(ctx, &vaultpb.WhoCanRequest{Action: string(d.Action), Path: k.GetName()})
	if err == nil && r.allGrants {
		r.makeRoom(len(reply.GetItems()))
		r.holding[same] = reply.GetItems()
	}
	return reply.GetItems(), err
}

// ask makes one line of the actions that somebody has in the same way.
func (r *review) ask(ctx context.Context, k *vaultpb.Key, deeds []*fsm.Deed) (all []right, _ error) {
	lines, rules := map[[6]string]int{}, r.grantsOn(k.GetName(), k.GetClass())
	for _, d := range deeds {
		everybody, err := r.holders(ctx, d, k, rules)
		if err != nil {
			return nil, err
		}
		holders := slices.DeleteFunc(slices.Clone(everybody), func(h *vaultpb.Holder) bool { return !r.concerns(h) })
		if len(holders) == 0 {
			continue
		}
		needs, err := r.needs(ctx, d, k, everybody)
		if err != nil {
			return nil, err
		}
		kind := "manage"
		if logged(d, k) {
			kind = "use"
		} else if isUse(d) { // a line of its own, or who only verifies would seem to need no right
			kind = "public"
		}
		for _, h := range holders {
			same := [6]string{h.GetWho(), kind, h.GetMay(), h.GetThrough(), h.GetWhy(), strings.Join(needs, "\n")}
			if _, there := lines[same]; !there {
				line := right{Who: h.GetWho(), Kind: kind, May: h.GetMay(), Through: h.GetThrough(), Why: h.GetWhy(), Needs: needs, Rules: []string{}}
				for _, g := range rules {
					if slices.Contains(h.GetRules(), g.id) {
						line.Rules = append(line.Rules, g.id+" ("+g.String()+")")
					}
				}
				lines[same], all = len(all), append(all, line)
			}
			all[lines[same]].Actions = append(all[lines[same]].Actions, strings.TrimPrefix(string(d.Action), "key."))
		}
	}
	slices.SortStableFunc(all, func(a, b right) int { return cmp.Compare(a.Who, b.Who) })
	return all, nil
}

// concerns reports whether a holder is who is asked about. Somebody of another authority may be in each of its groups.
func (r *review) concerns(h *vaultpb.Holder) bool {
	who, holder := fsm.Who(r.who), fsm.Who(h.GetWho())
	return who == "" || holder == who || h.GetGroup() == r.who ||
		!who.IsGroup() && holder.IsGroup() && who.Authority() != "" && holder.Authority() == who.Authority()
}

// needs are the approvals and the second factor that an action takes. They are the same for everybody, and the cluster tells them of who may.
func (r *review) needs(ctx context.Context, d *fsm.Deed, k *vaultpb.Key, holders []*vaultpb.Holder) ([]string, error) {
	needs := []string{"unknown"}
	i := slices.IndexFunc(holders, func(h *vaultpb.Holder) bool { return h.GetMay() == "yes" && !fsm.Who(h.GetWho()).IsGroup() })
	if i < 0 {
		return needs, nil
	}
	alike := string(d.Action) + " " + traits(k)
	if known, there := r.needing[alike]; there {
		return known, nil
	}
	reply, err := r.client.Explain(ctx, &vaultpb.ExplainRequest{Action: string(d.Action), Path: k.GetName(), As: holders[i].GetWho()})
	if err != nil {
		return nil, err
	}
	if reply.GetAllowed() {
		needs = append([]string{}, reply.GetNeeds()...)
	}
	r.needing[alike] = needs
	return needs, nil
}

// appendLines completes the lines for one key, and appends those that the report shows.
func (r *review) appendLines(all []right, k *vaultpb.Key, rights []right) []right {
	uses := r.uses[k.GetName()]
	for _, line := range rights {
		line.Key, line.State, line.KeyKind, line.Used = k.GetName(), k.GetState(), k.GetKind(), "unknown"
		group, secret := fsm.Who(line.Who).IsGroup(), line.Kind == "use"
		if group && line.May != "no" {
			r.missed("the people in %s: only their authority knows them", line.Who)
		}
		for _, verb := range line.Actions {
			if u, used := uses[[2]string{line.Who, "key." + verb}]; used {
				line.Used, line.Count, line.LastUsed = "yes", line.Count+u.Count, later(line.LastUsed, &u.Last)
			}
		}
		if line.Count == 0 && secret && r.knowsUses(line.Key) && !group {
			line.Used = "no"
		}
		switch {
		case !r.unused, line.Used == "no" && line.May != "no":
			all = append(all, line)
		case line.Used == "unknown" && secret && line.May != "no":
			r.unknown++
		}
	}
	return all
}

// tangRights has a line for each network that a Tang key answers. Tang has no login, so no grant shows who uses such a key.
func (r *review) tangRights(k *vaultpb.Key) (all []right) {
	op := advice.KeyOperations(k).Main
	if r.who != "" || r.unused || !r.asked(op) {
		return nil
	}
	for _, network := range k.GetTangNetworks() {
		all = append(all, right{
			Who: "anyone in " + network, Key: k.GetName(), State: k.GetState(), Kind: "use", Actions: []string{op.Verb()},
			May: "yes", Through: "Tang", Rules: []string{}, Needs: []string{"unknown"}, Used: "unknown", KeyKind: k.GetKind(),
		})
	}
	return all
}
