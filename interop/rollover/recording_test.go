package rollover

import (
	"bytes"
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"math"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/conclave-vault/conclave/cmd/e2e/harness"
	"github.com/conclave-vault/conclave/interop/rig"
)

// recording is the directories of the steps, in order.
type recording []string

func record(t *testing.T) recording {
	t.Helper()
	shell := rig.NewShell(t)
	shell.Run(t, "ssh-keygen -q -t ed25519 -N '' -f id")
	recorder := harness.Shell{Dir: rig.Root(), Limit: 20 * time.Minute}.With("CONCLAVE_RECORDING=" + shell.Dir)
	out, err := recorder.Output(t.Context(), "go", "test", "-vet=off", "-count=1", "-run=^TestRecordRollovers$", "./cmd/internal/node")
	if err != nil {
		t.Fatalf("recording: %v\n%s", err, out)
	}
	steps, err := filepath.Glob(filepath.Join(shell.Dir, "[0-9]*"))
	if err != nil || len(steps) == 0 {
		t.Fatalf("nothing was recorded: %v\n%s", err, out)
	}
	return steps
}

func (r recording) file(step int, family, name string) string {
	return filepath.Join(r[step], family, name)
}

// requireEvents checks that the recording has what the judges are meant to live through. They would also agree with a
// cluster that did nothing. It goes by the certificates and CRLs, and not by what the cluster says of itself.
func (r recording) requireEvents(t *testing.T) {
	for _, family := range everyFamily {
		r.requireSwitches(t, family)
		r.requireRevokedSibling(t, family)
	}
	r.requireRootMove(t, "ahead")
	r.requireRootMove(t, "constrained")
	r.requireKills(t)
	if ca := r.generations(t, "constrained", issuing)[0]; len(ca.PermittedDNSDomains) == 0 || !ca.PermittedDNSDomainsCritical {
		t.Error("the constrained family has no critical name constraints")
	}
	if all := r.generations(t, "namesake", issuing); len(all) != 2 || !bytes.Equal(all[0].RawSubject, all[1].RawSubject) {
		t.Errorf("the control does not have two generations under one subject: %v", all)
	}
}

// Positions in a leaf's chain.
const (
	issuing = 1
	middle  = 2
)

// generation is a CA certificate, with the first step in which a new leaf had it in its chain.
type generation struct {
	*x509.Certificate
	from     int
	cutShort bool // it expires with its parent
}

func (g generation) String() string { return fmt.Sprintf("%q from step %d", g.Subject, g.from) }

func (r recording) generations(t *testing.T, family string, level int) (all []generation) {
	for step := range r {
		chain := certificates(t, r.file(step, family, "valid.crt"))
		if level < len(chain) && (len(all) == 0 || !all[len(all)-1].Equal(chain[level])) {
			cutShort := level+1 < len(chain) && chain[level].NotAfter.Equal(chain[level+1].NotAfter)
			all = append(all, generation{Certificate: chain[level], from: step, cutShort: cutShort})
		}
	}
	return all
}

// publishedFrom returns the first step in which the family's crls.pem has a CRL of the CA, or -1.
func (r recording) publishedFrom(t *testing.T, family string, ca *x509.Certificate) int {
	return slices.IndexFunc(r, func(step string) bool {
		return slices.ContainsFunc(blocks(t, filepath.Join(step, family, "crls.pem")), func(der []byte) bool {
			crl, err := x509.ParseRevocationList(der)
			must(t, err)
			return bytes.Equal(crl.AuthorityKeyId, ca.SubjectKeyId)
		})
	})
}

// publicationSteps is the two days for which each successor publishes its CRL before it issues.
const publicationSteps = 2 * stepsEachDay

func (r recording) requireSwitches(t *testing.T, family string) {
	if all := r.generations(t, family, issuing); len(all) < 3 {
		t.Errorf("%s: the issuing CA has not switched twice: %v", family, all)
	}
	for _, level := range []int{issuing, middle} {
		all := r.generations(t, family, level)
		t.Logf("%s, level %d: %v", family, level, all)
		for n := 1; n < len(all); n++ {
			g := all[n]
			requireSuccessor(t, g, all[:n])
			if published := r.publishedFrom(t, family, g.Certificate); published < 0 || g.from-published < publicationSteps {
				t.Errorf("%v has published its CRL from step %d", g, published)
			}
		}
	}
}

// requireSuccessor requires a new key and a new subject, with the terms of the first generation.
func requireSuccessor(t *testing.T, g generation, earlier []generation) {
	for _, e := range earlier {
		if bytes.Equal(g.RawSubject, e.RawSubject) || bytes.Equal(g.RawSubjectPublicKeyInfo, e.RawSubjectPublicKeyInfo) {
			t.Errorf("%v has the subject or the key of %v", g, e)
		}
	}
	terms := func(g generation) string {
		return fmt.Sprint(g.Subject.Organization, g.MaxPathLen, g.PermittedDNSDomains, g.PermittedDNSDomainsCritical,
			g.ExtKeyUsage, g.Policies)
	}
	if got, want := terms(g), terms(earlier[0]); got != want {
		t.Errorf("%v has the terms %s, want %s", g, got, want)
	}
	life := func(g generation) time.Duration { return g.NotAfter.Sub(g.NotBefore).Round(time.Hour) }
	if got, want := life(g), life(earlier[0]); got != want && !g.cutShort {
		t.Errorf("%v lasts %s, want %s", g, got, want)
	}
}

// requireRevokedSibling requires a certificate that the parties must first accept, and then refuse because of its CA.
func (r recording) requireRevokedSibling(t *testing.T, family string) {
	for issued := 1; issued+x509Certificates.lasts < len(r); issued++ {
		revoked := revokedAt(t, r.file(issued, family, "sibling"))
		if issued < revoked && revoked <= lastRefresh(issued+x509Certificates.lasts) {
			return
		}
	}
	t.Errorf("%s: no certificate outlives the revocation of its CA", family)
}

// requireRootMove requires the whole runbook, and a renewal of each intermediate both before and after its move.
func (r recording) requireRootMove(t *testing.T, family string) {
	first := certificates(t, r.file(0, family, "roots.pem"))
	last := certificates(t, r.file(lastRefresh(len(r)-1), family, "roots.pem"))
	if len(first) != 1 || len(last) != 1 {
		t.Errorf("%s: the parties trust %d roots at first, and %d in the end", family, len(first), len(last))
		return
	}
	requireSuccessor(t, generation{Certificate: last[0]}, []generation{{Certificate: first[0]}})
	for _, level := range []int{issuing, middle} {
		for _, root := range []*x509.Certificate{first[0], last[0]} {
			below := slices.DeleteFunc(r.generations(t, family, level), func(g generation) bool {
				return certificates(t, r.file(g.from, family, "valid.crt"))[middle].CheckSignatureFrom(root) != nil
			})
			if len(below) < 2 {
				t.Errorf("%s: level %d was not renewed below %s: %v", family, level, root.Subject, below)
			}
		}
	}
}

// requireKills requires two kills in the first renewal of each intermediate of the family "ahead". The first has lost a
// signed certificate, which the next leader has replaced in the same step. The second came while that successor waited.
func (r recording) requireKills(t *testing.T) {
	for _, level := range []int{issuing, middle} {
		all := r.generations(t, "ahead", level)
		if len(all) < 2 {
			t.Fatalf("level %d was never renewed", level)
		}
		successor := all[1]
		renewed := r.publishedFrom(t, "ahead", successor.Certificate)
		if renewed < 0 {
			t.Fatalf("%v has published no CRL", successor)
		}
		lost := certificates(t, filepath.Join(r[renewed], "killed-before-commit"))[0]
		if !bytes.Equal(lost.AuthorityKeyId, successor.AuthorityKeyId) || r.publishedFrom(t, "ahead", lost) >= 0 {
			t.Errorf("the kill at step %d has not lost a certificate from the parent of %v", renewed, successor)
		}
		killed := func(step string) bool { return exists(filepath.Join(step, "killed-while-publishing")) }
		if !slices.ContainsFunc(r[renewed:renewed+publicationSteps], killed) {
			t.Errorf("no node was killed while %v waited", successor)
		}
	}
}

// revokedAt returns the step in which a credential or its CA was revoked, or a number after all steps.
func revokedAt(t *testing.T, credential string) int {
	file := credential + ".revoked-at"
	if !exists(file) {
		return math.MaxInt
	}
	step, err := strconv.Atoi(string(read(t, file)))
	must(t, err)
	return step
}

func certificates(t *testing.T, file string) []*x509.Certificate {
	all, err := x509.ParseCertificates(slices.Concat(blocks(t, file)...))
	must(t, err)
	return all
}

// blocks returns the contents of a file's PEM blocks.
func blocks(t *testing.T, file string) (all [][]byte) {
	for block, rest := pem.Decode(read(t, file)); block != nil; block, rest = pem.Decode(rest) {
		all = append(all, block.Bytes)
	}
	return all
}

func read(t *testing.T, file string) []byte {
	t.Helper()
	content, err := os.ReadFile(file)
	must(t, err)
	return content
}

func exists(file string) bool {
	_, err := os.Stat(file)
	return err == nil
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
