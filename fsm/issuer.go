package fsm

import (
	"bytes"
	"cmp"
	"crypto/sha256"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/conclave-vault/conclave/internal/suggest"
)

// Issues says what a key signs for others. It is fixed when the key is made, and such a key signs nothing else: who could have it sign any bytes could make
// certificates that no template allows and no log has.
type Issues string

// What keys issue.
const (
	IssuesX509 Issues = "x509" // RFC 5280
	IssuesSSH  Issues = "ssh"  // OpenSSH's certificates
	IssuesJWT  Issues = "jwt"  // RFC 7519
)

// ClusterClaim has the cluster's id in each token that it issues. It logs nobody in with such a token.
const ClusterClaim = "conclave_cluster"

// Limits of issuers.
const (
	// DefaultCertificateLife bounds what a key issues if its class does not say. It stays below the 398 days that Apple's programs accept.
	DefaultCertificateLife = 397 * day
	// MaxAuthorityLife bounds the certificate of an authority.
	MaxAuthorityLife = 30 * 365 * day
	// MaxChain is the most certificates from an authority up to its root.
	MaxChain = 6

	maxIssuers   = 1000
	maxTemplates = 128 // of one issuer
	maxChains    = 32  // of one issuer: one for each version that has a valid certificate
	maxTerms     = 100 // names, usages, fixed values and policies of a template, each
	maxTerm      = 320 // bytes of one
)

// check refuses a key that could not do what it is made for, or that somebody could copy. The exception is an existing CA, whose
// version is marked as imported.
func (kind Issues) check(c CreateKey, from origin, level uint32) error {
	algorithms := []string{"ecdsa-p256", "ecdsa-p384", "ecdsa-p521", "rsa-2048", "rsa-3072", "rsa-4096"}
	switch kind {
	case "":
		return nil
	case IssuesSSH, IssuesJWT:
		algorithms = append(algorithms, "ed25519")
	case IssuesX509:
	default:
		return invalid("a key can issue x509, ssh or jwt, not %q", clip(string(kind)))
	}
	if !slices.Contains(algorithms, c.Algorithm) {
		return invalid("a key for %s cannot issue %s; use one of %s", clip(c.Algorithm), kind, strings.Join(algorithms, ", "))
	}
	if from.elsewhere() && (from.public || kind == IssuesJWT || level < importedCALevel) {
		return invalid("an issuer's key cannot be imported, because anyone with a copy could issue without a log record; " +
			"create a new key, and have the old CA certify it (conclave ca create --request)")
	}
	if c.Material.Exportable {
		return invalid("an issuer's key cannot be exportable")
	}
	return nil
}

// AdmitsIssuer runs those checks of a new issuer's later steps that need no key, so that they can be refused before its name is taken.
// The request id may be empty.
func (s *State) AdmitsIssuer(url string, id RequestID) Result {
	if longest := maxTerm + MaxKeyName; validText("the address", url, longest) != nil {
		return Result{Code: CodeInvalid, Message: fmt.Sprintf("the address must be text of at most %d bytes, without an API token", longest)}
	}
	if _, ok := uuidTime(string(id)); id != "" && !ok {
		return Result{Code: CodeInvalid, Message: "request id " + quote(clip(string(id))) + " is not a UUIDv7 in canonical lower-case form"}
	}
	if len(s.Issuers().All()) >= maxIssuers {
		return Result{Code: CodeLimit, Message: fmt.Sprintf(tooManyIssuers, maxIssuers)}
	}
	return Result{}
}

const tooManyIssuers = "there are %d issuers, which is the limit: destroy one that is not needed"

// ValidCertificateSize accepts a certificate in DER that the state can hold.
func ValidCertificateSize(der []byte) error {
	return validSize("a certificate", der, 1, maxCertificate)
}

// LongestCertificate is how long what a key of the class issues can last. The certificates of authorities last longer.
func (c Class) LongestCertificate() time.Duration {
	return cmp.Or(c.CertificateLife, DefaultCertificateLife)
}

// Issuer is what a key that issues has beside its material.
type Issuer struct {
	Key       KeyName    `cbor:"1,keyasint,omitempty"`
	URL       string     `cbor:"2,keyasint,omitempty"` // below which strangers get its certificates and revocations; empty: they get nothing
	Chains    []Chain    `cbor:"3,keyasint,omitempty"` // of X.509, by version
	Templates []Template `cbor:"4,keyasint,omitempty"` // by name
	// Revocations counts all that there ever were. RevokedAt is the time of the last one.
	Revocations uint64 `cbor:"5,keyasint,omitempty"`
	RevokedAt   Time   `cbor:"6,keyasint,omitempty"`
	// StoppedAt is the index of the last StopIssuing. A time would not do, because the log's time can stand still.
	StoppedAt uint64 `cbor:"7,keyasint,omitempty" level:"6"`
}

// Chain is the certificate of one version of a key, and those above it. The node that is called has parsed them; replicas do not, because what a parser accepts changes with its release.
type Chain struct {
	Version      Version  `cbor:"1,keyasint,omitempty"`
	Certificates [][]byte `cbor:"2,keyasint,omitempty"` // DER, its own first
	NotAfter     Time     `cbor:"3,keyasint,omitempty"` // the earliest of all
	Above        []string `cbor:"4,keyasint,omitempty"` // those of them that this cluster has issued, see Issued.ID

	// Barred is set by the cluster: the chain signs status, but no certificates. See StopIssuing.
	Barred bool `cbor:"5,keyasint,omitempty" level:"6"`
}

// Template says what may be issued. Grants name it. What its texts mean depends on what the key issues, and is read by vault/issuer.
type Template struct {
	Name      string        `cbor:"1,keyasint,omitempty"`
	Names     []string      `cbor:"2,keyasint,omitempty"` // patterns, such as dns:*.example.com
	Usages    []string      `cbor:"3,keyasint,omitempty"`
	Fixed     []Label       `cbor:"4,keyasint,omitempty"` // parts of the subject, options, claims
	Policies  []string      `cbor:"5,keyasint,omitempty"` // object identifiers
	Wildcards bool          `cbor:"6,keyasint,omitempty"` // a certificate may be for *.example.com
	Life      time.Duration `cbor:"7,keyasint,omitempty"` // for whoever does not say
	MaxLife   time.Duration `cbor:"8,keyasint,omitempty"`
	Revision  uint64        `cbor:"9,keyasint,omitempty"` // index of the last change; the cluster sets it

	// KeyType is the algorithm of the key that Vault's issue endpoint generates. It does not limit the keys of other requests.
	KeyType string `cbor:"40,keyasint,omitempty" level:"3"`
}

// TemplateContext is the name under which grants of key.issue see the template: --context template=web.
const TemplateContext = "template"

// Template finds one by its name.
func (i *Issuer) Template(name string) (Template, bool) {
	if at := slices.IndexFunc(i.Templates, func(t Template) bool { return t.Name == name }); at >= 0 {
		return i.Templates[at], true
	}
	return Template{}, false
}

// Chain finds that of a version.
func (i *Issuer) Chain(v Version) (Chain, bool) {
	if at := slices.IndexFunc(i.Chains, func(c Chain) bool { return c.Version == v }); at >= 0 {
		return i.Chains[at], true
	}
	return Chain{}, false
}

func (t Template) valid() error {
	if !isName(t.Name, 64) {
		return invalid("template name %q: use 1 to 64 letters, digits, '.', '_' or '-', beginning with a letter or digit", clip(t.Name))
	}
	if t.Life < time.Second || t.Life > t.MaxLife || t.MaxLife > MaxPeriod {
		return invalid("a template's lifetime (%s) must be at least a second, and at most its maximum lifetime (%s)", t.Life, t.MaxLife)
	}
	if len(t.Names) == 0 || max(len(t.Names), len(t.Usages), len(t.Fixed), len(t.Policies)) > maxTerms {
		return invalid("a template needs at least one name, and may have at most %d each of names, usages, fixed values and policies", maxTerms)
	}
	texts := slices.Concat(t.Names, t.Usages, t.Policies)
	for _, l := range t.Fixed {
		texts = append(texts, l.Name, l.Value)
	}
	if len(strings.Join(texts, "")) > maxNamesSize {
		return invalid("a template may have at most %d bytes of text: split it into two", maxNamesSize)
	}
	return validTexts("a part of a template", append(texts, t.KeyType))
}

func validTexts(what string, all []string) error {
	for _, text := range all {
		if err := validText(what, text, maxTerm); err != nil {
			return err
		}
	}
	return nil
}

// told is the template in the lifecycle log.
func (t Template) told() string {
	text := fmt.Sprintf("names=%s usages=%s fixed=%s policies=%s wildcards=%t life=%s max_life=%s",
		quote(t.Names), quote(t.Usages), quote(t.Fixed), quote(t.Policies), t.Wildcards, t.Life, t.MaxLife)
	if t.KeyType != "" {
		text += " key_type=" + Quoted(t.KeyType)
	}
	return text
}

// Issuers answers what keys issue, and what they have issued. What its methods return must not be modified.
type Issuers struct{ state *State }

// Issuers returns the view of the keys that issue, and of what they have issued.
func (s *State) Issuers() Issuers { return Issuers{s} }

// Of is what is recorded for a key; an empty record if nothing is.
func (is Issuers) Of(key KeyName) *Issuer {
	if i, has := is.state.issuers.Get(key); has {
		return i
	}
	return &Issuer{Key: key}
}

// All lists by name those of which something is recorded, and whose key is not destroyed.
func (is Issuers) All() []*Issuer {
	return slices.DeleteFunc(is.state.issuers.Values(), is.ended)
}

// Signing is the chain under which an authority issues: that of the primary version, or else the latest. So it goes on after a rotation, until the new version has a certificate.
func (is Issuers) Signing(key KeyName) (Chain, bool) {
	i, k := is.Of(key), is.state.KeyRecord(key)
	if len(i.Chains) == 0 {
		return Chain{}, false
	}
	if c, has := i.Chain(k.Primary); has {
		return c, true
	}
	for _, c := range slices.Backward(i.Chains) {
		if v, _ := k.Version(c.Version); !v.isPendingSuccessor() && !v.waitsToIssue() {
			return c, true
		}
	}
	return i.Chains[len(i.Chains)-1], true
}

// End is when a chain of a key ends, or its version is deactivated if that comes first: after that it signs no revocation. No certificate outlasts it.
func (is Issuers) End(k *Key, c Chain) Time {
	if c.Version == 0 {
		return 0
	}
	return earlier(is.state.Schedule().Calendar(k).Versions[c.Version-1].Originator, c.NotAfter)
}

// Ending reports whether an authority with an active key could not give a certificate its longest life at a time.
func (is Issuers) Ending(i *Issuer, at Time) bool {
	var longest time.Duration
	for _, t := range i.Templates {
		longest = max(longest, t.MaxLife)
	}
	c, has := is.Signing(i.Key)
	k := is.state.KeyRecord(i.Key)
	if k.Renewal != nil && k.end().IsZero() && is.End(k, c).After(is.state.now.Add(longest)) {
		return false // a renewal that cannot happen has an alert of its own
	}
	v, _ := k.Version(c.Version)
	return has && v.State == StateActive && is.End(k, c).Before(at.Add(longest))
}

func (is Issuers) ended(i *Issuer) bool {
	_, lives := is.state.keys.Get(i.Key)
	return !lives
}

// change finds a key that issues, and a copy of its record to be changed and stored by put.
func (is Issuers) change(x *execution, name KeyName) (Key, Issuer, error) {
	k, err := x.findKey(name)
	if err = cmp.Or(err, k.changeable()); err != nil {
		return k, Issuer{}, err
	}
	if !k.Kind().Allows(OpIssue) {
		return k, Issuer{}, refuse(CodeUnsupported, "key %s: %s", name, notAnIssuer)
	}
	if _, has := is.state.issuers.Get(name); !has && len(is.All()) >= maxIssuers {
		return k, Issuer{}, refuse(CodeLimit, tooManyIssuers, maxIssuers)
	}
	return k, *is.Of(name), nil
}

// put stores a record. A new one takes the place of those whose keys were destroyed.
func (i Issuer) put(x *execution) {
	if _, replaced := x.state.issuers.Set(i.Key, &i); replaced {
		return
	}
	for _, other := range x.state.issuers.Values() {
		if x.state.Issuers().ended(other) {
			x.state.issuers.Delete(other.Key)
		}
	}
}

// SetIssuer says where an issuer is published, or gives a version of its key a certificate, or both.
type SetIssuer struct {
	Key   KeyName `cbor:"1,keyasint,omitempty"`
	URL   *string `cbor:"2,keyasint,omitempty"` // nil: it stays
	Chain *Chain  `cbor:"3,keyasint,omitempty"`
	// PublishFor is how long the chain's version publishes its CRL before it issues.
	PublishFor time.Duration `cbor:"4,keyasint,omitempty" level:"6"`
}

func (c SetIssuer) key() KeyName { return c.Key }

// concerns: a chain decides what the authority may certify, as signing its certificate does.
func (c SetIssuer) concerns(_ *State, r *Resource) {
	if c.Chain != nil {
		r.Also = []Action{OpIssueCA}
	}
}

// requested has the root alone, because the authority's own certificate is made anew with each try. Where that is the root, it has the key's name.
func (c SetIssuer) requested() Command {
	if c.Chain != nil && c.Chain.signedBy(c.Key) {
		c.Chain = &Chain{Version: c.Chain.Version, Above: []string{string(c.Key)}}
	} else if c.Chain != nil {
		c.Chain = &Chain{Version: c.Chain.Version, Certificates: [][]byte{c.Chain.root()}}
	}
	return c
}

func (c Chain) root() []byte { return c.Certificates[len(c.Certificates)-1] }

// signedBy reports whether the chain is one certificate, which this key has issued.
func (c Chain) signedBy(key KeyName) bool {
	return len(c.Certificates) == 1 && len(c.Above) == 1 && strings.HasPrefix(c.Above[0], string(key)+":")
}

// movedBy reports whether a chain puts the authority under a root that it never had. A root's own next certificate does not; an intermediate that signs its own does.
func (i *Issuer) movedBy(next Chain) bool {
	if len(i.Chains) == 0 || len(i.Chains[len(i.Chains)-1].Certificates) == 1 && next.signedBy(i.Key) {
		return false
	}
	return !slices.ContainsFunc(i.Chains, func(had Chain) bool { return bytes.Equal(had.root(), next.root()) })
}

// apply asks for approval where the address moves, since what was issued points to the old one, and where the authority moves under another root.
// The second factor of the class is for every change.
func (c SetIssuer) apply(x *execution) error {
	k, is, err := x.state.Issuers().change(x, c.Key)
	if err != nil {
		return err
	}
	class, _ := x.state.Classes().Get(k.Class)
	if err := class.demandFactor(x, x.deed.Action); err != nil {
		return err
	}
	told := Event{Subject: keySubject(k.Name), SubjectID: string(k.ID), From: is.URL}
	if x.asked = true; c.URL != nil {
		if err := validText("the address", *c.URL, maxTerm+MaxKeyName); err != nil {
			return err
		}
		if is.URL != "" && is.URL != *c.URL {
			err = x.demand(k.Class, x.deed.Action)
		}
		is.URL = *c.URL
	}
	if c.Chain != nil {
		before := is
		is.Chains = slices.DeleteFunc(slices.Clone(is.Chains), func(had Chain) bool {
			return had.Version == c.Chain.Version || had.NotAfter.Add(RevocationMemory).Before(x.state.now)
		})
		if err := c.Chain.check(x, k, len(is.Chains)); err != nil {
			return err
		}
		replaced, _ := before.Chain(c.Chain.Version)
		if err := cmp.Or(replaced.Stands(x.state), x.state.Issuers().checkAfterStop(&before, *c.Chain)); err != nil {
			return err
		}
		if before.movedBy(*c.Chain) {
			err = cmp.Or(err, x.demand(k.Class, x.deed.Action))
		}
		is.Chains = slices.SortedFunc(slices.Values(append(is.Chains, *c.Chain)), func(a, b Chain) int { return cmp.Compare(a.Version, b.Version) })
		told.Version, told.Detail = c.Chain.Version, fmt.Sprintf("certificate=sha256:%x not_after=%s", sha256.Sum256(c.Chain.Certificates[0]), stamp(c.Chain.NotAfter))
	}
	issuing, badWait := c.checkPublication(x, &k)
	if err = cmp.Or(badWait, err); err != nil {
		return err
	}
	if err := x.restrictAll(); err != nil {
		return err
	}
	is.put(x)
	told.To = is.URL
	if issuing == 0 {
		x.emit(told)
		return nil
	}
	told.Detail += " issues_at=" + stamp(x.state.now.Add(c.PublishFor))
	x.emit(told)
	k.delaySwitchForCRL(x, issuing, c.Chain.Version, c.PublishFor)
	return nil
}

// replay installs nothing, and holds the key: a later certificate may allow less or more, which replicas cannot read.
func (c SetIssuer) replay(r *restore) Taken {
	is, subject := r.state.Issuers().Of(c.Key), r.issuerSubject(c.Key)
	if c.Chain != nil && r.state.KeyRecord(c.Key).lacks(c.Chain.Version) {
		r.cannot(fmt.Sprintf("version %d is lost, and cannot revoke what it has issued: %s", c.Chain.Version, revokeAbove))
	}
	if subject == "" {
		return r.finish("")
	}
	if c.Chain != nil && len(is.Chains) > 0 {
		if had, _ := is.Chain(c.Chain.Version); !slices.EqualFunc(had.Certificates, c.Chain.Certificates, bytes.Equal) {
			r.cannot("it got a certificate that may allow less than the one here: compare them (conclave ca show), and give it one again")
		}
	}
	if c.URL != nil && is.URL != "" && *c.URL != is.URL {
		r.cannot(fmt.Sprintf("its address was changed to %s: do that again (conclave ca publish)", quote(*c.URL)))
	}
	return r.finish(subject)
}

func (c Chain) check(x *execution, k Key, others int) error {
	v, has := k.Version(c.Version)
	switch {
	case k.Issues != IssuesX509:
		return refuse(CodeUnsupported, "key %s issues %s, and has no certificate of its own", k.Name, k.Issues)
	case len(c.Certificates) == 0 || max(len(c.Certificates), len(c.Above)) > MaxChain || !c.NotAfter.inCalendar() || !c.NotAfter.After(x.state.now):
		return invalid("a chain needs 1 to %d certificates, none of them expired", MaxChain)
	case !has || len(v.PublicKey) == 0 || !bytes.Contains(c.Certificates[0], v.PublicKey):
		return invalid("the first certificate is not for version %d of key %s", c.Version, k.Name)
	case c.Barred:
		return invalid("only the cluster can bar a chain")
	case others >= maxChains:
		return refuse(CodeLimit, "%d versions of key %s have a certificate, which is the limit: create another CA", maxChains, k.Name)
	}
	for _, der := range c.Certificates {
		if err := validSize("a certificate", der, 1, maxCertificate); err != nil {
			return err
		}
	}
	for _, id := range c.Above {
		if err := validText("the id of a certificate", id, MaxKeyName+1+maxSerial); err != nil {
			return err
		}
	}
	return c.Stands(x.state)
}

// Stands says why nothing is issued under a chain; nil if nothing is against it.
func (c Chain) Stands(s *State) error {
	if above := s.Issuers().RevokedAbove(c); above != nil {
		return refuse(CodeState, "certificate %s in the CA's chain is revoked: rotate the CA's key, and have it certified again (conclave "+
			"ca create)", above.ID())
	}
	return nil
}

// SetTemplate makes a template, or replaces it.
type SetTemplate struct {
	Key      KeyName  `cbor:"1,keyasint,omitempty"`
	Template Template `cbor:"2,keyasint,omitzero"`
}

func (c SetTemplate) key() KeyName { return c.Key }

func (c SetTemplate) basis(s *State) any {
	was, _ := s.Issuers().Of(c.Key).Template(c.Template.Name)
	return was
}

// apply: a template gives rights to whoever has a grant for it, so it needs the approval of a grant, too.
func (c SetTemplate) apply(x *execution) error {
	k, is, err := x.state.Issuers().change(x, c.Key)
	if err = cmp.Or(err, c.Template.valid()); err != nil {
		return err
	}
	t := c.Template
	was, replaces := is.Template(t.Name)
	if class := x.state.Classes().Record(k.Class); t.MaxLife > class.LongestCertificate() {
		return invalid("keys of class %s may issue for at most %s, and the template would allow %s: see --certificate-life of conclave class",
			class.Name, class.LongestCertificate(), t.MaxLife)
	}
	if replaces && was.told() == t.told() {
		return nil
	}
	if !replaces && len(is.Templates) >= maxTemplates {
		return refuse(CodeLimit, "key %s has %d templates, which is the limit", k.Name, maxTemplates)
	}
	if err := cmp.Or(x.demand(k.Class, x.deed.Action), x.demandIf(true, approveGrant)); err != nil {
		return err
	}
	told := Event{Subject: keySubject(k.Name), SubjectID: string(k.ID), To: t.told(), Detail: "template=" + t.Name}
	if replaces {
		if err := x.restrictAll(); err != nil {
			return err
		}
		told.From = was.told()
	} else {
		x.gives()
	}
	t.Revision = x.index
	is.Templates = slices.SortedFunc(slices.Values(append(is.without(t.Name), t)), func(a, b Template) int { return cmp.Compare(a.Name, b.Name) })
	is.put(x)
	x.emit(told)
	return nil
}

// replay deletes a template that has changed since the backup, because two templates cannot be compared.
func (c SetTemplate) replay(r *restore) Taken {
	was, has := r.state.Issuers().Of(c.Key).Template(c.Template.Name)
	if !has || was.told() == c.Template.told() {
		return Taken{}
	}
	taken := DeleteTemplate{c.Key, was.Name}.replay(r)
	if taken.Applied {
		r.note("template " + was.Name + " is deleted, because a restore cannot tell which version is stricter: " +
			"set it again (conclave ca template set)")
	}
	return taken
}

func (i *Issuer) without(template string) []Template {
	return slices.DeleteFunc(slices.Clone(i.Templates), func(t Template) bool { return t.Name == template })
}

// DeleteTemplate ends a template. What was issued by it stays valid.
type DeleteTemplate struct {
	Key  KeyName `cbor:"1,keyasint,omitempty"`
	Name string  `cbor:"2,keyasint,omitempty"`
}

func (c DeleteTemplate) key() KeyName { return c.Key }

func (c DeleteTemplate) apply(x *execution) error {
	k, is, err := x.state.Issuers().change(x, c.Key)
	if err != nil {
		return err
	}
	was, has := is.Template(c.Name)
	if !has {
		return refuse(CodeNotFound, "key %s has no template %q; see %s", k.Name, clip(c.Name),
			suggest.Command("conclave ca show %s", k.Name))
	}
	if err := x.restrictAll(); err != nil {
		return err
	}
	is.Templates = is.without(c.Name)
	is.put(x)
	x.emit(Event{Subject: keySubject(k.Name), SubjectID: string(k.ID), From: was.told(), Detail: "template=" + c.Name})
	return nil
}

func (c DeleteTemplate) replay(r *restore) Taken {
	is := r.state.Issuers().Of(c.Key)
	if len(is.without(c.Name)) == len(is.Templates) || r.state.Issuers().ended(is) {
		return Taken{}
	}
	return r.repeat(keySubject(c.Key), c)
}
