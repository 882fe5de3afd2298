package calendar

import (
	"crypto/x509"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/conclave-vault/conclave/fsm"
)

// ScarceDivisor marks a limit of which four fifths are taken: an owner of so many keys needs months to react.
const ScarceDivisor = 4

// people has the dates on which the cluster loses its administrators or a rule's approvers, and the custodians' drills.
func (c Calendar) people(add func(Entry)) {
	last := c.dated(Administrators, "last administrator", c.State.AdministratorsUntil(c.Now))
	add(last.announcedIf(c.near(last.At, Month), AdministratorDue).announcedIf(c.near(last.At, AuthorityWithin), AdministratorEnding))
	for _, q := range c.State.Approvals().QuorumEnds(c.Now) {
		e := c.dated(Approvers, q.Rule, q.At)
		if q.At == c.Now { // the date is not known
			e.At = 0
			e.Past = true
		}
		var names []string
		for _, who := range q.Ending {
			names = append(names, string(who))
		}
		e.Detail = "certificates of " + strings.Join(names, ", ")
		add(e.announcedIf(c.near(q.At, approversWithin), ApproversEnding))
	}
	for _, d := range c.State.Ceremonies().Drills() {
		e := c.dated(Drill, string(d.Custodian), d.At.Add(fsm.DrillEvery))
		e.LastUse = d.At
		add(e.announcedIf(d.Overdue(c.Now), DrillsOverdue))
	}
}

// approversWithin is four weeks, so that a daily timer which renews 30 days ahead raises no alert.
const approversWithin = 28 * day

func (c Calendar) today() fsm.Time { return fsm.TimeOf(c.Now.Time().Truncate(day)) }

func (c Calendar) grants(add func(Entry)) {
	for _, g := range c.State.Access().Grants() {
		if !g.Deny && !g.ReviewBy.After(c.until) {
			e := c.dated(Grant, fmt.Sprintf("%s on %s", g.Who, g.Scope), g.ReviewBy)
			e.ID = g.ID()
			e.Detail = "it stays in force"
			add(e.announcedIf(e.Past, ReviewsOverdue))
		}
	}
}

// externalCAs announces each certificate of a CA that has had clients. After its expiry, the alert stays unless another is valid.
func (c Calendar) externalCAs(add func(Entry)) {
	for _, a := range c.State.Foreign().Authorities() {
		if a.Provider != nil {
			continue
		}
		var all []Entry
		for i, der := range a.Certificates {
			if cert, err := x509.ParseCertificate(der); err == nil && cert.NotAfter.Sub(c.Now.Time()) < fsm.MaxPeriod {
				e := c.dated(ExternalCA, a.Name, fsm.TimeOf(cert.NotAfter))
				e.ID = fmt.Sprint(i + 1)
				e.Detail = cert.Subject.String()
				e.LastUse = c.State.CredentialUse(a.UsageRecordID()).Last()
				all = append(all, e)
			}
		}
		works := len(all) < len(a.Certificates) || slices.ContainsFunc(all, func(e Entry) bool { return !e.Past })
		for _, e := range all {
			used := !e.LastUse.IsZero() || (c.State.FeatureLevel() < fsm.FinishedLevel && !e.Past)
			superseded := works && c.Now.Sub(e.At) > Month
			add(e.announcedIf(used && !superseded && c.near(e.At, Month), ExternalCAsEnding))
		}
	}
}

// cluster has the cluster's CA, and the limits that time fills.
func (c Calendar) cluster(add func(Entry)) {
	if cert, err := x509.ParseCertificate(c.State.Cluster().Authority.Certificate); err == nil {
		e := c.dated(ClusterCA, "cluster CA", fsm.TimeOf(cert.NotAfter))
		add(e.announcedIf(c.near(e.At, AuthorityWithin), AuthorityEnding))
	}
	keys := c.State.CountKeys()
	c.capacity("keys", keys.Living, keys.Left(), KeysRunningOut, add)
	c.capacity("key names", keys.Living+keys.Destroyed, keys.NamesLeft(), KeysRunningOut, add)
	identities := c.State.CountIdentities()
	c.capacity("identities", identities, fsm.MaxIdentities-identities, IdentitiesRunningOut, add)
}

// capacity extrapolates the growth since the cluster's first day, once half of a limit is taken.
func (c Calendar) capacity(name string, taken, left int, alert string, add func(Entry)) {
	if taken == 0 || taken < left {
		return
	}
	age := max(c.today().Sub(c.State.Cluster().CreatedAt), day)
	e := Entry{Kind: Capacity, Name: name, At: c.today().Add(age / time.Duration(taken) * time.Duration(max(left, 0))), Past: left <= 0}
	e.Detail = fmt.Sprintf("room for %d more; the date is an estimate", left)
	add(e.announcedIf(left <= taken/ScarceDivisor, alert))
}

// NodeDates are the dates that only a node itself knows. Zero: it has no such date.
type NodeDates struct {
	Certificate     fsm.Time `cbor:"certificate"`
	HostCertificate fsm.Time `cbor:"host_certificate"`
	DiskFull        fsm.Time `cbor:"disk_full"`
	UsageLogFull    fsm.Time `cbor:"usage_log_full"`
	// Raised names the node's alerts. Those about its own dates have waiting times, which the calendar does not repeat.
	Raised []string `cbor:"raised"`
}

func (c Calendar) ofNode(node fsm.NodeID, d NodeDates) (all []Entry) {
	add := func(kind Kind, at fsm.Time, alerts ...string) {
		if at.IsZero() {
			return
		}
		e := c.dated(kind, string(node), at)
		e.Renews = kind == NodeCertificate
		for _, alert := range alerts {
			e = e.announcedIf(slices.Contains(d.Raised, alert), alert)
		}
		all = append(all, e)
	}
	add(NodeCertificate, d.Certificate, NodeCertificateEnding)
	add(HostCertificate, d.HostCertificate, HostCertificateEnding)
	add(Disk, d.DiskFull, "disk-full")
	add(UsageLog, d.UsageLogFull, "logs-filling", "usage-log-full")
	return all
}
