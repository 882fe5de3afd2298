// Package certname converts the names in X.509 certificates and requests between DER and text.
//
// A name is KIND:VALUE. Each kind has one normal form, which templates match and the lifecycle log records:
//
//	dns:www.example.com          dNSName, in A-labels
//	ip:10.1.2.3                  iPAddress
//	email:ada@example.com        rfc822Name, or SmtpUTF8Mailbox (RFC 9598) if the local part is not ASCII
//	uri:urn:example:1            uniformResourceIdentifier
//	upn:ada@example.com          Microsoft's user principal name
//	other:1.2.3;UTF8:text        any other otherName; the value may also be IA5:text or DER:hex
//	rid:1.2.3                    registeredID
//	dn:CN=Ada,O=Example          directoryName, in the order of RFC 4514
//	cn:Ada                       a common name in the subject
//	subject:O=Example            any other attribute of the subject
//
// Invariant: reading a request returns every name in it, or an error. crypto/x509 skips the kinds that it does not know, so this package
// parses the extension and the subject itself.
//
// It is pure, and it decides nothing: vault/issuer says which names are allowed.
package certname
