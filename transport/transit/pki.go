package transit

import (
	"context"
	"encoding/pem"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/conclave-vault/conclave/internal/lazyregexp"
	"github.com/conclave-vault/conclave/internal/suggest"
	"github.com/conclave-vault/conclave/internal/textfile"
	"github.com/conclave-vault/conclave/transport/kind"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

// authority answers the requests of the PKI engine. Its mount is an issuer's name, and a role is a template.
type authority struct{ *request }

const issueAction = "key.issue"

// pkiEngine is what the mount of a CA has, for X.509 or SSH. The last part of a path that issues is the template.
var pkiEngine = []route{
	{put, "issue/?", issueAction, by(authority.issue)},
	{put, "sign/?", issueAction, by(authority.signRequest)},
	{put, "issuer/default/issue/?", issueAction, by(authority.issue)},
	{put, "issuer/default/sign/?", issueAction, by(authority.signRequest)},
	{put, "issuer/?/issue/?", issueAction, by(authority.issue)},
	{put, "issuer/?/sign/?", issueAction, by(authority.signRequest)},
	{put, "root/sign-intermediate", "key.issue-ca", by(authority.signIntermediate)},
	{put, "issuer/?/sign-intermediate", "key.issue-ca", by(authority.signIntermediate)},
	{put, "revoke", "key.revoke-issued", by(authority.revoke)},
	{get, "cert/?", public, by(authority.readCertificate)},
	{list, "certs", "key.get", certificates(false)},
	{list, "certs/revoked", "key.get", certificates(true)},
	{list, "roles", "key.get", by(authority.listRoles)},
	{get, "roles/?", "key.get", by(authority.readRole)},
	{put, "roles/?", never, refuses(errNoRoles)},
	{remove, "roles/?", never, refuses(errNoRoles)},
	{get, "ca", public, bare("ca", "application/pkix-cert")},
	{get, "ca/pem", public, bare("ca", chainType)},
	{get, "ca_chain", public, bare("ca_chain", chainType)},
	{get, "crl", public, bare("crl", "application/pkix-crl")},
	{get, "crl/pem", public, bare("crl", pemType)},
	{list, "issuers", public, by(authority.listIssuers)},
	{get, "config/issuers", "key.get", by(authority.readIssuersConfig)},
	{get, "issuer/?", public, by(authority.readIssuer)},
	{get, "issuer/?/json", public, by(authority.readIssuer)},
	{get, "issuer/?/pem", public, by(authority.readIssuer)},
	{get, "issuer/?/der", public, by(authority.readIssuer)},
	{get, "issuer/?/crl", public, by(authority.readIssuerCRL)},
	{get, "issuer/?/crl/pem", public, by(authority.readIssuerCRL)},
	{get, "issuer/?/crl/der", public, by(authority.readIssuerCRL)},
	{put, "root/generate/?", never, refuses(errNoCAs)},
	{put, "intermediate/generate/?", never, refuses(errNoCAs)},
	{put, "intermediate/set-signed", never, refuses(errNoCAs)},
	{get, "public_key", public, by(sshEngine.publicKey)},
	{get, "config/ca", "key.get", by(sshEngine.readCA)},
	{put, "config/ca", never, refuses(errNoCAs)},
}

// Types of documents in PEM.
const (
	chainType = "application/pem-certificate-chain"
	pemType   = "application/x-pem-file"
)

// document is an answer that is not JSON.
type document struct {
	contentType string
	body        []byte
}

// find returns the routes that a path has in this engine.
func (r authority) find(path string) (place, []route) {
	parts := split(path)
	for n := 1; n < len(parts) && len(parts) <= maxParts && parts[0] != "sys" && parts[0] != "auth"; n++ {
		if at, routes := fitting(pkiEngine, parts[n:]); routes != nil {
			at.mountPath, at.name = strings.Join(parts[:n], "/"), strings.Join(slices.Concat(split(r.namespace), parts[:n]), "/")
			return at, routes
		}
	}
	return place{}, nil
}

// strict refuses the parameters that nobody has read: each would have changed a certificate. Clients send those that are not set as empty ones.
func (r authority) strict() error {
	for _, name := range r.unread() {
		if !r.unset(name) {
			r.refuse("Conclave cannot honour the parameter %.60q, so nothing was done; see conclave help vault-pki", name)
		}
		r.accept(name)
	}
	return r.err
}

// ownBlocks reads what a node has written, and so skips the search for the mistakes of editors and shells.
func ownBlocks(text string) (all []*pem.Block) {
	for block, rest := pem.Decode([]byte(text)); block != nil; block, rest = pem.Decode(rest) {
		all = append(all, block)
	}
	return all
}

// blocksOf has none for a damaged text.
func blocksOf(text string) []*pem.Block {
	all, _ := textfile.PEM([]byte(text))
	return all
}

// pemOf has no line's end after the last block, like all PEM in Vault's answers.
func pemOf(blocks ...*pem.Block) string {
	var text []byte
	for _, block := range blocks {
		text = append(text, pem.EncodeToMemory(block)...)
	}
	return strings.TrimSpace(string(text))
}

// published is ca, ca_chain or crl. Strangers get those of an authority that has an address.
func (r authority) published(ctx context.Context, what string) ([]*pem.Block, error) {
	if what == "crl" {
		reply, err := r.issuers.GetPublished(ctx, &vaultpb.GetPublishedRequest{Name: r.name, File: "-/latest.crl"})
		return []*pem.Block{{Type: "X509 CRL", Bytes: reply.GetBody()}}, err
	}
	reply, err := r.issuers.GetPublished(ctx, &vaultpb.GetPublishedRequest{Name: r.name, File: "-/chain.pem"})
	chain := ownBlocks(string(reply.GetBody()))
	if what == "ca" {
		chain = chain[:min(1, len(chain))]
	}
	return chain, err
}

// bare answers with a published document itself.
func bare(what, contentType string) handler {
	return func(r *request, ctx context.Context) (any, error) {
		blocks, err := authority{r}.published(ctx, what)
		if err != nil {
			return nil, err
		}
		if contentType == chainType || contentType == pemType {
			return document{contentType, []byte(pemOf(blocks...) + "\n")}, nil
		}
		return document{contentType, blocks[0].Bytes}, nil
	}
}

// colons writes a serial number as Vault does. The API reads that form, too.
func colons(serial string) string {
	digits := strings.Repeat("0", len(serial)%2) + serial
	var text strings.Builder
	text.Grow(len(digits) / 2 * 3)
	for at := 0; at < len(digits); at += 2 {
		if at > 0 {
			text.WriteByte(':')
		}
		text.WriteString(digits[at : at+2])
	}
	return text.String()
}

func revocationOf(c *vaultpb.Issued) object {
	if c.GetRevokedAt() == nil {
		return object{"revocation_time": 0, "revocation_time_rfc3339": ""}
	}
	return object{"revocation_time": c.GetRevokedAt().GetSeconds(), "revocation_time_rfc3339": c.GetRevokedAt().AsTime().Format(time.RFC3339Nano)}
}

func (r authority) readCertificate(ctx context.Context) (any, error) {
	if what := r.parts[0]; what == "ca" || what == "ca_chain" || what == "crl" {
		blocks, err := r.published(ctx, what)
		answer := revocationOf(nil)
		if answer["certificate"] = pemOf(blocks...); what == "ca_chain" {
			answer["ca_chain"] = answer["certificate"]
		}
		return answer, err
	}
	reply, err := r.issuers.GetIssued(ctx, &vaultpb.GetIssuedRequest{Name: r.name, Serial: r.parts[0]})
	answer := revocationOf(reply.GetIssued())
	answer["certificate"] = strings.TrimSpace(reply.GetCertificate())
	return answer, err
}

var serialNumber = lazyregexp.New(`^[0:-]*[1-9a-fA-F][0-9a-fA-F:-]*$`)

func (r authority) revoke(ctx context.Context) (any, error) {
	order := &vaultpb.RevokeIssuedRequest{RequestId: newID(), Name: r.name, Serial: r.text("serial_number"), Certificate: r.text("certificate"), Reason: "revoked by Vault's API"}
	if err := r.strict(); err != nil {
		return nil, err
	}
	// Checked here, because the cluster tells a caller who may revoke only their own certificates that any other one is forbidden.
	if (order.GetSerial() == "") == (order.GetCertificate() == "") {
		return nil, invalid("give either serial_number or certificate")
	} else if order.GetSerial() != "" && !serialNumber.MatchString(order.GetSerial()) {
		return nil, invalid("serial_number must be a positive number in hexadecimal, such as 3f:a0:12")
	}
	order.IgnoreExpired = true // after an error, the Vault Secrets Operator issues another certificate and restarts the pods again
	order.Hexadecimal = true
	reply, err := r.issuers.RevokeIssued(ctx, order)
	if reply.GetWarning() != "" {
		r.warn("%s", reply.GetWarning())
	}
	if reply.GetIssued() == nil {
		return nil, err
	}
	answer := revocationOf(reply.GetIssued())
	answer["state"] = "revoked"
	return answer, err
}

// listing is Vault's answer to LIST, which is 404 where there is nothing.
func listing(keys []string, err error) (any, error) {
	if err == nil && len(keys) == 0 {
		err = kind.New(kind.NotFound, "there is nothing to list", nil)
	}
	return object{"keys": keys}, err
}

// certificates lists the serial numbers of those that have not ended.
func certificates(revoked bool) handler {
	return func(r *request, ctx context.Context) (any, error) {
		if err := (authority{r}).strict(); err != nil {
			return nil, err
		}
		ca, err := r.issuers.GetIssuer(ctx, &vaultpb.GetIssuerRequest{Name: r.name, TemplatesOnly: true})
		if err != nil {
			return nil, err
		}
		var serials []string
		for asked := (&vaultpb.ListIssuedRequest{Name: r.name, PageSize: 1000, Revoked: revoked}); len(serials) < maxListed; {
			page, err := r.issuers.ListIssued(ctx, asked)
			for _, c := range page.GetItems() {
				if ca.GetIssuer().GetIssues() != "ssh" {
					serials = append(serials, colons(c.GetSerial()))
				} else if n, err := strconv.ParseUint(c.GetSerial(), 10, 64); err == nil { // KRL entries have no number
					serials = append(serials, colons(strconv.FormatUint(n, 16)))
				}
			}
			if asked.PageToken = page.GetNextPageToken(); asked.GetPageToken() == "" {
				return listing(serials, err)
			}
		}
		return nil, invalid("there are more than %d certificates: list them with conclave ca certificates", maxListed)
	}
}

func (r authority) listRoles(ctx context.Context) (any, error) {
	reply, err := r.issuers.GetIssuer(ctx, &vaultpb.GetIssuerRequest{Name: r.name, TemplatesOnly: true})
	var names []string
	for _, t := range reply.GetIssuer().GetTemplates() {
		names = append(names, t.GetName())
	}
	return listing(names, err)
}

// template is the one that the path names.
func (r authority) template(ctx context.Context) (*vaultpb.Template, error) {
	t, _, err := r.templateAndKind(ctx)
	return t, err
}

// templateAndKind also says what the CA issues.
func (r authority) templateAndKind(ctx context.Context) (_ *vaultpb.Template, issues string, _ error) {
	return r.readTemplate(ctx, false)
}

// localTemplate is template, and asks the leader only if this node does not have it. A certificate then still costs one write.
func (r authority) localTemplate(ctx context.Context) (*vaultpb.Template, error) {
	t, _, err := r.readTemplate(ctx, true)
	if is(err, kind.NotFound) {
		return r.template(ctx)
	}
	return t, err
}

func (r authority) readTemplate(ctx context.Context, local bool) (_ *vaultpb.Template, issues string, _ error) {
	reply, err := r.issuers.GetIssuer(ctx, &vaultpb.GetIssuerRequest{Name: r.name, TemplatesOnly: true, Local: local})
	if err != nil {
		return nil, "", err
	}
	for _, t := range reply.GetIssuer().GetTemplates() {
		if t.GetName() == r.role() {
			return t, reply.GetIssuer().GetIssues(), nil
		}
	}
	text := fmt.Sprintf("unknown role: %s has no template %.64q; see %s", r.name, r.role(),
		suggest.Command("conclave ca show %s", r.name))
	return nil, "", kind.New(kind.NotFound, text, nil)
}

// ofKind are the names or patterns of one kind, without it.
func ofKind(names []string, prefix string) []string {
	values := []string{}
	for _, name := range names {
		if value, is := strings.CutPrefix(name, prefix); is {
			values = append(values, value)
		}
	}
	return values
}

// readRole says in Vault's fields what they can say. Only allowed_names is exact.
func (r authority) readRole(ctx context.Context) (any, error) {
	t, issues, err := r.templateAndKind(ctx)
	if issues == "ssh" {
		return describeSSHRole(t), nil
	}
	may := func(usage string) bool { return slices.Contains(t.GetUsages(), usage) }
	role := object{
		"allowed_names": t.GetNames(), "allowed_domains": ofKind(t.GetNames(), "dns:"), "allow_glob_domains": true, "allow_bare_domains": true, "allow_subdomains": false, "allow_any_name": false,
		"allow_wildcard_certificates": t.GetWildcards(), "allow_ip_sans": len(ofKind(t.GetNames(), "ip:")) > 0, "allowed_uri_sans": ofKind(t.GetNames(), "uri:"),
		"server_flag": may("server"), "client_flag": may("client"), "code_signing_flag": may("code"), "email_protection_flag": may("email"),
		"ttl": t.GetLife().GetSeconds(), "max_ttl": t.GetMaxLife().GetSeconds(), "policy_identifiers": append([]string{}, t.GetPolicies()...),
		"key_type": "any", "key_bits": 0, "require_cn": false, "use_csr_sans": true, "generate_lease": false, "no_store": false, "issuer_ref": "default",
	}
	if t.GetKeyType() != "" {
		key := keyTypeNamed(t.GetKeyType())
		role["key_type"], role["key_bits"] = key.family, key.bits
	}
	fields := map[string]string{
		"O": "organization", "OU": "ou", "C": "country", "ST": "province", "L": "locality",
		"street": "street_address", "postalCode": "postal_code",
	}
	for _, part := range t.GetFixed() {
		if field, has := fields[part.GetName()]; has {
			values, _ := role[field].([]string)
			role[field] = append(values, part.GetValue())
		}
	}
	return role, err
}
