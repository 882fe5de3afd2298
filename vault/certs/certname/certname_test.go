package certname_test

import (
	"crypto/ed25519"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/asn1"
	"slices"
	"strings"
	"testing"

	"github.com/conclave-vault/conclave/vault/certs/certname"
)

func normal(name string) (string, error) {
	kind, value, _ := strings.Cut(name, ":")
	value, err := certname.Normal(kind, value)
	return kind + ":" + value, err
}

// accepted maps a name to its normal form, which is empty if that is the same.
var accepted = map[string]string{
	"dns:*.Example.com": "dns:*.example.com", "dns:Bücher.example": "dns:xn--bcher-kva.example", "dns:3f4a5b": "", "dns:a.3com": "",
	"ip:::ffff:10.0.0.1": "ip:10.0.0.1", "ip:2001:db8::1": "",
	"email:o'brien+a=b@Example.com": "email:o'brien+a=b@example.com", `email:"a b"@example.com`: "", "email:太郎@example.com": "",
	"uri:urn:uuid:F81D": "", "uri:HTTPS://Example.com:8443/A%20b/?c#d": "uri:https://example.com:8443/A%20b/?c#d",
	"uri:sip:ada@example.com": "", "uri:https://[2001:db8::1]/": "", "uri:https://Ada@10.0.0.1": "", "uri:spiffe://my_domain/.well": "",
	"upn:Ada Müller@CORP": "", "rid:2.25.329800735698586629295641978511506172918": "",
	"other:1.2.3;utf-8:é": "other:1.2.3;UTF8:é", "other:1.2.3;IA5:a": "", "other:1.2.3;DER:0401AB": "other:1.2.3;DER:0401ab",
	`dn:cn=Lee\, Kim, o=A+B`:        `dn:CN=Lee\2C Kim,O=A\2BB`,
	"cn:" + strings.Repeat("я", 64): "", "cn:परीक्षण विभाग": "", "cn:ฝ่ายทดสอบ": "",
	"cn:می\u200cخواهم": "", "cn:山田\u3000太郎": "", "cn:A  B": "",
	"subject:2.5.4.10=A": "subject:O=A", "subject:1.2.3=x=y": "",
}

func TestNamesHaveANormalForm(t *testing.T) {
	for name, want := range accepted {
		if want == "" {
			want = name
		}
		if got, err := normal(name); got != want || err != nil {
			t.Errorf("%s: %s, %v", name, got, err)
		}
	}
}

func TestARefusalGivesTheTrueReason(t *testing.T) {
	for name, want := range map[string]string{
		"dns:a_b.example": "underscore", "dns:a.example.": "end with a dot", "dns:w*.example": "wildcard", "dns:10.0.0.1": "IP address",
		"dns:\u212a.example": "international", "dns:" + strings.Repeat("a", 64): "longer than 63", "dns:-a": "hyphen",
		"email:a b@example.com": "needs quotes", `email:"a@b"@example.com`: "exactly one @", "upn:ada": "USER@DOMAIN",
		"uri:/a": "scheme", "uri:urn:": "scheme", "uri:https://a/é": "percent-encoded", "uri:https://a/b/%2E%2e/c": ". or ..",
		"uri:https://a:b@c": "password", "uri:file:///a": "host name", "uri:urn:a%2": "two hexadecimal", "uri:spiffe://a:1/b": "SPIFFE",
		"cn:" + strings.Repeat("я", 65): "65 characters", "cn:a\u202eb": "U+202E", "cn:Ð\u0098": "-utf8", "cn: a": "space", "cn:": "empty",
		"subject:C=de": "country", "subject:CN=a": "cn:", "subject:2.5.4.3=a": "cn:", "subject:serialNumber=é": "ASCII",
		"subject:colour=red": "not a subject attribute", "dn:": "distinguished name",
		"other:1.3.6.1.4.1.311.20.2.3;DER:0c0161": "upn:", "other:1.2.3;DER:04": "not DER", "other:1.2.3;IA5:é": "otherName",
	} {
		if got, err := normal(name); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %s, %v; want %q", name, got, err, want)
		}
	}
}

func request(t testing.TB, r *x509.CertificateRequest) []byte {
	t.Helper()
	der, err := x509.CreateCertificateRequest(nil, r, ed25519.NewKeyFromSeed(make([]byte, ed25519.SeedSize)))
	if err != nil {
		t.Fatal(err)
	}
	return der
}

func inRequest(t *testing.T, der []byte) certname.Requested {
	t.Helper()
	r, err := x509.ParseCertificateRequest(der)
	if err != nil {
		t.Fatal(err)
	}
	found, err := certname.InRequest(r)
	if err != nil {
		t.Fatal(err)
	}
	return found
}

func TestOldStringTypesAreRead(t *testing.T) {
	var name pkix.RDNSequence
	for _, v := range []asn1.RawValue{
		{Tag: asn1.TagT61String, Bytes: []byte{0xe9}}, {Tag: asn1.TagBMPString, Bytes: []byte{0, 0xe9}}, {Tag: 28, Bytes: []byte{0, 0, 0, 0xe9}},
	} {
		name = append(name, pkix.RelativeDistinguishedNameSET{{Type: asn1.ObjectIdentifier{2, 5, 4, 3}, Value: v}})
	}
	subject, err := asn1.Marshal(name)
	if err != nil {
		t.Fatal(err)
	}
	got := inRequest(t, request(t, &x509.CertificateRequest{RawSubject: subject})).CommonNames()
	if !slices.Equal(got, []string{"é", "é", "é"}) {
		t.Errorf("%q", got)
	}
}

func TestMicrosoftsExtensionRequestIsRead(t *testing.T) {
	extension := pkix.AttributeTypeAndValue{Type: asn1.ObjectIdentifier{2, 5, 29, 17}, Value: []byte("\x30\x03\x82\x01a")}
	attribute := pkix.AttributeTypeAndValueSET{
		Type: asn1.ObjectIdentifier{1, 3, 6, 1, 4, 1, 311, 2, 1, 14}, Value: [][]pkix.AttributeTypeAndValue{{extension}},
	}
	//lint:ignore SA1019 see the end of the line
	r := &x509.CertificateRequest{Attributes: []pkix.AttributeTypeAndValueSET{attribute}} //nolint:staticcheck // nothing else writes one
	if got := inRequest(t, request(t, r)).Alternatives; !slices.Equal(got, []string{"dns:a"}) {
		t.Errorf("%q", got)
	}
}

// FuzzANameSurvivesEncoding: the normal form is stable, and an alternative name reads back as the same name.
func FuzzANameSurvivesEncoding(f *testing.F) {
	for name := range accepted {
		f.Add(name)
	}
	f.Fuzz(func(t *testing.T, given string) {
		name, err := normal(given)
		if err != nil {
			return
		}
		if again, err := normal(name); again != name || err != nil {
			t.Fatalf("%q becomes %q, %v", name, again, err)
		}
		extensions, err := certname.Extension([]string{name}, true)
		if err != nil {
			t.Fatal(err)
		}
		if len(extensions) == 0 || strings.Contains(name, ";DER:") { // DER that is text reads back as text
			return
		}
		entries, err := certname.Alternatives(extensions)
		if err != nil {
			t.Fatal(err)
		}
		if back, err := certname.General(entries[0]); back != name || err != nil {
			t.Fatalf("%q reads back as %q, %v", name, back, err)
		}
	})
}

func FuzzRequestNeverPanics(f *testing.F) {
	f.Add(request(f, &x509.CertificateRequest{Subject: pkix.Name{CommonName: "a"}, DNSNames: []string{"a"}}))
	f.Fuzz(func(t *testing.T, der []byte) {
		r, err := x509.ParseCertificateRequest(der)
		if err != nil {
			return
		}
		if found, err := certname.InRequest(r); err == nil && len(found.Alternatives) < len(r.DNSNames)+len(r.URIs) {
			t.Fatalf("%q lacks some of %q", found.Alternatives, r.DNSNames)
		}
	})
}
