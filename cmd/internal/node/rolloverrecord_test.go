package node

import (
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/transport/client"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

const (
	recordedDays  = 20
	recordingStep = 12 * time.Hour
	// The first root expires during the recording. A person creates the next one, and a renewal must move below it.
	firstRootLife = "18d"
	// These are numbers of steps.
	abruptRotationAt = 3
	rootReplacedAt   = 7
)

// TestRecordRollovers records, for interop/rollover, what a cluster issues and publishes while its issuers replace their keys.
//
// CONCLAVE_RECORDING names a directory that has the SSH key id.pub. It gets a directory for each step, named by its Unix
// time. The issuers below ahead/ are left to the scheduler. Those below abrupt/ are rotated without publishing ahead.
func TestRecordRollovers(t *testing.T) {
	dir := os.Getenv("CONCLAVE_RECORDING")
	if dir == "" {
		t.Skip("interop/rollover runs this test")
	}
	inWorld(t, func(w *world) {
		r := recorder{company: foundCompany(w, rand.New(rand.NewPCG(1, 1)), 1), top: dir}
		r.createIssuers()
		var previous string
		for n := range int(recordedDays * oneDay / recordingStep) {
			switch n {
			case abruptRotationAt:
				r.rotateAbruptly()
			case rootReplacedAt:
				r.do("key rotate root")
				r.do("ca create root --subject CN=Root2")
				r.do("ca create abrupt/x509 --parent root --subject CN=abrupt --again")
				r.do("ca create ahead/x509 --auto-renew --life 90d") // below the first root alone, a renewal would be blocked
			}
			step := filepath.Join(dir, fmt.Sprint(time.Now().Unix()))
			for _, family := range recordedFamilies {
				r.issue(family, filepath.Join(step, family))
				if previous != "" { // after a switch, this revokes a certificate of the old version
					r.revoke(family, filepath.Join(previous, family))
				}
				r.fetch(family, filepath.Join(step, family))
			}
			previous = step
			r.idle(recordingStep)
		}
		for _, name := range []fsm.KeyName{"ahead/x509", "ahead/ssh", "ahead/jwt"} {
			k := r.state().KeyRecord(name)
			if k.Primary < 3 || k.Versions[1].State < fsm.StateDeactivated {
				t.Errorf("%s has not completed two rollovers:\n%s", name, r.do("key show "+string(name)))
			}
		}
	})
}

var recordedFamilies = []string{"ahead", "abrupt"}

type recorder struct {
	*company
	top string
}

func (r recorder) createIssuers() {
	const publish = " --publish https://vault.invalid"
	r.do("class create ahead --rotate-every 156h --publish-before 2d")
	r.do("class create abrupt")
	r.do("ca create root --subject CN=Root --life " + firstRootLife + publish)
	for _, family := range recordedFamilies {
		for _, line := range []string{
			"ca create FAMILY/x509 --class FAMILY --parent root --subject CN=FAMILY" + publish,
			"ca create FAMILY/ssh --class FAMILY --issues ssh" + publish,
			"ca create FAMILY/jwt --class FAMILY --issues jwt" + publish,
			"ca template set FAMILY/x509 t --allow dns:*.example.com --usage client --life 49h",
			"ca template set FAMILY/ssh t --allow user:bob --life 49h",
			"ca template set FAMILY/jwt t --allow sub:bob --allow aud:api --life 23h",
		} {
			r.do(strings.ReplaceAll(line, "FAMILY", family))
		}
	}
}

func (r recorder) rotateAbruptly() {
	for _, kind := range []string{"x509", "ssh", "jwt"} {
		r.do("key rotate abrupt/" + kind)
	}
	r.do("ca create abrupt/x509 --parent root --subject CN=abrupt")
}

func (r recorder) issue(family, dir string) {
	r.must(os.MkdirAll(dir, 0o700))
	for _, name := range []string{"valid", "revoked"} {
		out := filepath.Join(dir, name)
		r.do(fmt.Sprintf("ca issue %s/x509 --template t --name cn:www.example.com --out %s", family, out))
		r.do(fmt.Sprintf("ca ssh %s/ssh --template t --public-key %s/id.pub --out %s.pub", family, r.top, out))
	}
	r.do(fmt.Sprintf("ca issue %s/x509 --template t --name www.example.com --out %s/nameless", family, dir))
	r.do(fmt.Sprintf("ca token %s/jwt --template t --out %s/valid.jwt", family, dir))
}

func (r recorder) revoke(family, dir string) {
	r.do(fmt.Sprintf("ca revoke %s/x509 --yes --certificate %s/revoked.crt", family, dir))
	r.do(fmt.Sprintf("ca revoke %s/ssh --yes --certificate %s/revoked.pub", family, dir))
}

// fetch saves the published files as a relying party gets them: without a credential.
func (r recorder) fetch(family, dir string) {
	api, err := client.New(client.Config{Addresses: []string{r.anyNode()}, CACert: r.ca, Dial: r.net.Host("10.0.2.1").Dial})
	r.must(err)
	defer func() { r.must(api.Close()) }()
	save := func(issuer, file, as string) {
		reply, err := api.GetPublished(r.ctx(), &vaultpb.GetPublishedRequest{Name: issuer, File: "-/" + file})
		r.must(err)
		r.must(os.WriteFile(filepath.Join(dir, as), reply.GetBody(), 0o600))
	}
	for _, path := range []string{"x509/crls.pem", "x509/roots.pem", "x509/latest.crl", "ssh/ca.pub", "ssh/revoked.krl", "jwt/jwks.json"} {
		kind, file, _ := strings.Cut(path, "/")
		save(family+"/"+kind, file, file)
	}
	save("root", "crls.pem", "root-crls.pem")
}

// idle stands for time in which the cluster runs. The log gets the hourly entries of an idle cluster, because a longer
// silence would be an outage, which restarts each publication.
func (r recorder) idle(d time.Duration) {
	begun := time.Now()
	node := fsm.ActorOf(r.clusterID(), fsm.RoleNode, string(r.leader().id))
	for passed := time.Hour; passed <= d; passed += time.Hour {
		entry, err := fsm.EncodeEntry(fsm.Entry{Actor: node, Command: fsm.KeepTime{}}.Stamped(fsm.TimeOf(begun.Add(passed))))
		r.must(err)
		_, _, err = r.leader().cluster.Propose(r.ctx(), entry)
		r.must(err)
	}
	r.stopAll()
	time.Sleep(d) // of the bubble's clock
	r.start(r.ids()[0])
	r.serving(1)
	r.within(time.Minute, "the clock is believed", func() bool { return r.leader().vault.Control.Clock.Fit(r.ctx()) == nil })
	r.within(time.Minute, "the node has unsealed itself", func() bool {
		_, code := r.command("ca crl root", func() bool { return false })
		return code == 0
	})
	r.awaitSchedule()
}
