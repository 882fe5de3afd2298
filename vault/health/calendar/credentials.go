package calendar

import (
	"cmp"
	"slices"
	"time"

	"github.com/conclave-vault/conclave/fsm"
)

const (
	// A credential is announced in the last tenth of its life.
	noticeDivisor = 10
	// briefLife is the longest life of a credential that may have been made for one job. It has room for a backdated start.
	briefLife = day + time.Hour
	// switchTime covers the calls that a client still makes with its old credential while it takes up the next.
	switchTime = time.Minute
)

// credential is a certificate or a token, with what is known of its use.
type credential struct {
	*fsm.Certificate
	use fsm.CredentialUse
	// margin is use.Margin, or that of the token which this one has replaced on the same machine.
	margin   time.Duration
	approves bool // it is an approver's certificate, and a newly issued one would not approve
}

func (c credential) life() time.Duration { return c.NotAfter.Sub(c.NotBefore) }

func (c credential) brief() bool { return c.life() <= briefLife }

func (c credential) origin() string { return cmp.Or(c.Origin, c.Serial) }

// successors describes the credentials that a holder got after a given one.
type successors struct {
	shown   map[string]fsm.Time       // for each address, the latest arrival of one of their origins
	renewed map[installation]fsm.Time // when it last presented one of them for the first time
	origins map[string]bool
}

// installation is an issued credential and its renewals at one address. Programs that share a name and an address have
// one each, so a renewal by one of them says nothing about the others.
type installation struct{ origin, address string }

// arrivals returns the first call of each installation.
func arrivals(all []credential) map[installation]fsm.Time {
	first := map[installation]fsm.Time{}
	for _, c := range all {
		for _, m := range c.use.Machines {
			at := installation{c.origin(), m.Address}
			first[at] = min(cmp.Or(first[at], m.First), m.First)
		}
	}
	return first
}

func newSuccessors() successors {
	return successors{map[string]fsm.Time{}, map[installation]fsm.Time{}, map[string]bool{}}
}

func (s successors) add(c credential, arrived map[installation]fsm.Time) {
	s.origins[c.origin()] = true
	for _, m := range c.use.Machines {
		at := installation{c.origin(), m.Address}
		s.shown[m.Address] = max(s.shown[m.Address], arrived[at])
		s.renewed[at] = max(s.renewed[at], m.First)
	}
}

func (c Calendar) credentials(add func(Entry)) {
	type holder struct {
		role fsm.Role
		name string
	}
	byHolder := map[holder][]credential{}
	approvers := c.approvers()
	for record := range c.State.Credentials() {
		h := holder{record.Role, record.Name}
		one := credential{Certificate: record, use: c.State.CredentialUse(record.Serial)}
		one.approves = record.Token == nil && approvers[fsm.WhoOf(fsm.ActorOf(c.State.ClusterID(), h.role, h.name))]
		byHolder[h] = append(byHolder[h], one)
	}
	kmip := map[string]bool{}
	for _, record := range c.State.ExpiringObjectClientCerts(c.Now, c.Now.Add(Month)) {
		kmip[record.Serial] = true
	}
	for _, all := range byHolder {
		c.ofHolder(all, kmip, add)
	}
}

func (c Calendar) ofHolder(all []credential, kmip map[string]bool, add func(Entry)) {
	slices.SortFunc(all, func(a, b credential) int { return cmp.Compare(a.IssuedAt, b.IssuedAt) })
	inheritMargins(all)
	hasFresh := slices.ContainsFunc(all, func(one credential) bool {
		return one.RevokedAt == 0 && !c.Now.After(one.End()) && !c.near(one.NotAfter, one.life()/noticeDivisor)
	})
	arrived := arrivals(all)
	every := newSuccessors()
	lasting := newSuccessors() // a token for an hour's work does not replace a certificate
	laterKMIP := false
	for _, one := range slices.Backward(all) {
		w := watched{Calendar: c, credential: one, later: lasting, hasFresh: hasFresh}
		// When a KMIP client has no valid certificate left, the rule lists those that were replaced long ago too.
		replaced := laterKMIP && len(one.Addresses) == 0 && c.Now.After(one.NotAfter)
		w.kmip = kmip[one.Serial] && !replaced
		laterKMIP = laterKMIP || w.kmip
		if one.brief() {
			w.later = every
		}
		if one.RevokedAt == 0 {
			w.entries(add)
		}
		every.add(one, arrived)
		if !one.brief() {
			lasting.add(one, arrived)
		}
	}
}

// inheritMargins keeps a client that renews late from raising an alert in the first period of each new token.
func inheritMargins(all []credential) {
	margins := map[string]time.Duration{}
	for i := range all {
		c := &all[i]
		c.margin = c.use.Margin
		for _, m := range c.use.Machines {
			c.margin = cmp.Or(c.margin, margins[m.Address])
			if c.Token != nil {
				margins[m.Address] = c.use.Margin
			}
		}
	}
}

// watched is an unrevoked credential among the others of its holder.
type watched struct {
	Calendar
	credential
	later    successors
	hasFresh bool // the holder has a valid credential that is not in the last tenth of its life
	kmip     bool // the rule for KMIP clients announces it
}

// holders returns the machines that would be refused when the credential expires.
func (w watched) holders() (all []fsm.ClientMachine) {
	notice := w.life() / noticeDivisor
	for _, m := range w.use.Machines {
		next := max(w.later.shown[m.Address], w.later.renewed[installation{w.origin(), m.Address}])
		hasNext := !next.IsZero() && !m.First.After(next.Add(switchTime))
		moved := hasNext && !m.Last.After(next.Add(switchTime))
		// Silence counts only if the machine could have the successor without anybody's help, or if its job may be over.
		mayLeave := hasNext || w.later.origins[w.origin()] || w.brief()
		silent := w.Now.Sub(m.Last) > max(2*m.Pause, notice)
		if !moved && (!mayLeave || !silent) {
			all = append(all, m)
		}
	}
	return all
}

// entries adds the credential's expiry, and for a token that can still be renewed, the end of its renewals.
func (w watched) entries(add func(Entry)) {
	holders := w.holders()
	final := w.entry(w.NotAfter, holders)
	if w.Token != nil || final.Past {
		final.remedy = max(final.remedy, replace)
	}
	if w.approves && final.remedy == replace {
		final.remedy = reappoint
	}
	near := w.near(w.NotAfter, w.life()/noticeDivisor)
	// The last credential of a name is announced even if no use is recorded, because it may be kept for an emergency.
	final = final.announcedIf(near && (len(holders) > 0 || !w.hasFresh), ClientsEnding)
	expiry := final
	if w.End() != w.NotAfter && !final.Past {
		expiry = w.ttl(holders)
		if !expiry.Past && final.Kind == Token {
			final.Kind = TokenLimit
			add(final)
		}
	}
	if expiry.Past {
		expiry.At = w.End()
		expiry.Alert = w.alertAfter(holders)
	}
	add(w.byProtocol(expiry))
}

func (w watched) entry(at fsm.Time, holders []fsm.ClientMachine) Entry {
	e := w.dated(Kind(w.Kind()), w.Name, at)
	if w.Token != nil && w.Token.Terms.AWS {
		e.Kind = AWSCredential
	}
	e.ID = w.Serial
	e.Role = w.Role
	e.record = w.Certificate
	e.LastUse = w.use.Last()
	for _, m := range holders {
		if m.Address != "" {
			e.Addresses = append(e.Addresses, m.Address)
		}
	}
	renewed := w.later.origins[w.origin()]
	switch {
	case len(holders) == 0 && (renewed || (!e.LastUse.IsZero() && len(w.later.shown) > 0)):
		e.Renews = true
		e.Detail = "replaced"
		e.remedy = revoke
	case renewed:
		e.Detail = "renewed, but this one is still in use"
	default:
		e.Renews = !e.Past && w.renewedOnTime()
	}
	return e
}

// renewedOnTime reports whether the certificate came from a renewal in the second half of its predecessor's life, and before
// that one's alert. That is how timers and agents renew.
func (w watched) renewedOnTime() bool {
	before := w.State.CertificateRecord(w.With)
	if w.Origin == "" || before == nil {
		return false
	}
	left := before.NotAfter.Sub(w.NotBefore)
	life := before.NotAfter.Sub(before.NotBefore)
	return left > life/noticeDivisor && left <= life/2+time.Hour && !w.near(w.NotAfter, w.life()/noticeDivisor)
}

// ttl is the date by which a token must be renewed.
func (w watched) ttl(holders []fsm.ClientMachine) Entry {
	e := w.entry(w.End(), holders)
	ttl := w.Token.Terms.TTL
	notice := ttl / noticeDivisor
	if w.margin != 0 { // a client is late only by its own habit
		notice = min(notice, w.margin/2-switchTime)
	}
	near := w.near(e.At, notice)
	e.Renews = e.Renews || (w.margin != 0 && !near && !e.Past)
	// Without a record, a token that nobody has ever renewed is presumed to be in use.
	presumed := e.LastUse.IsZero() && !w.State.RecordsUseOf(w.Certificate) && e.At.Sub(w.NotBefore) < ttl+ttl/4
	return e.announcedIf(near && (len(holders) > 0 || presumed), ClientsEnding)
}

// alertAfter keeps the warning while a machine may still be trying. Then a notice stands for the job that runs once a year.
func (w watched) alertAfter(holders []fsm.ClientMachine) string {
	alert := ""
	for _, m := range holders {
		if w.Now.Sub(max(m.Last, w.End())) <= max(2*m.Pause, callersWithin) {
			return ClientsEnding
		}
		alert = ClientsLapsed
	}
	return alert
}

// byProtocol applies the stricter rules for clients that cannot renew, or that call only when they start.
func (w watched) byProtocol(e Entry) Entry {
	switch {
	case w.kmip:
		e.Alert = KMIPClientsEnding
		e.Renews = false
	case e.Kind == AWSCredential && (w.IsExpiringAWSCredential(w.Now, Month) || e.Alert == ClientsEnding):
		e.Alert = AWSEnding
		e.Renews = false
	}
	return e
}
