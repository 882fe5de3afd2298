package vault

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/google/uuid"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/hsm"
	"github.com/conclave-vault/conclave/internal/keydates"
	"github.com/conclave-vault/conclave/internal/suggest"
	"github.com/conclave-vault/conclave/vault/control"
	"github.com/conclave-vault/conclave/vault/custody/seal"
	"github.com/conclave-vault/conclave/vault/guard"
	"github.com/conclave-vault/conclave/vault/identity/access"
	"github.com/conclave-vault/conclave/vault/identity/foreign"
	"github.com/conclave-vault/conclave/vault/identity/members"
	"github.com/conclave-vault/conclave/vault/policy"
	"github.com/conclave-vault/conclave/vault/tang"
)

// Keys is the catalog: it makes keys, changes them, and hands their material in and out. Nothing of it uses one.
type Keys struct {
	model   string // of this node's HSM, for errors
	plane   *control.Plane
	seal    *seal.Keeper
	guard   *guard.Guard
	token   hsm.Token
	imports importKeys // one-time import keys in this node's token
}

// answerPeers registers what other nodes may ask.
func (ks *Keys) answerPeers() {
	control.Handle(ks.plane, kindGenerate, ks.generateNext)
	control.HandleClient(ks.plane, kindImport, ks.importHere)
	control.HandleClient(ks.plane, kindImportKey, ks.importKeyHere)
	control.HandleClient(ks.plane, kindOpenKey, ks.imports.newestUnboundKey)
	control.HandleClient(ks.plane, kindExport, ks.exportForPeer)
}

// maxRotateTries bounds how often a rotation that lost a race for its version number is tried again.
const maxRotateTries = 16

// NewKey is what a caller asks for.
type NewKey struct {
	Name      fsm.KeyName
	Algorithm hsm.Algorithm
	Class     string // empty: standard
	Labels    []fsm.Label
	// ActivateAt and DeactivateAt are planned dates; zero: active at once, and as long as the class says.
	ActivateAt   time.Time
	DeactivateAt time.Time
	fsm.Metadata
	// Exportable material can be handed out, wrapped to somebody's key, where its class permits; that is decided here, and not later.
	Exportable bool
	// RotateEvery is how old a primary version gets before it is rotated; 0: as the class says, see fsm.Renews.
	RotateEvery time.Duration
	Issues      fsm.Issues // empty: an ordinary key
	// The request's hash leaves these out when they are not set, so that a repeat through a node of an older release matches.
	Derivation fsm.Derivation `json:",omitempty"`
	NoRotation bool           `json:",omitempty"`
	Tang       *fsm.Tang      `json:",omitempty"`
}

func (n NewKey) command(id fsm.KeyID, m fsm.Material) fsm.CreateKey {
	return fsm.CreateKey{
		ID: id, Name: n.Name, Algorithm: string(n.Algorithm), Class: n.Class, Labels: n.Labels, Material: m,
		ActivateAt: fsm.TimeOf(n.ActivateAt), DeactivateAt: fsm.TimeOf(n.DeactivateAt), Metadata: n.Metadata,
		RotateEvery: n.RotateEvery, Issues: n.Issues, Derivation: n.Derivation, NoRotation: n.NoRotation,
		Tang: n.Tang,
	}
}

// newKeyID is a UUIDv7 (RFC 9562): ids that rise with time are neighbours in the catalog's index of them, which saves a third of what a creation
// costs among a million keys. When a key was made is no secret.
func newKeyID() fsm.KeyID {
	return fsm.KeyID(uuid.Must(uuid.NewV7()).String()) // fails only if the system has no randomness, and crypto/rand ends the process before
}

// Create generates a key in this node's HSM, wrapped under the master, and returns it once it is committed.
func (ks *Keys) Create(ctx context.Context, c policy.Principal, id fsm.RequestID, n NewKey) (fsm.Key, uint64, error) {
	n.Labels = sorted(ks.plane.State().NormalLabels(n.Labels))
	if err := ks.mayCreate(ctx, c, fsm.ActionOf(fsm.CreateKey{}), n); err != nil {
		return fsm.Key{}, 0, err
	}
	keyID := newKeyID()
	m, err := ks.generate(ctx, n.Name, hsm.Binding{KeyID: string(keyID), Version: 1, Algorithm: n.Algorithm}, n.Exportable)
	if err != nil {
		return fsm.Key{}, 0, err
	}
	r, err := ks.plane.Write(ctx, c, id, n, n.command(keyID, m))
	if err != nil {
		return fsm.Key{}, 0, err
	}
	return ks.written(ctx, n.Name, r)
}

func sorted(labels []fsm.Label) []fsm.Label {
	return slices.SortedFunc(slices.Values(labels), func(a, b fsm.Label) int { return cmp.Compare(a.Name, b.Name) })
}

// mayCreate refuses early what the state machine would refuse later, before the HSM works for a stranger.
func (ks *Keys) mayCreate(ctx context.Context, c policy.Principal, a fsm.Action, n NewKey) error {
	if err := ks.mayName(ctx, c, a, n); err != nil {
		return err
	}
	if err := tang.CheckNetworks(n.Tang); err != nil {
		return err
	}
	if !n.Algorithm.Known() {
		return fmt.Errorf("%w: unknown algorithm %q; known are %v", control.ErrInvalid, n.Algorithm, hsm.Algorithms())
	}
	return nil
}

// mayName is the part of mayCreate that holds whatever the key's algorithm is.
func (ks *Keys) mayName(ctx context.Context, c policy.Principal, a fsm.Action, n NewKey) error {
	if err := ks.plane.Authorize(ctx, c, a, ks.plane.State().Concerned(n.command("", fsm.Material{}))); err != nil {
		return err
	}
	if err := fsm.ValidKeyName(string(n.Name)); err != nil {
		return fmt.Errorf("%w: %w", control.ErrInvalid, err)
	}
	return nil
}

// nextMaterial makes material for the next version of a key, exportable as long as the key is.
func (ks *Keys) nextMaterial(ctx context.Context, s *fsm.State, k fsm.Key) (fsm.Version, fsm.Material, error) {
	next := k.Versions[len(k.Versions)-1].Version + 1
	b := hsm.Binding{KeyID: string(k.ID), Version: uint32(next), Algorithm: hsm.Algorithm(k.Algorithm)}
	m, err := ks.generate(ctx, k.Name, b, k.Exports(s.Classes().Record(k.Class)))
	return next, m, err
}

// generate makes material in this node's token, and proves that it opens; b names key, version and algorithm.
func (ks *Keys) generate(ctx context.Context, name fsm.KeyName, b hsm.Binding, exportable bool) (fsm.Material, error) {
	b.ClusterID = ks.plane.ClusterID()
	w, err := ks.guard.ProveNew(ctx, name, func() (hsm.WrappedKey, error) { return ks.token.Generate(ctx, b, exportable) })
	if err != nil {
		return fsm.Material{}, fmt.Errorf("generating %s on node %s (%s): %w", b.Algorithm, ks.plane.Node, ks.model, err)
	}
	return fsm.Material{
		Generation: w.Binding.Generation, Exportable: w.Binding.Exportable, HardwareSafe: ks.token.Info().HardwareSafe,
		PublicKey: w.Binding.PublicKey, Blob: w.Blob, MAC: w.MAC, MadeBy: members.Maker(ks.token, b.Algorithm),
	}, nil
}

// written returns a key as this node's state has it after a write, with that state's index: whoever demands it elsewhere sees no
// less of the key than this answer shows.
func (ks *Keys) written(ctx context.Context, name fsm.KeyName, r fsm.Result) (fsm.Key, uint64, error) {
	if err := ks.plane.Settled(ctx, r.Barrier); err != nil {
		return fsm.Key{}, 0, err
	}
	s := ks.plane.State()
	k, found := s.Key(name)
	if !found {
		return fsm.Key{}, 0, fmt.Errorf("key %q was written at index %d and is not in the state: this is a defect", name, r.Index)
	}
	return k, s.Applied(), nil
}

// Rotate adds a version made in this node's HSM and makes it primary: at once, or on the date activateAt. A suspended key would be used again with it, so whoever rotates one says that he
// means it: suspended.
func (ks *Keys) Rotate(ctx context.Context, c policy.Principal, id fsm.RequestID, name fsm.KeyName, activateAt time.Time, suspended bool) (fsm.Key, uint64, error) {
	return ks.rotate(ctx, c, fsm.ActionOf(fsm.RotateKey{}), name, func(s *fsm.State, k fsm.Key) (fsm.Result, error) {
		if k.Kind().Rotation == fsm.RotatesByHolder { // the state machine would say so, after the HSM made a key for nothing
			return fsm.Result{}, fmt.Errorf("%w: key %s has only a public key here, so its holder rotates it: store their next "+
				"public key (%s)", control.ErrInvalid, name, suggest.Command("conclave key rotate %s --public-file FILE", name))
		}
		next, m, err := ks.nextMaterial(ctx, s, k)
		if err != nil {
			return fsm.Result{}, err
		}
		return ks.plane.Write(ctx, c, id, []any{name, activateAt, suspended}, fsm.RotateKey{Name: name, ID: k.ID, Version: next, Material: m, ActivateAt: fsm.TimeOf(activateAt), Suspended: suspended})
	})
}

// rotate adds a version by once, which is done again if another one came in between.
func (ks *Keys) rotate(ctx context.Context, c policy.Principal, a fsm.Action, name fsm.KeyName, once func(*fsm.State, fsm.Key) (fsm.Result, error)) (fsm.Key, uint64, error) {
	if err := ks.plane.Authorize(ctx, c, a, ks.plane.State().OfKey(name)); err != nil {
		return fsm.Key{}, 0, err
	}
	var err error
	for range maxRotateTries {
		var s *fsm.State
		if s, err = ks.plane.Current(ctx); err != nil {
			return fsm.Key{}, 0, err
		}
		k, found := s.Key(name)
		if !found {
			return fsm.Key{}, 0, fmt.Errorf("%w: there is no key %q", guard.ErrNotFound, name)
		}
		var r fsm.Result
		if r, err = once(s, k); err == nil {
			return ks.written(ctx, name, r)
		}
		var lost *control.Refused
		if !errors.As(err, &lost) || lost.Code != fsm.CodeVersionConflict {
			return fsm.Key{}, 0, err
		}
	}
	return fsm.Key{}, 0, err
}

// Order has a command change one key, and returns the key after it. A restriction is answered when no node can act against it any more; *PendingError if the
// deadline ends before.
func (ks *Keys) Order(ctx context.Context, c policy.Principal, id fsm.RequestID, name fsm.KeyName, cmd fsm.Command) (fsm.Key, uint64, error) {
	r, err := ks.plane.Order(ctx, c, id, cmd)
	if err != nil {
		return fsm.Key{}, 0, err
	}
	return ks.written(ctx, name, r)
}

// Twins are the keys with the same private half as k that can still be used, as far as the caller may read them.
func (ks *Keys) Twins(c policy.Principal, k fsm.Key) (names []string) {
	s := ks.plane.State()
	for _, name := range k.SamePrivateKey(s) {
		if policy.Authorize(s, c, fsm.ReadKey, s.OfKey(name)) == nil {
			names = append(names, string(name))
		}
	}
	return names
}

// Update changes labels, words, links and planned dates of a key. Taking users away is a restriction; it says who of them may use the key all the same.
func (ks *Keys) Update(ctx context.Context, c policy.Principal, id fsm.RequestID, u fsm.UpdateKey) (k fsm.Key, still []Admitted, index uint64, err error) {
	var before *fsm.Key
	changesUsers := slices.Contains(u.RemoveLabels, fsm.UsersLabel) || slices.ContainsFunc(u.SetLabels, func(l fsm.Label) bool { return l.Name == fsm.UsersLabel })
	if changesUsers {
		if s, err := ks.plane.Current(ctx); err == nil { // else the update itself says what is wrong, or is done without
			before = s.KeyRecord(u.Name)
		}
	}
	r, err := ks.plane.Order(ctx, c, id, u)
	if err != nil {
		return fsm.Key{}, nil, 0, err
	}
	if k, index, err = ks.written(ctx, u.Name, r); err != nil || !changesUsers {
		return k, nil, index, err
	}
	taken := []string{""}
	if before != nil && !r.Repeat {
		taken = slices.DeleteFunc(before.Users(), k.MayUse)
	}
	return k, stillAdmitted(ks.plane.State(), k, taken), index, nil
}

// Admitted is a user who was taken out of a key's label users, and may use the key all the same.
type Admitted struct {
	User    string // as the label had it; "" after a repeated request: nobody knows any more whom the first one took
	Through string // another name in the label, a grant, or administrator/NAME
	Some    bool   // only some of those whom Through admits; the authority's rule cannot tell which
}

// stillAdmitted looks for all that policy.Authorize goes by.
func stillAdmitted(s *fsm.State, k fsm.Key, taken []string) (all []Admitted) {
	for _, user := range taken {
		for _, name := range k.Users() {
			if may, always := foreign.Both(s, cmp.Or(user, name), name); may && (user != "" || name[0] == '@') {
				all = append(all, Admitted{User: user, Through: name, Some: !always})
			}
		}
		for _, g := range access.UsesOf(s, fsm.Who(user), &k) {
			all = append(all, Admitted{User: user, Through: "grant " + g.ID(), Some: g.Conditional()})
		}
		if user != "" && slices.ContainsFunc(s.Certificates("", 0), func(c fsm.Certificate) bool {
			return c.Role == fsm.RoleAdministrator && c.Name == user && c.RevokedAt == 0 && !s.Time().After(c.NotAfter)
		}) {
			all = append(all, Admitted{User: user, Through: string(fsm.RoleAdministrator) + "/" + user})
		}
	}
	return all
}

// SetBudget limits the use of a key; the zero limit removes the limit. A lower limit is acknowledged when no node can exceed it any more;
// *PendingError if the deadline ends before that.
func (ks *Keys) SetBudget(ctx context.Context, c policy.Principal, id fsm.RequestID, name fsm.KeyName, limit fsm.UseLimit) (fsm.Key, uint64, error) {
	if err := limit.Validate(); err != nil {
		return fsm.Key{}, 0, fmt.Errorf("%w: %w", control.ErrInvalid, err)
	}
	return ks.Order(ctx, c, id, name, fsm.SetBudget{Name: name, Limit: limit})
}

const kindGenerate = "generate" // a call between nodes

// generateQuery asks a node for the material of a key's next version.
type generateQuery struct {
	Key     fsm.KeyName `cbor:"key"`
	Version fsm.Version `cbor:"version"`
}

// generateNext makes material that is of use only as the named version of the named key, wrapped under the master: it tells nobody anything.
func (ks *Keys) generateNext(ctx context.Context, q generateQuery) (fsm.Material, error) {
	s := ks.plane.State()
	if err := ks.seal.MayUse(s); err != nil {
		return fsm.Material{}, err
	}
	k, found := s.Key(q.Key)
	if !found || q.Version != k.Versions[len(k.Versions)-1].Version+1 {
		return fsm.Material{}, fmt.Errorf("%w: key %q has no next version %d here", guard.ErrNotFound, q.Key, q.Version)
	}
	_, m, err := ks.nextMaterial(ctx, s, k)
	return m, err
}

// KeyFilter chooses keys. Lists are alternatives, and empty ones everything; of Labels every one must be there, as name or name=value.
type KeyFilter struct {
	Prefix     string
	States     []string // of the primary version; compromised, destroy-scheduled and destroying of any; keys of which nothing is left are listed only if their state is named
	Classes    []string
	Algorithms []string
	Kinds      []string
	Labels     []string
	Owner      string        // as in grants; empty: anyone
	Contains   []string      // parts of the name, in either case
	DueWithin  time.Duration // one of its coming dates is so soon; 0: any key
	OrderBy    string        // one of keyOrders, after a "-" in reverse; empty: by name, without counting
	Outline    bool          // see outline; it cannot be combined with OrderBy

	// endingWithin lets the list leave out keys that have no loss of use so long before or after now; 0: it may not.
	endingWithin time.Duration
}

// maxScan is how many keys one call looks at for a filter. The page token names the last one, so the scan goes on to a key that the caller may see.
var maxScan = 100_000

// objectKind is the only kind of key that has an index.
const objectKind = "kmip-object"

// maxParts of a name in one search.
const maxParts = 8

func (f KeyFilter) validate() error {
	if f.Outline && f.OrderBy != "" {
		return fmt.Errorf("%w: an outline is sorted by name, so leave out order_by", control.ErrInvalid)
	}
	if len(f.Contains) > maxParts || f.DueWithin < 0 {
		return fmt.Errorf("%w: a search has at most %d parts of a name, and due_within is not negative", control.ErrInvalid, maxParts)
	}
	for what, n := range map[string]int{"states": len(f.States), "classes": len(f.Classes), "algorithms": len(f.Algorithms), "labels": len(f.Labels)} {
		if n > control.MaxFilter {
			return fmt.Errorf("%w: %d %s, at most %d", control.ErrInvalid, n, what, control.MaxFilter)
		}
	}
	for _, state := range f.States {
		if !knownState(state) {
			return fmt.Errorf("%w: %q is not a key state", control.ErrInvalid, state)
		}
	}
	if err := fsm.CheckKindNames(f.Kinds...); err != nil {
		return fmt.Errorf("%w: %w", control.ErrInvalid, err)
	}
	for _, name := range f.Algorithms {
		if !hsm.Algorithm(name).Known() {
			return fmt.Errorf("%w: there is no algorithm %q, such as ecdsa-p256 or rsa-4096", control.ErrInvalid, name)
		}
	}
	return nil
}

func knownState(name string) bool {
	for s := fsm.StatePreActive; s <= fsm.StateDestroyedCompromised; s++ {
		if s.String() == name {
			return true
		}
	}
	return false
}

func (f KeyFilter) matches(k fsm.Key) bool {
	if k.Name.Own() && !strings.HasPrefix(f.Prefix, fsm.OwnKeys) { // those are shown to whoever asks for them
		return false
	}
	if f.Owner != "" && fsm.WhoOf(k.Owner) != f.owner() {
		return false
	}
	return f.inState(k) && among(f.Classes, k.Class) && among(f.Algorithms, k.Algorithm) &&
		(len(f.Kinds) == 0 || among(f.Kinds, k.KindName())) &&
		!slices.ContainsFunc(f.Labels, func(want string) bool { return !labelled(k, want) })
}

// owner also accepts user/NAME and foreign/AUTHORITY/NAME, as logs show them.
func (f KeyFilter) owner() fsm.Who {
	return fsm.Who(strings.TrimPrefix(strings.TrimPrefix(f.Owner, "user/"), "foreign/"))
}

func (f KeyFilter) inState(k fsm.Key) bool {
	for state := range k.SearchableStates {
		if among(f.States, state.String()) {
			return true
		}
	}
	return false
}

func among(list []string, value string) bool { return len(list) == 0 || slices.Contains(list, value) }

// labelled: of the label users each name counts by itself.
func labelled(k fsm.Key, want string) bool {
	name, value, valued := strings.Cut(want, "=")
	if valued && name == fsm.UsersLabel {
		return !slices.ContainsFunc(strings.Split(value, ","), func(user string) bool { return !k.NamesAlike(fsm.ShortName(user)) })
	}
	return slices.ContainsFunc(k.Labels, func(l fsm.Label) bool { return l.Name == name && (!valued || l.Value == value) })
}

// KeyPage is a page of the catalog. Next is where to go on, see After; empty on the last page.
type KeyPage struct {
	Keys  []fsm.Key
	Next  string
	Index uint64
	Total *uint64 // of the matches on all pages; nil without KeyFilter.OrderBy

	tokens []string // of a sorted page, one for each key
}

// After returns the page token for what follows the page's key number i.
func (p KeyPage) After(i int) string {
	if p.tokens != nil {
		return p.tokens[i]
	}
	return After(p.Keys[i])
}

const afterKey = "after:"

// After is the page token for what follows a key, which the caller knows. It is a place among all names, whether or not a key is there, or is the caller's still: so it works
// as long as anybody pages, and tells nothing to who makes one up. A key's id would: it stands in every ciphertext.
func After(k fsm.Key) string { return afterKey + string(k.Name) }

// List lists by name what the caller may read and the filter chooses: of everything for an administrator, of the keys it may use for a user.
// Without an order, a call ends after maxScan keys; a page that this cuts is short, perhaps empty, and Next goes on from there.
func (ks *Keys) List(ctx context.Context, c policy.Principal, f KeyFilter, token string, size int) (KeyPage, error) {
	size, err := control.PageSize(size)
	if err != nil {
		return KeyPage{}, err
	}
	if err := f.validate(); err != nil {
		return KeyPage{}, err
	}
	s, err := ks.plane.CurrentFor(ctx, c, fsm.ListKeys, fsm.Resource{})
	if err != nil {
		return KeyPage{}, err
	}
	for _, class := range f.Classes {
		if s.Classes().Record(class) == nil {
			return KeyPage{}, fmt.Errorf("%w: there is no class %q", control.ErrInvalid, class)
		}
	}
	if f.OrderBy != "" {
		return f.sortedPage(ctx, s, fsm.TimeOf(ks.plane.Now()), c, token, size)
	}
	name, is := strings.CutPrefix(token, afterKey)
	if token != "" && (!is || fsm.ValidKeyName(name) != nil) {
		return KeyPage{}, fmt.Errorf("%w: the page token %.40q; list again from the beginning", control.ErrInvalid, token)
	}
	return f.scan(ctx, s, fsm.TimeOf(ks.plane.Now()), c, fsm.KeyName(name), size)
}

const longPage = 128

func (f KeyFilter) scan(ctx context.Context, s *fsm.State, now fsm.Time, c policy.Principal, after fsm.KeyName, size int) (KeyPage, error) {
	named, readable := f.named(), policy.Readable(s, c)
	readsLog := policy.Authorize(s, c, fsm.ReadLog, fsm.Resource{}) == nil
	page, looked, outlined := KeyPage{Index: s.Applied()}, 0, outline{}
	for k := range s.Walk(f.walk(s, now, after, readsLog)) {
		if looked++; looked%control.MaxPage == 0 && ctx.Err() != nil {
			return KeyPage{}, ctx.Err()
		}
		if (f.Outline && outlined.covers(k)) || !readable(k) {
			continue
		}
		if named(k.Name) && f.matches(*k) && f.due(s, now, k) && (!f.Outline || outlined.add(k)) {
			if len(page.Keys) == size {
				page.Next = After(page.Keys[size-1])
				break
			}
			if len(page.Keys) == longPage { // a key is large, so a long page should not grow in many steps
				page.Keys = slices.Grow(page.Keys, size-longPage)
			}
			page.Keys = append(page.Keys, k.Retained())
		}
		if looked >= maxScan {
			page.Next = After(*k)
			break
		}
	}
	return page, nil
}

// walk chooses the keys to look at. Skipping keys before rights are checked would let the duration of a call tell of other callers'
// keys. So it is done only for readers of the log, who know names and states anyway, and for a count over the whole catalog, which cannot
// be aimed at a name.
func (f KeyFilter) walk(s *fsm.State, now fsm.Time, after fsm.KeyName, readsLog bool) fsm.KeyWalk {
	w := fsm.KeyWalk{Prefix: f.Prefix, After: after, Destroyed: f.wantsDestroyed()}
	if !readsLog {
		if f.OrderBy != "" && f.Prefix == "" {
			w.Among = f.shortlistStates(s)
		}
		return w
	}
	switch w.Wanted = f.named(); {
	case f.endingWithin != 0:
		w.Among = s.ShortlistLosses(now, f.endingWithin)
		w.Destroyed = w.Destroyed && s.Schedule().LastKeyDestroyed() >= now.Add(-f.endingWithin)
	case f.DueWithin != 0:
		w.Among = s.ShortlistDue(now.Add(f.DueWithin))
	case slices.Equal(f.Kinds, []string{objectKind}):
		w.Among = s.ShortlistObjects()
	default:
		w.Among = f.shortlistStates(s)
	}
	return w
}

func (f KeyFilter) shortlistStates(s *fsm.State) fsm.Shortlist {
	var states []fsm.KeyState
	for state := fsm.StatePreActive; state <= fsm.StateDestroyedCompromised; state++ {
		if slices.Contains(f.States, state.String()) {
			states = append(states, state)
		}
	}
	return s.ShortlistStates(states...)
}

func (f KeyFilter) wantsDestroyed() bool {
	return slices.Contains(f.States, fsm.StateDestroyed.String()) || slices.Contains(f.States, fsm.StateDestroyedCompromised.String())
}

// named chooses the names that have all parts.
func (f KeyFilter) named() func(fsm.KeyName) bool {
	if len(f.Contains) == 0 {
		return func(fsm.KeyName) bool { return true }
	}
	parts := make([]string, len(f.Contains))
	for i, part := range f.Contains {
		parts[i] = strings.ToLower(part)
	}
	return func(name fsm.KeyName) bool {
		small := strings.ToLower(string(name))
		for _, part := range parts {
			if !strings.Contains(small, part) {
				return false
			}
		}
		return true
	}
}

func (f KeyFilter) due(s *fsm.State, now fsm.Time, k *fsm.Key) bool {
	return f.DueWithin == 0 || nextDate(s, k, now) <= now.Add(f.DueWithin)
}

// nextDate returns the first of a key's coming dates, or unplanned.
func nextDate(s *fsm.State, k *fsm.Key, now fsm.Time) fsm.Time {
	at := func(t fsm.Time) time.Time {
		if t.IsZero() {
			return time.Time{}
		}
		return t.Time()
	}
	calendar, versions := s.Schedule().Calendar(k), make([]keydates.Version, len(k.Versions))
	fates := s.Schedule().Fates(k, now)
	for i, v := range k.Versions {
		versions[i] = keydates.Version{
			Number: uint32(v.Version), State: v.State.String(), EndOfUse: at(fates[i].StopsAt), Destruction: at(fates[i].DestroyAt),
			OriginatorEnd: at(calendar.Versions[i].Originator), RecipientEnd: at(calendar.Versions[i].Recipient),
		}
		if v.Dates != nil {
			versions[i].Activation, versions[i].ProcessingEnded = at(v.Dates.ActivateAt), !v.Dates.ProcessingEndedAt.IsZero()
		}
	}
	if coming := keydates.Coming(at(calendar.NextRotation), versions); len(coming) > 0 {
		return fsm.TimeOf(coming[0].At)
	}
	return unplanned
}
