package transit

import (
	"cmp"
	"context"
	"crypto/x509"
	"encoding/pem"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

// subjectParameters are Vault's names for the parts of a subject, in the order of a distinguished name.
var subjectParameters = [][2]string{{"country", "C"}, {"province", "ST"}, {"locality", "L"}, {"organization", "O"}, {"ou", "OU"}}

// constraintParameters follow permitted_ and excluded_, and have the kind of name that the API takes.
var constraintParameters = [][2]string{
	{"dns_domains", "dns:"}, {"ip_ranges", "ip:"}, {"email_addresses", "email:"}, {"uri_domains", "uri:"},
}

// signIntermediate signs the certificate of a subordinate CA whose key is elsewhere, as SPIRE and Consul ask for.
func (r authority) signIntermediate(ctx context.Context) (any, error) {
	csr, err := r.csr()
	if err != nil {
		return nil, err
	}
	req := &vaultpb.IssueAuthorityRequest{
		RequestId: newID(), Name: r.name, Csr: pemOf(&pem.Block{Type: "CERTIFICATE REQUEST", Bytes: csr.Raw}), Uris: r.texts("uri_sans"),
	}
	r.intermediateNames(req, csr)
	for _, p := range constraintParameters {
		for _, value := range r.texts("permitted_" + p[0]) {
			req.Permitted = append(req.Permitted, p[1]+value)
		}
		for _, value := range r.texts("excluded_" + p[0]) {
			req.Excluded = append(req.Excluded, p[1]+value)
		}
	}
	if ttl := r.period("ttl"); ttl > 0 {
		req.Life = durationpb.New(ttl)
	}
	form, unlimited := r.form(), r.text("max_path_length") == "" || r.text("max_path_length") == "-1"
	if !unlimited {
		req.PathLength = r.number("max_path_length")
	}
	r.accept("exclude_cn_from_sans") // a CA's common name never becomes an alternative name here
	if err := cmp.Or(r.checkIssuerRef(ctx), r.strict()); err != nil {
		return nil, err
	}
	if unlimited {
		req.PathLength = r.longestPath(ctx)
	}
	reply, err := r.issuers.IssueAuthority(ctx, req)
	if err != nil {
		return nil, err
	}
	if reply.GetWarning() != "" {
		r.warn("%s", reply.GetWarning())
	}
	form.wholeChain = true
	return form.certify(reply, nil)
}

// intermediateNames sets the subject and the URIs: from the parameters, or with use_csr_values from the request.
func (r authority) intermediateNames(req *vaultpb.IssueAuthorityRequest, csr *x509.CertificateRequest) {
	common := cmp.Or(r.text("common_name"), csr.Subject.CommonName)
	req.Subject = []*vaultpb.Label{{Name: "CN", Value: common}}
	for _, p := range subjectParameters {
		for _, value := range r.texts(p[0]) {
			req.Subject = append(req.Subject, &vaultpb.Label{Name: p[1], Value: value})
		}
	}
	if r.flag("use_csr_values") {
		req.Subject, req.Uris, common = nil, nil, csr.Subject.CommonName
		for _, u := range csr.URIs {
			req.Uris = append(req.Uris, u.String())
		}
	}
	if common == "" {
		r.refuse("the common_name field is required, or a common name in the csr (in SPIRE: ca_subject.common_name)")
	}
}

// longestPath is the default of max_path_length: as in Vault, as much as the chain above allows.
func (r authority) longestPath(ctx context.Context) uint32 {
	chain, _ := r.published(ctx, "ca_chain") // if the CA cannot be read, signing says why
	longest := fsm.MaxChain - 1 - len(chain)
	for above, block := range chain {
		if c, err := x509.ParseCertificate(block.Bytes); err == nil && c.MaxPathLen >= 0 {
			longest = min(longest, c.MaxPathLen-above-1)
		}
	}
	return uint32(max(longest, 0))
}
