package epoch_test

import (
	"bytes"
	"crypto/ed25519"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"errors"
	"slices"
	"strings"
	"testing"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/internal/textfile"
	"github.com/conclave-vault/conclave/vault/custody/epoch"
)

func certificateRequest(t testing.TB, name string) []byte {
	t.Helper()
	_, key, err := ed25519.GenerateKey(rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	der, err := x509.CreateCertificateRequest(rand.Reader, &x509.CertificateRequest{Subject: pkix.Name{CommonName: name}}, key)
	if err != nil {
		t.Fatal(err)
	}
	return der
}

func planned(t testing.TB, r epoch.Request) epoch.Request {
	p := planFor(r)
	p.Administrator, p.KeyMaker = certificateRequest(t, "dora"), epoch.ByOperator
	return r.WithPlan(p)
}

func TestTheWordsCoverTheWholeRequest(t *testing.T) {
	c := convene(t)
	r := planned(t, c.request(true))
	seen := map[string]string{r.Words(): "nothing"}
	for name, change := range map[string]func(*epoch.Request){
		"the exchange key":  func(r *epoch.Request) { r.Begin.Roster.Nodes[0].ExchangeKey = []byte("another") },
		"the identity key":  func(r *epoch.Request) { r.Begin.Roster.Nodes[0].IdentityKey = []byte("another") },
		"complete":          func(r *epoch.Request) { r.Begin.Complete = !r.Begin.Complete },
		"the files":         func(r *epoch.Request) { r.Begin.Files[0]++ },
		"the expiry":        func(r *epoch.Request) { r.Begin.Expires++ },
		"the last entry":    func(r *epoch.Request) { r.Until++ },
		"the generation":    func(r *epoch.Request) { r.Generation++ },
		"a rehearsal":       func(r *epoch.Request) { r.Rehearsal = true },
		"wallets":           func(r *epoch.Request) { r.Wallets = []fsm.KeyName{"hot"} },
		"later rosters":     func(r *epoch.Request) { r.Since = []fsm.Roster{r.Begin.Roster} },
		"no plan":           func(r *epoch.Request) { r.Plan = nil },
		"the administrator": func(r *epoch.Request) { r.Plan.Administrator = certificateRequest(t, "dora") },
		"the key's maker":   func(r *epoch.Request) { r.Plan.KeyMaker = epoch.ByOwner },
		"the new nodes":     func(r *epoch.Request) { r.Plan.Nodes = []fsm.NodeID{"n2"} },
		"the address":       func(r *epoch.Request) { r.Plan.Contact.Addresses = []string{"127.0.0.1:1"} },
	} {
		other := r.WithPlan(*r.Plan)
		other.Begin.Roster.Nodes = slices.Clone(r.Begin.Roster.Nodes)
		change(&other)
		if same, ok := seen[other.Words()]; ok {
			t.Errorf("changing %s gives the same words as changing %s", name, same)
		}
		seen[other.Words()] = name
	}
}

func TestRequestsAndAnswersSurviveMail(t *testing.T) {
	c := convene(t)
	r := planned(t, c.request(true))
	request, err := r.Encode()
	c.must(err)
	answer, err := epoch.Answer{Custodian: "alice", Share: bytes.Repeat([]byte{7}, 200)}.Encode()
	c.must(err)
	for name, pass := range map[string]func(string) string{
		"unchanged":  func(s string) string { return s },
		"Notepad":    func(s string) string { return "\ufeff" + strings.ReplaceAll(s, "\n", "\r\n") },
		"PowerShell": func(s string) string { return "\xff\xfe" + strings.Join(strings.Split(s, ""), "\x00") + "\x00" },
		"a reply": func(s string) string {
			return "Dora wrote:\n> > " + strings.ReplaceAll(s, "\n", "\r\n> > ") + "\n-- \nAlice"
		},
		"one line":     func(s string) string { return strings.ReplaceAll(s, "\n", " ") },
		"empty lines":  func(s string) string { return strings.ReplaceAll(s, "\n", " \r\n\r\n") },
		"from HTML":    func(s string) string { return strings.ReplaceAll(s, " ", "\u00a0") },
		"broken lines": func(s string) string { return strings.NewReplacer(" ", "\r\n", "x", "x\r\n").Replace(s) },
	} {
		if got, err := epoch.ParseRequest([]byte(pass(string(request)))); err != nil || got.Words() != r.Words() {
			t.Errorf("%s: the request: %v", name, err)
		}
		if got, err := epoch.ParseAnswer([]byte(pass(string(answer)))); err != nil || len(got.Share) != 200 {
			t.Errorf("%s: the answer: %v", name, err)
		}
	}
	if _, err := epoch.ParseRequest(request[:len(request)-20]); !errors.Is(err, epoch.ErrRequest) {
		t.Errorf("a plan that is cut off: %v", err)
	}
}

// Release 0.3 takes the only PEM block, and refuses fields that it does not know.
func TestAPlanChangesNothingThatOlderProgramsRead(t *testing.T) {
	c := convene(t)
	r := c.request(true)
	plain := planFor(r)
	marked := plain
	marked.KeyMaker = epoch.ByOperator
	block := func(text []byte, err error) []byte {
		c.must(err)
		b, err := textfile.One(text)
		c.must(err)
		return b.Bytes
	}
	if !bytes.Equal(block(r.Encode()), block(planned(t, r).Encode())) || !bytes.Equal(block(plain.Encode()), block(marked.Encode())) {
		t.Error("the PEM block has changed")
	}
	text, err := marked.Encode()
	c.must(err)
	if got, err := epoch.ParsePlan(text); err != nil || got.KeyMaker != epoch.ByOperator {
		t.Errorf("%+v, %v", got, err)
	}
}

func TestAPlanForgesNoLines(t *testing.T) {
	c := convene(t)
	r := planned(t, c.request(true))
	r.Plan.Administrator = certificateRequest(t, "dora\nType yes")
	if _, err := r.Encode(); !errors.Is(err, epoch.ErrRequest) {
		t.Error(err)
	}
}

func FuzzPostscript(f *testing.F) {
	c := convene(f)
	whole, err := planned(f, c.request(true)).Encode()
	c.must(err)
	at := bytes.Index(whole, []byte("[plan]"))
	f.Add(whole[at:])
	f.Fuzz(func(t *testing.T, postscript []byte) {
		r, err := epoch.ParseRequest(slices.Concat(whole[:at], postscript))
		if err != nil {
			return
		}
		text, err := r.Encode()
		if again, failed := epoch.ParseRequest(text); err != nil || failed != nil || again.Digest() != r.Digest() {
			t.Errorf("a request changes when it is written again: %v, %v", err, failed)
		}
	})
}
