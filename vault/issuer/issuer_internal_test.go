package issuer

import (
	"crypto/ed25519"
	"crypto/x509"
	"encoding/pem"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/conclave-vault/conclave/fsm"
)

func TestPatterns(t *testing.T) {
	for _, c := range []struct {
		pattern, who string
		allows, not  string
	}{
		{"dns:*.example.com", "ada", "dns:a.example.com dns:*.example.com", "dns:example.com dns:a.b.example.com dns:aexample.com dns:a.example.com.evil.org dns:a.example-com email:a@a.example.com"},
		{"dns:**.example.com", "ada", "dns:a.example.com dns:a.b.example.com", "dns:example.com dns:evilexample.com"},
		{"dns:web-*.example.com", "ada", "dns:web-1.example.com", "dns:web-.example.com dns:*.example.com dns:web-1.a.example.com"},
		{"dns:x.example.com", "ada", "dns:x.example.com", "dns:*.example.com"},
		{"dns:{user}.example.com", "ada", "dns:ada.example.com", "dns:bob.example.com"},
		{"dns:{user}.example.com", "a.bob", "", "dns:a.bob.example.com"},
		{"dns:{user}.example.com", "administrator/ada", "", "dns:ada.example.com"},
		{"dns:{user}.example.com", "corp/ada", "", "dns:ada.example.com"},
		{"email:{user}@example.com", "a.b", "email:a.b@example.com", "email:axb@example.com"},
		{"email:{corp}", "corp/ada@example.com", "email:ada@example.com", "email:bob@example.com"},
		{"email:{corp}@example.com", "corp/ada", "email:ada@example.com", "email:ada@example.com.evil.org"},
		{"uri:spiffe://example.com/ns/*", "ada", "uri:spiffe://example.com/ns/a", "uri:spiffe://example.com/ns/a/b uri:spiffe://example.com.evil.org/ns/a"},
		{"uri:spiffe://*.example.com/a", "ada", "uri:spiffe://eu.example.com/a", "uri:spiffe://evil.org/x.example.com/a"},
		{"uri:spiffe://shop.*/*", "ada", "uri:spiffe://shop.example/a.b", "uri:spiffe://shop.evil.org/a"},
		{"email:*@*.example.com", "ada", "email:a.b@eu.example.com", "email:a@x.eu.example.com"},
		{"ip:10.0.0.0/8", "ada", "ip:10.1.2.3", "ip:11.0.0.1 ip:::1 dns:a"},
		{"cn:Example*", "ada", "cn:Examples", "cn:AnExample"},
	} {
		if err := checkPatterns([]string{c.pattern}, x509Names...); err != nil {
			t.Error(err)
		}
		for _, name := range strings.Fields(c.allows + " " + c.not) {
			if want := slices.Contains(strings.Fields(c.allows), name); fits(c.pattern, name, fsm.Who(c.who)) != want {
				t.Errorf("%s allows %s to %s: %t", c.pattern, name, c.who, !want)
			}
		}
	}
	for _, bad := range []string{"*.example.com", "dns:Example.com", "dns:", "dns:{.example.com", "ip:10.1.2.3/8", "uri:*", "uri:spiffe://**.example.com/a", "uri:spiffe://example.com**"} {
		if checkPatterns([]string{bad}, x509Names...) == nil {
			t.Errorf("%s is taken for a pattern", bad)
		}
	}
	for _, bad := range []string{"dns:a..example.com", "dns:a.*.example.com", "dns:*", "dns:10.0.0.1", "dns:a.example.com.", "ip:fe80::1%eth0", "email:a@b@example.com", "email:a@*.example.com",
		"uri:spiffe://example.com/a/../b", "uri:spiffe://example.com/a%2fb", "uri:spiffe://me@example.com/a", "uri:spiffe://example.com/a?b", "cn:a\u202eb"} {
		if names, err := normalNames([]string{bad}, x509Names...); err == nil {
			t.Errorf("%q is taken for the name %q", bad, names)
		}
	}
}

func TestTemplatesThatAreRefused(t *testing.T) {
	for says, template := range map[string]fsm.Template{
		"needs a usage":     {Names: []string{"dns:a"}},
		"not a usage":       {Usages: []string{"any"}},
		"its own pattern":   {Names: []string{"cn:*"}, Usages: []string{"server"}},
		"cannot be a fixed": {Usages: []string{"code"}, Fixed: []fsm.Label{{Name: "CN", Value: "x"}}},
		"not a country":     {Fixed: []fsm.Label{{Name: "C", Value: "Germany"}}},
		"object identifier": {Policies: []string{"dv"}},
	} {
		template.Life = time.Hour
		if err := checkX509Template(template); err == nil || !strings.Contains(err.Error(), says) {
			t.Errorf("%+v: %v, want %q", template, err, says)
		}
	}
}

// FuzzANameHasOneForm, and a pattern without signs of its own allows that name alone.
func FuzzANameHasOneForm(f *testing.F) {
	for _, seed := range []string{"dns:*.Example.com", "ip:::ffff:10.0.0.1", "email:a@B.c", "uri:spiffe://a.b/c", "cn:A b"} {
		f.Add(seed, "dns:{user}.**")
	}
	f.Fuzz(func(t *testing.T, name, pattern string) {
		names, err := normalNames([]string{name}, x509Names...)
		if err != nil {
			return
		}
		if again, err := normalNames(names, x509Names...); err != nil || !slices.Equal(again, names) {
			t.Fatalf("%q, then %q, %v", names, again, err)
		}
		if checkPatterns([]string{pattern}, x509Names...) == nil && fits(pattern, names[0], "ada") && !strings.ContainsAny(pattern, "*{/") && pattern != names[0] {
			t.Fatalf("%q allows %q", pattern, names[0])
		}
	})
}

func FuzzRequestsAndChains(f *testing.F) {
	der, err := x509.CreateCertificateRequest(nil, &x509.CertificateRequest{DNSNames: []string{"a.example.com"}}, ed25519.NewKeyFromSeed(make([]byte, 32)))
	if err != nil {
		f.Fatal(err)
	}
	f.Add(der)
	f.Fuzz(func(t *testing.T, der []byte) {
		if r, err := readCSR(string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE REQUEST", Bytes: der}))); err == nil {
			found, _ := requested(r)
			_, _ = normalNames(found.Alternatives, x509Names...)
		}
		i := Issuer{Issuer: &fsm.Issuer{}, Record: &fsm.Key{Issues: fsm.IssuesX509}}
		if _, err := i.readChain(certificatePEM(der)); err == nil {
			t.Fatal("a key without versions has a certificate")
		}
	})
}

// TestAListIsNeverOld, and never of a time before its last revocation.
func TestAListIsNeverOld(t *testing.T) {
	revoked := time.Date(2027, 1, 1, 7, 30, 0, 0, time.UTC)
	last := revoked
	for now := revoked; now.Sub(revoked) < 2*crlLife; now = now.Add(17 * time.Minute) {
		at := thisUpdate(now, fsm.TimeOf(revoked))
		if at.Before(last) || at.After(now) || now.Sub(at) > statusPeriod+backdate {
			t.Fatalf("at %s the list is of %s, after one of %s", now, at, last)
		}
		last = at
	}
}

// TestAHeldKeySaysOnlyThatItIsNotTrusted: its list of revocations may lack some.
func TestAHeldKeySaysOnlyThatItIsNotTrusted(t *testing.T) {
	m := fsm.New()
	m.TakeAgain(1, fsm.Entry{Command: fsm.BeginEpoch{}, Time: 1}, 0) // an epoch that had not heard of everything
	for state, speaks := range map[fsm.KeyState]bool{fsm.StateActive: false, fsm.StateSuspended: true, fsm.StateCompromised: true} {
		i := Issuer{Issuer: &fsm.Issuer{}, Record: &fsm.Key{Name: "ssh", Primary: 1, Versions: []fsm.KeyVersion{{Version: 1, State: state}}}, State: m.Publish()}
		if err := i.notHeld(); (err == nil) != speaks {
			t.Errorf("%s: %v", state, err)
		}
	}
}
