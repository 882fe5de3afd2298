package transit

import (
	"cmp"
	"context"
	"crypto"
	"crypto/ecdsa"
	"crypto/ed25519"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/rsa"
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/conclave-vault/conclave/internal/lazyregexp"
	"github.com/conclave-vault/conclave/internal/textfile"
	"github.com/conclave-vault/conclave/transport/kind"
	"github.com/conclave-vault/conclave/transport/vaultpb"
	"github.com/conclave-vault/conclave/vault/certs/certname"
)

// order is what issue and sign have in common.
type order struct {
	*vaultpb.IssueX509Request
	common     string
	onlyCommon bool // the common name is not to become an alternative one
	form
}

// form is how a certificate is written in an answer.
type form struct {
	format      string
	withoutRoot bool
	wholeChain  bool // ca_chain begins with the new certificate, as in Vault's answer for a CA
}

func (r authority) form() form {
	f := form{format: cmp.Or(r.text("format"), "pem"), withoutRoot: r.flag("remove_roots_from_chain")}
	if !slices.Contains([]string{"pem", "der", "pem_bundle"}, f.format) {
		r.refuse("format must be pem, der or pem_bundle")
	}
	return f
}

// order reads the parameters. The names in a request count beside them.
func (r authority) order(csr certname.Requested) order {
	commons := csr.CommonNames()
	if given := r.text("common_name"); given != "" || len(commons) == 0 {
		commons = []string{given}
	}
	o := order{
		IssueX509Request: &vaultpb.IssueX509Request{RequestId: newID(), Name: r.name, Template: r.role(), Shorten: true},
		common:           commons[len(commons)-1], onlyCommon: r.flag("exclude_cn_from_sans"),
		form: r.form(),
	}
	add := func(prefix string, values ...string) {
		for _, v := range values {
			if v = strings.TrimSpace(v); v != "" && !slices.Contains(o.GetNames(), prefix+v) {
				o.Names = append(o.Names, prefix+v)
			}
		}
	}
	hosts, addresses, uris := r.texts("alt_names"), r.texts("ip_sans"), r.texts("uri_sans")
	others, users := r.texts("other_sans"), r.texts("user_ids")
	if len(hosts)+len(addresses)+len(uris)+len(others)+len(users)+len(commons)+len(csr.Alternatives) > maxNames {
		r.refuse("there are more than %d names", maxNames)
		return o
	}
	for _, name := range hosts {
		if strings.Contains(name, "@") {
			add("email:", name)
		} else {
			add("dns:", name)
		}
	}
	add("ip:", addresses...)
	add("uri:", uris...)
	for _, other := range others {
		parts := otherSAN.FindStringSubmatch(other)
		if parts == nil {
			r.refuse("other_sans must be written as OID;UTF8:VALUE, not as %.80q", other)
			return o
		}
		add("", certname.Other(parts[1], parts[2]))
	}
	add("", csr.Alternatives...)
	add("subject:UID=", users...)
	add("cn:", commons...)
	if ttl := r.period("ttl"); ttl > 0 {
		o.Life = durationpb.New(ttl)
	}
	if len(o.GetNames()) == 0 {
		r.refuse("give a common_name, or alt_names, ip_sans, uri_sans or other_sans")
	}
	if asked := csr.CommonNames(); len(asked) > 0 && !slices.Equal(asked, commons) {
		r.warn("the certificate has the parameter common_name as its common name, and not that in the csr")
	}
	return o
}

var otherSAN = lazyregexp.New(`^([0-9.]+);(?i:UTF-?8):(.+)$`)

// maxNames bounds the work on a stranger's request. The cluster's own limit is lower.
const maxNames = 1000

// among reports whether the common name is one of the alternative names.
func (o order) among(names []string) bool {
	return slices.ContainsFunc(names, func(name string) bool {
		prefix, value, _ := strings.Cut(name, ":")
		return prefix != "cn" && strings.EqualFold(value, o.common)
	})
}

// check refuses what cannot be honoured. A common name stays out of the alternative names only where the template has a pattern for it.
func (r authority) check(ctx context.Context, o order) error {
	if err := cmp.Or(r.checkIssuerRef(ctx), r.strict()); err != nil || !o.onlyCommon || o.common == "" || o.among(o.GetNames()) {
		return err
	}
	t, err := r.template(ctx)
	if err == nil && len(ofKind(t.GetNames(), "cn:")) == 0 {
		err = invalid("exclude_cn_from_sans cannot be honoured: by template %s the common name is one of the alternative names; add it to alt_names (in cert-manager: dnsNames)", t.GetName())
	}
	return err
}

// csr parses the parameter of that name. The cluster checks its signature, once it knows who asks.
func (r authority) csr() (*x509.CertificateRequest, error) {
	blocks := blocksOf(r.text("csr"))
	if len(blocks) != 1 {
		return nil, invalid("csr must be one certificate signing request in PEM")
	}
	csr, err := textfile.ParseRequest(blocks[0].Bytes)
	if err != nil {
		return nil, invalid("csr is not a certificate signing request (%.300v); create one with: openssl req -new", err)
	}
	return csr, nil
}

func (r authority) signRequest(ctx context.Context) (any, error) {
	if r.has("public_key") && !r.has("csr") {
		return sshEngine(r).sign(ctx)
	}
	csr, err := r.csr()
	if err != nil {
		return nil, err
	}
	names, err := certname.InRequest(csr)
	if err != nil {
		return nil, invalid("csr cannot be read: %v", err)
	}
	o := r.order(names)
	if err := r.check(ctx, o); err != nil {
		return nil, err
	}
	return r.issueLeaf(ctx, o, csr.Raw, nil)
}

func (r authority) issue(ctx context.Context) (any, error) {
	if r.values["common_name"] == nil && r.engineAt(ctx, r.name) == engines["ssh"] {
		return sshEngine(r).issue(ctx)
	}
	o, keyFormat := r.order(certname.Requested{}), r.text("private_key_format")
	asked := keyType{cmp.Or(r.text("key_type"), "ec"), int(r.number("key_bits"))}
	r.generator(asked) // a bad request is refused before any call
	if !slices.Contains([]string{"", "der", "pem", "pkcs8"}, keyFormat) {
		r.refuse("private_key_format must be der, pem or pkcs8")
	}
	if err := r.check(ctx, o); err != nil {
		return nil, err
	}
	if err := r.mayIssue(ctx, func() error { _, err := r.issuers.IssueX509(ctx, o.IssueX509Request); return err }); err != nil {
		return nil, err
	}
	key, made, err := r.generate(ctx, asked)
	if err != nil {
		return nil, err
	}
	csr, err := x509.CreateCertificateRequest(rand.Reader, &x509.CertificateRequest{}, key)
	if err != nil {
		return nil, err
	}
	private, err := privateBlock(key, keyFormat == "pkcs8")
	if err != nil {
		return nil, err
	}
	defer clear(private.Bytes)
	answer, err := r.issueLeaf(ctx, o, csr, private)
	if err != nil {
		return nil, err
	}
	answer["private_key"], answer["private_key_type"] = o.encode(private), made.family
	return answer, nil
}

// mayIssue is asked before a key is made. It only spares work: the cluster decides. withoutKey sends the request without a public key.
func (r authority) mayIssue(ctx context.Context, withoutKey func() error) error {
	asked := &vaultpb.ExplainRequest{Action: issueAction, Path: r.name, Context: map[string]string{"template": r.role()}}
	may, err := r.access.Explain(ctx, asked)
	switch {
	case err != nil:
		return err
	case !may.GetAllowed(): // an order without a public key gets no certificate, but the refusal that every door gives, and the same record of it
		if err := withoutKey(); !is(err, kind.InvalidArgument) {
			return err
		}
		return kind.New(kind.KeyState, strings.Join(may.GetReasons(), "; "), nil)
	case slices.ContainsFunc(may.GetNeeds(), func(need string) bool { return strings.HasPrefix(need, "approval") }):
		return invalid("%s issues only with an approval, which is for one public key, and each attempt would create another key; "+
			"create the key yourself, and use sign/%s", r.name, r.role())
	}
	return nil
}

// keyType is Vault's key_type and key_bits. 0 bits are the fewest.
type keyType struct {
	family string
	bits   int
}

// keyTypeNamed translates a template's key type, such as ecdsa-p256 or rsa-2048.
func keyTypeNamed(algorithm string) keyType {
	family, size, _ := strings.Cut(strings.Replace(algorithm, "ecdsa-p", "ec-", 1), "-")
	bits, _ := strconv.Atoi(size) // ed25519 has none
	return keyType{family, bits}
}

// generate makes the key of an issue request. As with a role in Vault, the template's key type overrides that of the request.
func (r authority) generate(ctx context.Context, asked keyType) (crypto.Signer, keyType, error) {
	chosen := asked
	switch t, err := r.localTemplate(ctx); {
	case is(err, kind.Denied):
		r.warn("you may not read %s, so a key type in its template was not applied", r.name)
	case is(err, kind.NotFound): // issuing refuses it, with the usual record
	case err != nil:
		return nil, chosen, err
	case t.GetKeyType() != "":
		chosen = keyTypeNamed(t.GetKeyType())
		askedForBits := asked.bits != 0 && r.number("key_bits") != 0
		if r.text("key_type") != "" && asked.family != chosen.family || askedForBits && asked.bits != chosen.bits {
			r.warn("key_type and key_bits were ignored, because template %s has the key type %s", t.GetName(), t.GetKeyType())
		}
	}
	generate := r.generator(chosen)
	if r.err != nil {
		return nil, chosen, r.err
	}
	key, err := generate(ctx)
	return key, chosen, err
}

// generator refuses the request if it cannot generate such keys.
func (r authority) generator(k keyType) func(context.Context) (crypto.Signer, error) {
	family, bits := k.family, k.bits
	switch curve := map[int]elliptic.Curve{0: elliptic.P256(), 256: elliptic.P256(), 384: elliptic.P384(), 521: elliptic.P521()}[bits]; {
	case family == "ec" && curve != nil:
		return func(context.Context) (crypto.Signer, error) { return ecdsa.GenerateKey(curve, rand.Reader) }
	case family == "ed25519" && bits == 0:
		return func(context.Context) (crypto.Signer, error) {
			_, key, err := ed25519.GenerateKey(rand.Reader)
			return key, err
		}
	case family == "rsa" && slices.Contains([]int{0, 2048, 3072, 4096}, bits):
		return func(ctx context.Context) (crypto.Signer, error) { return r.rsaKeys.generate(ctx, max(bits, 2048)) }
	}
	r.refuse("key_type must be ec with key_bits 256, 384 or 521; rsa with 2048, 3072 or 4096; or ed25519")
	return nil
}

// maxWaitForRSA is how long a request waits for its turn. A key of 4096 bits can take several seconds, and so can the rest after it.
// hvac gives up after 30 seconds.
const maxWaitForRSA = 20 * time.Second

// rsaMaker has room for whoever's turn it is.
type rsaMaker chan struct{}

// generate makes one key at a time, and then rests as long as that took. So all callers together get half a core.
func (turn rsaMaker) generate(ctx context.Context, bits int) (crypto.Signer, error) {
	ctx, cancel := context.WithTimeout(ctx, maxWaitForRSA)
	defer cancel()
	select {
	case turn <- struct{}{}:
	case <-ctx.Done():
		return nil, kind.New(kind.Limit, "too many RSA keys are being generated; nothing was done",
			map[string]string{kind.MetaRetryAfter: "5", kind.MetaTry: "key_type=ec, or a csr of your own"})
	}
	began := time.Now()
	defer func() { time.AfterFunc(time.Since(began), func() { <-turn }) }()
	return rsa.GenerateKey(rand.Reader, bits)
}

// privateBlock has the form of the key's own algorithm, unless PKCS #8 is asked for, or is the only one.
func privateBlock(key crypto.Signer, pkcs8 bool) (*pem.Block, error) {
	if k, is := key.(*rsa.PrivateKey); is && !pkcs8 {
		return &pem.Block{Type: "RSA PRIVATE KEY", Bytes: x509.MarshalPKCS1PrivateKey(k)}, nil
	}
	if k, is := key.(*ecdsa.PrivateKey); is && !pkcs8 {
		der, err := x509.MarshalECPrivateKey(k)
		return &pem.Block{Type: "EC PRIVATE KEY", Bytes: der}, err
	}
	der, err := x509.MarshalPKCS8PrivateKey(key)
	return &pem.Block{Type: "PRIVATE KEY", Bytes: der}, err
}

func (f form) encode(block *pem.Block) string {
	if f.format == "der" {
		return std.EncodeToString(block.Bytes)
	}
	return pemOf(block)
}

// issueLeaf has a request signed. The private key, if there is one, is only for a bundle.
func (r authority) issueLeaf(ctx context.Context, o order, csr []byte, private *pem.Block) (object, error) {
	o.Csr = pemOf(&pem.Block{Type: "CERTIFICATE REQUEST", Bytes: csr})
	reply, err := r.issuers.IssueX509(ctx, o.IssueX509Request)
	if err != nil {
		return nil, err
	}
	issued := reply.GetIssued()
	if reply.GetWarning() != "" {
		r.warn("%s", reply.GetWarning())
	}
	life, ttl := issued.GetNotAfter().AsTime().Sub(issued.GetIssuedAt().AsTime()), o.GetLife().AsDuration()
	if ttl > life+time.Minute && !endsWithCA(reply) { // the log's stamp is a little later than the signature
		r.warn("TTL %q is longer than permitted maxTTL %q, so maxTTL is being used", ttl, life.Round(time.Minute))
	}
	if o.onlyCommon && !o.among(o.GetNames()) && o.among(issued.GetNames()) {
		r.warn("exclude_cn_from_sans: the template allows this common name only as an alternative name, so it is one")
	}
	return o.certify(reply, private)
}

// endsWithCA reports whether a certificate expires together with one in its chain. The cluster warns of that itself.
func endsWithCA(reply *vaultpb.IssuedReply) bool {
	return slices.ContainsFunc(ownBlocks(reply.GetChain()), func(block *pem.Block) bool {
		c, err := x509.ParseCertificate(block.Bytes)
		return err == nil && c.NotAfter.Equal(reply.GetIssued().GetNotAfter().AsTime())
	})
}

// certify writes a new certificate as Vault's answer.
func (f form) certify(reply *vaultpb.IssuedReply, private *pem.Block) (object, error) {
	issued, path := reply.GetIssued(), ownBlocks(reply.GetCertificate()+reply.GetChain()) // the root is last
	if len(path) < 2 {
		return nil, fmt.Errorf("certificate %s came without its chain", issued.GetSerial())
	}
	belowRoot, chain := path[:len(path)-1], []string{}
	if f.wholeChain {
		chain = append(chain, f.encode(path[0]))
	}
	for _, block := range path[1:] {
		chain = append(chain, f.encode(block))
	}
	answer := object{
		"certificate": f.encode(path[0]), "issuing_ca": f.encode(path[1]), "ca_chain": chain,
		"serial_number": colons(issued.GetSerial()), "expiration": issued.GetNotAfter().GetSeconds(),
	}
	if f.withoutRoot {
		answer["ca_chain"] = chain[:len(chain)-1]
	}
	if f.format == "pem_bundle" {
		if private != nil {
			belowRoot = slices.Concat([]*pem.Block{private}, belowRoot)
		}
		answer["certificate"] = pemOf(belowRoot...)
	}
	return answer, nil
}
