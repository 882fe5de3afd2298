package report

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/conclave-vault/conclave/cmd/internal/cli"
	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/transport/advice"
	"github.com/conclave-vault/conclave/transport/advice/plain"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

// item is a key in the inventory.
type item struct {
	Name      string            `json:"name"`
	ID        string            `json:"id"`
	Algorithm string            `json:"algorithm"`
	Class     string            `json:"class"`
	State     string            `json:"state"`
	Owner     string            `json:"owner"`
	Purpose   string            `json:"purpose"`
	Labels    map[string]string `json:"labels"`

	Bits            int    `json:"bits"`
	Status          Status `json:"status"`
	QuantumSafe     bool   `json:"quantum_safe"`
	DeprecatedAfter Date   `json:"deprecated_after"`
	DisallowedAfter Date   `json:"disallowed_after"`

	Created  *time.Time `json:"created"`
	AgeDays  int        `json:"age_days"` // of the primary version
	MadeBy   string     `json:"made_by"`  // likewise
	Versions []version  `json:"versions"`

	LastUsed  *time.Time `json:"last_used"`
	Certainty string     `json:"certainty"` // of LastUsed
	UsedBy    []string   `json:"used_by"`   // by the usage summaries
	Uses      []usedBy   `json:"uses"`

	Due     *time.Time `json:"due"` // the first of Dates
	DueWhat string     `json:"due_what"`
	Dates   []dueDate  `json:"dates"`

	Links  []string `json:"links"`
	Users  []string `json:"users"`  // of the label
	Grants []string `json:"grants"` // and denies: the id, and the rule
	Tokens []string `json:"tokens"` // that are limited to it
	OwnUse string   `json:"own_use"`

	HandedOut bool   `json:"handed_out"` // it is a KMIP object
	Kind      string `json:"kind"`
	Held      bool   `json:"held"`       // since a restore or recovery, whatever its State is
	LimitHeld bool   `json:"limit_held"` // likewise its usage limit

	QuantumExposure []exposure `json:"quantum_exposure"` // of the versions that are not destroyed
}

type version struct {
	Version  uint32     `json:"version"`
	State    string     `json:"state"`
	Created  *time.Time `json:"created"`
	MadeBy   string     `json:"made_by"`
	LastUsed *time.Time `json:"last_used"`
	Exported *time.Time `json:"exported"`

	QuantumExposure []exposure `json:"quantum_exposure"`
}

// dueDate is something that happens to a key, or should have.
type dueDate struct {
	At      time.Time `json:"at"`
	What    string    `json:"what"`
	Version uint32    `json:"version"` // 0: of the whole key
}

// judgedBy names the table of strengths in a report.
type judgedBy struct {
	Title   string   `json:"title"`
	Checked Date     `json:"checked"`
	SHA256  string   `json:"sha256"`
	Sources []Source `json:"sources"`
}

func (t *Strengths) named() judgedBy { return judgedBy{t.Title, t.Checked, t.SHA256, t.Sources} }

// outside is true of every inventory.
const outside = "keys outside the catalog: the master (AES-256), and the keys of nodes, custodians and clients' certificates; and uses of public keys outside the cluster"

func inventoryCommand(env *cli.Env) *cobra.Command {
	c := &cobra.Command{
		Use: "inventory", Short: "List keys with owner, strength, age, last use, dates and what depends on them", Args: cobra.NoArgs,
		Long: `List the keys that you may read, followed by what the report could not cover. -o wide, --csv and -o json include many more
fields than the table. --cyclonedx prints a cryptographic bill of materials, which marks the keys that a quantum computer could break.

The last use refers to the private or secret key. The users of a key are taken from the nodes' usage summaries. See conclave help reports.`,
		Example: "  conclave report inventory --due 30d\n  conclave report inventory --algorithm rsa-2048\n" +
			"  conclave report inventory --csv > keys.csv\n  conclave report inventory --cyclonedx > keys.cdx.json",
	}
	s, load := newSurvey(env, c), StrengthsFlag(c)
	out := cli.NewListing(env, c, "name algorithm status owner created last_used due due_what used_by kind",
		"name id algorithm bits status quantum_safe deprecated_after disallowed_after class state owner created age_days last_used "+
			"certainty used_by due due_what made_by purpose labels links users grants tokens own_use handed_out kind held limit_held "+
			"quantum_exposure")
	bill := c.Flags().Bool("cyclonedx", false, "print a cryptographic bill of materials (CBOM) as CycloneDX 1.6 JSON")
	var within time.Duration
	cli.SpanFlag(c, &within, "due",
		"only keys with a date that has passed or falls within this period: rotation, end of a usage period, CA certificate expiry, "+
			"destruction, or a deadline for the algorithm")
	c.RunE = func(cmd *cobra.Command, _ []string) error {
		if *bill && (out.CSV() || env.Flags.Output == cli.FormatYAML || env.Flags.Field != "") {
			return badArgument("--cyclonedx cannot be combined with --csv, -o yaml or --field", "")
		}
		table, err := load()
		if err != nil {
			return err
		}
		wanted := func(it item) bool {
			return !c.Flags().Changed("due") || it.Due != nil && !it.Due.After(s.At.Add(within))
		}
		s.keysOnly = *bill
		return s.run(cmd.Context(), env, func() error {
			if *bill {
				return s.cycloneDX(cmd.Context(), env, table, wanted)
			}
			return s.inventory(cmd.Context(), table, out, wanted)
		})
	}
	return c
}

func (s *survey) inventory(ctx context.Context, table *Strengths, out *cli.Listing, wanted func(item) bool) error {
	nodes, err := s.client.ListNodes(ctx, &vaultpb.ListNodesRequest{})
	if err != nil {
		return err
	}
	devices := map[string]string{}
	for _, n := range nodes.GetItems() {
		devices[n.GetId()] = n.GetHsm() + "; " + n.GetHsmLibrary()
	}
	listed, vulnerable, exposed, otherwise, statuses := 0, 0, 0, 0, map[Status]int{}
	err = s.eachPage(ctx, func(keys []*vaultpb.Key) error {
		var page []item
		for _, k := range keys {
			if it := s.item(k, table); wanted(it) {
				page = append(page, it)
				statuses[it.Status]++
				exposed += min(len(it.QuantumExposure), 1)
				if !it.QuantumSafe {
					vulnerable++
				} else if len(it.QuantumExposure) > 0 {
					otherwise++
				}
			}
		}
		listed += len(page)
		defer s.progress.Add(len(keys))
		s.progress.Erase()
		return cli.AddRows(out, page)
	})
	if err != nil {
		return err
	}
	s.missed(outside)
	notes := s.quantumNotes(exposed)
	if otherwise > 0 {
		notes = slices.Insert(notes, 1, fmt.Sprintf("of those, with a quantum-safe algorithm but exposed by a backup or a transfer: %d "+
			"(in -o wide, QUANTUM SAFE rates only the algorithm, and QUANTUM EXPOSURE gives every reason)", otherwise))
	}
	if s.master.BoundaryGaps != "" {
		notes = append(notes, s.master.BoundaryGaps)
	}
	return out.End(struct {
		basis
		Statuses  map[Status]int    `json:"statuses"`
		Strengths judgedBy          `json:"strengths"`
		Nodes     map[string]string `json:"nodes"` // their devices and modules today
		Master    master            `json:"master"`
	}{s.basis, statuses, table.named(), devices, s.master},
		s.notes(fmt.Sprintf("keys: %d; not acceptable today: %d; with an algorithm that is not quantum-safe: %d (by the table %q of %s)",
			listed, listed-statuses[Acceptable], vulnerable, table.Title, table.Checked), notes...))
}

func (s *survey) item(k *vaultpb.Key, table *Strengths) item {
	name, strength := k.GetName(), table.Of(k.GetAlgorithm())
	it := item{
		Name: name, ID: k.GetId(), Algorithm: k.GetAlgorithm(), Class: k.GetClass(), State: k.GetState(), Owner: string(fsm.ShortName(k.GetOwner())), Purpose: k.GetPurpose(), Labels: map[string]string{},
		Bits: strength.Bits, Status: strength.Status(s.At), QuantumSafe: strength.QuantumSafe, DeprecatedAfter: strength.DeprecatedAfter, DisallowedAfter: strength.DisallowedAfter,
		Created: timeOf(k.GetCreatedAt()), Uses: s.usesOf(name), UsedBy: []string{}, Dates: datesOf(k, s.issuers[name], strength, s.At),
		Links: []string{}, Users: labelled(k), Grants: []string{}, Tokens: append([]string{}, s.tokens[name]...), OwnUse: ownUse(fsm.KeyName(name)),
		Held: k.GetHeld(), LimitHeld: k.GetBudget().GetHeld(),
	}
	it.HandedOut, it.Kind = advice.KindOf(k).HasFetchableSecret(), k.GetKind()
	for _, v := range k.GetVersions() {
		one := version{
			v.GetVersion(), v.GetState(), timeOf(v.GetCreatedAt()), maker(k, v), timeOf(v.GetLastUsedAt()), timeOf(v.GetExportedAt()),
			s.master.exposures(k, v, strength),
		}
		it.Versions, it.LastUsed = append(it.Versions, one), later(it.LastUsed, one.LastUsed)
		if one.Version == k.GetPrimaryVersion() {
			it.MadeBy = one.MadeBy
			if one.Created != nil {
				it.AgeDays = int(s.At.Sub(*one.Created) / day)
			}
		}
	}
	it.QuantumExposure = exposuresOf(it.Versions)
	for _, u := range it.Uses {
		if logged(fsm.Action(u.Action).Deed(), k) {
			it.LastUsed = later(it.LastUsed, &u.Last)
		}
		it.UsedBy = append(it.UsedBy, u.Who)
	}
	slices.Sort(it.UsedBy)
	it.UsedBy, it.Certainty = slices.Compact(it.UsedBy), s.certainty(k, it.LastUsed)
	if len(it.Dates) > 0 {
		it.Due, it.DueWhat = &it.Dates[0].At, it.Dates[0].What
	}
	for _, l := range k.GetLabels() {
		it.Labels[l.GetName()] = l.GetValue()
	}
	delete(it.Labels, fsm.UsersLabel)
	for _, l := range k.GetLinks() {
		it.Links = append(it.Links, l.GetKind()+"="+l.GetTarget())
	}
	for _, g := range s.grantsOn(name, k.GetClass()) {
		it.Grants = append(it.Grants, g.id+" ("+g.String()+")")
	}
	return it
}

func later(a, b *time.Time) *time.Time {
	if a == nil || b != nil && b.After(*a) {
		return b
	}
	return a
}

// certainty says how far a last use can be trusted. The catalog hears of uses late, and never from a node that dies first; the usage logs have each one.
func (s *survey) certainty(k *vaultpb.Key, last *time.Time) string {
	switch {
	case k.GetPublicOnly():
		return "unknown: the private half is elsewhere"
	case advice.KindOf(k).HasFetchableSecret():
		return "only fetches: the key is handed out to KMIP clients, which use it outside"
	case slices.ContainsFunc(k.GetVersions(), func(v *vaultpb.KeyVersion) bool { return v.GetExportedAt() != nil || v.GetOrigin() == "imported" }):
		return "only uses in the cluster: the key is also known outside"
	case !s.knowsUses(k.GetName()) || fsm.KeyName(k.GetName()).Own():
		return fmt.Sprintf("by the catalog, which hears of a use up to %.0f minutes late", fsm.LastUseWithin.Minutes())
	case last != nil && last.After(*s.UsesSince):
		return "by the usage logs of all nodes"
	}
	return "no use in the usage logs of any node since " + plain.Stamp(*s.UsesSince)
}

func maker(k *vaultpb.Key, v *vaultpb.KeyVersion) string {
	switch {
	case k.GetPublicOnly() || v.GetOrigin() == "imported" || k.GetObject().GetRegistered():
		return "unknown: made outside the cluster"
	case v.GetMadeBy() == "":
		return "unknown: not recorded"
	}
	return v.GetMadeBy()
}

func ownUse(name fsm.KeyName) string {
	switch {
	case strings.HasPrefix(string(name), fsm.AuthorityKeys):
		return "an authority of the cluster, now or formerly: it signs the nodes' certificates"
	case name == fsm.FactorKey:
		return "encrypts the secrets of second factors and identity providers"
	case name == fsm.CredentialKey:
		return "encrypts the secrets of AWS credentials"
	case name.Own():
		return "the cluster's own"
	}
	return ""
}

// datesOf lists what is ahead of a key or overdue, the earliest first. What has happened is no longer due, and the algorithm's dates
// concern only keys that can still make new protection. Authority is nil for other keys.
func datesOf(k *vaultpb.Key, authority *vaultpb.Issuer, strength Strength, now time.Time) []dueDate {
	all := []dueDate{}
	add := func(at *time.Time, what string, version uint32) {
		if at != nil && !at.IsZero() {
			all = append(all, dueDate{*at, what, version})
		}
	}
	for _, d := range advice.KeyDates(k) {
		add(&d.At, string(d.Event), d.Version)
	}
	for _, v := range k.GetVersions() {
		end, n := authority.GetNotAfter(), v.GetVersion()
		// A certificate that ends with the originator period is listed once.
		if versionProtects(v) && n == authority.GetVersion() && !end.AsTime().Equal(v.GetOriginatorPeriodEndsAt().AsTime()) {
			add(timeOf(end), "end of certificate", n)
		}
	}
	if protects(k) {
		if !strength.DisallowedAfter.over(now) {
			add(new(strength.DeprecatedAfter.End()), "algorithm deprecated", 0)
		}
		add(new(strength.DisallowedAfter.End()), "algorithm disallowed", 0)
	}
	slices.SortStableFunc(all, func(a, b dueDate) int { return a.At.Compare(b.At) })
	return all
}

// protects reports whether a version of the key makes new protection, or may again.
func protects(k *vaultpb.Key) bool {
	return slices.ContainsFunc(k.GetVersions(), versionProtects)
}

func versionProtects(v *vaultpb.KeyVersion) bool {
	return slices.Contains([]string{"pre-active", "active", "suspended"}, v.GetState())
}
