package textfile

import (
	"crypto/x509"
	"errors"
	"fmt"
)

// RevocationList parses a PEM or DER file that must contain exactly one CRL. It does not check the CRL's signature.
func RevocationList(file []byte) (*x509.RevocationList, error) {
	blocks, err := PEM(file)
	switch {
	case err != nil:
		return nil, err
	case len(blocks) == 1 && blocks[0].Type == "X509 CRL":
		file = blocks[0].Bytes
	case len(blocks) > 1:
		wipe(blocks)
		return nil, fmt.Errorf("give one CRL, and no more: the text has %d PEM blocks", len(blocks))
	case !isSequence(file) || Format(file) != "":
		wipe(blocks)
		return nil, Missing("CRL", file, " in PEM or DER")
	}
	if list, err := x509.ParseRevocationList(file); err == nil {
		return list, nil
	}
	//lint:ignore SA1019 see the end of the line
	old, err := x509.ParseDERCRL(file) //nolint:staticcheck // only this parser reads version 1, which openssl ca often writes
	if err != nil || old.TBSCertList.Version != 0 {
		return nil, errors.New("the CRL is damaged; check it with: openssl crl -noout -text")
	}
	list := &x509.RevocationList{
		Raw: file, SignatureAlgorithm: signatureAlgorithms[old.SignatureAlgorithm.Algorithm.String()],
		NextUpdate: old.TBSCertList.NextUpdate, Extensions: old.TBSCertList.Extensions,
	}
	for _, entry := range old.TBSCertList.RevokedCertificates {
		list.RevokedCertificateEntries = append(list.RevokedCertificateEntries,
			x509.RevocationListEntry{SerialNumber: entry.SerialNumber, RevocationTime: entry.RevocationTime})
	}
	return list, nil
}

// signatureAlgorithms maps object identifiers to the signature algorithms of a version 1 CRL.
var signatureAlgorithms = map[string]x509.SignatureAlgorithm{
	"1.2.840.113549.1.1.5": x509.SHA1WithRSA, "1.2.840.113549.1.1.11": x509.SHA256WithRSA, "1.2.840.113549.1.1.12": x509.SHA384WithRSA,
	"1.2.840.113549.1.1.13": x509.SHA512WithRSA, "1.2.840.10045.4.3.2": x509.ECDSAWithSHA256, "1.2.840.10045.4.3.3": x509.ECDSAWithSHA384,
	"1.2.840.10045.4.3.4": x509.ECDSAWithSHA512,
}
