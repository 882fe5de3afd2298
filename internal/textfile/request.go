package textfile

import (
	"cmp"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/asn1"
	"fmt"
	"strings"
)

// Request returns the DER of the one certificate request in a file, PEM or DER. It does not check the signature, and leaves a
// faulty field to ParseRequest, which names it.
func Request(file []byte) ([]byte, error) {
	blocks, err := PEM(file)
	switch {
	case err != nil:
		return nil, err
	case len(blocks) == 1 && strings.HasSuffix(blocks[0].Type, "CERTIFICATE REQUEST"):
		return blocks[0].Bytes, nil
	case len(blocks) > 1:
		wipe(blocks)
		return nil, fmt.Errorf("give one request, and no more: the text has %d PEM blocks", len(blocks))
	}
	wipe(blocks)
	if isRequest(file) {
		return file, nil
	}
	return nil, Missing("certificate request", file, " in PEM or DER")
}

// ParseRequest is x509.ParseCertificateRequest with errors for people. OpenSSL reads many requests that are not in DER, so their
// owners see nothing wrong with them. The error for such a request names the field at fault.
func ParseRequest(der []byte) (*x509.CertificateRequest, error) {
	parsed, err := x509.ParseCertificateRequest(der)
	if err == nil {
		return parsed, nil
	}
	if strings.HasPrefix(err.Error(), "x509: SAN ") && strings.HasSuffix(err.Error(), " is malformed") {
		return nil, fmt.Errorf("%w: RFC 5280 allows only ASCII there. Write a host name in its xn-- form, percent-encode a URI, and put an "+
			"international email address into an otherName of the type SmtpUTF8Mailbox", err)
	}
	request, rest, ok := readRequest(der)
	if !ok {
		return nil, DERError(err)
	}
	fault := requestFault(request)
	if fault == "" && len(rest) > 0 {
		fault = fmt.Sprintf("other data follows its signature (bytes: %d)", len(rest))
	}
	if fault == "" {
		return nil, DERError(err)
	}
	return nil, fmt.Errorf("%s; some programs tolerate that, but a request must be in strict DER (RFC 2986)", fault)
}

// isRequest is also true for a request with a faulty field or an unsupported key, so that the error can name that cause.
func isRequest(der []byte) bool {
	if _, _, ok := readRequest(der); ok {
		return true
	}
	_, err := x509.ParseCertificateRequest(der)
	return !isASN1(err)
}

// readRequest is readBER for an element with the outline of a request, which a certificate and a CRL do not have.
func readRequest(der []byte) (e element, rest []byte, ok bool) {
	e, rest, ok = readBER(der)
	return e, rest, ok && e.begins(tagSequence, tagSequence, tagBitString) && e.parts[0].begins(tagInteger, tagSequence, tagSequence) &&
		e.parts[0].parts[2].begins(tagSequence, tagBitString)
}

// requestFault describes the first field of a request that crypto/x509 refuses for its encoding, or returns "".
func requestFault(request element) string {
	info := request.parts[0]
	return cmp.Or(
		faultIn("its outermost sequence", request.lengthFault),
		faultIn("its certificationRequestInfo", info.lengthFault),
		faultIn("its version", info.parts[0].fault()),
		subjectFault(info.parts[1]),
		faultIn("its public key", info.parts[2].fault()),
		attributesFault(info.parts[3:]),
		faultIn("its signature algorithm", request.parts[1].fault()),
		faultIn("its signature", request.parts[2].fault()),
	)
}

func faultIn(field, fault string) string {
	if fault == "" {
		return ""
	}
	return field + " has " + fault
}

func subjectFault(subject element) string {
	for _, relative := range subject.parts {
		for _, attribute := range relative.parts {
			if fault := attribute.fault(); fault != "" {
				return faultIn("the attribute "+attribute.name()+" of its subject", fault)
			}
		}
	}
	return faultIn("its subject", subject.fault())
}

// attributesFault takes what follows the public key. It skips the values of other attributes than the requested extensions, as
// crypto/x509 does.
func attributesFault(afterKey []element) string {
	if len(afterKey) == 0 || afterKey[0].tag != tagAttributes {
		return "it lacks the field attributes, which is required even if it is empty"
	}
	for _, attribute := range afterKey[0].parts {
		if attribute.lengthFault != "" {
			return faultIn("its attribute "+attribute.name(), attribute.lengthFault)
		}
		if attribute.begins(tagOID, tagSet) && attribute.name() == extensionRequest && len(attribute.parts[1].parts) > 0 {
			if fault := extensionsFault(attribute.parts[1].parts[0]); fault != "" {
				return fault
			}
		}
	}
	return faultIn("its field attributes", afterKey[0].lengthFault)
}

func extensionsFault(list element) string {
	for _, extension := range list.parts {
		fault := extension.fault()
		if _, err := asn1.Unmarshal(extension.encoded, new(pkix.Extension)); err != nil {
			return faultIn("its extension "+extension.name(), cmp.Or(fault, "a missing or misplaced part"))
		}
	}
	if list.tag != tagSequence {
		return faultIn("its attribute "+extensionRequest, "a value that is not a sequence of extensions")
	}
	return faultIn("its attribute "+extensionRequest, list.lengthFault)
}

const extensionRequest = "extensionRequest"

// fieldNames are OpenSSL's names for the attributes and extensions that requests commonly have.
var fieldNames = map[string]string{
	"2.5.4.3": "CN", "2.5.4.5": "serialNumber", "2.5.4.6": "C", "2.5.4.7": "L", "2.5.4.8": "ST", "2.5.4.10": "O", "2.5.4.11": "OU",
	"0.9.2342.19200300.100.1.25": "DC", "1.2.840.113549.1.9.1": "emailAddress", "1.2.840.113549.1.9.2": "unstructuredName",
	"1.2.840.113549.1.9.7": "challengePassword", "1.2.840.113549.1.9.14": extensionRequest,
	"2.5.29.14": "subjectKeyIdentifier", "2.5.29.15": "keyUsage", "2.5.29.17": "subjectAltName", "2.5.29.19": "basicConstraints",
	"2.5.29.37": "extendedKeyUsage",
}

// name returns the type of an attribute or an extension.
func (e element) name() string {
	var id x509.OID
	if !e.begins(tagOID) || id.UnmarshalBinary(e.parts[0].content) != nil {
		return "without a readable type"
	}
	return cmp.Or(fieldNames[id.String()], fmt.Sprintf("%.60s", id))
}
