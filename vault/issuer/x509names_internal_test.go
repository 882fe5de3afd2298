package issuer

import (
	"fmt"
	"strings"
	"testing"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/vault/certs/certname"
)

func TestAPatternKeepsToItsPart(t *testing.T) {
	for _, c := range []struct{ pattern, who, allows, not string }{
		{"uri:https://*.example.com/a", "ada", "https://eu.example.com/a", "https://evil#.example.com/a"},
		{"uri:https://*.example.com/a", "ada", "https://eu.example.com/a", "https://evil?.example.com/a"},
		{"uri:https://shop*/a", "ada", "https://shop1/a", "https://shop@evil/a"},
		{"uri:https://example.com/*", "ada", "https://example.com/a", "https://example.com/a?b"},
		{"uri:https://example.com:*/**", "ada", "https://example.com:1/a?b", "https://example.com.evil:1/a"},
		{"uri:*://example.com/a", "ada", "https://example.com/a", "urn:a://example.com/a"},
		{"uri:urn:uuid:*", "ada", "urn:uuid:1", "urn:oid:1"},
		{"uri:urn:a:{corp}:*", "corp/b:c", "", "urn:a:b:c:d"},
		{"upn:{user}@Example.com", "ada", "ada@EXAMPLE.COM", "ada@example.com.evil"},
		{"upn:*@*.example.com", "ada", "a.b@eu.example.com", "a@b.eu.example.com"},
		{"email:**", "ada", "a@example.com", ""},
		{"dn:CN=*,O=Example,C=*", "ada", "CN=a,O=Example,C=DE", `CN=a\2CO=Example,C=DE`},
		{"subject:C=*", "ada", "C=DE", "CN=DE"},
		{"rid:1.2.*", "ada", "1.2.3", "1.2.3.4"},
		{"other:1.2.3;*", "ada", "1.2.3;DER:0500", "1.2.33;UTF8:a"},
	} {
		kind, _, _ := strings.Cut(c.pattern, ":")
		if err := checkPatterns([]string{c.pattern}, x509Names...); err != nil {
			t.Error(err)
		}
		if c.allows != "" && !fits(c.pattern, kind+":"+c.allows, fsm.Who(c.who)) || fits(c.pattern, kind+":"+c.not, fsm.Who(c.who)) {
			t.Errorf("%s must allow %q, and not %q", c.pattern, c.allows, c.not)
		}
	}
	for _, bad := range []string{"subject:*", "subject:*=a", "subject:o=*", "subject:CN=*", "other:*", "upn:*", "email:*", "uri:**"} {
		if checkPatterns([]string{bad}, x509Names...) == nil {
			t.Errorf("%s is taken for a pattern", bad)
		}
	}
}

func TestNoNameOfARequestIsDroppedSilently(t *testing.T) {
	hosts := fsm.Template{Name: "t", Names: []string{"dns:*.example.com"}, Fixed: []fsm.Label{{Name: "O", Value: "Example"}}}
	people := fsm.Template{Name: "t", Names: []string{"cn:Staff *", "email:*@example.com", "subject:OU=*"}}
	for _, c := range []struct {
		template                 fsm.Template
		subject, alternative, is string
	}{
		{hosts, "C=DE/O=Example/CN=WWW.example.com", "", "[dns:www.example.com] [O=Example CN=www.example.com] [C=DE]"},
		{hosts, "CN=a.example.com/CN=b.example.org", "", "does not allow you dns:b.example.org"},
		{hosts, "CN=a_b.example.com", "", "underscore"},
		{hosts, "CN=a.example.com", "x400:", "x400Address"},
		{hosts, "CN=a.example.com", "upn:a@example.com", "does not allow you upn:a@example.com"},
		{people, "CN=Ð\u0098", "", "-utf8"},
		{people, "CN=Иванов", "", "does not allow you cn:Иванов"},
		{people, "CN=Staff A/OU=B/OU=A", "", "[CN=Staff A OU=B OU=A] []"},
		{people, "CN=Staff A/emailAddress=a@example.com", "", "[cn:Staff A email:a@example.com] [CN=Staff A emailAddress=a@example.com] []"},
		{people, "CN=Staff A/emailAddress=a@example.org", "", "[CN=Staff A] [emailAddress=a@example.org]"},
	} {
		request := certname.Requested{Alternatives: strings.Fields(c.alternative)}
		for text := range strings.SplitSeq(c.subject, "/") {
			request.Subject = append(request.Subject, certname.ParseAttribute(text))
		}
		n, err := job{Issuer: Issuer{Issuer: &fsm.Issuer{}}, template: c.template}.naming(nil, request)
		got := fmt.Sprint(n.names, n.subject, n.omitted)
		if err != nil {
			got = err.Error()
		}
		if !strings.Contains(got, c.is) {
			t.Errorf("%s %s: %s, want %s", c.subject, c.alternative, got, c.is)
		}
	}
}

func FuzzAnOCSPRequestIsBounded(f *testing.F) {
	hash := "\x04\x14" + strings.Repeat("a", 20)
	f.Add([]byte("\x30\x42\x30\x40\x30\x3e\x30\x3c\x30\x3a\x30\x09\x06\x05\x2b\x0e\x03\x02\x1a\x05\x00" + hash + hash + "\x02\x01\x07"))
	f.Fuzz(func(t *testing.T, query []byte) {
		for _, id := range readOCSP(query) {
			if len(id.NameHash)+len(id.KeyHash)+len(id.Serial.Bytes())+len(id.Hash.Parameters.FullBytes) > 150 {
				t.Errorf("%+v would be signed", id)
			}
		}
	})
}
