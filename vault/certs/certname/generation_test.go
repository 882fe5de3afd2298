package certname_test

import (
	"crypto/x509/pkix"
	"encoding/asn1"
	"slices"
	"strings"
	"testing"

	"github.com/conclave-vault/conclave/vault/certs/certname"
)

func TestSuccessors(t *testing.T) {
	full := strings.Repeat("ü", 64)
	for _, c := range []struct{ subject, want string }{
		{"O=Ex CN=Servers", "CN=Servers 222222,O=Ex | serialNumber=222222,CN=Servers,O=Ex"},
		{"CN=Servers_111111", "CN=Servers 222222 | serialNumber=222222,CN=Servers 111111"},
		{"CN=Servers serialNumber=111111", "CN=Servers 222222 | serialNumber=222222,CN=Servers"},
		{"CN=Servers_202701 O=Ex", "O=Ex,CN=Servers 202701 222222 | serialNumber=222222,O=Ex,CN=Servers 202701"},
		{"CN=Users CN=Servers", "CN=Servers 222222,CN=Users | serialNumber=222222,CN=Servers,CN=Users"},
		{"CN=" + full, "CN=" + strings.Repeat("ü", 57) + " 222222 | serialNumber=222222,CN=" + full},
		{"O=Ex serialNumber=7", "serialNumber=222222,serialNumber=7,O=Ex"},
		{"O=Ex serialNumber=111111", "serialNumber=222222,O=Ex"},
	} {
		var parts []certname.Attribute
		for part := range strings.FieldsSeq(c.subject) {
			parts = append(parts, certname.ParseAttribute(strings.ReplaceAll(part, "_", " ")))
		}
		der, err := certname.Encode(parts)
		if err != nil {
			t.Fatal(err)
		}
		if got := successors(t, der); got != c.want {
			t.Errorf("%s:\n got %s\nwant %s", c.subject, got, c.want)
		}
	}
}

func TestSuccessorsOfAnExternalCAsEncoding(t *testing.T) {
	bmp := asn1.RawValue{Tag: asn1.TagBMPString, Bytes: []byte{0, 'C', 0, 0xc4}}
	der, err := asn1.Marshal(pkix.RDNSequence{{{Type: []int{2, 5, 4, 3}, Value: bmp}, {Type: []int{2, 5, 4, 11}, Value: "IT"}}})
	if err != nil {
		t.Fatal(err)
	}
	if got := successors(t, der); !strings.HasPrefix(got, "CN=CÄ 222222,OU=IT | ") {
		t.Error(got)
	}
	if _, err := certname.Successors(der[1:], "222222", nil); err == nil {
		t.Error("a malformed name has successors")
	}
}

func successors(t *testing.T, der []byte) string {
	t.Helper()
	forms, err := certname.Successors(der, "222222", []string{"111111"})
	if err != nil {
		t.Fatal(err)
	}
	var texts []string
	for _, form := range forms {
		name, err := certname.Decode(form)
		if err != nil {
			t.Fatal(err)
		}
		texts = append(texts, certname.Format(slices.Concat(name...)))
	}
	return strings.Join(texts, " | ")
}
