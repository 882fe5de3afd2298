package node

import (
	"encoding/pem"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/transport/client"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

const (
	recordedSteps = 43
	recordingStep = 12 * time.Hour
	// leafSteps is for how many steps after its own a certificate is valid.
	leafSteps = 4
	// siblingsRevokedAt is the step after the first switch of a middle CA, so that its old version has to list the revocation.
	siblingsRevokedAt = 11
)

// TestRecordRollovers records, for interop/rollover, what a cluster issues and publishes while its issuers replace their keys.
//
// CONCLAVE_RECORDING names a directory that has the SSH key id.pub. It gets a directory for each step, named by its Unix
// time, and below that one for each family of issuers. The package comment of interop/rollover describes the files.
func TestRecordRollovers(t *testing.T) {
	dir := os.Getenv("CONCLAVE_RECORDING")
	if dir == "" {
		t.Skip("interop/rollover runs this test")
	}
	inWorld(t, func(w *world) {
		trap := newRenewalTrap(w, "ahead/middle", "ahead/x509")
		r := &recorder{company: foundCompany(w, rand.New(rand.NewPCG(1, 1)), 3), top: dir, trap: trap}
		r.createFamilies()
		for n := range recordedSteps {
			r.steps = append(r.steps, filepath.Join(dir, fmt.Sprint(time.Now().Unix())))
			for _, f := range r.families {
				r.must(os.MkdirAll(r.file(n, f, ""), 0o700))
			}
			r.awaitScheduleAndKill()
			for _, f := range r.families {
				r.continueRunbook(f)
				r.issue(f)
				r.revoke(f)
				r.fetch(f)
			}
			r.idle(recordingStep)
		}
		for _, f := range r.families {
			if len(f.runbook) > 0 {
				t.Errorf("%s: the runbook still waits to %s", f.name, f.runbook[0].what)
			}
		}
		for _, name := range []fsm.KeyName{"ahead/middle", "ahead/x509", "ahead/ssh", "ahead/jwt"} {
			k := r.state().KeyRecord(name)
			if k.Primary < 3 || k.Versions[1].State < fsm.StateDeactivated {
				t.Errorf("%s has not completed two rollovers:\n%s", name, r.do("key show "+string(name)))
			}
		}
	})
}

type recorder struct {
	*company
	top      string
	steps    []string // their directories, up to the present one
	families []*recordedFamily
	external *externalRoot

	trap        *renewalTrap
	killAgainAt int // a step; 0: none
}

func (r *recorder) step() int { return len(r.steps) - 1 }

func (r *recorder) file(step int, f *recordedFamily, name string) string {
	return filepath.Join(r.steps[step], f.name, name)
}

// run runs command lines, in which FAMILY stands for the family's name.
func (r *recorder) run(f *recordedFamily, lines ...string) {
	r.t.Helper()
	for _, line := range lines {
		r.do(strings.ReplaceAll(line, "FAMILY", f.name))
	}
}

func (r *recorder) issue(f *recordedFamily) {
	const leaf = " --template t --name cn:www.example.com --out "
	for _, name := range []string{"valid", "revoked"} {
		out := r.file(r.step(), f, name)
		r.run(f, "ca issue FAMILY/x509"+leaf+out)
		if f.sshAndJWT {
			r.run(f, fmt.Sprintf("ca ssh FAMILY/ssh --template t --public-key %s/id.pub --out %s.pub", r.top, out))
		}
	}
	if f.sshAndJWT {
		r.run(f, "ca token FAMILY/jwt --template t --out "+r.file(r.step(), f, "valid.jwt"))
	}
	if f.revokeSibling != nil && r.step() < siblingsRevokedAt {
		r.run(f, "ca issue FAMILY/sibling"+leaf+r.file(r.step(), f, "sibling"))
	}
	if r.step() == 1 {
		r.run(f, "ca issue FAMILY/x509 --template t --name www.example.com --out "+r.file(1, f, "nameless"))
	}
}

// revoke revokes credentials of the step before. After a switch, they are those of the old version.
func (r *recorder) revoke(f *recordedFamily) {
	if r.step() == 0 {
		return
	}
	note := func(credential string) {
		r.must(os.WriteFile(credential+".revoked-at", fmt.Append(nil, r.step()), 0o600))
	}
	credential := r.file(r.step()-1, f, "revoked")
	r.run(f, "ca revoke FAMILY/x509 --yes --certificate "+credential+".crt")
	if f.sshAndJWT {
		r.run(f, "ca revoke FAMILY/ssh --yes --certificate "+credential+".pub")
	}
	note(credential)
	if f.revokeSibling != nil && r.step() == siblingsRevokedAt {
		f.revokeSibling()
		for issued := range siblingsRevokedAt {
			note(r.file(issued, f, "sibling"))
		}
	}
}

// fetch saves the published files as a relying party gets them: without a credential.
func (r *recorder) fetch(f *recordedFamily) {
	api, err := client.New(client.Config{Addresses: []string{r.anyNode()}, CACert: r.ca, Dial: r.net.Host("10.0.2.1").Dial})
	r.must(err)
	defer func() { r.must(api.Close()) }()
	get := func(issuer, file string) []byte {
		reply, err := api.GetPublished(r.ctx(), &vaultpb.GetPublishedRequest{Name: f.name + "/" + issuer, File: "-/" + file})
		r.must(err)
		return reply.GetBody()
	}
	save := func(file string, content []byte) { r.must(os.WriteFile(r.file(r.step(), f, file), content, 0o600)) }
	save("roots.pem", get("x509", "roots.pem"))
	save("crls.pem", get("x509", "crls.pem"))
	latest := crlAsPEM(get("x509", "latest.crl"))
	var appended []byte
	if f.parent == "" {
		appended = r.external.crl()
	} else {
		latest = slices.Concat(latest, get(f.parent, "crls.pem"))
	}
	if f.revokeSibling != nil && r.step() < siblingsRevokedAt+leafSteps {
		appended = slices.Concat(appended, crlAsPEM(get("sibling", "latest.crl")))
	}
	save("latest.pem", latest)
	save("appended.pem", appended)
	if f.sshAndJWT {
		save("ca.pub", get("ssh", "ca.pub"))
		save("revoked.krl", get("ssh", "revoked.krl"))
		save("jwks.json", get("jwt", "jwks.json"))
	}
}

func crlAsPEM(der []byte) []byte { return pem.EncodeToMemory(&pem.Block{Type: "X509 CRL", Bytes: der}) }

// idle stands for time in which the cluster runs. The log gets the hourly entries of an idle cluster, because a longer
// silence would be an outage, which restarts each publication. A node that was killed is back afterwards.
func (r *recorder) idle(d time.Duration) {
	begun := time.Now()
	for passed := time.Hour; passed <= d; passed += time.Hour {
		r.keepTime(begun.Add(passed))
	}
	r.stopFor(d)
	r.onlyNode = ""
	r.awaitClocks()
	for _, p := range r.live() {
		r.within(time.Minute, "the node has unsealed itself", func() bool { return p.vault.Seal.MayUse(p.replica.State()) == nil })
	}
}
