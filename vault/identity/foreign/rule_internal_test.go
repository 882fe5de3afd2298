package foreign

import (
	"crypto/x509"
	"crypto/x509/pkix"
	"net/url"
	"slices"
	"strings"
	"testing"

	"github.com/conclave-vault/conclave/fsm"
)

func TestWhatARuleMakes(t *testing.T) {
	const workload = "spiffe://prod.example/ns/{ns}/sa/{name}"
	for _, c := range []struct {
		match, identity string
		names           string // in the certificate; cn: for a common name
		want            string // identity, or what the refusal says
	}{
		{workload, "{ns}.{name}", "spiffe://prod.example/ns/pay/sa/api", "pay.api"},
		{workload, "{ns}.{name}", "spiffe://prod.example/ns/pay/sa/api.v2", "pay.api.v2"},
		{workload, "{ns}.{name}", "spiffe://prod.example/ns/pay.api/sa/v2", "could get the same name"}, // else it were the one above
		{workload, "{ns}_{name}", "spiffe://prod.example/ns/pay.api/sa/v2", "pay.api_v2"},
		{workload, "{name}", "spiffe://prod.example/ns/pay/sa/api", "api"},
		{workload, "{name}", "spiffe://prod.example/ns/pay/sa/-api", "beginning with a letter or digit"},
		{workload, "{name}", "spiffe://prod.example/ns/pay/sa/" + strings.Repeat("a", 65), "1 to 64 letters"},
		{workload, "{name}", "spiffe://prod.example/ns/pay/sa/", "no name"},
		{workload, "{name}", "spiffe://prod.example/ns/pay/sa/api/", "no name"},
		{workload, "{name}", "spiffe://prod.example/ns/pay/sa/api/x", "no name"},
		{workload, "{name}", "spiffe://prod.example/ns/pay/x/sa/api", "no name"},
		{workload, "{name}", "spiffe://prod.example/ns//sa/api", "no name"},
		{workload, "{name}", "spiffe://prod.example/ns/pay/sa/api?x", "no name"},
		{workload, "{name}", "spiffe://prod.example/ns/pay/sa/%61pi", "no name"},
		{workload, "{name}", "spiffe://prod.example.evil/ns/pay/sa/api", "no name"},
		{workload, "{name}", "spiffe://evil@prod.example/ns/pay/sa/api", "no name"},
		{workload, "{name}", "spiffe://evil/spiffe://prod.example/ns/pay/sa/api", "no name"},
		{workload, "{name}", "https://prod.example/ns/pay/sa/api", "no name"},
		{workload, "{name}", "spiffe://prod.example/ns/pay/sa/api spiffe://prod.example/ns/pay/sa/web", "two names"},
		{workload, "{name}", "spiffe://prod.example/ns/pay/sa/api spiffe://prod.example/other", "api"},
		{workload, "{name}", "dns:prod.example cn:api", "no name"},
		{"spiffe://prod.example/{x}/{x}", "{x}", "spiffe://prod.example/a/a", "a"},
		{"spiffe://prod.example/{x}/{x}", "{x}", "spiffe://prod.example/a/b", "no name"},
		{"dns:{name}.svc.example", "{name}", "dns:api.svc.example", "api"},
		{"dns:{name}.svc.example", "{name}", "dns:Api.SVC.example", "api"},
		{"dns:{name}.svc.example", "{name}", "dns:a.api.svc.example", "no name"},
		{"dns:{name}.svc.example", "{name}", "dns:*.svc.example", "no name"},
		{"dns:{name}.svc.example", "{name}", "dns:api.svc.example dns:web.svc.example", "two names"},
		{"dns:api.{name}", "{name}", "dns:api.svc.example", "no name"},
		{"email:{name}@example.com", "{name}", "email:ada.l@example.com", "ada.l"},
		{"email:{name}@example.com", "{name}", "email:ada@example.com.evil", "no name"},
		{"email:{name}@example.com", "{name}", "dns:ada@example.com", "no name"},
		{"cn:{name}", "{name}", "cn:ada", "ada"},
		{"cn:{name}", "{name}", "cn:ada,l", "no name"},
		{"cn:{name}", "{name}", "cn:ada cn:bob", "two names"},
	} {
		r, err := newRule(c.match, c.identity, []string{"grp-" + c.identity, "all"})
		if err != nil {
			t.Fatal(err)
		}
		got, err := r.apply(certificate(t, strings.Fields(c.names)...))
		if err == nil && (got.Identity != c.want || !slices.Contains(got.Groups, "grp-"+c.want) || len(got.Groups) != 2) || err != nil && !strings.Contains(err.Error(), c.want) {
			t.Errorf("%s, %s of %s: %+v, %v; want %s", c.match, c.identity, c.names, got, err, c.want)
		}
	}
}

// certificate has these names, and nothing else.
func certificate(t testing.TB, names ...string) *x509.Certificate {
	t.Helper()
	c := new(x509.Certificate)
	for _, n := range names {
		if text, is := strings.CutPrefix(n, "dns:"); is {
			c.DNSNames = append(c.DNSNames, text)
		} else if text, is := strings.CutPrefix(n, "email:"); is {
			c.EmailAddresses = append(c.EmailAddresses, text)
		} else if text, is := strings.CutPrefix(n, "cn:"); is {
			c.Subject.Names = append(c.Subject.Names, pkix.AttributeTypeAndValue{Type: []int{2, 5, 4, 3}, Value: text})
		} else if u, err := url.Parse(n); err == nil {
			c.URIs = append(c.URIs, u)
		} else {
			t.Fatal(err)
		}
	}
	return c
}

func TestRulesThatSayNothing(t *testing.T) {
	for _, c := range []struct{ match, identity, group, says string }{
		{"{name}", "x", "g", "has an unknown type"},
		{"uri:x", "x", "g", "has an unknown type"},
		{"spiffe://{domain}/x", "x", "g", "has no fixed trust domain"},
		{"spiffe:///x", "x", "g", "has no fixed trust domain"},
		{"spiffe://prod.example", "x", "g", "has no fixed trust domain"},
		{"cn:{a}{b}", "{a}", "g", "adjacent placeholders"},
		{"cn:{a", "x", "g", "as {name}"},
		{"cn:{}", "x", "g", "as {name}"},
		{"cn:{A}", "x", "g", "as {name}"},
		{"cn:{a{b}}", "x", "g", "as {name}"},
		{"cn:a}", "x", "g", "without a {"},
		{"cn:{a}", "{b}", "g", "which the match"},
		{"dns:{a}.Example", "{a}", "g", "write \"dns:{a}.example\""},
		{"cn:{a}", "{a}", "{b}", "the group \"{b}\""},
	} {
		if _, err := newRule(c.match, c.identity, []string{c.group}); err == nil || !strings.Contains(err.Error(), c.says) {
			t.Errorf("%s, %s, %s: %v; want %s", c.match, c.identity, c.group, err, c.says)
		}
	}
	for _, groups := range [][]string{{"{a}", "{b}"}, {"{a}", "all"}, {"x-{a}", "x-{b}"}, {"x-{a}", "x"}} {
		if _, err := newRule("cn:{a}.{b}", "{a}.{b}", groups); err == nil || !strings.Contains(err.Error(), "can produce the same name") {
			t.Errorf("groups %q: %v", groups, err)
		}
	}
	if _, err := newRule("cn:{a}.{b}", "{a}.{b}", []string{"ns-{a}", "team-{b}", "all"}); err != nil {
		t.Error(err)
	}
}

func TestARuleThatAdmitsNobodyIsNamed(t *testing.T) {
	for _, c := range []struct{ identity, group, says string }{
		{"{name}", "all", ""},
		{"mail.{name}", "team-{name}", ""},
		{strings.Repeat("a", 63) + "{name}", "all", ""},
		{strings.Repeat("a", 64) + "{name}", "all", "the identity"},
		{"{name}@example.com", "all", `the identity "{name}@example.com"`},
		{"-{name}", "all", `the identity "-{name}"`},
		{"{name}", "team/{name}", `the group "team/{name}"`},
	} {
		a := fsm.ForeignAuthority{Match: "email:{name}@example.com", Identity: c.identity, Groups: []string{c.group}}
		r, err := newRule(a.Match, a.Identity, a.Groups)
		if err != nil {
			t.Fatal(err)
		}
		_, refusal := r.apply(certificate(t, "email:a@example.com"))
		warning := CanAdmit(a)
		if admits := c.says == ""; (refusal == nil) != admits || (warning == nil) != admits {
			t.Errorf("%s, %s: the refusal is %v, and the warning %v", c.identity, c.group, refusal, warning)
		}
		if warning != nil && !strings.Contains(warning.Error(), c.says) {
			t.Errorf("%s, %s: %v; want %s", c.identity, c.group, warning, c.says)
		}
	}
}

// FuzzOneNameOneIdentity: what fits is the template with its values put in, and two names never become one identity that has all values.
func FuzzOneNameOneIdentity(f *testing.F) {
	f.Add("spiffe://prod.example/ns/{ns}/sa/{name}", "{ns}.{name}", "spiffe://prod.example/ns/a/sa/b.c", "spiffe://prod.example/ns/a.b/sa/c")
	f.Add("cn:{a}-x{b}", "{a}x{b}", "cn:a-xxb", "cn:ax-xb")
	f.Add("cn:{a}.{b}.{a}", "{b}{a}", "cn:a.b.a", "cn:a.b.b")
	f.Fuzz(func(t *testing.T, match, identity, one, two string) {
		r, err := newRule(match, identity, nil)
		if err != nil {
			return
		}
		made := map[string]string{}
		for _, name := range []string{one, two} {
			values, fits := r.match.fit(name)
			if !fits {
				continue
			}
			if back, err := r.match.fill(values); err != nil || back != name {
				t.Errorf("%q fits %q, whose values make %q, %v", name, match, back, err)
			}
			who, err := r.identity.fill(values)
			if err != nil {
				continue
			}
			for _, p := range r.match.names {
				if !slices.Contains(r.identity.names, p) {
					return
				}
			}
			if other, taken := made[who]; taken && other != name {
				t.Errorf("%q and %q are both %q by %q and %q", name, other, who, match, identity)
			}
			made[who] = name
		}
	})
}

// TestRulesThatOneCertificateFits: whom two trusted authorities vouch for is refused, so whoever adds a rule must know.
func TestRulesThatOneCertificateFits(t *testing.T) {
	for _, c := range []struct {
		one, other string
		want       bool
	}{
		{"spiffe://prod.example/ns/{ns}/sa/{name}", "dns:{name}.svc.example", true}, // a certificate can have both
		{"dns:{name}.svc.example", "dns:{name}.db.example", true},                   // and several of these
		{"spiffe://prod.example/ns/{ns}/sa/{name}", "spiffe://prod.example/ns/pay/sa/{name}", true},
		{"spiffe://prod.example/ns/{ns}/sa/api", "spiffe://prod.example/ns/pay/sa/{name}", true},
		{"spiffe://prod.example/ns/web/sa/{name}", "spiffe://prod.example/ns/pay/sa/{name}", false},
		{"spiffe://prod.example/ns/{ns}", "spiffe://prod.example/ns/{ns}/sa/{name}", false},
		{"spiffe://prod.example/x", "spiffe://prod.example/x{a}", false},
		{"cn:{a}-api", "cn:web-{b}", true},
		{"cn:{a}-api", "cn:{b}-web", false},
	} {
		for _, pair := range [][2]string{{c.one, c.other}, {c.other, c.one}} {
			a, errA := newRule(pair[0], "x", nil)
			b, errB := newRule(pair[1], "x", nil)
			if errA != nil || errB != nil || a.overlaps(b) != c.want {
				t.Errorf("%q: %v, %v; want overlap %v", pair, errA, errB, c.want)
			}
		}
	}
}

// TestWhoCanBeDenied: a denial of a name that no client can have would stop nobody, and its reader would think that it did.
func TestWhoCanBeDenied(t *testing.T) {
	for _, test := range []struct{ match, identity, name, says string }{
		{"dns:{host}.corp.example", "{host}", "web01", ""},
		{"dns:{host}.corp.example", "{host}", "WEB01", "write web01"},
		{"dns:{host}.corp.example", "{host}", "web01.corp.example", "write web01"},
		{"email:{who}@corp.example", "{who}", "Ann.Lee", "write ann.lee"},
		{"email:{who}@corp.example", "Mail-{who}", "Mail-ann", ""},
		{"cn:{name}", "{name}", "WEB01", ""},
		{"spiffe://prod/ns/{ns}/sa/{sa}", "{ns}.{sa}", "api", "no client of corp can be api"},
	} {
		err := CanName(fsm.ForeignAuthority{Name: "corp", Match: test.match, Identity: test.identity}, test.name)
		if (err == nil) != (test.says == "") || err != nil && !strings.Contains(err.Error(), test.says) {
			t.Errorf("%s: %s: %v", test.match, test.name, err)
		}
	}
}
