package node

import (
	"crypto/tls"
	"encoding/pem"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/conclave-vault/conclave/cluster"
	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/internal/seed"
	"github.com/conclave-vault/conclave/transport/client"
	"github.com/conclave-vault/conclave/transport/transporttest"
	"github.com/conclave-vault/conclave/vault/identity/members"
	"github.com/conclave-vault/conclave/vault/identity/pki"
)

const (
	oneDay        = 24 * time.Hour
	simulatedDays = 3 * 365
	// longestPause is in days. It is shorter than the 30 days for which an alert stands before its date.
	longestPause = 24
	// companyNodes is the fewest nodes whose usage summaries must be merged.
	companyNodes = 2
)

// TestNobodyLosesAKeyUnannounced checks that each refusal of a working caller was preceded by an alert or a warning that
// named the caller, and that no answer names a caller for a version that they never used.
//
// Applications call real nodes through the Go client, and an officer runs real commands. Heartbeats make every virtual
// second cost CPU, so the nodes run for some seconds on about ninety days, and are stopped in between.
//
// In the first half, the officer is an administrator. In the second half, a lead with grants on the folders takes the
// steps and reads the alerts.
func TestNobodyLosesAKeyUnannounced(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	t.Parallel()
	for is := range fsm.KeyKinds() {
		if !slices.ContainsFunc(workloads, func(l workload) bool { return l.kind == is.Name }) {
			t.Fatalf("nobody uses keys of the kind %s: add a row to workloads", is.Name)
		}
	}
	random := seed.Rand(t)
	inWorld(t, func(w *world) {
		c := foundCompany(w, random, companyNodes)
		defer c.disconnect()
		for c.today < simulatedDays {
			if c.lead == nil && c.today >= simulatedDays/2 {
				c.handOver()
			}
			c.replaceEndedKeys()
			c.runJobs()
			c.startJobs()
			c.manageKeys()
			c.readAlerts()
			c.pause(1 + random.IntN(longestPause))
		}
		c.runJobs()
		c.fillCoverage()
		c.model.requireCoverage()
	})
}

// company is a cluster with its applications and its security officer.
type company struct {
	*world
	random *rand.Rand
	model  *lossModel
	ca     []byte

	lead *tls.Certificate // nil until handOver

	onlyNode fsm.NodeID // gets every new connection; empty: any node does

	today, renewOn int // days since the founding
	applications   []*application
	owned          []*ownedKey
	jobs           []*job
	deck           []retirement // the steps that the officer has yet to take in this round
	transfers      int          // that wallets were asked to sign
}

type application struct {
	name, address string
	every         int // days between its runs
	certificate   tls.Certificate
	api           *client.Client // nil until its first call of the day
}

func foundCompany(w *world, random *rand.Rand, nodes int) *company {
	w.persistent = true
	w.disk = func(*os.File) error { return nil }
	w.tune = func(c *cluster.Config) {
		// Without snapshots, every start would replay the whole log.
		c.SnapshotThreshold = 64
		c.SnapshotInterval = 3 * time.Second
		c.EraseEvery = 3 * time.Second // the nodes never run for the default time
	}
	w.unsealed(nodes)
	c := &company{world: w, random: random, model: newLossModel(w.t)}
	c.ca = pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: c.state().Cluster().Authority.Certificate})
	w.must(os.WriteFile(filepath.Join(w.dir, "ca.crt"), c.ca, 0o600))
	for i, every := range []int{1, 1, 7, 30, 30, 91, 182, 365} {
		c.applications = append(c.applications, &application{name: fmt.Sprint("app", i), address: fmt.Sprint("10.0.0.", i+1), every: every})
	}
	c.renewCertificates()
	for _, a := range c.applications {
		c.do("grant " + a.name + " " + applicationActions + " *")
	}
	c.createClasses()
	return c
}

// applicationActions are what each application may do with every key.
const applicationActions = "encrypt,decrypt,rewrap,sign,verify,mac,verify-mac,encapsulate,decapsulate,issue,export,kmip-get"

func (c *company) state() *fsm.State { return c.leader().replica.State() }

func (c *company) anyNode() string {
	id := c.onlyNode
	if id == "" {
		id = oneOf(c.random, c.ids())
	}
	return c.config(id).API.Advertise
}

func (c *company) renewCertificates() {
	issue := func(role fsm.Role, name string) tls.Certificate {
		id := request()
		cert, _, _, err := c.leader().vault.Members.IssueCertificate(c.ctx(), c.admin, id, c.asks(c.admin, id, role, name, pki.MaxClientLife))
		c.must(err)
		key, _ := c.keys.Load(members.CredentialOf(cert).Key)
		return tls.Certificate{Certificate: [][]byte{cert.Raw}, PrivateKey: key, Leaf: cert}
	}
	for _, a := range c.applications {
		a.certificate = issue(fsm.RoleUser, a.name)
	}
	if c.lead != nil {
		*c.lead = issue(fsm.RoleUser, "lead")
		transporttest.Files(c.t, *c.lead, filepath.Join(c.dir, "lead.crt"), filepath.Join(c.dir, "lead.key"))
	}
	c.adminTLS = issue(fsm.RoleAdministrator, "root")
	c.admin.Credential, c.renewOn = members.CredentialOf(c.adminTLS.Leaf), c.today+300
	transporttest.Files(c.t, c.adminTLS, filepath.Join(c.dir, "officer.crt"), filepath.Join(c.dir, "officer.key"))
}

// handOver gives the present and future folders to a lead, who has no right on the whole cluster.
func (c *company) handOver() {
	c.lead = &tls.Certificate{}
	c.renewCertificates()
	for _, k := range c.owned {
		c.grantToLead(k.folder)
	}
}

func (c *company) grantToLead(folder string) {
	if c.lead != nil {
		c.do("grant lead security-officer,operator " + folder)
	}
}

// runBy names the certificate files for a command line. Classes, grants and new CAs stay with the administrator.
func (c *company) runBy(line string) string {
	if c.lead != nil && slices.Contains([]string{"key", "bulk", "alerts", "report"}, strings.Fields(line)[0]) {
		return "lead"
	}
	return "officer"
}

func (c *company) connect(a *application) *client.Client {
	if a.api == nil {
		api, err := client.New(client.Config{
			Addresses: []string{c.anyNode()}, CACert: c.ca, Certificate: a.certificate, Dial: c.net.Host(a.address).Dial,
		})
		c.must(err)
		a.api = api
	}
	return a.api
}

func (c *company) disconnect() {
	for _, a := range c.applications {
		if a.api != nil {
			c.must(a.api.Close())
			a.api = nil
		}
	}
}

// pause stops the nodes for some days, and then lets the scheduler catch up. It stands for time in which they run, so the
// log gets the last of the entries that would have kept its time. Confirming the clocks would restart waiting periods.
func (c *company) pause(days int) {
	c.disconnect()
	c.keepTime(time.Now().Add(time.Duration(days) * oneDay))
	c.stopFor(time.Duration(days) * oneDay)
	c.today += days
	c.awaitClocks()
	c.awaitSchedule()
	c.model.afterDates(c.losses(c.state()))
	if c.today >= c.renewOn {
		c.renewCertificates()
	}
}

// keepTime writes the entry that an idle cluster would write at a later time.
func (c *company) keepTime(at time.Time) {
	node := fsm.ActorOf(c.clusterID(), fsm.RoleNode, string(c.leader().id))
	entry, err := fsm.EncodeEntry(fsm.Entry{Actor: node, Command: fsm.KeepTime{}}.Stamped(fsm.TimeOf(at)))
	c.must(err)
	_, _, err = c.leader().cluster.Propose(c.ctx(), entry)
	c.must(err)
}

// stopFor stops all nodes, and starts them again later.
func (c *company) stopFor(d time.Duration) {
	for _, p := range c.live() {
		p.end()
	}
	c.stopAll()
	time.Sleep(d) // of the bubble's clock
	for _, id := range c.ids() {
		c.start(id)
	}
	c.serving(len(c.ids()))
}

func (c *company) awaitClocks() {
	c.within(time.Minute, "the clocks are believed", func() bool { return c.leader().vault.Control.Clock.Fit(c.ctx()) == nil })
	for _, p := range c.live() {
		c.within(time.Minute, "the node has noticed that", func() bool {
			return time.Since(p.vault.Control.Clock.Stamp(c.ctx()).Time()) < time.Minute
		})
	}
}

func (c *company) awaitSchedule() {
	c.within(time.Minute, "the scheduler has done what is due", func() bool {
		return len(c.state().Schedule().Due(fsm.TimeOf(time.Now()), 1, c.state().Schedule().AwaitsRotation)) == 0
	})
	c.within(time.Minute, "all nodes have applied it", func() bool {
		return !slices.ContainsFunc(c.live(), func(p *process) bool { return p.replica.Applied() < c.leader().replica.Applied() })
	})
}

// losses reads what the versions have lost so far from their stored fields, without the schedule that the alerts use.
func (c *company) losses(s *fsm.State) (all []loss) {
	for _, owned := range c.owned {
		k, _ := s.Key(fsm.KeyName(owned.name))
		if k.NeverExportable {
			all = append(all, loss{keyVersion{key: owned.name}, exportEnd})
		}
		for _, v := range k.Versions {
			add := func(e lossEvent, happened bool) {
				if happened {
					all = append(all, loss{keyVersion{owned.name, uint32(v.Version)}, e})
				}
			}
			add(deactivation, v.State != fsm.StateActive)
			add(recipientEnd, v.Dates != nil && !v.Dates.ProcessingEndedAt.IsZero())
			add(destructionOrder, v.State.Doomed())
			add(destruction, v.State >= fsm.StateDestroying)
		}
	}
	return all
}

// ownedKey is a key of the company.
type ownedKey struct {
	*workload
	name   string
	folder string // has no other key, except the second one of a Tang machine
}

func (c *company) record(k *ownedKey) *fsm.Key {
	record, _ := c.state().Key(fsm.KeyName(k.name))
	return &record
}

func (c *company) activeKeys() []*ownedKey {
	return slices.DeleteFunc(slices.Clone(c.owned), func(k *ownedKey) bool {
		r := c.record(k)
		return r.Destroyed() || r.PrimaryVersion().State != fsm.StateActive
	})
}

// replaceEndedKeys keeps one active key for each workload. The ended ones stay for those who still read with them.
func (c *company) replaceEndedKeys() {
	active := c.activeKeys()
	for i := range workloads {
		l := &workloads[i]
		if slices.ContainsFunc(active, func(k *ownedKey) bool { return k.workload == l }) {
			continue
		}
		k := c.createKey(l, oneOf(c.random, startingClasses))
		for _, use := range l.uses {
			c.startJob(k, use)
		}
	}
}

func (c *company) createKey(l *workload, class string) *ownedKey {
	k := &ownedKey{workload: l, folder: fmt.Sprintf("%s-%03d", l.kind, len(c.owned))}
	if strings.HasPrefix(l.kind, "tang") {
		k.folder = "tang/" + k.folder
	}
	c.grantToLead(k.folder)
	k.name = l.create(c, k.folder, class)
	if got := c.record(k).Kind().Name; got != l.kind {
		c.t.Fatalf("%s is of the kind %s", k.name, got)
	}
	c.owned = append(c.owned, k)
	return k
}

func oneOf[T any](r *rand.Rand, all []T) T { return all[r.IntN(len(all))] } // any: it only picks an element
