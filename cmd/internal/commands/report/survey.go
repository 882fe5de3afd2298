package report

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/conclave-vault/conclave/cmd/internal/cli"
	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/hsm"
	"github.com/conclave-vault/conclave/internal/progress"
	"github.com/conclave-vault/conclave/transport/client"
	"github.com/conclave-vault/conclave/transport/incident"
	"github.com/conclave-vault/conclave/transport/kind"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

const (
	day      = 24 * time.Hour
	pageSize = 1000 // the largest that the cluster gives
	// maxKept bounds what a report holds in memory, some hundred MiB: sums of uses, and lines that it has to sort.
	maxKept = 500_000
)

// survey is what every report reads before the keys: grants, tokens and uses. It notes what it could not see.
type survey struct {
	keys     vaultpb.ListKeysRequest
	only     string // the name of the one key that is asked about; empty: all that keys chooses
	since    time.Duration
	patience time.Duration
	keysOnly bool // the report shows no grants, tokens or uses, so they are not read

	client    *client.Client
	progress  cli.Progress // of the uses, then of the keys
	grants    map[fsm.Scope][]grant
	allGrants bool                            // the caller sees every grant
	tokens    map[string][]string             // by the key that they are limited to
	issuers   map[string]*vaultpb.Issuer      // by their keys
	uses      map[string]map[[2]string]usedBy // by key, then by who and action
	allUses   bool                            // no gap may hide uses of every private or secret key
	gapKeys   map[string]bool                 // the keys that have a gap of their own
	master    master
	basis
}

// basis is what a report rests on. It follows the items.
type basis struct {
	Cluster   string     `json:"cluster"`
	Caller    string     `json:"caller"`
	At        time.Time  `json:"at"`
	FromIndex uint64     `json:"from_index"` // pages are read one after the other, from states between these two
	ToIndex   uint64     `json:"to_index"`
	Keys      int        `json:"keys_read"`
	UsesSince *time.Time `json:"uses_since"` // null: the uses were not read
	NotSeen   []string   `json:"not_seen"`

	Gaps         []cli.Object `json:"gaps"`          // in the record of uses
	CountedSince *time.Time   `json:"counted_since"` // set if counts include uses before UsesSince
}

// grant is a grant or a deny.
type grant struct {
	id string
	fsm.Rule
}

// usedBy sums up somebody's uses of a key.
type usedBy struct {
	Who    string    `json:"who"`
	Action string    `json:"action"`
	Count  uint64    `json:"count"`
	Last   time.Time `json:"last"`
}

// newSurvey gives a command the flags that all reports have.
func newSurvey(env *cli.Env, c *cobra.Command) *survey {
	s := &survey{since: 30 * day, patience: time.Minute}
	cli.KeyFilterFlags(env, c, &s.keys)
	c.Flags().Lookup("algorithm").Usage = "only keys with these algorithms or algorithm families: rsa-2048 includes rsa-2048-oaep, " +
		"and rsa includes all sizes"
	cli.SpanFlag(c, &s.since, "since", "how far back to look for users of the keys; 0 skips that")
	cli.SpanFlag(c, &s.patience, "patience", "time limit for reading who used the keys; the report says if it was reached")
	return s
}

// run connects, reads, and then has the report go on.
func (s *survey) run(ctx context.Context, env *cli.Env, report func() error) (err error) {
	if s.keys.Algorithms, err = expand(s.keys.GetAlgorithms()); err != nil {
		return err
	}
	if s.client, err = env.Client(); err != nil {
		return err
	}
	defer s.client.Close()
	s.At, s.NotSeen = time.Now().UTC().Truncate(time.Second), []string{}
	s.Gaps = []cli.Object{}
	s.progress = cli.NewProgress(env, "sums of uses")
	defer func() { s.progress.Erase() }()
	reads := []func(context.Context) error{s.readCaller, s.readGrants, s.readTokens, s.readIssuers, s.readUses}
	if s.keysOnly {
		reads = []func(context.Context) error{s.readCaller, s.readIssuers}
	}
	for _, read := range reads {
		if err := read(ctx); err != nil {
			return err
		}
	}
	s.progress.Erase()
	s.progress = cli.NewProgress(env, "keys")
	return report()
}

// expand makes algorithms of their kinds. Who asks for RSA-2048 must not miss its decryption keys.
func expand(kinds []string) (all []string, _ error) {
	for _, k := range kinds {
		before := len(all)
		for _, a := range hsm.Algorithms() {
			if strings.HasPrefix(string(a)+"-", strings.ToLower(k)+"-") {
				all = append(all, string(a))
			}
		}
		if len(all) == before {
			return nil, badArgument(fmt.Sprintf("%.60q is not an algorithm or an algorithm family",
				k), "conclave report strengths   (lists them)")
		}
	}
	return slices.Compact(slices.Sorted(slices.Values(all))), nil
}

func (s *survey) missed(format string, args ...any) {
	if text := fmt.Sprintf(format, args...); !slices.Contains(s.NotSeen, text) {
		s.NotSeen = append(s.NotSeen, text)
	}
}

// notes are the end of a report, for people.
func (s *survey) notes(summary string, more ...string) []string {
	all := append([]string{summary}, more...)
	for _, text := range s.NotSeen {
		all = append(all, "not seen: "+text)
	}
	return all
}

func refused(err error) bool { return kind.Of(err) == kind.Denied }

// readCaller asks what the caller may see, since lists leave out the rest without a word.
func (s *survey) readCaller(ctx context.Context) error {
	status, err := s.client.Status(ctx, &vaultpb.StatusRequest{SkipDigests: true})
	if err != nil {
		return err
	}
	keys, err := s.client.Explain(ctx, &vaultpb.ExplainRequest{Action: string(fsm.ReadKey), Path: string(fsm.Everything)})
	if err != nil {
		return err
	}
	grants, err := s.client.Explain(ctx, &vaultpb.ExplainRequest{Action: string(fsm.ReadGrants), Path: string(fsm.Everything)})
	if err != nil {
		return err
	}
	s.Cluster, s.Caller, s.FromIndex, s.allGrants = status.GetCluster(), keys.GetWho(), keys.GetIndex(), grants.GetAllowed()
	s.master = masterOf(status)
	if !keys.GetAllowed() {
		s.missed("keys that %s may not read, if there are any; conclave why key.get '*' says what is in the way", s.Caller)
	}
	if !s.allGrants && !s.keysOnly {
		s.missed("grants of others, but on paths that %s oversees", s.Caller)
	}
	return nil
}

func (s *survey) readGrants(ctx context.Context) error {
	s.grants = map[fsm.Scope][]grant{}
	for page, err := range client.Pages(ctx, s.client.ListGrants, &vaultpb.ListGrantsRequest{PageSize: pageSize}, func(q *vaultpb.ListGrantsRequest, t string) { q.PageToken = t }) {
		if err != nil {
			return err
		}
		for _, g := range page.GetItems() {
			r := fsm.Rule{Who: fsm.Who(g.GetWho()), Deny: g.GetDeny(), Actions: g.GetActions(), Scope: fsm.Scope(g.GetPath()), Factor: g.GetFactor(), From: g.GetFrom(), Hours: g.GetHours()}
			for _, pair := range g.GetContext() {
				r.Context = append(r.Context, fsm.Label{Name: pair.GetName(), Value: pair.GetValue()})
			}
			if slices.ContainsFunc(keyDeeds, r.Names) {
				s.grants[r.Scope] = append(s.grants[r.Scope], grant{g.GetId(), r})
			}
		}
	}
	return nil
}

func (s *survey) readIssuers(ctx context.Context) error {
	s.issuers = map[string]*vaultpb.Issuer{}
	for page, err := range client.Pages(ctx, s.client.ListIssuers, &vaultpb.ListIssuersRequest{PageSize: pageSize}, func(q *vaultpb.ListIssuersRequest, t string) { q.PageToken = t }) {
		if err != nil {
			return err
		}
		for _, i := range page.GetItems() {
			s.issuers[i.GetName()] = i
		}
	}
	return nil
}

// grantsOn are the grants and denies that reach a key of this name and class.
func (s *survey) grantsOn(name, class string) []grant {
	all := slices.Concat(s.grants[fsm.Everything], s.grants[fsm.ScopeOfClass(class)])
	for end := len(name); end > 0; end = strings.LastIndexByte(name[:end], '/') {
		all = append(all, s.grants[fsm.Scope(name[:end])]...)
	}
	return all
}

func (s *survey) readTokens(ctx context.Context) error {
	s.tokens = map[string][]string{}
	for page, err := range client.Pages(ctx, s.client.ListTokens, &vaultpb.ListTokensRequest{PageSize: pageSize}, func(q *vaultpb.ListTokensRequest, t string) { q.PageToken = t }) {
		if refused(err) {
			s.missed("API tokens: %s may not list them", s.Caller)
			return nil
		} else if err != nil {
			return err
		}
		for _, t := range page.GetItems() {
			for _, key := range t.GetKeys() {
				if !t.GetRevoked() && t.GetExpiresAt().AsTime().After(s.At) {
					s.tokens[key] = append(s.tokens[key], t.GetId()+" of "+t.GetName())
				}
			}
		}
	}
	return nil
}

// readUses reads who used the keys. A report without that is still worth having, so whatever is in the way is noted, and is no error.
func (s *survey) readUses(ctx context.Context) error {
	s.uses = map[string]map[[2]string]usedBy{}
	if s.since == 0 {
		s.missed("who used the keys: --since is 0")
		return nil
	}
	s.UsesSince = new(s.At.Add(-s.since))
	bounded, cancel := context.WithTimeout(progress.With(ctx, nil), s.patience)
	defer cancel()
	coverage := &vaultpb.ReplayUsesReply{}
	defer s.noteGaps(coverage)
	sums := 0
	query := &vaultpb.ReplayUsesRequest{Since: timestamppb.New(*s.UsesSince), Prefix: s.keys.GetPrefix()}
	next := func(q *vaultpb.ReplayUsesRequest, token string) { q.PageToken = token }
	for page, err := range client.Pages(bounded, s.client.ReplayUses, query, next) {
		if err != nil {
			if end, _ := bounded.Deadline(); !time.Now().Before(end) {
				err = errors.New("reading took too long; give a shorter --since, or more --patience")
			}
			s.missed("who used the keys, all or some: %v", err)
			return ctx.Err()
		}
		incident.AddCoverage(coverage, page)
		for _, sum := range page.GetItems() {
			sums += s.addUse(sum)
		}
		s.progress.Add(len(page.GetItems()))
		if sums > maxKept && page.GetNextPageToken() != "" {
			s.missed("some uses: there are more than %d different ones; give a shorter --since, or a --prefix", maxKept)
			return nil
		}
	}
	s.allUses = !slices.ContainsFunc(coverage.GetGaps(), func(g *vaultpb.RecordGap) bool {
		return g.GetKey() == "" && !g.GetBrief() && g.GetCause() != incident.CausePublic
	})
	return nil
}

func (s *survey) noteGaps(coverage *vaultpb.ReplayUsesReply) {
	s.CountedSince = timeOf(coverage.GetCountedSince())
	s.gapKeys = map[string]bool{}
	for _, g := range coverage.GetGaps() {
		s.missed("uses on %s: %s", incident.NodeOf(g), g.GetReason())
		s.Gaps = append(s.Gaps, cli.Message(g.ProtoReflect()))
		s.gapKeys[g.GetKey()] = true
	}
}

// knowsUses reports whether the survey has every use of a private or secret key.
func (s *survey) knowsUses(key string) bool { return s.allUses && !s.gapKeys[key] }

// addUse returns how many sums it has added: 0 or 1.
func (s *survey) addUse(sum *vaultpb.UseSum) int {
	key := sum.GetKey()
	if !strings.HasPrefix(key, s.keys.GetPrefix()) {
		return 0
	}
	if s.uses[key] == nil {
		s.uses[key] = map[[2]string]usedBy{}
	}
	of, before := [2]string{string(fsm.WhoOf(fsm.Actor(sum.GetPrincipal()))), string(fsm.Action(sum.GetAction()).Granted())}, len(s.uses[key])
	u := s.uses[key][of]
	if last := sum.GetLast().AsTime(); last.After(u.Last) {
		u.Last = last
	}
	s.uses[key][of] = usedBy{of[0], of[1], u.Count + sum.GetCount(), u.Last}
	return len(s.uses[key]) - before
}

// usesOf lists who used a key, the latest first.
func (s *survey) usesOf(key string) []usedBy {
	all := []usedBy{}
	for _, u := range s.uses[key] {
		all = append(all, u)
	}
	slices.SortFunc(all, func(a, b usedBy) int {
		return cmp.Or(b.Last.Compare(a.Last), cmp.Compare(a.Who, b.Who), cmp.Compare(a.Action, b.Action))
	})
	return all
}

// eachPage goes through the chosen keys by name, and keeps none. The cluster's own come last: it lists them only for who names their prefix.
func (s *survey) eachPage(ctx context.Context, do func([]*vaultpb.Key) error) error {
	defer s.progress.Erase()
	prefix := s.keys.GetPrefix()
	if err := s.eachPageOf(ctx, prefix, do); err != nil || prefix == fsm.OwnKeys || !strings.HasPrefix(fsm.OwnKeys, prefix) {
		return err
	}
	return s.eachPageOf(ctx, fsm.OwnKeys, do)
}

func (s *survey) eachPageOf(ctx context.Context, prefix string, do func([]*vaultpb.Key) error) error {
	ctx = progress.With(ctx, nil) // the report counts the keys as it handles them
	query := proto.CloneOf(&s.keys)
	query.Prefix, query.PageSize = prefix, pageSize
	for page, err := range client.Pages(ctx, s.client.ListKeys, query, func(q *vaultpb.ListKeysRequest, t string) { q.PageToken = t }) {
		if err != nil {
			return err
		}
		keys := slices.DeleteFunc(page.GetItems(), func(k *vaultpb.Key) bool { return s.only != "" && k.GetName() != s.only })
		s.Keys, s.ToIndex = s.Keys+len(keys), max(s.ToIndex, page.GetIndex())
		if err := do(keys); err != nil {
			return err
		}
	}
	return nil
}

func timeOf(t *timestamppb.Timestamp) *time.Time {
	if t == nil {
		return nil
	}
	return new(t.AsTime())
}

func labelled(k *vaultpb.Key) []string {
	for _, l := range k.GetLabels() {
		if l.GetName() == fsm.UsersLabel {
			return append([]string{}, fsm.Key{Labels: []fsm.Label{{Name: l.GetName(), Value: l.GetValue()}}}.Users()...)
		}
	}
	return []string{}
}
