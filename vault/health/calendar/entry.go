package calendar

import (
	"cmp"
	"iter"
	"time"

	"github.com/conclave-vault/conclave/fsm"
)

const day = 24 * time.Hour

// How long before a date its alert is raised.
const (
	Month                 = 30 * day // unless another limit applies
	AuthorityWithin       = 21 * day // for the cluster's CA and the last administrator's certificate
	NodeCertificateWithin = 14 * day
)

// Kind says what ends. The API shows the values.
type Kind string

// The kinds.
const (
	Certificate     Kind = "certificate"
	Token           Kind = "token"
	TokenLimit      Kind = "token-max-ttl"
	AWSCredential   Kind = "aws-credential"
	ExternalCA      Kind = "external-ca"
	Administrators  Kind = "administrators"
	Approvers       Kind = "approvers"
	Drill           Kind = "drill"
	Grant           Kind = "grant-review"
	ClusterCA       Kind = "cluster-ca"
	NodeCertificate Kind = "node-certificate"
	HostCertificate Kind = "host-certificate"
	Disk            Kind = "disk"
	UsageLog        Kind = "usage-log"
	CA              Kind = "ca"
	Root            Kind = "ca-root"
	CARenewal       Kind = "ca-renewal" // one that needs a person
	Deactivation    Kind = "deactivation"
	RecipientEnd    Kind = "recipient-period"
	EndOfUse        Kind = "end-of-use"
	Destruction     Kind = "destruction"
	VersionLimit    Kind = "version-limit"
	Capacity        Kind = "capacity"
	AWSRotation     Kind = "aws-rotation"
	AWSKeyEnd       Kind = "aws-key-end"
	AddressChange   Kind = "address-change"
	AddressEnd      Kind = "address-end"

	// Condition is for alerts about a key that have no date. The calendar lists none.
	Condition Kind = "condition"
)

// The alerts that announce entries.
const (
	ClientsEnding         = "clients-ending"
	ClientsLapsed         = "clients-lapsed"
	KMIPClientsEnding     = "kmip-clients-ending"
	AWSEnding             = "aws-credentials-ending"
	AWSKeysRotating       = "aws-mac-keys-rotating" // it covers signing keys too, and keeps its released name
	AddressesEnding       = "addresses-ending"
	ExternalCAsEnding     = "external-cas-ending"
	AdministratorDue      = "administrator-renewal-due"
	AdministratorEnding   = "administrator-ending"
	ApproversEnding       = "approvers-ending"
	DrillsOverdue         = "drills-overdue"
	ReviewsOverdue        = "reviews-overdue"
	AuthorityEnding       = "authority-ending"
	NodeCertificateEnding = "node-certificate-ending"
	HostCertificateEnding = "host-certificate-ending"
	IssuersEnding         = "issuers-ending"
	RootsEnding           = "roots-ending"
	RenewalsBlocked       = "renewals-blocked"
	KeysEnding            = "keys-ending"
	KeysLapsed            = "keys-lapsed"
	VersionsEnding        = "versions-ending"
	VersionsEndingInUse   = "versions-ending-in-use"
	VersionsEnded         = "versions-ended"
	DecryptionEnding      = "decryption-ending"
	DecryptionEnded       = "decryption-ended"
	DestructionComing     = "destruction-coming"
	DestructionDone       = "destruction-done"
	VersionsRunningOut    = "versions-running-out"
	KeysRunningOut        = "keys-running-out"
	IdentitiesRunningOut  = "identities-running-out"
)

// Entry is one thing that ends.
type Entry struct {
	Kind    Kind
	Name    string      // of the key, client, rule or node
	Version fsm.Version // of a key
	ID      string      // of a credential or a grant
	At      fsm.Time    // zero: it has ended on an unknown date
	Past    bool        // it has ended
	LastUse fsm.Time    // zero: none is recorded
	Renews  bool        // nobody has to act, because it has been replaced or will be
	Alert   string      // that announces it now; empty: none does

	Role      fsm.Role // of a credential
	Addresses []string // of the machines that still hold a credential
	Detail    string
	unused    bool // a version that needs no work, although nothing renews it
	remedy    remedy
	record    *fsm.Certificate // of a credential, whose terms a replacement keeps
}

// Key returns the key that the entry is about, or "".
func (e Entry) Key() fsm.KeyName {
	switch e.Kind {
	case CA, Root, CARenewal, Deactivation, RecipientEnd, EndOfUse, Destruction, VersionLimit,
		AWSRotation, AWSKeyEnd, AddressChange, AddressEnd, Condition:
		return fsm.KeyName(e.Name)
	default:
		return ""
	}
}

// Compare orders entries by date. No two entries of one listing are equal.
func Compare(a, b Entry) int {
	if a.At != b.At {
		return cmp.Compare(a.At, b.At)
	}
	return cmp.Or(cmp.Compare(a.Kind, b.Kind), cmp.Compare(a.Name, b.Name), cmp.Compare(a.Version, b.Version), cmp.Compare(a.ID, b.ID))
}

// Calendar is a cluster's state at a time.
type Calendar struct {
	State *fsm.State
	Now   fsm.Time

	until          fsm.Time          // of a listing
	awsCredentials []fsm.Certificate // that are valid during a listing
}

// Within yields, in no order, what ends within a period, and everything that an alert announces.
func (c Calendar) Within(d time.Duration) iter.Seq[Entry] {
	return func(yield func(Entry) bool) {
		c.until = c.Now.Add(d)
		c.awsCredentials = c.validAWSCredentials()
		more := true
		add := func(e Entry) {
			if more && e.listed(c.until) {
				more = yield(e)
			}
		}
		c.keys(d, add)
		c.pinned(d, add)
		for _, source := range []func(func(Entry)){c.credentials, c.externalCAs, c.issuers, c.people, c.grants, c.cluster} {
			source(add)
		}
	}
}

func (e Entry) listed(until fsm.Time) bool { return e.Alert != "" || (!e.Past && !e.At.After(until)) }

// Announced returns the entries behind each alert, in no order.
func (c Calendar) Announced() map[string][]Entry {
	all := map[string][]Entry{}
	for e := range c.Within(0) {
		if e.Alert != "" {
			all[e.Alert] = append(all[e.Alert], e)
		}
	}
	return all
}

// dated begins an entry that ends when its date passes.
func (c Calendar) dated(kind Kind, name string, at fsm.Time) Entry {
	return Entry{Kind: kind, Name: name, At: at, Past: c.Now.After(at)}
}

// near reports whether a date has passed, or comes within d.
func (c Calendar) near(at fsm.Time, d time.Duration) bool { return at.Before(c.Now.Add(d)) }

// announcedIf returns the entry with an alert, if the alert's condition holds.
func (e Entry) announcedIf(holds bool, alert string) Entry {
	if holds {
		e.Alert = alert
	}
	return e
}
