package issuer

import (
	"bytes"
	"cmp"
	"context"
	"crypto"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/asn1"
	"encoding/pem"
	"errors"
	"fmt"
	"maps"
	"net"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/internal/textfile"
	"github.com/conclave-vault/conclave/vault/certs/certname"
	"github.com/conclave-vault/conclave/vault/guard"
	"github.com/conclave-vault/conclave/vault/issuer/cahealth"
	"github.com/conclave-vault/conclave/vault/policy"
)

// Lives of authorities that do not say.
const (
	rootLife         = 10 * 365 * 24 * time.Hour
	intermediateLife = 3 * 365 * 24 * time.Hour
)

// authority is a version of an issuer's key with its chain, parsed. A root that signs its own certificate has no chain yet.
type authority struct {
	version  fsm.Version
	chain    []*x509.Certificate
	notAfter time.Time
	exposed  string // which key above it is compromised; empty if none is
}

func parseChain(c fsm.Chain) (authority, error) {
	chain, err := x509.ParseCertificates(bytes.Join(c.Certificates, nil))
	if err != nil {
		return authority{}, fmt.Errorf("reading the certificates of version %d: %w", c.Version, err)
	}
	return authority{version: c.Version, chain: chain, notAfter: c.NotAfter.Time()}, nil
}

// authority is the one that issues now.
func (i Issuer) authority(now time.Time) (authority, error) {
	c, has := i.State.Issuers().Signing(i.Key)
	switch {
	case !has:
		return authority{}, fmt.Errorf("%w: %s has no certificate yet; see: conclave help ca", guard.ErrKeyState, i.Key)
	case !c.NotAfter.Time().After(now):
		return authority{}, fmt.Errorf("%w: the certificate of %s, or one in its chain, expired on %s; issue a new one with: conclave ca create",
			guard.ErrKeyState, i.Key, c.NotAfter.Time().Format(time.RFC3339))
	}
	if err := c.CheckMayIssue(i.State); err != nil {
		return authority{}, fmt.Errorf("%w: %w", guard.ErrKeyState, err)
	}
	by, err := parseChain(c)
	by.notAfter = i.State.Issuers().End(i.Record, c).Time()
	if i.Record.Renewal != nil && !by.notAfter.After(now) {
		return authority{}, fmt.Errorf("%w: the originator period of %s has ended, and its renewal is not complete; see: conclave ca show",
			guard.ErrKeyState, i.Key)
	}
	if above := i.State.Issuers().CompromisedAbove(c); above != nil {
		by.exposed = fmt.Sprintf("version %d of %s, in the chain of %s, is compromised, and verifiers will stop trusting it; "+
			"an administrator must have %[3]s certified again: conclave ca create", above.Version, above.Key, i.Key)
	}
	return by, err
}

// warning says why a certificate may not last as long as it should.
func (a authority) warning(wanted time.Time) string {
	if a.exposed != "" || len(a.chain) == 0 || !wanted.After(a.notAfter) {
		return a.exposed
	}
	return fmt.Sprintf("the certificate expires early, together with its CA on %s; an administrator can issue a new CA certificate: "+
		"conclave ca create", a.notAfter.Format(time.DateOnly))
}

// readChain checks certificates for an issuer's own key.
func (i Issuer) readChain(text string) (*fsm.Chain, error) {
	if err := i.must(fsm.IssuesX509); err != nil {
		return nil, err
	}
	all, err := readPEM(text)
	if err != nil {
		return nil, err
	}
	own, root := all[0], all[len(all)-1]
	at := slices.IndexFunc(i.Record.Versions, func(v fsm.KeyVersion) bool { return bytes.Equal(v.PublicKey, own.RawSubjectPublicKeyInfo) })
	switch {
	case len(all) > fsm.MaxChain:
		return nil, invalid("a chain may have at most %d certificates", fsm.MaxChain)
	case at < 0:
		return nil, invalid("the first certificate (%s) does not match any version of key %s; "+
			"put the CA's own certificate first, and the root last", own.Subject, i.Key)
	case lacks(own, i.Record.Versions[at].Imported) != "":
		return nil, invalid("the certificate is not a CA certificate that can sign certificates and CRLs: it needs %s",
			lacks(own, i.Record.Versions[at].Imported))
	case !bytes.Equal(root.RawIssuer, root.RawSubject):
		return nil, invalid("the chain ends with %s, which is not a root; add the certificate of %s", root.Subject, root.Issuer)
	}
	chain, begins := &fsm.Chain{Version: i.Record.Versions[at].Version, NotAfter: fsm.TimeOf(own.NotAfter)}, own.NotBefore
	if err := i.checkIdentity(i.Record.Versions[at], own); err != nil {
		return nil, err
	}
	issuers, signers := i.State.Issuers(), []fsm.KeyName{i.Key} // a new root has signed its own certificate, and is not listed yet
	for _, other := range issuers.All() {
		if other.Key != i.Key {
			signers = append(signers, other.Key)
		}
	}
	for _, c := range all {
		if err := fsm.ValidCertificateSize(c.Raw); err != nil {
			return nil, invalid("%w", err)
		}
		chain.Certificates, chain.NotAfter = append(chain.Certificates, c.Raw), min(chain.NotAfter, fsm.TimeOf(c.NotAfter))
		if c.NotBefore.After(begins) {
			begins = c.NotBefore
		}
		for _, signer := range signers {
			if above := issuers.Issued(signer, c.SerialNumber.Text(16)); above != nil && (above.Certificate == nil || bytes.Equal(above.Certificate, c.Raw)) {
				chain.Above = append(chain.Above, above.ID())
			}
		}
	}
	if err := verifyChain(all, begins); err != nil {
		return nil, invalid("the chain does not verify: %w", err)
	}
	return chain, nil
}

// checkIdentity refuses a certificate that changes the subject or the key identifier, by which CRLs and OCSP know a version.
func (i Issuer) checkIdentity(v fsm.KeyVersion, next *x509.Certificate) error {
	had, has := i.Chain(v.Version)
	if !has {
		return nil
	}
	present, err := x509.ParseCertificate(had.Certificates[0])
	if err != nil {
		return nil //nolint:nilerr // a certificate that this release cannot read must stay replaceable
	}
	if !bytes.Equal(present.RawSubject, next.RawSubject) {
		return invalid("version %d of %s has the subject %s, which cannot change; to use another subject, rotate the key first",
			v.Version, i.Key, present.Subject)
	}
	return i.checkKeyID(v, present, next)
}

// lacks lists what a CA's certificate needs and does not have. An existing CA cannot easily get another certificate, so an imported one may
// lack the two extensions that verifiers do without, and that openssl req -x509 has not always written.
func lacks(c *x509.Certificate, imported bool) string {
	var all []string
	unlimited := imported && c.KeyUsage == 0
	for _, need := range []struct {
		what string
		has  bool
	}{
		{"CA:TRUE", c.IsCA},
		{"keyCertSign", unlimited || c.KeyUsage&x509.KeyUsageCertSign != 0},
		{"cRLSign", unlimited || c.KeyUsage&x509.KeyUsageCRLSign != 0},
		{"a subject key identifier", imported || len(c.SubjectKeyId) > 0},
	} {
		if !need.has {
			all = append(all, need.what)
		}
	}
	return strings.Join(all, ", ")
}

// CertificateRequest is a request for a CA certificate.
type CertificateRequest struct {
	Text    string // PKCS #10, in PEM
	Warning string
	Index   uint64
}

// draftRequest returns the request for the primary version. If the subject is inherited, the present chain stands in for that of the
// external CA.
func (i Issuer) draftRequest(subject []fsm.Label, inherit bool) (*x509.CertificateRequest, error) {
	spki := i.Record.PrimaryVersion().PublicKey
	g, err := generationBefore(i.State, i.Key, spki)
	if err != nil {
		return nil, err
	}
	a, by := Authority{Name: subject}, authority{}
	if inherit && g != nil {
		a.Inherit = []Term{TermSubject}
		by.chain = g.above
	}
	draft := &x509.CertificateRequest{}
	if draft.RawSubject, err = a.subject(g, draft, spki, by); err != nil {
		return nil, err
	}
	draft.ExtraExtensions, err = g.requestExtensions()
	return draft, err
}

// Request makes a request for the primary version of an issuer's key. With inherit, its subject is derived from the CA's present one.
func (k *Keeper) Request(
	ctx context.Context, c policy.Principal, name fsm.KeyName, subject []fsm.Label, inherit bool,
) (CertificateRequest, error) {
	i, err := k.find(ctx, c, fsm.OpIssueCA, name, "", func(i Issuer) error { return i.must(fsm.IssuesX509) })
	if err != nil {
		return CertificateRequest{}, err
	}
	draft, err := i.draftRequest(subject, inherit)
	if err != nil {
		return CertificateRequest{}, err
	}
	shown, err := subjectText(draft.RawSubject)
	if err != nil {
		return CertificateRequest{}, err
	}
	input := &guard.Input{Context: map[string]string{"request": shown}}
	key, err := k.signer(ctx, i, guard.Request{Caller: c, Op: fsm.OpIssueCA, Name: name, Version: i.Record.Primary, Input: input})
	if err != nil {
		return CertificateRequest{}, err
	}
	der, err := x509.CreateCertificateRequest(rand.Reader, draft, key)
	if err != nil {
		return CertificateRequest{}, key.failed(err)
	}
	return CertificateRequest{
		Text:    string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE REQUEST", Bytes: der})),
		Warning: i.sharedSubject(draft.RawSubject, i.Record.Primary), Index: i.State.Applied(),
	}, nil
}

// subjectText is a subject as approvers see it.
func subjectText(der []byte) (string, error) {
	var name pkix.RDNSequence
	if _, err := asn1.Unmarshal(der, &name); err != nil {
		return "", invalid("the subject cannot be read: %w", textfile.DERError(err))
	}
	return name.String(), nil
}

var errNameless = errors.New("a CA needs a common name, such as CN=Example Root")

// Authority is what is asked for the certificate of one.
type Authority struct {
	Issuer fsm.KeyName // that signs
	Subject
	Name       []fsm.Label   // empty: that in the subject's request
	Life       time.Duration // 0: ten years for a root, else three
	PathLength uint32
	// Permitted and Excluded are name constraints: dns:example.com, ip:10.0.0.0/8, email:example.com, uri:example.com.
	Permitted, Excluded []string
	Usages              []string // of what is issued below it; empty: any
	Policies            []string // object identifiers
	URIs                []string `json:",omitempty"` // subject alternative names, such as the SPIFFE ID of a trust domain
	// Inherit names the terms that come from the present certificate of Key instead, if it has one.
	Inherit []Term `json:",omitempty"`
	// KeyID is the subject key identifier of an external CA, in hexadecimal. Empty: see externalKeyID.
	KeyID string `json:",omitempty"`
}

// constraints are one side of the name constraints of a certificate.
type constraints struct {
	dns, email, uri *[]string
	ip              *[]*net.IPNet
}

func (into constraints) add(all []string) error {
	for _, text := range all {
		kind, value, _ := strings.Cut(text, ":")
		if list := map[string]*[]string{"dns": into.dns, "email": into.email, "uri": into.uri}[kind]; list != nil {
			if host, err := normalHost(strings.TrimPrefix(value, ".")); err == nil && strings.HasSuffix(value, host) && (kind != "dns" || value == host) {
				*list = append(*list, value)
				continue
			}
		}
		_, network, err := net.ParseCIDR(value)
		if kind != "ip" || err != nil || policy.CheckNetwork(value) != nil {
			return fmt.Errorf("%.80q is not a name constraint; write dns:example.com, ip:10.0.0.0/8, email:example.com or uri:example.com", text)
		}
		*into.ip = append(*into.ip, network)
	}
	return nil
}

func (of constraints) texts() (all []string) {
	for kind, names := range map[string][]string{"dns:": *of.dns, "email:": *of.email, "uri:": *of.uri} {
		for _, name := range names {
			all = append(all, kind+name)
		}
	}
	for _, network := range *of.ip {
		all = append(all, "ip:"+network.String())
	}
	slices.Sort(all)
	return all
}

func permittedBy(c *x509.Certificate) constraints {
	return constraints{&c.PermittedDNSDomains, &c.PermittedEmailAddresses, &c.PermittedURIDomains, &c.PermittedIPRanges}
}

func excludedBy(c *x509.Certificate) constraints {
	return constraints{&c.ExcludedDNSDomains, &c.ExcludedEmailAddresses, &c.ExcludedURIDomains, &c.ExcludedIPRanges}
}

// LimitsOf an authority's certificate are its constraints, usages, policies, URIs and path length, as they are asked for.
func LimitsOf(c *x509.Certificate) Authority {
	a := Authority{PathLength: uint32(max(c.MaxPathLen, 0)), Permitted: permittedBy(c).texts(), Excluded: excludedBy(c).texts()}
	if len(a.Permitted) > 0 && len(c.PermittedIPRanges) == 0 { // these follow by themselves
		a.Excluded = slices.DeleteFunc(a.Excluded, func(text string) bool { return strings.HasSuffix(text, "/0") })
	}
	for _, name := range slices.Sorted(maps.Keys(usages)) {
		if slices.Contains(c.ExtKeyUsage, usages[name]) {
			a.Usages = append(a.Usages, name)
		}
	}
	for _, oid := range c.Policies {
		a.Policies = append(a.Policies, oid.String())
	}
	for _, uri := range c.URIs {
		a.URIs = append(a.URIs, uri.String())
	}
	return a
}

// commonName returns the last one of a subject, and whether it has any.
func commonName(subject []byte) (string, bool) {
	parts, _ := certname.Decode(subject) // one that cannot be read has no common name
	all := certname.Requested{Subject: slices.Concat(parts...)}.CommonNames()
	if len(all) == 0 {
		return "", false
	}
	return all[len(all)-1], true
}

func checkCommonName(subject []byte) error {
	name, has := commonName(subject)
	if !has {
		return errNameless
	}
	_, err := certname.Normal("cn", name)
	return err
}

// draft is the certificate, but for its dates.
func (a Authority) draft(public crypto.PublicKey, subject []byte, g *generation, by authority) (*x509.Certificate, error) {
	c := &x509.Certificate{
		PublicKey: public, IsCA: true, BasicConstraintsValid: true, MaxPathLen: int(a.PathLength), MaxPathLenZero: a.PathLength == 0,
		KeyUsage: x509.KeyUsageCertSign | x509.KeyUsageCRLSign | x509.KeyUsageDigitalSignature, PermittedDNSDomainsCritical: true,
		RawSubject: subject,
	}
	var badUsage, badPolicy error
	c.Subject.CommonName, _ = commonName(subject)
	if a.PathLength > fsm.MaxChain-1 || len(a.Permitted)+len(a.Excluded)+len(a.Policies) > fsm.MaxNames {
		return nil, fmt.Errorf("a CA may have at most %d levels of CAs below it, and %d name constraints and policies",
			fsm.MaxChain-1, fsm.MaxNames)
	}
	for _, text := range a.URIs {
		normal, err := certname.URI(text)
		u, _ := url.Parse(normal) // certname.URI has parsed it
		if err != nil || len(a.URIs) > fsm.MaxNames {
			return nil, cmp.Or(err, fmt.Errorf("a CA certificate has at most %d URIs", fsm.MaxNames))
		}
		c.URIs = append(c.URIs, u)
	}
	c.ExtKeyUsage, badUsage = usagesOf(a.Usages)
	c.Policies, badPolicy = policiesOf(a.Policies)
	err := cmp.Or(badUsage, badPolicy, permittedBy(c).add(a.Permitted), excludedBy(c).add(a.Excluded))
	if len(a.Permitted) > 0 && len(c.PermittedIPRanges) == 0 && !g.leavesAddressesToChain(by) {
		c.ExcludedIPRanges = cahealth.EveryAddress()
	}
	return c, err
}

// installable refuses a key of this cluster whose chain is revoked. It could not install a new certificate, which would stay valid and unused.
func (a Authority) installable(s *fsm.State) error {
	k := s.KeyRecord(a.Key)
	if k == nil {
		return nil
	}
	had, _ := s.Issuers().Of(a.Key).Chain(k.Primary)
	afterStop := s.Issuers().CheckMayCertify(a.Key, k.Primary, a.Issuer)
	if a.Key == a.Issuer {
		afterStop = s.Issuers().CheckMayBecomeRoot(a.Key)
	}
	if err := cmp.Or(had.Stands(s), afterStop); err != nil {
		return fmt.Errorf("%w: %w", guard.ErrKeyState, err)
	}
	return nil
}

// signingIssuer finds an issuer with which the caller may sign a CA certificate.
func (k *Keeper) signingIssuer(ctx context.Context, c policy.Principal, name fsm.KeyName) (Issuer, error) {
	i, err := k.find(ctx, c, fsm.OpIssueCA, name, "", func(i Issuer) error { return i.must(fsm.IssuesX509) })
	if err != nil {
		return i, err
	}
	return k.Get(ctx, c, name) // a rotation, a new key or the first try of a repeat must be seen
}

// prepare returns the certificate that is to be signed, and the authority that signs it.
func (a Authority) prepare(i Issuer, request *x509.CertificateRequest, now time.Time) (next successor, by authority, err error) {
	by = authority{version: i.Record.Primary}
	if a.Key != a.Issuer {
		if by, err = i.authority(now); err != nil {
			return next, by, err
		}
	}
	next, err = a.under(by, i.State, request, now)
	return next, by, err
}

// under returns the certificate that an authority is to sign. Renewals and replacements by hand both come from here.
func (a Authority) under(by authority, s *fsm.State, request *x509.CertificateRequest, now time.Time) (successor, error) {
	next, err := a.follow(s, request, by)
	if err != nil {
		return next, err
	}
	if a.Key == "" {
		if next.SubjectKeyId, next.warning, err = a.externalKeyID(s, request, by, now); err != nil {
			return next, err
		}
	} else if a.KeyID != "" {
		return next, invalid("a key identifier can be chosen only for an external CA, and %s is a key of this cluster", a.Key)
	}
	life := cmp.Or(next.terms.Life, intermediateLife)
	if a.Key == a.Issuer {
		life = cmp.Or(next.terms.Life, rootLife)
	}
	if life < time.Minute || life > fsm.MaxAuthorityLife {
		return next, invalid("a CA certificate must last from a minute to 30 years, not %s", life)
	}
	if err := by.allowsLevels(max(next.MaxPathLen, 0)); err != nil {
		return next, err
	}
	if a.Key != "" && len(by.chain) >= fsm.MaxChain {
		return next, invalid("a chain may have at most %d certificates, and that of %s has as many already", fsm.MaxChain, a.Issuer)
	}
	next.terms.Life = life
	next.NotBefore = now.Add(-backdate)
	next.NotAfter = now.Add(life)
	return next, nil
}

// shown is what approvers see of every CA certificate.
func (next successor) shown() (map[string]string, error) {
	subject, err := subjectText(next.RawSubject)
	if err != nil {
		return nil, err
	}
	a := next.terms
	levels := fmt.Sprint(next.MaxPathLen)
	if next.MaxPathLen < 0 {
		levels = "unlimited"
	}
	return map[string]string{
		"subject": subject, "life": a.Life.String(), "path_length": levels,
		"permitted": strings.Join(a.Permitted, " "), "excluded": strings.Join(a.Excluded, " "),
		"usages": strings.Join(a.Usages, " "), "policies": strings.Join(a.Policies, " "),
	}, nil
}

// allowsLevels checks the path length of a CA certificate against those of the chain that signs it.
func (a authority) allowsLevels(pathLength int) error {
	for above, parent := range a.chain {
		if levels := pathLength + above + 1; parent.MaxPathLen >= 0 && levels > parent.MaxPathLen {
			return invalid("%s allows %d levels of CAs below it, and this would make %d", parent.Subject, parent.MaxPathLen, levels)
		}
	}
	return nil
}

// omitted are the names of a request that a CA's certificate does not get.
func (a Authority) omitted(request certname.Requested) (all []string) {
	given, _ := subjectOf(a.Name) // draft has checked it
	for _, attribute := range request.Subject {
		if len(a.Name) > 0 && !slices.Contains(given, attribute) {
			all = append(all, attribute.String())
		}
	}
	for _, name := range request.Alternatives {
		if uri, is := strings.CutPrefix(name, "uri:"); !is || !slices.Contains(a.URIs, uri) {
			all = append(all, name)
		}
	}
	return all
}

// IssueAuthority signs the certificate of an authority. If the subject's key is the issuer's own, that is a root.
func (k *Keeper) IssueAuthority(ctx context.Context, c policy.Principal, id fsm.RequestID, a Authority) (Certificate, error) {
	i, err := k.signingIssuer(ctx, c, a.Issuer)
	if err != nil {
		return Certificate{}, err
	}
	request, err := a.read(i.State, c)
	if err != nil {
		return Certificate{}, err
	}
	if err := a.installable(i.State); err != nil {
		return Certificate{}, err
	}
	inRequest, err := requested(request)
	if err != nil {
		return Certificate{}, err
	}
	now := k.now(ctx)
	next, by, err := a.prepare(i, request, now)
	if err != nil {
		return Certificate{}, err
	}
	shown, err := next.shown()
	if err != nil {
		return Certificate{}, err
	}
	if uris := next.terms.URIs; len(uris) > 0 {
		shown["uris"] = strings.Join(uris, " ")
	}
	if a.KeyID != "" {
		shown["key_identifier"] = fmt.Sprintf("%X", next.SubjectKeyId)
	}
	if others := unnamedExtensions(next.Certificate); others != "" {
		shown["other_extensions"] = others
	}
	if certified := i.State.KeyRecord(a.Key); certified != nil && certified.PrimaryVersion().Imported {
		shown["key"] = "imported: a copy may exist outside the cluster"
	}
	draft := fsm.Issued{Key: i.Key, Version: by.version, Names: []string{"cn:" + next.Subject.CommonName}}
	done, err := k.record(ctx, c, id, a, draft, func(draft *fsm.Issued) error {
		return k.certify(ctx, i, by, next.Certificate, draft, func(spki []byte) guard.Request {
			return guard.Request{Caller: c, Op: fsm.OpIssueCA, Name: i.Key, Version: by.version, Input: &guard.Input{Data: spki, Context: shown}}
		})
	}, func(signed fsm.Issued) fsm.Command { return fsm.IssueCA{Issued: signed} })
	if done.Warning = by.warning(now.Add(next.terms.Life)); a.Key == a.Issuer {
		done.Chain = ""
	}
	if a.Key == "" && cahealth.OnlyRootExcludesAddresses(append([]*x509.Certificate{next.Certificate}, by.chain...)) {
		next.warning = sentence(next.warning, openAddressesWarning("this CA")) // a CA of this cluster has it among its own warnings
	}
	done.Warning = sentence(done.Warning, next.warning,
		omission(a.omitted(inRequest), "a CA gets only the subject and the URIs that were given for it"))
	return done, err
}
