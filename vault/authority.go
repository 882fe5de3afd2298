package vault

import (
	"bytes"
	"context"
	"crypto"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"slices"
	"sync/atomic"
	"time"

	"github.com/google/uuid"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/hsm"
	"github.com/conclave-vault/conclave/internal/suggest"
	"github.com/conclave-vault/conclave/vault/control"
	"github.com/conclave-vault/conclave/vault/custody/seal"
	"github.com/conclave-vault/conclave/vault/guard"
	"github.com/conclave-vault/conclave/vault/identity/members"
	"github.com/conclave-vault/conclave/vault/identity/pki"
	"github.com/conclave-vault/conclave/vault/policy"
)

// Passing is where the founder keeps the authority that it made before there was a master.
type Passing interface {
	Open() (*pki.Authority, error)
	Destroy() error // it may be gone already
}

// Authority keeps the cluster's nodes known to clients. The key that signs their certificates is one of the vault: unsealed nodes of the roster use it through the guard,
// and nobody else does. Each node asks for its own certificate, long before the last one ends.
type Authority struct {
	plane   *control.Plane
	keys    *Keys
	guard   *guard.Guard
	seal    *seal.Keeper
	passing Passing // nil on every node but the founder
	// identity is this machine's key, DER SubjectPublicKeyInfo.
	identity []byte
	apiNames []string // see Config.APINames

	// Pauses are by plane.Elapsed: by a wall clock that was ahead and is right again they would last for as long as it was ahead.
	busy    atomic.Bool
	again   atomic.Int64 // when to look again, if nothing changes before
	looked  outlook      // only react touches it, and what follows
	pause   time.Duration
	shown   term
	told    string        // the last failure in the log; only tend's caller touches it
	renewed time.Duration // when this node got its last certificate (0: never), and
	under   uint64        // since when its authority was one; only tend touches them, and what follows
	missed  time.Duration // since when this node could make the missing authority; 0: it could not
}

// outlook is all that a look depends on, but for time.
type outlook struct {
	authority, unsealed uint64
	outlived            uint64
	roster              uint32
	certificate         *byte
	timely              bool // the certificate is neither due nor of the future
	open                bool // this process may use the master, which is a moment after the state says so
	api, cluster        string
}

// term is when a node's certificate begins, and when another one is due: when a third of its time is over.
type term struct{ begin, due time.Time }

func termOf(c *x509.Certificate) term {
	return term{c.NotBefore, c.NotBefore.Add(c.NotAfter.Sub(c.NotBefore) / 3)}
}

// has reports whether no other certificate is due at a time. One that begins later was signed while the clocks were wrong.
func (t term) has(now time.Time) bool { return !now.Before(t.begin) && now.Before(t.due) }

// Calls between nodes.
const (
	kindCertify = "certify"
	kindVouch   = "vouch"
)

// certifyQuestion asks for the certificate of a member. Whoever asks: it is for that member's key.
type certifyQuestion struct {
	Node fsm.NodeID `cbor:"node"`
	// APINames are further names, which only the member itself may ask for.
	APINames []string `cbor:"api_names,omitempty"`
}

// vouchQuestion asks the founder to vouch for the vault's first authority.
type vouchQuestion struct {
	Certificate []byte `cbor:"certificate"`
}

func (a *Authority) answerPeers() {
	control.HandleFrom(a.plane, kindCertify, a.certify)
	control.Handle(a.plane, kindVouch, a.vouch)
}

const (
	// firstAuthorityPause and lastAuthorityPause bound the time between tries of what no node can do at present, most often because all are sealed.
	firstAuthorityPause = 500 * time.Millisecond
	lastAuthorityPause  = 15 * time.Second
	// authorityTurn is how long a node leaves the making of a missing authority to each one before it.
	authorityTurn = 5 * time.Second
	// unusedAuthority is the age at which a key made for an authority, and never put into use, counts as abandoned.
	unusedAuthority = 10 * time.Minute
	authorityCheck  = time.Hour
)

// react looks whether there is something to do. It never blocks.
func (a *Authority) react(s *fsm.State) {
	n, member := s.Node(a.plane.Node)
	if !member || !bytes.Equal(n.IdentityKey, a.identity) || a.busy.Load() { // the record of a former machine; or what changes meanwhile is seen afterwards
		return
	}
	r, _ := s.Roster()
	now := outlook{s.Cluster().Authority.Since, n.UnsealedAt, s.Cluster().Authority.Outlived, r.Version, nil, false, a.seal.MayUse(s) == nil, n.APIAddr, n.ClusterAddr}
	if len(n.Certificate) > 0 {
		now.certificate = &n.Certificate[0]
		if now.certificate != a.looked.certificate {
			a.shown = term{}
			if c, err := x509.ParseCertificate(n.Certificate); err == nil {
				a.shown = termOf(c)
			}
		}
		at, _ := a.plane.Clock.Known()
		now.timely = a.shown.has(at)
	}
	if now == a.looked && a.plane.Elapsed() < time.Duration(a.again.Load()) {
		return
	}
	if now != a.looked {
		a.looked, a.pause = now, firstAuthorityPause
	}
	pause := a.pause
	a.pause = min(2*pause, lastAuthorityPause)
	a.again.Store(int64(a.plane.Elapsed() + pause))
	a.busy.Store(true)
	queued := a.plane.Background(func(ctx context.Context) {
		defer a.plane.Look() // at what has changed meanwhile
		defer a.busy.Store(false)
		pause, err := a.tend(ctx)
		switch {
		case err == nil:
			a.again.Store(int64(a.plane.Elapsed() + pause))
		case ctx.Err() == nil && !errors.Is(err, hsm.ErrSealed) && err.Error() != a.told:
			a.told = err.Error()
			a.plane.Logger.Warn("the certificates by which clients know the nodes are not in order; it is tried again", "err", err)
		}
	})
	if !queued {
		a.busy.Store(false)
	}
}

// tend does what is due, and says after what pause to look again. What fails keeps nothing else from being done.
func (a *Authority) tend(ctx context.Context) (time.Duration, error) {
	next := authorityCheck
	var errs []error
	if s := a.plane.State(); a.mustMake(s) {
		if err := a.make(ctx, s, func(c fsm.ReplaceAuthority) error { _, err := a.plane.Report(ctx, c); return err }); err != nil {
			errs = append(errs, fmt.Errorf("making the cluster's authority: %w", err))
		}
	}
	s := a.plane.State()
	if _, mastered := s.Master(); mastered && s.Cluster().Authority.Missing() {
		next = time.Second // another node's turn, or this one is completing its unseal
	}
	if a.passing != nil && s.Cluster().Authority.Key != "" {
		if err := a.passing.Destroy(); err != nil {
			errs = append(errs, fmt.Errorf("destroying the founder's authority: %w", err))
		}
	}
	if a.plane.Leads() {
		errs = append(errs, a.tidy(ctx, s))
	}
	if n, _ := s.Node(a.plane.Node); control.Trusted(s, n.ID) {
		due, err := a.renewal(s, n)
		if err == nil && due <= 0 {
			if err = a.renew(ctx, s, n); err == nil {
				a.renewed, a.under = a.plane.Elapsed(), s.Cluster().Authority.Since
			}
		}
		next, errs = min(next, due), append(errs, err)
	}
	return next, errors.Join(errs...)
}

// mustMake reports that this node is to make an authority without an order. Every unsealed node of the roster can, one after another.
func (a *Authority) mustMake(s *fsm.State) bool {
	_, mastered := s.Master()
	if !mastered || !s.Cluster().Authority.Missing() || a.seal.MayUse(s) != nil || !control.Trusted(s, a.plane.Node) {
		a.missed = 0
		return false
	}
	if a.missed == 0 {
		a.missed = a.plane.Elapsed()
	}
	able := slices.DeleteFunc(s.Nodes(), func(n fsm.Node) bool {
		return n.UnsealedAt <= s.Cluster().SealedAt || n.DrainedAt != 0 || !control.Trusted(s, n.ID)
	})
	before := slices.IndexFunc(able, func(n fsm.Node) bool { return n.ID == a.plane.Node })
	return a.plane.Elapsed() >= a.missed+time.Duration(before)*authorityTurn
}

// make makes a key in the vault, its certificate, and the word of the authority before for it; write has the cluster take it.
func (a *Authority) make(ctx context.Context, s *fsm.State, write func(fsm.ReplaceAuthority) error) error {
	before := s.Cluster().Authority
	name, err := a.nextKey(ctx, s)
	if err != nil {
		return err
	}
	key, err := a.signer(ctx, a.plane.State(), name)
	if err != nil {
		return err
	}
	next, err := pki.NewAuthority(s.ClusterID(), key, pki.AuthorityLife, a.plane.Clock.Agreed(ctx))
	if err != nil {
		return err
	}
	link, err := a.link(ctx, s, next.Certificate)
	if err == nil {
		err = checkLink(link, before, next.Certificate)
	}
	if err != nil {
		return fmt.Errorf("the previous CA has not certified the next one: %w", err)
	}
	return write(fsm.ReplaceAuthority{Key: name, Certificate: next.Certificate.Raw, Link: link, Replaces: before.Since})
}

// nextKey makes a key for a new authority, or goes on with one that this node made earlier and did not get to use. It leaves other nodes' keys alone: those nodes may be using them.
func (a *Authority) nextKey(ctx context.Context, s *fsm.State) (fsm.KeyName, error) {
	me := fsm.ActorOf(s.ClusterID(), fsm.RoleNode, string(a.plane.Node))
	self, _ := s.Node(a.plane.Node)
	for _, k := range s.Keys(fsm.AuthorityKeys, "", control.MaxPage) {
		if k.Owner == me && k.CreatedAt >= self.JoinedAt && k.Revision > s.Cluster().Authority.Since && k.PrimaryVersion().State == fsm.StateActive {
			return k.Name, nil
		}
	}
	id := newKeyID()
	name := fsm.KeyName(fsm.AuthorityKeys + uuid.NewString())
	m, err := a.keys.generate(ctx, name, hsm.Binding{KeyID: string(id), Version: 1, Algorithm: hsm.ECDSAP256}, false)
	if err != nil {
		return "", err
	}
	_, err = a.plane.Report(ctx, NewKey{Name: name, Algorithm: hsm.ECDSAP256}.command(id, m))
	return name, err
}

// checkLink: what a node shows that no client can read would lock everybody out.
func checkLink(link []byte, before fsm.Authority, next *x509.Certificate) error {
	if link == nil {
		return nil
	}
	c, err := x509.ParseCertificate(link)
	if err != nil {
		return err
	}
	former, err := x509.ParseCertificate(before.Certificate)
	if err != nil {
		return err
	}
	if !bytes.Equal(c.RawSubjectPublicKeyInfo, next.RawSubjectPublicKeyInfo) || !bytes.Equal(c.RawSubject, next.RawSubject) {
		return errors.New("it certified a different key")
	}
	return c.CheckSignatureFrom(former)
}

// link is the present authority's word for the next; nil if it was the founder's and the founder is no member any more.
func (a *Authority) link(ctx context.Context, s *fsm.State, next *x509.Certificate) ([]byte, error) {
	if s.Cluster().Authority.Key != "" {
		present, err := a.present(ctx, s)
		if err != nil {
			return nil, err
		}
		c, err := present.VouchFor(next)
		if err != nil {
			return nil, err
		}
		return c.Raw, nil
	}
	q := vouchQuestion{Certificate: next.Raw}
	if a.passing != nil {
		return a.vouch(ctx, q)
	}
	i := slices.IndexFunc(s.Nodes(), func(n fsm.Node) bool { return control.Founder(s, n) && n.RemovedAt == 0 })
	if i < 0 {
		return nil, nil
	}
	return control.Ask[[]byte](ctx, a.plane, s.Nodes()[i].ID, kindVouch, q)
}

// vouch is the founder's side. It vouches for a key of the vault only.
func (a *Authority) vouch(_ context.Context, q vouchQuestion) ([]byte, error) {
	s := a.plane.State()
	if a.passing == nil || s.Cluster().Authority.Key != "" {
		return nil, fmt.Errorf("%w: node %s has no CA of its own", control.ErrUnavailable, a.plane.Node)
	}
	next, err := x509.ParseCertificate(q.Certificate)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", control.ErrInvalid, err)
	}
	if !slices.ContainsFunc(s.Keys(fsm.AuthorityKeys, "", control.MaxPage), func(k fsm.Key) bool {
		return string(k.PrimaryVersion().PublicKey) == string(next.RawSubjectPublicKeyInfo)
	}) {
		return nil, fmt.Errorf("%w: that certificate contains none of the cluster's CA keys", control.ErrInvalid)
	}
	own, err := a.passing.Open()
	if err != nil {
		return nil, err
	}
	link, err := own.VouchFor(next)
	if err != nil {
		return nil, err
	}
	return link.Raw, nil
}

// present is the authority in force, for one signature or a few.
func (a *Authority) present(ctx context.Context, s *fsm.State) (*pki.Authority, error) {
	now := s.Cluster().Authority
	if now.Key == "" {
		if a.passing == nil {
			return nil, fmt.Errorf("%w: only the node that initialised the cluster signs for others before there is "+
				"a master key", control.ErrUnavailable)
		}
		return a.passing.Open()
	}
	c, err := x509.ParseCertificate(now.Certificate)
	if err != nil {
		return nil, fmt.Errorf("the cluster's authority: %w", err)
	}
	key, err := a.signer(ctx, s, now.Key)
	return &pki.Authority{Certificate: c, Key: key}, err
}

// forClients is the vault's own authority. The founder's signs no client's certificate, because it is about to be replaced.
func (a *Authority) forClients(ctx context.Context) (*pki.Authority, error) {
	a.seal.AwaitAuthority(ctx, comingTime)
	s := a.plane.State()
	if s.Cluster().Authority.Key == "" {
		return nil, fmt.Errorf("%w: the cluster has no CA of its own until it is first unsealed", hsm.ErrSealed)
	}
	return a.present(ctx, s)
}

// certify signs the certificate of a node that custodians have put into the roster.
func (a *Authority) certify(ctx context.Context, from fsm.NodeID, q certifyQuestion) ([]byte, error) {
	if len(q.APINames) > 0 && from != q.Node {
		return nil, fmt.Errorf("%w: node %s cannot choose the names of node %s", policy.ErrDenied, from, q.Node)
	}
	s := a.plane.State()
	n, member := s.Node(q.Node)
	if !member || !control.Trusted(s, q.Node) {
		return nil, fmt.Errorf("%w: node %s gets no certificate for clients; custodians admit it with: %s",
			control.ErrNotEnrolled, q.Node,
			suggest.Command("conclave ceremony roster --admit %s --identity FILE", suggest.List(q.Node)))
	}
	authority, err := a.present(ctx, s)
	if err != nil {
		return nil, err
	}
	c, err := members.Certify(authority, s.ClusterID(), n, a.plane.Clock.Agreed(ctx), q.APINames...)
	if err != nil {
		return nil, err
	}
	if len(q.APINames) > 0 { // the lifecycle log has a node's addresses, but only the hash of its certificate
		a.plane.Logger.Info("signed a node's certificate with further names", "for", q.Node, "names", q.APINames, "serial", pki.Serial(c))
	}
	return c.Raw, nil
}

// renewalPause keeps a node from asking without end where what it gets is due at once, as near the authority's own end.
const renewalPause = time.Minute

// renewal is how long it is until this node's certificate is due: no time if the authority or the node's names are others now,
// or if the certificate begins later than now, else until a third of its time is over.
func (a *Authority) renewal(s *fsm.State, n fsm.Node) (due time.Duration, err error) {
	authority, err := x509.ParseCertificate(s.Cluster().Authority.Certificate)
	if err != nil {
		return due, fmt.Errorf("the cluster's authority: %w", err)
	}
	c, err := x509.ParseCertificate(n.Certificate)
	if err == nil && c.CheckSignatureFrom(authority) == nil && members.Names(c, n, a.apiNames...) {
		if now, _ := a.plane.Clock.Known(); termOf(c).has(now) {
			due = termOf(c).due.Sub(now)
		}
	}
	if a.renewed != 0 && a.under == s.Cluster().Authority.Since {
		due = max(due, a.renewed+renewalPause-a.plane.Elapsed())
	}
	return due, nil
}

func (a *Authority) renew(ctx context.Context, s *fsm.State, n fsm.Node) error {
	q := certifyQuestion{Node: n.ID, APINames: a.apiNames}
	der, err := a.certify(ctx, n.ID, q)
	if err != nil {
		der, err = control.AskOthers[[]byte](ctx, a.plane, a.plane.AskTimeout(), kindCertify, q, err)
	}
	if err != nil {
		return err
	}
	if err := signedBy(a.plane.State().Cluster().Authority, der); err != nil {
		return err
	}
	_, err = a.plane.Report(ctx, fsm.CertifyNode{Node: n.ID, Certificate: der})
	return err
}

// signedBy: of two nodes one may be a moment behind, and then they know different authorities.
func signedBy(now fsm.Authority, der []byte) error {
	authority, err := x509.ParseCertificate(now.Certificate)
	if err != nil {
		return fmt.Errorf("the cluster's authority: %w", err)
	}
	c, err := x509.ParseCertificate(der)
	if err == nil {
		err = c.CheckSignatureFrom(authority)
	}
	if err != nil {
		return fmt.Errorf("%w: the certificate that this node got was not issued by the CA that it knows; one of the two nodes "+
			"is behind: %w", control.ErrUnavailable, err)
	}
	return nil
}

// tidy ends the keys of former authorities.
func (a *Authority) tidy(ctx context.Context, s *fsm.State) error {
	class, _ := s.Classes().Get(fsm.ClassStandard)
	for _, k := range s.Keys(fsm.AuthorityKeys, "", control.MaxPage) {
		if k.Name == s.Cluster().Authority.Key || a.plane.Now().Before(k.CreatedAt.Time().Add(unusedAuthority)) {
			continue
		}
		end := fsm.ChangeKey{Name: k.Name, Action: fsm.ActionDeactivate, Reason: "another authority took its place"}
		switch k.PrimaryVersion().State {
		case fsm.StateActive:
		case fsm.StateDeactivated:
			end.Action, end.After = fsm.ActionDestroy, class.MinDestroyWait
		default:
			continue
		}
		if _, err := a.plane.Report(ctx, end); err != nil {
			return fmt.Errorf("retiring the key of a former CA: %w", err)
		}
	}
	return nil
}

// Replace makes another authority, for which the present one vouches. Every node then gets another certificate, and no connection ends.
func (a *Authority) Replace(ctx context.Context, c policy.Principal, id fsm.RequestID, reason string) (fsm.Authority, uint64, error) {
	if err := a.plane.Authorize(ctx, c, fsm.ActionOf(fsm.ReplaceAuthority{}), fsm.Resource{}); err != nil {
		return fsm.Authority{}, 0, err
	}
	s, err := a.plane.Current(ctx)
	if err != nil {
		return fsm.Authority{}, 0, err
	}
	err = a.make(ctx, s, func(cmd fsm.ReplaceAuthority) error {
		cmd.Reason = reason
		_, err := a.plane.Write(ctx, c, id, reason, cmd)
		return err
	})
	s = a.plane.State()
	return s.Cluster().Authority, s.Applied(), err
}

// comingTime is how long the first unsealed node may take to make the vault's own authority.
const comingTime = 10 * time.Second

// Present is the authority that clients are to trust now. Right after the first unseal it waits for the vault's own: whoever asks then would take the founder's for it, and give it to
// everybody.
func (a *Authority) Present(ctx context.Context, c policy.Principal) (fsm.Authority, uint64, error) {
	if _, err := a.plane.CurrentFor(ctx, c, fsm.ReadAuthority, fsm.Resource{}); err != nil {
		return fsm.Authority{}, 0, err
	}
	a.seal.AwaitAuthority(ctx, comingTime)
	s := a.plane.State()
	return s.Cluster().Authority, s.Applied(), nil
}

// signer signs with one of the cluster's own keys, in this node's name.
func (a *Authority) signer(ctx context.Context, s *fsm.State, name fsm.KeyName) (crypto.Signer, error) {
	if err := a.seal.MayUse(s); err != nil { // before the guard records a refusal
		return nil, err
	}
	k, found := s.Key(name)
	if !found {
		return nil, fmt.Errorf("%w: there is no key %q", guard.ErrNotFound, name)
	}
	public, err := x509.ParsePKIXPublicKey(k.PrimaryVersion().PublicKey)
	if err != nil {
		return nil, fmt.Errorf("the authority's key: %w", err)
	}
	return ownKey{ctx, a.guard, guard.Request{Caller: a.plane.Self(s), Op: fsm.OpCertify, Name: name}, public}, nil
}

// ownKey is a key of the cluster as a crypto.Signer, within one call.
type ownKey struct {
	ctx    context.Context
	guard  *guard.Guard
	use    guard.Request
	public crypto.PublicKey
}

var errNotSHA256 = errors.New("the CA signs SHA-256 digests only")

func (k ownKey) Public() crypto.PublicKey { return k.public }

func (k ownKey) Sign(_ io.Reader, digest []byte, opts crypto.SignerOpts) (signature []byte, err error) {
	if opts.HashFunc() != crypto.SHA256 {
		return nil, errNotSHA256
	}
	_, err = k.guard.Use(k.ctx, k.use, func(ctx context.Context, key guard.Key, sel guard.Selected) (err error) {
		signature, err = guard.SignVerified(ctx, key, sel, hsm.SignInput{Prehashed: true, Digest: digest})
		return err
	})
	return signature, err
}
