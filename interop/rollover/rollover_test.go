package rollover

import (
	"slices"
	"strings"
	"testing"

	"github.com/conclave-vault/conclave/interop/rig"
)

// judge is a foreign program, with the families that it must get right and the controls that it must get wrong.
type judge struct {
	name     string
	kind     credentialKind
	families []string
	controls []control
}

// credentialKind is a format of credentials.
type credentialKind struct {
	extension string
	lasts     int // for how many steps after its own a credential is valid
}

var (
	x509Certificates = credentialKind{".crt", 4}
	sshCertificates  = credentialKind{".pub", 4}
	tokens           = credentialKind{".jwt", 1}
)

// control is a fault, and the mistake by which a judge must notice it.
type control struct {
	setup
	mistake string
}

// setup is what a relying party relies on.
type setup struct {
	what, family string
	crls         []string // the recorded files that it joins
}

var allCRLs = []string{"crls.pem", "appended.pem"}

var (
	abrupt      = setup{"without publishing ahead", "abrupt", allCRLs}
	namesakes   = setup{"with two generations under one subject", "namesake", allCRLs}
	onlyLatest  = setup{"with only the latest CRL", "ahead", []string{"latest.pem", "appended.pem"}}
	noParentCRL = setup{"without the external root's CRL", "external", []string{"crls.pem"}}
	constrained = setup{"with critical name constraints", "constrained", allCRLs}
)

const (
	missingCRL    = "unable to get certificate CRL"
	unknownStatus = "Could not determine revocation status"
	admitsRevoked = "revoked: accepted"
	admitsSibling = "sibling: accepted"
)

var (
	everyFamily   = []string{"ahead", "constrained", "external"}
	unconstrained = []string{"ahead", "external"}
)

// OpenVPN, GnuTLS and Mbed TLS accept a certificate whose CRL they lack, and the others refuse it.
var judges = []judge{
	{"openvpn", x509Certificates, unconstrained, []control{{onlyLatest, admitsRevoked}, {noParentCRL, admitsSibling}}},
	{"sshd", sshCertificates, []string{"ahead"}, []control{{abrupt, "Permission denied"}}},
	{"nginx", x509Certificates, unconstrained, []control{{abrupt, missingCRL}, {onlyLatest, missingCRL}, {noParentCRL, missingCRL}}},
	{"openssl", x509Certificates, everyFamily, []control{{abrupt, missingCRL}, {onlyLatest, missingCRL}, {noParentCRL, missingCRL}}},
	{"gnutls", x509Certificates, everyFamily, []control{{onlyLatest, admitsRevoked}, {noParentCRL, admitsSibling}}},
	{"java", x509Certificates, everyFamily, []control{
		{abrupt, unknownStatus}, {onlyLatest, unknownStatus}, {noParentCRL, unknownStatus}, {namesakes, "valid: refused"},
	}},
	{"mbedtls", x509Certificates, unconstrained, []control{
		{onlyLatest, admitsRevoked}, {noParentCRL, admitsSibling}, {namesakes, "CRL is not correctly signed"},
		{constrained, "cannot parse"},
	}},
	{"pyjwt", tokens, []string{"ahead"}, []control{{abrupt, "unknown key"}}},
}

func TestRelyingPartiesThatRefreshDaily(t *testing.T) {
	steps := record(t)
	t.Run("recording", steps.requireEvents)
	for _, j := range judges {
		t.Run(j.name, func(t *testing.T) {
			t.Parallel()
			p := party{judge: j, t: t, shell: rig.NewShell(t), port: rig.Port(t), steps: steps}
			for _, family := range j.families {
				if step, mistakes := p.firstMistakes(setup{family: family, crls: allCRLs}); len(mistakes) > 0 {
					t.Errorf("%s, at step %d:\n%s", family, step, strings.Join(mistakes, "\n"))
				}
			}
			for _, c := range j.controls {
				step, mistakes := p.firstMistakes(c.setup)
				if at := slices.IndexFunc(mistakes, func(m string) bool { return strings.Contains(m, c.mistake) }); at < 0 {
					t.Errorf("%s: want %q, got %q", c.what, c.mistake, mistakes)
				} else {
					t.Logf("%s, at step %d: %s", c.what, step, mistakes[at])
				}
			}
			if j.name == "openvpn" { // this is why the guide asks for a common name
				q := p.question(setup{family: "ahead", crls: allCRLs}, 1)
				q.credentials = []string{steps.file(1, "ahead", "nameless")}
				if got := p.ask(q)[0]; !strings.Contains(got, "could not extract") {
					t.Errorf("with an empty subject: %s", got)
				}
			}
		})
	}
}
