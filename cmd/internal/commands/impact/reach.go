package impact

import (
	"context"
	"fmt"
	"maps"
	"path"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/conclave-vault/conclave/cmd/internal/cli"
	"github.com/conclave-vault/conclave/cmd/internal/lookup"
	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/internal/suggest"
	"github.com/conclave-vault/conclave/transport/advice"
	"github.com/conclave-vault/conclave/transport/client"
	"github.com/conclave-vault/conclave/transport/incident"
	"github.com/conclave-vault/conclave/transport/kind"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

// Reach tells people what a restriction reached. It writes to stderr, and a listing that fails never fails the restriction.
type Reach struct {
	Env    *cli.Env
	Client *client.Client
}

// maxNear near matches are shown.
const maxNear = 5

// nearMatches returns the known names that differ from the typed one by case, by two edits, or by their end.
func nearMatches(typed string, known []string) []string {
	measure := &cobra.Command{SuggestionsMinimumDistance: 2}
	var near []string
	for _, name := range slices.Compact(slices.Sorted(slices.Values(known))) {
		switch {
		case name == typed || name == "":
		case namesakes(name, typed):
			near = append(near, name)
		case !strings.Contains(name, " "):
			measure.AddCommand(&cobra.Command{Use: name, Run: func(*cobra.Command, []string) {}})
		}
	}
	near = append(near, measure.SuggestionsFor(typed)...)
	return near[:min(len(near), maxNear)]
}

// namesakes reports whether two names differ at most in their case and in what precedes the last slash, such as a role.
// Tables print administrator/ada as ada, which is also how you name the user ada.
func namesakes(a, b string) bool { return strings.EqualFold(path.Base(a), path.Base(b)) }

func Amount(n int, one, many string) string {
	if n == 1 {
		return "1 " + one
	}
	return fmt.Sprintf("%d %s", n, many)
}

func (r Reach) nothing(what, typed string, known []string) {
	r.Env.Say("warning: NOTHING REACHED: %s", what)
	r.near(typed, known)
}

func (r Reach) near(typed string, known []string) {
	if near := nearMatches(typed, known); len(near) > 0 {
		r.Env.Say("near matches: %s", strings.Join(near, ", "))
	}
}

// known reports whether a listing succeeded, and warns if not.
func (r Reach) known(err error) bool {
	if err != nil {
		r.Env.Say("warning: cannot determine what this reached: %s", cli.OneLine(err.Error()))
	}
	return err == nil
}

// keys visits the keys that the caller may read.
func (r Reach) keys(ctx context.Context, q *vaultpb.ListKeysRequest, visit func(*vaultpb.Key)) error {
	return lookup.EachKey(ctx, r.Client, q, visit)
}

// credential is a certificate, a token or a session.
type credential struct {
	who       fsm.Who
	groups    []string
	expired   bool
	revoked   bool
	revokedAt uint64 // a log index
}

func (r Reach) tokens(ctx context.Context) (all []credential, err error) {
	tokens, err := incident.New(r.Client, time.Now()).Tokens(ctx)
	for _, t := range tokens {
		all = append(all, credential{
			who: fsm.ShortName(t.GetRole() + "/" + t.GetName()), groups: t.GetGroups(),
			expired: !t.GetRenewableUntil().AsTime().After(time.Now()), revoked: t.GetRevoked(), revokedAt: t.GetRevokedIndex(),
		})
	}
	return all, err
}

func (r Reach) credentials(ctx context.Context) ([]credential, error) {
	all, err := r.tokens(ctx)
	if err != nil {
		return nil, err
	}
	certificates, err := incident.New(r.Client, time.Now()).Certificates(ctx)
	for _, c := range certificates {
		all = append(all, credential{
			who:     fsm.ShortName(c.GetRole() + "/" + c.GetName()),
			expired: !c.GetNotAfter().AsTime().After(time.Now()), revoked: c.GetRevoked(), revokedAt: c.GetRevokedIndex(),
		})
	}
	return all, err
}

// names are those by which a rule can name the holder.
func (c credential) names() []string {
	all := []string{string(c.who)}
	for _, group := range c.groups {
		all = append(all, "@"+c.who.Authority()+"/"+group)
	}
	return all
}

func namesOf(all []credential) (names []string) {
	for _, c := range all {
		names = append(names, c.names()...)
	}
	return names
}

// Holders lists the names of all who have a certificate, a token or a session that the cluster records.
func (r Reach) Holders(ctx context.Context) ([]string, error) {
	all, err := r.credentials(ctx)
	return namesOf(all), err
}

// NearPeople adds near matches to the refusal of an unknown name.
func (r Reach) NearPeople(ctx context.Context, refusal error, typed string) {
	if kind.Of(refusal) != kind.NotFound {
		return
	}
	if all, err := r.credentials(ctx); err == nil { // the refusal is the message that matters
		r.near(string(fsm.ShortName(typed)), namesOf(all))
	}
}

// Ended counts the credentials that the log entry at an index revoked.
func (r Reach) Ended(ctx context.Context, index uint64) {
	all, err := r.credentials(ctx)
	if !r.known(err) {
		return
	}
	expired := 0
	people, n := map[fsm.Who]bool{}, 0
	for _, c := range all {
		if c.revoked && c.revokedAt == index && !c.expired {
			n, people[c.who] = n+1, true
		} else if c.revoked && c.revokedAt == index {
			expired++
		}
	}
	if n == 0 && expired > 0 { // that is how their alert is cleared
		r.Env.Say("reached no valid credential, and %s", Amount(expired, "expired one", "expired ones"))
		return
	}
	if n == 0 {
		r.Env.Say("warning: NOTHING REACHED: no certificate, token or session that the cluster records was still valid")
		return
	}
	credentials := Amount(n, "certificate, token or session", "certificates, tokens or sessions")
	r.Env.Say("reached %s of %s", credentials, Amount(len(people), "person", "people"))
}

// Lockdown counts the keys of a lockdown, or shows near matches if it was refused for choosing none.
func (r Reach) Lockdown(ctx context.Context, req *vaultpb.LockdownRequest, refusal error) {
	typed, query := req.GetClass()+req.GetLabel()+string(fsm.ShortName(req.GetOwner())), &vaultpb.ListKeysRequest{}
	switch {
	case kind.Of(refusal) == kind.NotFound:
		r.NearKeys(ctx, typed)
		return
	case refusal != nil:
		return
	case req.GetClass() != "":
		query.Classes = []string{strings.TrimSpace(req.GetClass())}
	case req.GetLabel() != "":
		query.Labels = []string{req.GetLabel()}
	}
	n, spared := 0, map[fsm.Who]int{}
	var issuers []*vaultpb.Key
	if r.known(r.keys(ctx, query, func(k *vaultpb.Key) {
		if owner := fsm.ShortName(k.GetOwner()); k.GetLockdown() == "" && req.GetOwner() != "" && namesakes(string(owner), typed) {
			spared[owner]++
		}
		if k.GetLockdown() != "" && (req.GetOwner() == "" || fsm.ShortName(req.GetOwner()).Alike(fsm.ShortName(k.GetOwner()))) {
			n++
			if k.GetIssues() != "" {
				issuers = append(issuers, k)
			}
			for _, warning := range advice.Copies(k, 0, vaultpb.KeyAction_KEY_ACTION_SUSPEND) {
				r.Env.Say("%s", warning)
			}
		}
	})) {
		r.Env.Say("reached %s that you may read", Amount(n, "key", "keys"))
	}
	for _, warning := range advice.SuspendsCRLs(ctx, r.Client, 0, issuers...) {
		r.Env.Say("%s", warning)
	}
	for _, owner := range slices.Sorted(maps.Keys(spared)) {
		r.Env.Say("warning: NOT REACHED: %s of %s, which is a different identity from %s; to stop those too: %s",
			Amount(spared[owner], "key", "keys"), owner, typed, suggest.Command("conclave lockdown start --owner %s", owner))
	}
}

// NearKeys shows the names, paths, classes, owners and labels of keys that are close to what was typed.
func (r Reach) NearKeys(ctx context.Context, typed ...string) {
	var known []string
	if r.known(r.keys(ctx, &vaultpb.ListKeysRequest{}, func(k *vaultpb.Key) {
		known = append(append(known, pathsOf(k)...), k.GetClass(), string(fsm.ShortName(k.GetOwner())))
		for _, l := range k.GetLabels() {
			if l.GetName() != fsm.UsersLabel {
				known = append(known, l.GetName()+"="+l.GetValue())
			}
		}
		for _, user := range cli.UsersOf(k) {
			known = append(known, fsm.UsersLabel+"="+user)
		}
	})) {
		for _, text := range typed {
			if text != "" {
				r.near(text, known)
			}
		}
	}
}

// pathsOf are the scopes that contain a key.
func pathsOf(k *vaultpb.Key) []string {
	name := k.GetName()
	all := []string{string(fsm.ScopeOfClass(k.GetClass()))}
	for end := len(name); end > 0; end = strings.LastIndexByte(name[:end], '/') {
		all = append(all, name[:end])
	}
	return all
}

// DeniedKeys counts the keys in the path of a deny. If there are none, or they cannot be listed, it warns and returns false.
func (r Reach) DeniedKeys(ctx context.Context, path string) (keys int, reached bool) {
	query := &vaultpb.ListKeysRequest{}
	if class, is := fsm.Scope(path).Class(); is {
		query.Classes = []string{class}
	} else if fsm.Scope(path) != fsm.Everything {
		query.Prefix = path
	}
	if !r.known(r.keys(ctx, query, func(k *vaultpb.Key) {
		if query.GetPrefix() == "" || slices.Contains(pathsOf(k), path) {
			keys++
		}
	})) {
		return 0, false
	}
	if keys == 0 && fsm.Scope(path) != fsm.Everything {
		r.Env.Say("warning: NOTHING REACHED: you can see no key in %s; the deny applies to keys made there later", path)
		r.NearKeys(ctx, path)
		return 0, false
	}
	return keys, true
}

// Deny counts the keys and the people of a deny. It may be meant for what does not exist yet, so reaching nothing is a warning.
func (r Reach) Deny(ctx context.Context, g *vaultpb.Grant) {
	keys, reached := r.DeniedKeys(ctx, g.GetPath())
	if !reached {
		return
	}
	all, err := r.credentials(ctx)
	who := fsm.Who(g.GetWho())
	var groups *vaultpb.ListGroupsReply
	if err == nil && who.IsGroup() && who.Authority() == "" {
		groups, err = r.Client.ListGroups(ctx, &vaultpb.ListGroupsRequest{})
	}
	if err != nil { // a team's officer may not list people
		r.Env.Say("reached %s; cannot determine how many people: %s", Amount(keys, "key", "keys"), cli.OneLine(err.Error()))
		return
	}
	people := map[string]bool{}
	for _, m := range groups.GetItems() {
		if "@"+m.GetGroup() == string(who) && m.GetWho() != "" {
			people[m.GetWho()] = true
		}
	}
	for _, c := range all {
		if !c.expired && !c.revoked && slices.ContainsFunc(c.names(), func(name string) bool { return who.Alike(fsm.Who(name)) }) {
			people[string(c.who)] = true
		}
	}
	if len(people) == 0 {
		const later = "; the deny applies to anyone who calls under that name, also with a certificate of an external CA"
		r.nothing("the cluster records no valid credential of "+string(who)+later, string(who), namesOf(all))
		return
	}
	r.Env.Say("reached %s and %s", Amount(keys, "key", "keys"), Amount(len(people), "person", "people"))
}

// Denial reports the denial of a provider's identity, or of a client of an external CA.
func (r Reach) Denial(ctx context.Context, req *vaultpb.DenyForeignRequest) {
	trusted, err := r.Client.ListTrusted(ctx, &vaultpb.ListTrustedRequest{})
	i := slices.IndexFunc(trusted.GetItems(), func(a *vaultpb.ForeignAuthority) bool { return a.GetName() == req.GetName() })
	if !r.known(err) || i < 0 {
		return
	}
	a, typed := trusted.GetItems()[i], fsm.ShortName(req.GetIdentity())
	if a.GetProvider() == nil {
		r.Env.Say("denied 1 name or serial number; the cluster has no list of this CA's clients, so check it against the certificate")
		return
	}
	if typed.Authority() != a.GetName() {
		typed = fsm.Who(a.GetName() + "/" + strings.TrimSpace(req.GetIdentity()))
	}
	denied := deniedWith(a, typed)
	all, err := r.tokens(ctx)
	if r.Env.Say("denied: %s", strings.Join(denied, ", ")); !r.known(err) {
		return
	}
	people, sessions := map[fsm.Who]bool{}, 0
	for _, c := range all {
		if slices.ContainsFunc(denied, func(name string) bool { return c.who.Alike(fsm.Who(name)) }) {
			people[c.who], sessions = true, sessions+1
		}
	}
	if sessions == 0 {
		r.nothing("nobody had a session under that name; later logins under it are refused", string(typed), namesOf(all))
		return
	}
	r.Env.Say("reached %s of %s", Amount(sessions, "session", "sessions"), Amount(len(people), "person", "people"))
}

// deniedWith lists the identities that one command denied: the typed one, and after it those of people who were renamed to it.
func deniedWith(a *vaultpb.ForeignAuthority, typed fsm.Who) (names []string) {
	var first *vaultpb.Denial
	for _, d := range a.GetDenied() {
		name := a.GetName() + "/" + d.GetIdentity()
		if first == nil && typed.Alike(fsm.Who(name)) {
			first = d
		}
		if first != nil && d.GetAt().AsTime().Equal(first.GetAt().AsTime()) {
			names = append(names, name)
		}
	}
	if first == nil { // the node read the name in a way that the client cannot, such as identity/NAME
		return []string{string(typed)}
	}
	return names
}

// held lists the held keys, or the one that a release names. For a release of limits, it lists the keys whose limits are held.
func (r Reach) held(ctx context.Context, name string, limits bool) (names []string, err error) {
	err = r.keys(ctx, &vaultpb.ListKeysRequest{Prefix: name}, func(k *vaultpb.Key) {
		if (k.GetHeld() && !limits || k.GetBudget().GetHeld() && limits) && (name == "" || k.GetName() == name) {
			names = append(names, k.GetName())
		}
	})
	return names, err
}

// Release releases keys and lists them.
func (r Reach) Release(ctx context.Context, req *vaultpb.ReleaseKeysRequest) error {
	before, listErr := r.held(ctx, req.GetName(), req.GetLimits())
	reply, err := r.Client.ReleaseKeys(ctx, req)
	if err == nil || kind.Of(err) == kind.Conflict {
		defer r.warnOfHeldLimits(ctx, req)
	}
	if err != nil {
		return err
	}
	after, err := r.held(ctx, req.GetName(), req.GetLimits())
	if !r.known(listErr) || !r.known(err) {
		return r.Env.Print(reply)
	}
	slices.Sort(after)
	released := []string{}
	for _, name := range before {
		if _, still := slices.BinarySearch(after, name); !still {
			released = append(released, name)
		}
	}
	switch {
	case len(released) == 0:
		r.Env.Say("warning: NOTHING REACHED: no held key that you may read was released")
		r.NearKeys(ctx, req.GetClass(), req.GetLabel())
	case req.GetLimits():
		r.Env.Say("released the usage limits of %s", Amount(len(released), "key", "keys"))
	default:
		r.Env.Say("released %s", Amount(len(released), "key", "keys"))
	}
	if r.Env.Structured() {
		return r.Env.Print(cli.Message(reply.ProtoReflect()).With("released", released))
	}
	if len(released) == 0 {
		return nil
	}
	return r.Env.WriteText(strings.Join(released, "\n") + "\n")
}

// AllGrants reads all pages, and sorts the rules by path and identity.
func AllGrants(ctx context.Context, c *client.Client, q *vaultpb.ListGrantsRequest) (*vaultpb.ListGrantsReply, error) {
	return lookup.AllGrants(ctx, c, q)
}

func IsGood(r *vaultpb.Certificate) bool {
	return !r.GetRevoked() && r.GetNotAfter().AsTime().After(time.Now())
}

// warnOfHeldLimits follows a release, and also its refusal, which says that no key is held.
func (r Reach) warnOfHeldLimits(ctx context.Context, req *vaultpb.ReleaseKeysRequest) {
	if limited, _ := r.held(ctx, req.GetName(), true); len(limited) > 0 && !req.GetLimits() {
		r.Env.Say("warning: the usage limits of %s, such as %s, are still held: %s",
			Amount(len(limited), "key", "keys"), limited[0], suggest.Command("conclave key release %s --limits", limited[0]))
	}
}
