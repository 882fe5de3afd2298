package e2e_test

import (
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/conclave-vault/conclave/cmd/e2e/harness"
	"github.com/conclave-vault/conclave/fsm/warrant"
	"github.com/conclave-vault/conclave/internal/seed"
	"github.com/conclave-vault/conclave/internal/testgate"
	"github.com/conclave-vault/conclave/transport/client"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

var (
	decadeDays = flag.Int("decade.days", 0, "how many days TestADecade lets pass, at least 1100; 0 skips it")
	decadeKeys = flag.Int("decade.keys", 1000, "how many keys TestADecade has; at least 100")
)

const (
	oneDay  = 24 * time.Hour
	quarter = 90 * oneDay
	oneYear = 365 * oneDay
	// A node renews its certificate 20 days before the end, so a step must be shorter than that.
	shortestStep, longestStep = 10 * oneDay, 16 * oneDay
	shortestRun               = 1100 // days; in fewer, some versions cannot reach their destruction, and the run fails
)

// decade is a production cluster whose clocks advance in steps. After each step, timers run, the officer reads the
// alerts, and applications and verifiers work. The performance page has the method and its limits.
type decade struct {
	*productionSite
	clock  *harness.Clock
	random *rand.Rand
	tally  *decadeTally

	workedIn int // the round of the latest work
	round    int
	users    map[string]caller
	timers   map[string]renewalTimer
	staff    map[string]caller // by name: the people, who renew their certificates when an alert reminds them
	jobs     []decadeJob
	lives    []*decadeKey
	wallets  []string
	copies   map[string]*forgottenCopy // by key

	restartedAt time.Time // the latest restore or confirmation of the clocks
	restoredAt  time.Time
	over        bool // the last round reads everything
}

type renewalTimer struct {
	who  caller
	args []string
}

// decadeJob is what an application does with one key in a round. Its error counts as a refusal, unless it is a harm.
type decadeJob struct {
	name, user string
	run        func(*client.Client) error
}

// TestADecade fails on harm, on steps that the cluster does not take, and on work that it leaves to people.
func TestADecade(t *testing.T) {
	if *decadeDays == 0 {
		t.Skip("run it with: ./scripts/test.sh decade")
	}
	testgate.NeedProgram(t, "openssl", "ssh-keygen", "certtool", "faketime")
	d := newDecade(t)
	defer d.tally.report()
	end := time.Duration(*decadeDays) * oneDay
	events := d.planEvents(end)
	for !d.over {
		d.round++
		d.pass(shortestStep + time.Duration(d.random.Int64N(int64(longestStep-shortestStep))))
		d.over = d.clock.Ahead() >= end
		d.work()
		for len(events) > 0 && events[0].after <= d.clock.Ahead() {
			events[0].happen()
			events = events[1:]
			d.work()
		}
	}
	d.attendToAlerts()
	d.inspectVersions()
	d.requireWholeLives()
	d.lacksOnlyASecondDisk()
	d.admin.ok(t, append(d.page.Args("doctor --production"), "--accept", strings.Join(d.accepted, ","))...)
	d.page.Script() // the rest adds a team, which TestTheProductionPage does
	d.requireOneHistory()
}

func newDecade(t *testing.T) *decade {
	clock, err := harness.NewClock(t.Context(), program, t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	present := program
	program = clock.Program // no other test runs meanwhile, because this one is not parallel
	t.Cleanup(func() { program = present })

	d := &decade{
		productionSite: newProductionSite(t), clock: clock, random: seed.Rand(t), tally: newDecadeTally(t, clock),
		users: map[string]caller{}, timers: map[string]renewalTimer{}, copies: map[string]*forgottenCopy{}, staff: map[string]caller{},
	}
	d.admin.said = nil
	d.setUp(d.addApplications)
	for _, socket := range d.notices {
		go func() { // systemd keeps reading
			for err := socket.SetDeadline(time.Time{}); err == nil; {
				_, _, err = socket.ReadFrom(make([]byte, 4096))
			}
		}()
	}
	d.secret(t, "passphrase", carolsPhrase)
	d.addPerson("admin", d.admin, "admin")
	d.addPerson("ben", d.ben, "ben")
	for name, officer := range d.officers {
		d.addPerson(name, officer, name)
	}
	d.acknowledgeCopies()
	d.types(grantingSignOff, "grant ledger sign-off ledger")
	d.work()
	return d
}

// acknowledgeCopies closes the events that setUp caused, when it tried the revoked copies of Ben's and the application's credentials.
func (d *decade) acknowledgeCopies() {
	const copies = 2
	var events []shownAlert
	eventually(d.t, time.Minute, "each revoked copy has raised an event", func() error {
		events = slices.DeleteFunc(d.alerts(), func(a shownAlert) bool { return a.Name != "revoked-credential-used" })
		if len(events) != copies {
			return fmt.Errorf("the events are %v", events)
		}
		return nil
	})
	for _, a := range events {
		d.types(settingUp, "alerts --acknowledge "+a.Event)
	}
}

// addPerson gives a post to a person whose context names their files.
func (d *decade) addPerson(post string, who caller, name string) {
	var contexts struct {
		Items []struct{ CACert, Cert, Key string }
	}
	who.document(d.t, &contexts, "context", "list")
	files := contexts.Items[0]
	d.users[post] = d.app.with("CONCLAVE_CACERT", files.CACert).with("CONCLAVE_CERT", files.Cert).with("CONCLAVE_KEY", files.Key)
	d.staff[name] = who
}

// addUser issues a certificate, and starts the packaged timer for it.
func (d *decade) addUser(name string) {
	d.types(settingUp, "client-cert issue --role user --name "+name+" --out "+name+"/")
	d.users[name] = d.withFiles(name, name)
	d.timers[name] = renewalTimer{d.users[name], d.timerUnit}
}

// connect returns a client that reads the user's files now, and checks the nodes' certificates by the advanced clock.
func (d *decade) connect(user string) *client.Client {
	env := d.users[user].env
	cfg := client.Config{Addresses: d.addresses(), Timeout: time.Minute}
	first := d.round % len(cfg.Addresses)
	cfg.Addresses = slices.Concat(cfg.Addresses[first:], cfg.Addresses[:first])
	d.desk.must(cfg.LoadFiles(env["CONCLAVE_CACERT"], env["CONCLAVE_CERT"], env["CONCLAVE_KEY"]))
	cfg.Verify = func(chain []*x509.Certificate) error {
		options := x509.VerifyOptions{Roots: x509.NewCertPool(), Intermediates: x509.NewCertPool(), CurrentTime: d.clock.Now()}
		options.Roots.AppendCertsFromPEM(cfg.CACert)
		for _, between := range chain[1:] {
			options.Intermediates.AddCert(between)
		}
		_, err := chain[0].Verify(options)
		return err
	}
	c, err := client.New(cfg)
	d.desk.must(err)
	return c
}

func (d *decade) requestID() string { return warrant.NewRequestID(d.clock.Now()) }

// pass advances the clocks, and waits until the cluster has done what it would have done in that time.
func (d *decade) pass(span time.Duration) {
	d.clock.Advance(span)
	observer := d.connect("admin")
	defer func() { _ = observer.Close() }()
	eventually(d.t, harness.Patience, "the cluster has caught up", func() error {
		status, err := observer.Status(d.t.Context(), &vaultpb.StatusRequest{SkipDigests: true})
		if err != nil {
			return err
		}
		for _, n := range status.GetNodes() {
			if n.GetSealed() || !n.GetLease() || !n.GetVoter() {
				return fmt.Errorf("%s does not serve: %v", n.GetId(), n)
			}
		}
		for _, n := range d.nodes {
			if err := d.hasRenewed(n); err != nil {
				return err
			}
		}
		due, err := observer.ListKeys(d.t.Context(), &vaultpb.ListKeysRequest{PageSize: 10, DueWithin: durationpb.New(time.Millisecond)})
		for _, k := range due.GetItems() {
			// A version that expires with its root can be due within one step of its start, before the officer has read any alert. If
			// the alert then stays away, the CA's certificates are cut short, which fails the run.
			if !d.mustMove(observer, k.GetName()) {
				return fmt.Errorf("%s is due: %v", k.GetName(), k.GetSteps())
			}
		}
		return err
	})
}

// hasRenewed fails while a node's certificate is due. Its first attempt after a step finds no leader.
func (d *decade) hasRenewed(n *member) error {
	config, err := d.tlsConfig()
	if err != nil {
		return err
	}
	var left time.Duration
	config.VerifyConnection = func(s tls.ConnectionState) error {
		left = s.PeerCertificates[0].NotAfter.Sub(d.clock.Now())
		return nil
	}
	conn, err := (&tls.Dialer{Config: config}).DialContext(d.t.Context(), "tcp", n.api)
	if err != nil {
		return fmt.Errorf("%s: %w", n.id, err)
	}
	_ = conn.Close()
	if left < 20*oneDay {
		return fmt.Errorf("the certificate of %s has %s left", n.id, left)
	}
	return nil
}

// tlsConfig is for a client without a certificate.
func (d *decade) tlsConfig() (*tls.Config, error) {
	ca, err := os.ReadFile(d.users["app"].env["CONCLAVE_CACERT"])
	config := &tls.Config{RootCAs: x509.NewCertPool(), Time: d.clock.Now}
	config.RootCAs.AppendCertsFromPEM(ca)
	return config, err
}

// awaitSteps comes before a verifier's poll. That poll stands for all those of the coming days, so it must not miss a
// publication by a moment.
func (d *decade) awaitSteps(c *client.Client, key string) error {
	return patiently(harness.Patience, func() error {
		reply, err := c.GetKey(d.t.Context(), &vaultpb.GetKeyRequest{Name: key})
		for _, step := range reply.GetKey().GetSteps() {
			if step.GetUntil() != nil && step.GetUntil().AsTime().Before(d.clock.Now().Add(time.Minute)) {
				return fmt.Errorf("a step is due: %v", step)
			}
			if step.GetStuck() && step.GetStep() == "renew" && !d.mustMove(c, key) {
				return errors.New("its renewal is late")
			}
		}
		return err
	})
}

// mustMove reports whether a CA's renewal waits for the officer to move it to the new root.
func (d *decade) mustMove(c *client.Client, ca string) bool {
	reply, err := c.GetIssuer(d.t.Context(), &vaultpb.GetIssuerRequest{Name: ca})
	return err == nil && strings.Contains(reply.GetIssuer().GetAutoRenew().GetObstacle(), "another root")
}

// hasYoungCertificate reports whether a user's certificate is in the first half of its life.
func (d *decade) hasYoungCertificate(user string) bool {
	block, _ := pem.Decode(read(d.t, d.users[user].env["CONCLAVE_CERT"]))
	certificate, err := x509.ParseCertificate(block.Bytes)
	d.desk.must(err)
	return d.clock.Now().Sub(certificate.NotBefore) < certificate.NotAfter.Sub(d.clock.Now())
}

func (d *decade) work() {
	afterEvent := d.workedIn == d.round
	d.workedIn = d.round
	var running errgroup.Group
	running.SetLimit(16)
	for name, timer := range d.timers {
		if !afterEvent && d.round%8 != 0 && d.hasYoungCertificate(name) { // most of the run's processes would be timers that do nothing
			continue
		}
		running.Go(func() error {
			_, err := timer.who.shell().Output(d.t.Context(), program, timer.args...)
			d.tally.outcome("the timer of "+name, err)
			return nil
		})
	}
	d.desk.must(running.Wait())

	observer := d.connect("web")
	for _, name := range decadeIntermediates { // a renewal that is retried just after each step would never find a serving node
		d.tally.outcome(name, d.awaitSteps(observer, name))
	}
	d.desk.must(observer.Close())
	d.attendToAlerts() // before the applications read their credentials, which the officer may replace

	clients := map[string]*client.Client{}
	for user := range d.users {
		clients[user] = d.connect(user) // it dials at its first call
	}
	for _, job := range d.jobs {
		running.Go(func() error {
			d.tally.outcome(job.name, job.run(clients[job.user]))
			return nil
		})
	}
	d.desk.must(running.Wait())
	for _, c := range clients {
		d.desk.must(c.Close())
	}
}

// requireOneHistory checks that the nodes agree, and that the log still extends the checkpoint of the first day.
func (d *decade) requireOneHistory() {
	eventually(d.t, time.Minute, "the nodes have the same state", func() error {
		nodes := d.status(d.t).Nodes
		if slices.ContainsFunc(nodes, func(n nodeStatus) bool { return n.Digest == "" || n.Digest != nodes[0].Digest }) {
			return errors.New("their digests differ")
		}
		return nil
	})
	d.admin.ok(d.t, "log", "checkpoint", "--from", "first.note", "--timeout", "3m") // its signer has been replaced
	d.admin.ok(d.t, "log", "export", "--out", "log.jsonl", "--timeout", "3m")
	d.tally.log(d.admin.ok(d.t, "log", "verify", "log.jsonl", "--from", "first.note").out)
}
