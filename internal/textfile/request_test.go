package textfile_test

import (
	"bytes"
	"crypto/ed25519"
	"crypto/x509"
	"encoding/pem"
	"maps"
	"math/big"
	"os/exec"
	"slices"
	"strings"
	"testing"

	"github.com/conclave-vault/conclave/internal/testgate"
	"github.com/conclave-vault/conclave/internal/textfile"
)

// tlv encodes an element of less than 256 bytes in DER.
func tlv(tag byte, parts ...string) string {
	content := strings.Join(parts, "")
	if len(content) < 128 {
		return string([]byte{tag, byte(len(content))}) + content
	}
	return string([]byte{tag, 0x81, byte(len(content))}) + content
}

// padded gives a short element a length of three bytes.
func padded(element string) string { return element[:1] + "\x82\x00" + element[1:] }

func indefinite(element string) string { return element[:1] + "\x80" + element[2:] + "\x00\x00" }

// requestParts are the fields of a request, which a test can replace one at a time.
type requestParts struct{ version, subject, key, attributes, algorithm, after string }

var requestKey = ed25519.NewKeyFromSeed(make([]byte, ed25519.SeedSize))

const ed25519Algorithm = "\x30\x05\x06\x03\x2b\x65\x70"

func subjectWith(value string) string {
	return tlv(0x30, tlv(0x31, tlv(0x30, "\x06\x03\x55\x04\x03", value)))
}

func keyUsageWith(critical string) string {
	extension := tlv(0x30, "\x06\x03\x55\x1d\x0f", critical, "\x04\x04\x03\x02\x07\x80")
	return tlv(0xa0, tlv(0x30, "\x06\x09\x2a\x86\x48\x86\xf7\x0d\x01\x09\x0e", tlv(0x31, tlv(0x30, extension))))
}

// signedRequest returns a request whose signature is right, whatever the change has done to its encoding.
func signedRequest(change func(*requestParts)) []byte {
	p := requestParts{
		version: "\x02\x01\x00", subject: subjectWith(tlv(0x0c, "router")), attributes: keyUsageWith("\x01\x01\xff"),
		key: tlv(0x30, ed25519Algorithm, tlv(0x03, "\x00", string(requestKey[ed25519.SeedSize:]))), algorithm: ed25519Algorithm,
	}
	change(&p)
	info := tlv(0x30, p.version, p.subject, p.key, p.attributes)
	return []byte(tlv(0x30, info, p.algorithm, tlv(0x03, "\x00", string(ed25519.Sign(requestKey, []byte(info))))) + p.after)
}

// lenientRequests has the changes by what the error must say.
var lenientRequests = map[string]func(*requestParts){
	"it lacks the field attributes":                             func(p *requestParts) { p.attributes = "" },
	"its extension keyUsage has a BOOLEAN that is neither":      func(p *requestParts) { p.attributes = keyUsageWith("\x01\x01\x01") },
	"the attribute CN of its subject has a PrintableString":     func(p *requestParts) { p.subject = subjectWith(tlv(0x13, "a_b")) },
	"the attribute CN of its subject has a character that its":  func(p *requestParts) { p.subject = subjectWith(tlv(0x16, "\xfc")) },
	"the attribute CN of its subject has a length that is not":  func(p *requestParts) { p.subject = subjectWith(padded(tlv(0x0c, "a"))) },
	"its subject has an indefinite length":                      func(p *requestParts) { p.subject = indefinite(p.subject) },
	"its version has a length that is not in its shortest form": func(p *requestParts) { p.version = padded(p.version) },
	"its public key has a length that is not":                   func(p *requestParts) { p.key = padded(p.key) },
	"its field attributes has an indefinite length":             func(p *requestParts) { p.attributes = indefinite(p.attributes) },
	"its signature algorithm has a length that is not":          func(p *requestParts) { p.algorithm = padded(p.algorithm) },
	"other data follows its signature (bytes: 2)":               func(p *requestParts) { p.after = "\x00\x00" },
}

func TestARequestThatIsNotDERHasItsFieldNamed(t *testing.T) {
	if r, err := textfile.ParseRequest(signedRequest(func(*requestParts) {})); err != nil || r.CheckSignature() != nil {
		t.Fatalf("the unchanged request: %v", err)
	}
	for says, change := range lenientRequests {
		request := signedRequest(change)
		for _, file := range [][]byte{request, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE REQUEST", Bytes: request})} {
			der, err := textfile.Request(file)
			if err == nil {
				_, err = textfile.ParseRequest(der)
			}
			if err == nil || !strings.Contains(err.Error(), says) {
				t.Errorf("%v, want %q", err, says)
			}
		}
	}
}

func TestOpenSSLCallsThoseRequestsIntact(t *testing.T) {
	testgate.NeedProgram(t, "openssl")
	for says, change := range lenientRequests {
		verify := exec.CommandContext(t.Context(), "openssl", "req", "-inform", "der", "-noout", "-verify")
		verify.Stdin = bytes.NewReader(signedRequest(change))
		if out, err := verify.CombinedOutput(); err != nil || !bytes.Contains(out, []byte("verify OK")) {
			t.Errorf("%s: %s, %v", says, out, err)
		}
	}
}

func TestWhatIsNoWholeRequestHasNoFieldNamed(t *testing.T) {
	template := &x509.Certificate{SerialNumber: big.NewInt(1)}
	certificate, err := x509.CreateCertificate(nil, template, template, requestKey.Public(), requestKey)
	if err != nil {
		t.Fatal(err)
	}
	others := [][]byte{certificate, bytes.Repeat([]byte{0x30, 0x80}, 1000)}
	request := signedRequest(func(*requestParts) {})
	for n := range request {
		others = append(others, request[:n])
	}
	for _, der := range others {
		if _, err := textfile.ParseRequest(der); err == nil || !strings.Contains(err.Error(), "damaged, or it is something else") {
			t.Errorf("%.20x: %v", der, err)
		}
		if _, err := textfile.Request(der); err == nil {
			t.Errorf("%.20x is taken for a request", der)
		}
	}
}

func FuzzParseRequestAcceptsOnlyDER(f *testing.F) {
	for _, says := range slices.Sorted(maps.Keys(lenientRequests)) {
		f.Add(signedRequest(lenientRequests[says]))
	}
	f.Fuzz(func(t *testing.T, der []byte) {
		_, strict := x509.ParseCertificateRequest(der)
		if _, err := textfile.ParseRequest(der); (err == nil) != (strict == nil) {
			t.Errorf("%v, but crypto/x509 says %v", err, strict)
		}
	})
}
