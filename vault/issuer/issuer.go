package issuer

import (
	"cmp"
	"context"
	"crypto"
	"crypto/rsa"
	"crypto/sha256"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/hsm"
	"github.com/conclave-vault/conclave/internal/suggest"
	"github.com/conclave-vault/conclave/vault/audit/record"
	"github.com/conclave-vault/conclave/vault/control"
	"github.com/conclave-vault/conclave/vault/guard"
	"github.com/conclave-vault/conclave/vault/policy"
)

// backdate is how long before its time a certificate begins, for verifiers whose clocks are behind.
const backdate = time.Minute

// Keeper issues.
type Keeper struct {
	plane  *control.Plane
	guard  *guard.Guard
	log    *record.Keeper
	signed *signedAnswers
}

// New makes one.
func New(plane *control.Plane, g *guard.Guard, log *record.Keeper) *Keeper {
	return &Keeper{plane: plane, guard: g, log: log, signed: newSignedAnswers()}
}

// format is what differs between the things that keys issue.
type format struct {
	life     time.Duration            // of a template that does not say
	template func(fsm.Template) error // refuses what this format cannot read in one
	// read is what a certificate says of itself, if a version of the issuer has signed it; nil where nothing is revoked.
	read func(i Issuer, certificate string) (fsm.Issued, error)
	// serial is the form of the state, of a serial number as people write it; text is the form of people, of a certificate as the state has it.
	serial    func(Issuer, string) string
	text      func([]byte) string
	published func(k *Keeper, ctx context.Context, i Issuer, file string, query []byte) (Document, error)
}

var formats = map[fsm.Issues]format{
	fsm.IssuesX509: {
		life: 30 * 24 * time.Hour, template: checkX509Template, read: readX509, text: certificatePEM, published: (*Keeper).publishedX509,
		serial: func(_ Issuer, text string) string { return hexSerial(text) },
	},
	fsm.IssuesSSH: {
		life: 8 * time.Hour, template: checkSSHTemplate, read: readSSH, text: sshLine, published: (*Keeper).publishedSSH, serial: sshSerial,
	},
	fsm.IssuesJWT: {life: 15 * time.Minute, template: checkJWTTemplate, published: (*Keeper).publishedJWT},
}

// Issuer is a key that issues, as one state has it.
type Issuer struct {
	*fsm.Issuer
	Record *fsm.Key
	State  *fsm.State
	survey *survey // of State; all issuers of a page share one
}

func invalid(format string, args ...any) error {
	return fmt.Errorf("%w: %w", control.ErrInvalid, fmt.Errorf(format, args...))
}

func issuerOf(s *fsm.State, name fsm.KeyName) (Issuer, error) {
	i := Issuer{s.Issuers().Of(name), s.KeyRecord(name), s, &survey{state: s}}
	switch {
	case i.Record == nil || i.Record.Destroyed():
		return i, fmt.Errorf("%w: there is no issuer %q; see conclave ca list", guard.ErrNotFound, name)
	case i.Record.Issues == "":
		return i, fmt.Errorf("%w: key %s is not an issuer; see conclave ca create", guard.ErrWrongKey, name)
	}
	return i, nil
}

// must refuses an issuer of another kind.
func (i Issuer) must(kind fsm.Issues) error {
	if i.Record.Issues != kind {
		return fmt.Errorf("%w: key %s issues %s, not %s", guard.ErrWrongKey, i.Key, i.Record.Issues, kind)
	}
	return nil
}

// settled looks at this node's own state if that has every acknowledged change of a key. Else, and before a refusal, it looks at the leader's.
func (k *Keeper) settled(ctx context.Context, name fsm.KeyName, look func(*fsm.State) error) error {
	if s, own := k.plane.Local(name); own && look(s) == nil {
		return nil
	}
	s, err := k.plane.Current(ctx)
	if err != nil {
		return err
	}
	return look(s)
}

// find is an issuer for a caller who may do something with it; by a template, unless that is empty. Then has more to check, and may be nil.
func (k *Keeper) find(ctx context.Context, c policy.Principal, a fsm.Action, name fsm.KeyName, template string, then func(Issuer) error) (i Issuer, err error) {
	policy.Note(ctx, a)
	err = k.settled(ctx, name, func(s *fsm.State) (err error) {
		on := s.OfKey(name)
		on.Context = map[string]string{fsm.TemplateContext: template}
		if err = policy.Authorize(s, c, a, on); err == nil {
			i, err = issuerOf(s, name)
		}
		if err == nil && then != nil {
			err = then(i)
		}
		return err
	})
	return i, err
}

// Get shows an issuer to whoever may read its key.
func (k *Keeper) Get(ctx context.Context, c policy.Principal, name fsm.KeyName) (Issuer, error) {
	s, err := k.plane.Current(ctx) // a new template opens no barrier
	if err != nil {
		return Issuer{}, err
	}
	policy.Note(ctx, fsm.ReadKey)
	if err := policy.Authorize(s, c, fsm.ReadKey, s.OfKey(name)); err != nil {
		return Issuer{}, err
	}
	return issuerOf(s, name)
}

// GetLocal is Get without a round trip to the leader, for a caller that is about to issue.
func (k *Keeper) GetLocal(ctx context.Context, c policy.Principal, name fsm.KeyName) (Issuer, error) {
	if err := k.plane.Authorize(ctx, c, fsm.ReadKey, k.plane.State().OfKey(name)); err != nil {
		return Issuer{}, err
	}
	return issuerOf(k.plane.State(), name)
}

// List is a page of the issuers that a caller may read, behind a name.
func (k *Keeper) List(ctx context.Context, c policy.Principal, after string, size int) (page []Issuer, next string, index uint64, err error) {
	s, err := k.plane.CurrentFor(ctx, c, fsm.ListKeys, fsm.Resource{})
	if err != nil {
		return nil, "", 0, err
	}
	if size, err = control.PageSize(size); err != nil {
		return nil, "", 0, err
	}
	shared := &survey{state: s}
	for _, one := range s.Issuers().All() {
		if string(one.Key) <= after || policy.Authorize(s, c, fsm.ReadKey, s.OfKey(one.Key)) != nil {
			continue
		}
		if len(page) == size {
			return page, string(page[size-1].Key), s.Applied(), nil
		}
		page = append(page, Issuer{one, s.KeyRecord(one.Key), s, shared})
	}
	return page, "", s.Applied(), nil
}

// Set says where an issuer is published (nil: that stays), and gives it a chain of certificates in PEM (empty: none).
func (k *Keeper) Set(ctx context.Context, c policy.Principal, id fsm.RequestID, name fsm.KeyName, address *string, chain string) (Issuer, error) {
	return k.Install(ctx, c, id, fsm.SetIssuer{Key: name, URL: address}, chain, true)
}

// Install is Set with the other fields of the command, such as a time of publication. timed says that the caller has chosen that time,
// which may be zero.
func (k *Keeper) Install(
	ctx context.Context, c policy.Principal, id fsm.RequestID, cmd fsm.SetIssuer, chain string, timed bool,
) (Issuer, error) {
	name, address := cmd.Key, cmd.URL
	_, err := k.find(ctx, c, fsm.ActionOf(cmd), name, "", func(i Issuer) (err error) {
		if address != nil {
			if err := i.checkAddress(*address); err != nil {
				return err
			}
		}
		if chain == "" {
			return nil
		}
		if cmd.Chain, err = i.readChain(chain); err != nil || timed {
			return err
		}
		return i.checkImmediateSwitch(*cmd.Chain)
	})
	if err != nil {
		return Issuer{}, err
	}
	return k.change(ctx, c, id, name, cmd)
}

// checkImmediateSwitch refuses a new root that would issue from templates before any relying party can trust it. Any other root signs
// nothing until someone asks for a CA, and if the old version cannot issue, a wait would only prolong the outage.
func (i Issuer) checkImmediateSwitch(next fsm.Chain) error {
	present, _ := i.State.Issuers().Signing(i.Key)
	_, again := i.Chain(next.Version)
	takesOver := !again && next.Version > present.Version && present.Version != i.Record.Primary
	if len(next.Certificates) > 1 || !takesOver || len(i.Templates) == 0 || i.Stopped() != "" {
		return nil
	}
	return invalid("%s has templates, and no relying party trusts the root of version %d yet; set --publish-before (publish_before) "+
		"to a period longer than its distribution takes, or to 0 to switch at once", i.Key, next.Version)
}

// checkAddress accepts an empty one, which is none.
func (i Issuer) checkAddress(address string) error {
	if address == "" {
		return nil
	}
	u, err := url.Parse(address)
	if err != nil || u.Scheme != "http" && u.Scheme != "https" || u.Host == "" || !isASCII(address) ||
		address != u.Scheme+"://"+u.Host+strings.TrimSuffix(u.EscapedPath(), "/") {
		return invalid("%.80q is not a valid address; write one like http://pki.example.com/ca/%s, without a trailing slash", address, i.Key)
	}
	if i.Record.Issues != fsm.IssuesX509 && u.Scheme != "https" {
		return invalid("the documents that %s publishes are not signed, so its address must begin with https://", i.Key)
	}
	return nil
}

// Imported reports whether a version of the key was imported.
func (i Issuer) Imported() bool {
	return slices.ContainsFunc(i.Record.Versions, func(v fsm.KeyVersion) bool { return v.Imported })
}

// NormalTemplate checks a template, and fills in its defaults. longest is the maximum lifetime that the CA's class allows.
func NormalTemplate(t fsm.Template, issues fsm.Issues, longest time.Duration) (fsm.Template, error) {
	f, known := formats[issues]
	if !known {
		return t, invalid("this release knows no templates for a CA that issues %.20q", issues)
	}
	if t.Revision = 0; t.Life == 0 {
		t.Life = min(f.life, cmp.Or(t.MaxLife, longest))
	}
	t.MaxLife = cmp.Or(t.MaxLife, t.Life)
	if err := cmp.Or(f.template(t), checkKeyType(t, issues)); err != nil {
		return t, invalid("template %.64s: %w", t.Name, err)
	}
	return t, nil
}

// SetTemplate makes a template, or replaces it.
func (k *Keeper) SetTemplate(ctx context.Context, c policy.Principal, id fsm.RequestID, name fsm.KeyName, t fsm.Template) (Issuer, error) {
	i, err := k.find(ctx, c, fsm.ActionOf(fsm.SetTemplate{}), name, "", nil)
	if err != nil {
		return Issuer{}, err
	}
	if t, err = NormalTemplate(t, i.Record.Issues, i.longest()); err != nil {
		return Issuer{}, err
	}
	return k.change(ctx, c, id, name, fsm.SetTemplate{Key: name, Template: t})
}

// keyTypes are the keys that Vault's issue endpoint can generate.
var keyTypes = []string{"ecdsa-p256", "ecdsa-p384", "ecdsa-p521", "ed25519", "rsa-2048", "rsa-3072", "rsa-4096"}

func checkKeyType(t fsm.Template, issues fsm.Issues) error {
	switch {
	case t.KeyType == "":
	case issues == fsm.IssuesJWT:
		return errors.New("a key type applies only to certificates")
	case !slices.Contains(keyTypes, t.KeyType):
		return fmt.Errorf("%.40q is not a key type; use one of %s", t.KeyType, strings.Join(keyTypes, ", "))
	}
	return nil
}

// DeleteTemplate ends a template.
func (k *Keeper) DeleteTemplate(ctx context.Context, c policy.Principal, id fsm.RequestID, name fsm.KeyName, template string) (Issuer, error) {
	return k.change(ctx, c, id, name, fsm.DeleteTemplate{Key: name, Name: template})
}

func (k *Keeper) change(ctx context.Context, c policy.Principal, id fsm.RequestID, name fsm.KeyName, cmd fsm.Command) (Issuer, error) {
	if _, err := k.plane.Order(ctx, c, id, cmd); err != nil {
		return Issuer{}, err
	}
	return issuerOf(k.plane.State(), name)
}

// longest is how long the class lets a certificate last.
func (i Issuer) longest() time.Duration {
	return i.State.Classes().Record(i.Record.Class).LongestCertificate()
}

// Order is what every request by a template says.
type Order struct {
	Issuer   fsm.KeyName
	Template string
	Names    []string      // KIND:NAME
	Life     time.Duration // 0: as the template says
	Shorten  bool          // a life that is too long is cut, and not refused
}

// job is an order that its template allows.
type job struct {
	Issuer
	caller   policy.Principal
	template fsm.Template
	life     time.Duration
	now      time.Time // in whole seconds
}

// begin checks the caller's right, the template and the life. The names are the format's to check.
func (k *Keeper) begin(ctx context.Context, c policy.Principal, kind fsm.Issues, o Order) (j job, err error) {
	j.caller = c
	j.Issuer, err = k.find(ctx, c, fsm.OpIssue, o.Issuer, o.Template, func(i Issuer) error {
		var has bool
		if j.template, has = i.Template(o.Template); !has {
			return cmp.Or(i.must(kind), fmt.Errorf("%w: %s has no template %.64q; see %s", guard.ErrNotFound, i.Key, o.Template,
				suggest.Command("conclave ca show %s", i.Key)))
		}
		return i.must(kind)
	})
	if err != nil {
		return j, err
	}
	longest := min(j.template.MaxLife, j.longest())
	if o.Life != 0 && o.Life < time.Second {
		return j, invalid("a lifetime of %s is too short; the minimum is one second", o.Life)
	}
	if o.Life > longest && !o.Shorten {
		return j, invalid("a lifetime of %s is too long; template %s and class %s allow %s", o.Life, o.Template, j.Record.Class, longest)
	}
	j.life, j.now = min(cmp.Or(o.Life, j.template.Life), longest), k.now(ctx)
	return j, nil
}

// beginCertificate is begin for what is recorded. It asks the leader first, unless this node's own state is enough.
func (k *Keeper) beginCertificate(ctx context.Context, c policy.Principal, kind fsm.Issues, o Order) (job, error) {
	if !k.issuesLocally(o.Issuer) {
		if _, err := k.plane.Current(ctx); err != nil {
			return job{}, err
		}
	}
	return k.begin(ctx, c, kind, o)
}

// issuesLocally reports whether a certificate can be signed from this node's own state. That state has every acknowledged restriction,
// but it may lack the first try of a repeated request. The repeat is then signed again and gets the first certificate, so the second
// signature must cost neither an approval nor a part of a usage limit.
func (k *Keeper) issuesLocally(name fsm.KeyName) bool {
	s, own := k.plane.Local(name)
	if !own {
		return false
	}
	key := s.KeyRecord(name)
	return s.Classes().Record(key.Class).Approval(fsm.ApprovalUse).Quorum == 0 && s.Ledger().Limit(key).None()
}

// now is the time that most nodes have: verifiers go by clocks, and one wrong clock must not date a certificate.
func (k *Keeper) now(ctx context.Context) time.Time {
	now, sure := k.plane.Clock.Known()
	if !sure {
		now = k.plane.Clock.Agreed(ctx)
	}
	return now.UTC().Truncate(time.Second)
}

// use is the request to the guard. Approvers see the template, the names, the life and the hash of subject, and none of what is made anew with each try.
func (j job) use(v fsm.Version, names []string, subject []byte) guard.Request {
	return guard.Request{Caller: j.caller, Op: fsm.OpIssue, Name: j.Key, Version: v, Bytes: uint64(len(subject)), Input: &guard.Input{
		Data: subject, Context: map[string]string{fsm.TemplateContext: j.template.Name, "names": strings.Join(names, " "), "life": j.life.String()},
	}}
}

// record has sign make a certificate, and returns it when the log has it. A repeat of the request gets the first one, and nothing is signed for it.
// That takes a state which has the first try: see issuesLocally.
// Asked is what the client said; command wraps what was signed.
func (k *Keeper) record(ctx context.Context, c policy.Principal, id fsm.RequestID, asked any, draft fsm.Issued, sign func(*fsm.Issued) error, command func(fsm.Issued) fsm.Command) (Certificate, error) {
	if id == "" {
		return Certificate{}, invalid("a certificate needs a request id (UUIDv7)")
	}
	if !k.plane.State().Remembers(c.ID, id) {
		if err := sign(&draft); err != nil {
			return Certificate{}, err
		}
	}
	r, err := k.plane.Write(ctx, c, id, asked, command(draft))
	if err != nil {
		return Certificate{}, err
	}
	i, err := issuerOf(k.plane.State(), draft.Key)
	if err != nil {
		return Certificate{}, err
	}
	return i.certificate(r.Serial)
}

// admits refuses a key that was reported stolen, before an approval is spent on it. The state machine decides again about one that a revocation has reported.
// Spki is nil for a key that has no such form.
func (i Issuer) admits(draft *fsm.Issued, spki []byte, c policy.Principal) error {
	if i.State.Compromises().Stolen(sha256.Sum256(spki)) {
		return fmt.Errorf("%w: the key to be certified is recorded as compromised: generate another key", guard.ErrKeyState)
	}
	if err := i.State.Issuers().Banned(draft, c.ID); err != nil {
		return fmt.Errorf("%w: %w", guard.ErrKeyState, err)
	}
	return nil
}

// signer is a version of a key as a crypto.Signer, within one call. Libraries do not wrap its errors, so it keeps the last one.
type signer struct {
	ctx    context.Context
	guard  *guard.Guard
	use    guard.Request
	public crypto.PublicKey
	err    error
}

func (k *Keeper) signer(ctx context.Context, i Issuer, use guard.Request) (*signer, error) {
	v, _ := i.Record.Version(use.Version)
	public, err := x509.ParsePKIXPublicKey(v.PublicKey)
	if err != nil {
		return nil, fmt.Errorf("%w: %s version %d is %s and cannot sign", guard.ErrKeyState, i.Key, use.Version, v.State)
	}
	return &signer{ctx: ctx, guard: k.guard, use: use, public: public}, nil
}

// Public implements crypto.Signer.
func (s *signer) Public() crypto.PublicKey { return s.public }

// Sign implements crypto.Signer, for ECDSA, RSA by PKCS #1 v1.5, and Ed25519.
func (s *signer) Sign(_ io.Reader, data []byte, opts crypto.SignerOpts) (signature []byte, err error) {
	_, s.err = s.guard.Use(s.ctx, s.use, func(ctx context.Context, key guard.Key, sel guard.Selected) (err error) {
		schemes := hsm.Algorithm(sel.Key.Algorithm).Schemes()
		at := slices.IndexFunc(schemes, func(one hsm.Scheme) bool {
			return one.Hash() == opts.HashFunc() && !strings.HasPrefix(string(one), "rsa-pss")
		})
		if _, pss := opts.(*rsa.PSSOptions); at < 0 || pss {
			return fmt.Errorf("%w: %s with %v", hsm.ErrUnsupported, sel.Key.Algorithm, opts.HashFunc())
		}
		in := hsm.SignInput{Scheme: schemes[at], Message: data}
		if opts.HashFunc() != 0 {
			in = hsm.SignInput{Scheme: schemes[at], Prehashed: true, Digest: data}
		}
		signature, err = guard.SignVerified(ctx, key, sel, in)
		return err
	})
	if s.err != nil {
		return nil, s.err
	}
	return signature, nil
}

// failed is the guard's refusal if there was one, and else a library's complaint about what it was given.
func (s *signer) failed(err error) error {
	if err == nil || s.err != nil {
		return s.err
	}
	return invalid("%w", err)
}
