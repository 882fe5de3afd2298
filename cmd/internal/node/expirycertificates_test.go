package node

import (
	"context"
	"crypto/ecdsa"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"fmt"
	"path/filepath"
	"regexp"
	"strings"
	"time"

	"github.com/conclave-vault/conclave/cmd/internal/custodian"
	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/transport/transporttest"
	"github.com/conclave-vault/conclave/transport/vaultpb"
	"github.com/conclave-vault/conclave/vault/identity/pki"
	"github.com/conclave-vault/conclave/vault/vaulttest"
)

const (
	oneMonth        = 30 * oneDay
	certificateLife = 90 * oneDay
)

// arguments returns those of a command that the calendar recommends.
func arguments(command string) string { return strings.TrimPrefix(command, "conclave ") }

// certificateHolder is a machine with a certificate in its files.
type certificateHolder struct {
	consumer
	host, dir string
	shown     tls.Certificate
}

func (h *certificateHolder) file(extension string) string {
	return filepath.Join(h.dir, h.name+extension)
}

func (c *agingCompany) addCertificates() {
	c.do("key create " + sharedKey + " --algorithm aes-256-gcm --class lasting")
	granted := map[string]bool{}
	issue := func(name string, life time.Duration) *certificateHolder {
		h := c.newCertificateHolder(name, life, c.callGRPC)
		c.issueTo(h, "client-cert issue --role user --name "+name+" --out FOLDER/ --ttl "+life.String())
		if !granted[name] {
			c.do("grant " + name + " encrypt " + sharedKey)
		}
		granted[name] = true
		return h
	}
	issue("forgotten", certificateLife)
	issue("monthly", 70*oneDay).every = oneMonth
	yearly := issue("yearly", 200*oneDay)
	yearly.every = oneYear
	yearly.once = true

	c.renewByTimer(issue("monthly-timer", certificateLife)).every = oneMonth
	pod := c.renewByTimer(issue("pod", certificateLife))
	pod.call = func() error {
		pod.host = c.newHost()
		return c.callREST(pod.host, pod.shown)
	}

	// Each of these has a healthy namesake: with the same certificate, with another, and with another at the same address.
	original := c.renewByTimer(issue("copied", certificateLife))
	c.install(c.newCertificateHolder("copied", certificateLife, c.callREST), original.shown)
	issue("namesake", 100*oneDay)
	healthy := c.renewByTimer(issue("namesake", certificateLife))
	neighbour := issue("namesake", 58*oneDay)
	neighbour.host = healthy.host
	neighbour.every = oneMonth

	c.addKMIPClient("database").every = oneMonth
	c.renewByTimer(c.addKMIPClient("database-timer"))
}

// newCertificateHolder adds one that renews only when the officer tells it to.
func (c *agingCompany) newCertificateHolder(name string, life time.Duration, call func(string, tls.Certificate) error) *certificateHolder {
	h := &certificateHolder{host: c.newHost(), dir: c.t.TempDir()}
	h.consumer = consumer{name: name, notice: lastTenthOf(life), alerts: []string{"clients-ending"}}
	h.call = func() error { return call(h.host, h.shown) }
	h.ends = func() time.Time { return h.shown.Leaf.NotAfter }
	h.remedy = func(e *vaultpb.CalendarEntry) {
		if !e.GetEnded() {
			c.renewAt(h, arguments(e.GetCommand()))
			return
		}
		c.issueTo(h, arguments(e.GetCommand()))
		h.lastCall = time.Time{} // the job that failed is run again
	}
	c.consumers = append(c.consumers, &h.consumer)
	return h
}

func (c *agingCompany) addKMIPClient(name string) *certificateHolder {
	h := c.newCertificateHolder(name, certificateLife, c.callKMIP)
	h.notice = aMonthAhead
	h.alerts = []string{"kmip-clients-ending"}
	issue := "kmip client " + name + " --out FOLDER/ --ttl " + certificateLife.String()
	c.issueTo(h, issue)
	h.remedy = func(e *vaultpb.CalendarEntry) {
		if e.GetEnded() {
			c.issueTo(h, issue+" --returning")
		} else {
			c.renewAt(h, "client-cert renew")
		}
		h.lastCall = time.Time{} // the database is restarted
	}
	return h
}

func (c *agingCompany) issueTo(h *certificateHolder, line string) {
	h.dir = c.t.TempDir()
	c.do(strings.Replace(line, "FOLDER", h.dir, 1))
	c.reload(h)
}

func (c *agingCompany) install(h *certificateHolder, shown tls.Certificate) {
	transporttest.Files(c.t, shown, h.file(".crt"), h.file(".key"))
	c.reload(h)
}

func (c *agingCompany) reload(h *certificateHolder) {
	shown, err := tls.LoadX509KeyPair(h.file(".crt"), h.file(".key"))
	c.must(err)
	h.shown = shown
	h.id = pki.Serial(shown.Leaf)
}

// runAt runs a command on the holder's machine.
func (c *agingCompany) runAt(h *certificateHolder, line string) error {
	out, code := c.commandFrom(h.host, line+" --cert "+h.file(".crt")+" --key "+h.file(".key"), func() bool { return false })
	if code != 0 {
		return fmt.Errorf("%s: exit code %d: %s", line, code, &out.all)
	}
	return nil
}

func (c *agingCompany) renewAt(h *certificateHolder, line string) {
	c.must(c.runAt(h, line))
	c.reload(h)
}

// renewByTimer makes a holder healthy. The timer's runs that would renew nothing are left out.
func (c *agingCompany) renewByTimer(h *certificateHolder) *certificateHolder {
	h.ends = nil
	h.daily = func() {
		if time.Until(h.shown.Leaf.NotAfter) < 45*oneDay {
			c.renewAt(h, "client-cert renew --if-within 45d")
		}
	}
	return h
}

// addApprover adds the only approver of a rule, who is needed once a month.
func (c *agingCompany) addApprover() {
	h := c.newCertificateHolder("olga", certificateLife, nil)
	c.issueTo(h, "client-cert issue --role user --name olga --out FOLDER/")
	c.do("key create guarded --algorithm ed25519 --class lasting")
	c.do("group add officers olga")
	c.do("request require resume 1 officers")
	const suspend, resume = "key suspend guarded --reason test", "key resume guarded --reason test"
	c.do(suspend)
	h.every = oneMonth
	h.notice = aMonthAhead
	h.alerts = []string{"approvers-ending"}
	h.call = func() error {
		out, _ := c.command(resume, func() bool { return false })
		opened := approvalHint.FindString(out.all.String())
		if opened == "" {
			return fmt.Errorf("no request was opened: %s", &out.all)
		}
		if err := c.runAt(h, opened+" --yes"); err != nil {
			return err
		}
		c.do(resume)
		c.do(suspend)
		return nil
	}
	h.remedy = func(e *vaultpb.CalendarEntry) {
		if e.GetEnded() {
			c.reappoint(h)
			h.lastCall = time.Time{}
		} else {
			c.renewAt(h, arguments(e.GetCommand()))
		}
	}
}

var approvalHint = regexp.MustCompile(`request approve [\w-]+`)

func (c *agingCompany) reappoint(h *certificateHolder) {
	key := vaulttest.NewKey(c.t)
	csr, err := x509.CreateCertificateRequest(rand.Reader, &x509.CertificateRequest{Subject: pkix.Name{CommonName: h.name}}, key)
	c.must(err)
	candidate, err := custodian.ReadCandidate(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE REQUEST", Bytes: csr}))
	c.must(err)
	holders := c.holders()[:threshold]
	approvers := []custodian.Approver{{Candidate: candidate, Role: fsm.RoleUser}}
	held, err := custodian.Reappoint(c.ctx(), c.asCustodian(holders[0]), holders, approvers, certificateLife,
		custodian.Options{Confirm: func(context.Context, string) error { return nil }}, func(string) {})
	c.must(err)
	cert, err := candidate.Certificate(held)
	c.must(err)
	c.install(h, vaulttest.Pair(cert, key))
}

// addExternalCA adds a client that gets a new certificate for each call, from a CA that expires.
func (c *agingCompany) addExternalCA() {
	key := vaulttest.NewKey(c.t)
	sign := func(template, parent *x509.Certificate, life time.Duration, subject *ecdsa.PrivateKey) tls.Certificate {
		template.NotBefore = time.Now().Add(-time.Minute)
		template.NotAfter = time.Now().Add(life)
		der, err := x509.CreateCertificate(rand.Reader, template, parent, subject.Public(), key)
		c.must(err)
		cert, err := x509.ParseCertificate(der)
		c.must(err)
		return vaulttest.Pair(cert, subject)
	}
	var root *x509.Certificate
	trust := func(*vaultpb.CalendarEntry) {
		root = &x509.Certificate{
			Subject: pkix.Name{CommonName: "Mesh"}, IsCA: true, BasicConstraintsValid: true, KeyUsage: x509.KeyUsageCertSign,
		}
		file := filepath.Join(c.dir, "mesh")
		transporttest.Files(c.t, sign(root, root, 120*oneDay, key), file+".crt", file+".key")
		c.do("client-cert trust mesh --match cn:{name} --identity {name} --yes --ca " + file + ".crt")
	}
	trust(nil)
	c.do("grant mesh/web encrypt " + sharedKey)
	host := c.newHost()
	c.consumers = append(c.consumers, &consumer{
		name: "mesh", notice: aMonthAhead, alerts: []string{"external-cas-ending"}, remedy: trust,
		ends: func() time.Time { return root.NotAfter },
		call: func() error {
			leaf := &x509.Certificate{Subject: pkix.Name{CommonName: "web"}, ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth}}
			return c.callREST(host, sign(leaf, root, time.Hour, vaulttest.NewKey(c.t)))
		},
	})
}
