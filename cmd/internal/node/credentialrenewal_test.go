package node

import (
	"crypto/ecdsa"
	"crypto/x509"
	"encoding/hex"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/internal/seed"
	"github.com/conclave-vault/conclave/transport/client"
	"github.com/conclave-vault/conclave/transport/transporttest"
	"github.com/conclave-vault/conclave/transport/vaultpb"
	"github.com/conclave-vault/conclave/vault/identity/pki"
	"github.com/conclave-vault/conclave/vault/vaulttest"
)

// timerCommand returns the arguments with which the packaged timer runs conclave.
func timerCommand(t *testing.T) string {
	unit, err := os.ReadFile("../../../scripts/package/conclave-renew@.service")
	if err != nil {
		t.Fatal(err)
	}
	return regexp.MustCompile(`ExecStart=/usr/bin/conclave (.*)`).FindStringSubmatch(string(unit))[1]
}

// holderFiles are the files of a client that has a machine of its own.
type holderFiles struct{ ca, cert, key string }

func (h holderFiles) flags() string {
	return " --cacert " + h.ca + " --cert " + h.cert + " --key " + h.key
}

func (c *company) issueFiles(name, flags string) holderFiles {
	dir := c.t.TempDir()
	c.do("client-cert issue --role user --name " + name + " --out " + dir + flags)
	return holderFiles{filepath.Join(dir, "ca.crt"), filepath.Join(dir, name+".crt"), filepath.Join(dir, name+".key")}
}

// mustRefuse runs a command that must fail, and returns what it printed.
func (c *company) mustRefuse(line string) string {
	c.t.Helper()
	out, code := c.command(line, func() bool { return false })
	if code == 0 {
		c.t.Fatalf("%s succeeded: %s", line, &out.all)
	}
	return out.all.String()
}

// TestTheTimerRenewsForTenYears has an administrator, an approver and a program do nothing but run the timer's command.
// New credentials need approval, and the CA is replaced more often than a client may miss.
func TestTheTimerRenewsForTenYears(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	t.Parallel()
	renew := timerCommand(t)
	random := seed.Rand(t)
	inWorld(t, func(w *world) {
		c := foundCompany(w, random, 1)
		c.renewOn = 20 * 365 // the company's own renewal stays out of it
		shop := c.issueFiles("shop", "")
		olga := c.issueFiles("olga", "")
		c.do("key create orders --algorithm ed25519 --label users=shop")
		c.do("group add officers olga")
		c.do("request require grant 1 officers")

		cfg := client.Config{Addresses: []string{c.anyNode()}, Dial: c.net.Host("10.0.2.1").Dial}
		w.must(cfg.LoadFiles(shop.ca, shop.cert, shop.key))
		for step := 1; c.today < 10*365; step++ {
			c.pause(25)
			c.within(time.Minute, "the node is unsealed", func() bool { return c.leader().vault.Seal.Ready() == nil })
			if step%12 == 0 {
				c.do("client-cert rotate-authority --reason yearly")
			}
			c.awaitNodeCertificate()
			for _, holder := range []string{"", shop.flags(), olga.flags()} {
				c.do(renew + holder)
			}
		}

		program, err := client.New(cfg) // with the certificates of the first day in memory
		w.must(err)
		defer func() { _ = program.Close() }()
		_, err = program.Sign(w.ctx(), &vaultpb.SignRequest{Name: "orders", Data: []byte("x")})
		w.must(err)
		const grant = "grant olga verify orders"
		c.mustRefuse(grant)
		id := strings.TrimSpace(c.do("request list --field items.0.id"))
		c.do("request approve --yes " + id + olga.flags())
		c.do(grant)
	})
}

func (c *company) awaitNodeCertificate() {
	c.within(2*time.Minute, "the node has a fresh certificate", func() bool {
		record, _ := c.state().Node(c.leader().id)
		cert, err := x509.ParseCertificate(record.Certificate)
		return err == nil && time.Until(cert.NotAfter) > 29*oneDay
	})
}

// TestTheStepsAfterALongOutage follows the help topic that the first error names.
func TestTheStepsAfterALongOutage(t *testing.T) {
	t.Parallel()
	renew := timerCommand(t)
	random := seed.Rand(t)
	inWorld(t, func(w *world) {
		c := foundCompany(w, random, 1)
		shop := c.issueFiles("shop", "")
		c.do("key create orders --algorithm ed25519")
		c.do("grant shop sign orders")
		c.do("seal --yes")
		c.stopFor(400 * oneDay)
		advises := func(line, advice string) {
			if said := c.mustRefuse(line); !strings.Contains(said, advice) {
				w.t.Errorf("%s does not advise %q: %s", line, advice, said)
			}
		}
		advises("alerts", "conclave help long-outage")

		w.unseal(w.ids()...)
		c.awaitNodeCertificate()
		advises("alerts", "conclave ceremony appoint")

		c.appointOfficer()
		advises("client-cert issue --role user --name shop --returning --out "+w.t.TempDir(), "conclave status")
		if status := c.do("status"); !strings.Contains(status, "conclave clock confirm") {
			w.t.Errorf("the status does not name the next step: %s", status)
		}

		c.do("clock confirm --yes")
		advises(renew+shop.flags(), "conclave client-cert issue")
		shop = c.issueFiles("shop", " --returning")
		c.do("sign orders --in " + shop.ca + shop.flags())
		c.do(renew + shop.flags())
	})
}

// appointOfficer has the custodians appoint the administrator again, and writes the certificate that they have signed for.
func (c *company) appointOfficer() {
	c.elect(c.leader(), "root")
	stored, _ := c.keys.Load(c.admin.Key)
	key := stored.(*ecdsa.PrivateKey)
	serial, err := hex.DecodeString(c.admin.Serial)
	c.must(err)
	id := pki.ID{Cluster: c.clusterID(), Role: string(fsm.RoleAdministrator), Name: "root"}
	cert, err := pki.NewClient(id, key.Public(), [16]byte(serial), time.Hour, c.admin.NotAfter.Time().Add(-time.Hour))
	c.must(err)
	transporttest.Files(c.t, vaulttest.Pair(cert, key), filepath.Join(c.dir, "officer.crt"), filepath.Join(c.dir, "officer.key"))
}
