package issuer

import (
	"bytes"
	"cmp"
	"context"
	"crypto"
	"crypto/ecdsa"
	"crypto/ed25519"
	"crypto/rand"
	"crypto/rsa"
	"crypto/sha256"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"math/big"
	"slices"
	"strings"
	"time"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/internal/textfile"
	"github.com/conclave-vault/conclave/vault/certs/certname"
	"github.com/conclave-vault/conclave/vault/certs/certpath"
	"github.com/conclave-vault/conclave/vault/guard"
	"github.com/conclave-vault/conclave/vault/policy"
)

const (
	maxPEM = 128 << 10 // bytes of a request, or of a chain
	// Bits of a subject's RSA key: SP 800-131A disallows fewer, and more cost too much to verify.
	minRSA, maxRSA = 2048, 8192
)

var x509Names = certname.Kinds

var usages = map[string]x509.ExtKeyUsage{
	"server": x509.ExtKeyUsageServerAuth, "client": x509.ExtKeyUsageClientAuth, "code": x509.ExtKeyUsageCodeSigning, "email": x509.ExtKeyUsageEmailProtection,
}

func usagesOf(names []string) (all []x509.ExtKeyUsage, err error) {
	for _, name := range slices.Compact(slices.Sorted(slices.Values(names))) {
		u, known := usages[name]
		if !known {
			return nil, fmt.Errorf("%.40q is not a usage; use server, client, code or email", name)
		}
		all = append(all, u)
	}
	return all, nil
}

func policiesOf(texts []string) (all []x509.OID, err error) {
	for _, text := range slices.Compact(slices.Sorted(slices.Values(texts))) {
		oid, err := x509.ParseOID(text)
		if err != nil {
			return nil, fmt.Errorf("%.60q is not an object identifier, such as 2.23.140.1.2.1", text)
		}
		all = append(all, oid)
	}
	return all, nil
}

// blank is a certificate with what its template fixes, except for the subject.
func blank(t fsm.Template) (*x509.Certificate, error) {
	extended, badUsage := usagesOf(t.Usages)
	policies, badPolicy := policiesOf(t.Policies)
	c := &x509.Certificate{KeyUsage: x509.KeyUsageDigitalSignature, ExtKeyUsage: extended, Policies: policies, BasicConstraintsValid: true}
	return c, errors.Join(badUsage, badPolicy)
}

func checkX509Template(t fsm.Template) error {
	fixed, badSubject := subjectOf(t.Fixed)
	_, err := blank(t)
	switch err = errors.Join(badSubject, err); {
	case err != nil:
		return err
	case len(t.Usages) == 0: // verifiers would take the certificate for anything
		return errors.New("it needs a usage: server, client, code or email")
	case hasAttribute(fixed, certname.CommonName):
		return errors.New("the common name cannot be a fixed value: allow it as a name, cn:NAME")
	case hasAttribute(fixed, certname.EmailAddress):
		return errors.New("an email address cannot be a fixed value: allow it as a name, email:ADDRESS")
	case slices.Contains(t.Usages, "server") && len(valuesOf(t.Names, "cn")) > 0:
		return errors.New("old programs treat a server's common name as a host name, so it cannot have its own pattern: allow dns: " +
			"names, one of which can be the common name")
	}
	return checkPatterns(t.Names, x509Names...)
}

// Subject is whose public key a certificate is for: that in a request (PKCS #10, in PEM), or that of a key of the cluster.
type Subject struct {
	CSR string
	Key fsm.KeyName
}

// read returns the public key, and for a request what it says.
func (sub Subject) read(s *fsm.State, c policy.Principal) (*x509.CertificateRequest, error) {
	if (sub.CSR == "") == (sub.Key == "") {
		return nil, invalid("give either a certificate request or the name of a key")
	}
	if sub.CSR != "" {
		return readCSR(sub.CSR)
	}
	on := s.OfKey(sub.Key)
	if err := policy.Authorize(s, c, fsm.ReadKey, on); err != nil {
		return nil, fmt.Errorf("key %.80s: %w", sub.Key, err)
	}
	if on.Key == nil {
		return nil, fmt.Errorf("%w: there is no key %.80q", guard.ErrNotFound, sub.Key)
	}
	v := on.Key.PrimaryVersion()
	if v.State > fsm.StateActive {
		return nil, fmt.Errorf("%w: %s version %d is %s and cannot be certified", guard.ErrKeyState, sub.Key, v.Version, v.State)
	}
	public, _ := x509.ParsePKIXPublicKey(v.PublicKey) // strong refuses what is none
	return &x509.CertificateRequest{PublicKey: public}, strong(public)
}

func readCSR(text string) (*x509.CertificateRequest, error) {
	blocks, err := readBlocks(text)
	if err != nil {
		return nil, err
	}
	if len(blocks) == 0 || !strings.HasSuffix(blocks[0].Type, "CERTIFICATE REQUEST") {
		return nil, invalid("this is not a PEM certificate request; create one with: openssl req -new")
	}
	if len(blocks) > 1 {
		return nil, invalid("give exactly one request: the text has %d PEM blocks", len(blocks))
	}
	r, err := textfile.ParseRequest(blocks[0].Bytes)
	if err != nil {
		return nil, invalid("the certificate request cannot be read: %w", err)
	}
	if certpath.IsPSSKey(r.RawSubjectPublicKeyInfo) {
		return nil, invalid("the request's key is restricted to RSA-PSS, and such keys are not certified; use a plain RSA key, which can " +
			"also sign with PSS")
	}
	if err := strong(r.PublicKey); err != nil {
		return nil, err
	}
	if err := certpath.CheckRequest(r); errors.Is(err, certpath.ErrUnchecked) {
		return nil, invalid("the request: %w", err)
	} else if err != nil {
		return nil, invalid("the request is not signed by its own key: %w", err)
	}
	return r, nil
}

// strong refuses a public key that should be in no certificate.
func strong(public crypto.PublicKey) error {
	switch k := public.(type) {
	case ed25519.PublicKey:
		return nil
	case *ecdsa.PublicKey:
		if k.Params().BitSize >= 256 {
			return nil
		}
	case *rsa.PublicKey:
		if bits := k.N.BitLen(); bits >= minRSA && bits <= maxRSA && bits%8 == 0 && k.E >= 1<<16+1 && k.E%2 == 1 && k.N.Bit(0) == 1 {
			return nil
		}
	}
	return invalid("the key is too weak or of an unsupported type; use ECDSA P-256, P-384 or P-521, Ed25519, or RSA of %d to %d bits with "+
		"the exponent 65537", minRSA, maxRSA)
}

// IssueX509 signs a certificate by a template. Without names the order has those of the subject's request.
func (k *Keeper) IssueX509(ctx context.Context, c policy.Principal, id fsm.RequestID, o Order, sub Subject) (Certificate, error) {
	j, err := k.beginCertificate(ctx, c, fsm.IssuesX509, o)
	if err != nil {
		return Certificate{}, err
	}
	var request *x509.CertificateRequest
	read := func(s *fsm.State) (err error) {
		request, err = sub.read(s, c)
		return err
	}
	if sub.Key == "" {
		err = read(j.State)
	} else {
		err = k.settled(ctx, sub.Key, read) // the job's state may lack the key, or a restriction of it
	}
	if err != nil {
		return Certificate{}, err
	}
	inRequest, err := requested(request)
	if err != nil {
		return Certificate{}, err
	}
	named, err := j.naming(o.Names, inRequest)
	if err != nil {
		return Certificate{}, err
	}
	by, err := j.authority(j.now)
	if err != nil {
		return Certificate{}, err
	}
	next, err := blank(j.template)
	if err != nil {
		return Certificate{}, err
	}
	if err := named.apply(next); err != nil {
		return Certificate{}, err
	}
	names := named.names
	if _, is := request.PublicKey.(*rsa.PublicKey); is && (slices.Contains(j.template.Usages, "server") || slices.Contains(j.template.Usages, "email")) {
		next.KeyUsage |= x509.KeyUsageKeyEncipherment
	}
	next.PublicKey, next.NotBefore, next.NotAfter = request.PublicKey, j.now.Add(-backdate), j.now.Add(j.life)
	draft := fsm.Issued{Key: j.Key, Version: by.version, Template: j.template.Name, Names: names}
	done, err := k.record(ctx, c, id, []any{o, sub}, draft, func(draft *fsm.Issued) error {
		return k.certify(ctx, j.Issuer, by, next, draft, func(spki []byte) guard.Request { return j.use(by.version, names, spki) })
	}, func(signed fsm.Issued) fsm.Command { return fsm.Issue{Issued: signed, Template: j.template.Revision} })
	if done.Warning = by.warning(j.now.Add(j.life)); done.Warning == "" && o.Life == 0 && j.life < j.template.Life {
		done.Warning = fmt.Sprintf("the certificate's lifetime is shorter than its template specifies, because class %s allows %s",
			j.Record.Class, j.life)
	}
	why := "template " + j.template.Name + " has no pattern for them"
	if len(o.Names) > 0 {
		why = "other names were given, or " + why
	}
	done.Warning = sentence(done.Warning, omission(named.omitted, why))
	return done, err
}

// certify completes a certificate, has it signed, and puts it into the draft. It is the one place where a key signs X.509 certificates.
func (k *Keeper) certify(ctx context.Context, i Issuer, by authority, next *x509.Certificate, draft *fsm.Issued, use func(spki []byte) guard.Request) error {
	spki, err := x509.MarshalPKIXPublicKey(next.PublicKey)
	if err != nil {
		return invalid("%w", err)
	}
	serial := make([]byte, 16) // 126 random bits; positive, and of one length
	rand.Read(serial)
	serial[0] = serial[0]&0x3f | 0x40
	draft.Subject, next.SerialNumber = sha256.Sum256(spki), new(big.Int).SetBytes(serial)
	if !next.IsCA { // RFC 5280 §4.2.1.2 wants one; the library derives it for an authority whose draft has none
		next.SubjectKeyId = draft.Subject[:20]
	}
	if err := i.admits(draft, spki, use(spki).Caller); err != nil {
		return err
	}
	parent := next
	if len(by.chain) > 0 {
		if parent = by.chain[0]; next.NotAfter.After(by.notAfter) {
			next.NotAfter = by.notAfter
		}
		if i.URL != "" {
			base := fmt.Sprintf("%s/-/%d", i.URL, by.version)
			next.IssuingCertificateURL, next.CRLDistributionPoints, next.OCSPServer = []string{base + ".crt"}, []string{base + ".crl"}, []string{i.URL + "/-/ocsp"}
		}
	}
	key, err := k.signer(ctx, i, use(spki))
	if err != nil {
		return err
	}
	signed, err := by.sign(next, parent, key, key.failed)
	if err != nil {
		return err
	}
	draft.Serial, draft.NotAfter, draft.Certificate = signed.SerialNumber.Text(16), fsm.TimeOf(signed.NotAfter), signed.Raw
	return nil
}

// sign makes a certificate, and verifies it under the authority's chain. failed explains an error of the key.
func (a authority) sign(next, parent *x509.Certificate, key crypto.Signer, failed func(error) error) (*x509.Certificate, error) {
	der, err := x509.CreateCertificate(rand.Reader, next, parent, next.PublicKey, key)
	if err != nil {
		return nil, failed(err)
	}
	if err := fsm.ValidCertificateSize(der); err != nil {
		return nil, invalid("%w", err)
	}
	signed, err := x509.ParseCertificate(der)
	if err != nil {
		return nil, invalid("verifiers could not read this certificate, so nothing was issued: %w", err)
	}
	if len(a.chain) > 0 {
		if err := verifyChain(append([]*x509.Certificate{signed}, a.chain...), a.checkTime(next)); err != nil {
			return nil, invalid("the CA's own certificate does not allow this certificate, so nothing was issued: %w", err)
		}
	}
	return signed, nil
}

// checkTime is when a new certificate must verify. That is the time of issue, or the start of the chain if that is at most backdate later:
// the clock of the parent CA may be ahead.
func (a authority) checkTime(next *x509.Certificate) time.Time {
	now := next.NotBefore.Add(backdate)
	at := now
	for _, c := range a.chain {
		if c.NotBefore.After(at) && c.NotBefore.Sub(now) <= backdate {
			at = c.NotBefore
		}
	}
	return at
}

// verifyChain is what a verifier would say who trusts the last certificate: of signatures, dates, path lengths, name constraints and every usage of the first.
func verifyChain(chain []*x509.Certificate, at time.Time) error {
	wanted := chain[0].ExtKeyUsage
	if len(wanted) == 0 {
		wanted = []x509.ExtKeyUsage{x509.ExtKeyUsageAny}
	}
	isGiven := func(path []*x509.Certificate) bool { return slices.Equal(path, chain) }
	for _, usage := range wanted {
		paths, err := certpath.Verify(chain[:max(len(chain)-1, 1)], chain[len(chain)-1:], at, usage)
		if slices.ContainsFunc(paths, isGiven) {
			continue // Verify has checked each link
		}
		// A path may skip or reorder certificates, and checkLinks explains a broken link better than Verify does.
		if err := cmp.Or(checkLinks(chain), err); err != nil {
			return err
		}
	}
	return nil
}

// checkLinks checks that each certificate is signed by the next one.
func checkLinks(chain []*x509.Certificate) error {
	for n, c := range chain[1:] {
		if !bytes.Equal(chain[n].RawIssuer, c.RawSubject) {
			return fmt.Errorf("%s is not signed by the next certificate, %s", chain[n].Subject, c.Subject)
		}
		if err := certpath.SignedBy(chain[n], c); errors.Is(err, certpath.ErrUnchecked) || errors.Is(err, certpath.ErrWeak) {
			return fmt.Errorf("%s: %w", chain[n].Subject, err)
		} else if err != nil {
			return fmt.Errorf("%s is not signed by the next certificate, %s: %w", chain[n].Subject, c.Subject, err)
		}
	}
	return nil
}

func certificatePEM(der []byte) string {
	return string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der}))
}

func readBlocks(text string) ([]*pem.Block, error) {
	if len(text) > maxPEM {
		return nil, invalid("the text has more than %d bytes", maxPEM)
	}
	blocks, err := textfile.PEM([]byte(text))
	if err != nil {
		return nil, invalid("%w", err)
	}
	return blocks, nil
}

// readPEM parses certificates, at least one.
func readPEM(text string) (all []*x509.Certificate, err error) {
	blocks, err := readBlocks(text)
	if err != nil {
		return nil, err
	}
	if blocks, err = textfile.ExpandPKCS7(blocks); err != nil {
		return nil, invalid("%w", err)
	}
	for _, block := range blocks {
		if block.Type != "CERTIFICATE" {
			return nil, invalid("give only certificates, not %.40q", block.Type)
		}
		c, err := x509.ParseCertificate(block.Bytes)
		if err != nil {
			return nil, invalid("certificate %d cannot be read: %w", len(all)+1, err)
		}
		all = append(all, c)
	}
	if len(all) == 0 {
		return nil, invalid("no PEM certificate was found")
	}
	return all, nil
}

// hexSerial also takes what openssl and Vault print: capitals, colons, dashes.
func hexSerial(text string) string {
	digits := strings.ToLower(strings.ReplaceAll(strings.ReplaceAll(text, ":", ""), "-", ""))
	if significant := strings.TrimLeft(digits, "0"); significant != "" || digits == "" {
		return significant
	}
	return "0" // RFC 5280 forbids it, but OpenSSL signs and accepts it
}

func readX509(i Issuer, text string) (fsm.Issued, error) {
	all, err := readPEM(text)
	if err != nil {
		return fsm.Issued{}, err
	}
	if err := textfile.OneWithChain(all); err != nil {
		return fsm.Issued{}, invalid("%w", err)
	}
	c := all[0]
	for _, chain := range i.Chains {
		if by, err := parseChain(chain); err == nil && certpath.EverSignedBy(c.Raw, c.SignatureAlgorithm, by.chain[0]) == nil {
			return fsm.Issued{Key: i.Key, Version: chain.Version, Serial: c.SerialNumber.Text(16), NotAfter: fsm.TimeOf(c.NotAfter), Subject: sha256.Sum256(c.RawSubjectPublicKeyInfo)}, nil
		}
	}
	return fsm.Issued{}, invalid("%s did not sign this certificate; its issuer is %.200q", i.Key, c.Issuer)
}
