package certname

import (
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/asn1"
	"errors"
	"slices"
)

// Requested are all names in a certificate request, as they stand there.
type Requested struct {
	Subject      []Attribute // in the order of the request
	Alternatives []string    // KIND:VALUE
}

// CommonNames returns the values of the subject's common names.
func (r Requested) CommonNames() (all []string) {
	for _, a := range r.Subject {
		if a.Type == CommonName {
			all = append(all, a.Value)
		}
	}
	return all
}

// extensionRequests are the attributes that carry extensions: that of PKCS #9, and the older one of Microsoft.
var extensionRequests = []string{"1.2.840.113549.1.9.14", "1.3.6.1.4.1.311.2.1.14"}

// InRequest returns the names in a parsed request.
func InRequest(r *x509.CertificateRequest) (found Requested, err error) {
	if r.Raw == nil {
		return found, nil
	}
	subject, err := Decode(r.RawSubject)
	if err != nil {
		return found, err
	}
	found.Subject = slices.Concat(subject...)
	extensions, err := requestedExtensions(r.RawTBSCertificateRequest)
	if err != nil {
		return found, err
	}
	entries, err := Alternatives(extensions)
	if err != nil {
		return found, err
	}
	for _, entry := range entries {
		name, err := General(entry)
		if err != nil {
			return found, err
		}
		found.Alternatives = append(found.Alternatives, name)
	}
	return found, nil
}

func requestedExtensions(der []byte) (all []pkix.Extension, err error) {
	malformed := errors.New("its attributes are malformed")
	var info struct {
		Version      int
		Subject, Key asn1.RawValue
		Attributes   []asn1.RawValue `asn1:"tag:0"`
	}
	if _, err := asn1.Unmarshal(der, &info); err != nil {
		return nil, malformed
	}
	for _, raw := range info.Attributes {
		var attribute struct {
			Type   asn1.ObjectIdentifier
			Values []asn1.RawValue `asn1:"set"`
		}
		_, err := asn1.Unmarshal(raw.FullBytes, &attribute)
		if !slices.Contains(extensionRequests, attribute.Type.String()) { // some devices write other attributes wrongly
			continue
		} else if err != nil {
			return nil, malformed
		}
		for _, value := range attribute.Values {
			var extensions []pkix.Extension
			if _, err := asn1.Unmarshal(value.FullBytes, &extensions); err != nil {
				return nil, malformed
			}
			all = append(all, extensions...)
		}
	}
	return all, nil
}
