package uses

import (
	"slices"
	"time"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/vault/audit/usage"
	"github.com/conclave-vault/conclave/vault/health/misuse"
	"github.com/conclave-vault/conclave/vault/keyinfo/dependence"
	"github.com/conclave-vault/conclave/vault/policy"
)

// VersionDependants describes who and what still depends on one version of a key. It cannot include stored ciphertexts or offline
// verifiers, because the cluster does not see them.
type VersionDependants struct {
	Key     fsm.KeyName
	Version fsm.Version
	State   fsm.KeyState

	// VersionUse covers the version's whole life, because even a job that runs once a year depends on the version.
	VersionUse
	Hidden        bool      // the names of callers and nodes were removed
	LastUsed      time.Time // zero: no use is recorded
	RecordedSince time.Time
	Gaps          []UseGap
	Earlier       []EarlierCaller
	Remainder     Remainder
	lastAsked     time.Time // when the version was last refused to a caller who had the right to use it

	VersionFinish
	// Fate says when the version will be destroyed, or why not. Fate.Kept names a caller, so do not show it if Hidden is true.
	Fate         fsm.Fate
	Record       *fsm.Key // the whole key. It names callers too, and must not be modified.
	LateWrite    fsm.Time // see fsm.KeyVersion.WrittenAt
	UnmovedWrite fsm.Time // see fsm.Schedule.WriteMissedByRewrapAt

	HeldBy       dependence.Obstacle
	Certificates Unexpired
	Copies       []fsm.Copy
	Ends         []fsm.Loss
	Obstacles    []dependence.Obstacle
	Protected    bool // destroying the version needs an override
}

// VersionFinish says whether a version has been declared no longer needed by any data, and whether later evidence contradicts that. It
// names no caller, so anyone who may read the key may see it.
type VersionFinish struct {
	Finish    fsm.Finish
	Finished  bool
	SignOff   *fsm.SignOffRecord
	KeptFor   fsm.FateCause // why the version is kept; empty if it is not
	KeptAt    fsm.Time
	Undecided bool
}

// AssessVersionFinish returns whether a version counts as no longer needed at the time now, and what evidence contradicts that.
func AssessVersionFinish(s *fsm.State, k *fsm.Key, v *fsm.KeyVersion, now fsm.Time) VersionFinish {
	schedule := s.Schedule()
	f := VersionFinish{Finish: schedule.Finish(k, v), SignOff: v.SignOff, Undecided: schedule.UndecidedEvidence(k, v) != nil}
	f.Finished = f.Finish.Reached(max(s.Time(), now))
	if kept := schedule.Kept(k, v); kept != nil {
		f.KeptFor = kept.Cause
		f.KeptAt = kept.At
	}
	return f
}

// Unexpired counts the unexpired certificates that a CA's version has issued. Revoked X.509 certificates count too, because the version
// must still sign their revocation status. Nothing signs a KRL.
type Unexpired struct {
	Count uint64
	Until fsm.Time
}

func countUnexpiredCertificates(s *fsm.State, k *fsm.Key, now fsm.Time) map[fsm.Version]Unexpired {
	all := map[fsm.Version]Unexpired{}
	for c := range s.Issuers().IssuedBy(k.Name, "") {
		if had := all[c.Version]; c.NotAfter.After(now) && (k.Issues != fsm.IssuesSSH || !c.Revoked()) {
			all[c.Version] = Unexpired{had.Count + 1, max(had.Until, c.NotAfter)}
		}
	}
	return all
}

// dependantsOf describes what depends on a version. It combines the replicated state with the uses that the nodes have recorded.
func dependantsOf(s *fsm.State, k *fsm.Key, v *fsm.KeyVersion, record UseRecord) VersionDependants {
	d := VersionDependants{
		Key: k.Name, Version: v.Version, State: v.State, VersionUse: record.Of(k.ID, v.Version),
		RecordedSince: v.CreatedAt.Time(), HeldBy: dependence.OfKind(k.Kind()), Earlier: earlierCallers(s, k, v.Version, record),
		LateWrite: v.WrittenAt, UnmovedWrite: s.Schedule().WriteMissedByRewrapAt(k, v),
	}
	reported, _ := s.Ledger().Record(k.ID).Version(v.Version)
	used := d.Overflow
	var asked usage.Tally
	for _, c := range d.Callers {
		if c.Action == dependence.Asked {
			asked.Add(c.Tally)
		} else {
			used.Add(c.Tally)
		}
	}
	d.LastUsed = used.Last
	d.lastAsked = max(reported.LastAsked, fsm.TimeOf(asked.Last)).Time()
	d.addGaps(s, k, v, record)
	for _, c := range k.Copies {
		if c.Version == v.Version {
			d.Copies = append(d.Copies, c)
		}
	}
	if len(d.Copies) == 0 && v.Dates != nil && !v.Dates.ExportedAt.IsZero() {
		d.Copies = []fsm.Copy{{Version: v.Version, At: v.Dates.ExportedAt}}
	}
	return d
}

// addRefusedCallers adds callers who tried to use the version and were refused, unless the usage summaries already list them. It takes them
// from the misuse records, which name the callers that were refused during a version's waiting period. If the reader may not see who was
// refused most recently, that call is listed with its time but no name.
func (d *VersionDependants) addRefusedCallers(s *fsm.State, reader policy.Principal, k *fsm.Key) {
	if d.lastAsked.IsZero() {
		return
	}
	var askers []Caller
	var named usage.Tally
	listed := map[fsm.Actor]bool{}
	for _, c := range d.Callers {
		if c.Action == dependence.Asked {
			listed[c.Who] = true
			named.Add(c.Tally)
		}
	}
	for _, m := range misuse.Tried(s, reader, k.Name, d.Version) {
		if d.Hidden || listed[m.Who] {
			continue
		}
		tally := usage.Tally{Count: m.Count, First: m.First.Time(), Last: m.Last.Time()}
		askers = append(askers, Caller{Who: m.Who, Action: dependence.Asked, Tally: tally})
		named.Add(tally)
	}
	if d.lastAsked.After(named.Last.Add(dependence.LedgerSkew)) {
		askers = append(askers, Caller{Action: dependence.Asked, Tally: usage.Tally{Last: d.lastAsked}})
	}
	d.Callers = slices.Concat(askers, d.Callers)
	slices.SortStableFunc(d.Callers, func(a, b Caller) int { return b.Last.Compare(a.Last) })
}

// obstacles lists the reasons not to retire the version. To be retired, it must have been unused since the given time. If that time is
// zero, it must never have been used.
func (d *VersionDependants) obstacles(s *fsm.State, k *fsm.Key, since time.Time) (all []dependence.Obstacle) {
	add := func(o dependence.Obstacle, applies bool) {
		if applies {
			all = append(all, o)
		}
	}
	issuing, _ := s.Issuers().Signing(k.Name)
	add(dependence.Current, d.Version >= k.Primary || d.State == fsm.StatePreActive || d.Version == issuing.Version)
	add(dependence.Reserved, k.Name.Own())
	add(dependence.Kept, d.KeptFor != "")
	add(dependence.Retiring, k.VersionRecord(d.Version).RetiresWithFolder())
	add(dependence.Used, d.LastUsed.After(since) || d.lastAsked.After(since))
	add(dependence.New, !since.IsZero() && k.VersionRecord(d.Version).CreatedAt.Time().After(since))
	add(dependence.Gap, d.mayHideUses(since))
	add(d.HeldBy, d.HeldBy != "")
	unrecorded := d.State <= fsm.StateDeactivated && !s.Issuers().UnrecordedUntil(k, k.VersionRecord(d.Version)).IsZero()
	add(dependence.Certificates, d.Certificates.Count > 0 || unrecorded)
	add(dependence.CloudCopy, slices.ContainsFunc(d.Copies, func(c fsm.Copy) bool {
		return c.Cloud != "" || c.Recipient == [32]byte{} // a copy with no recorded recipient may be in a cloud too
	}))
	return all
}

// hideNames removes the names of callers and nodes. The time of the last use and the times of the gaps remain.
func (d *VersionDependants) hideNames() {
	d.Hidden, d.VersionUse, d.Earlier = true, VersionUse{}, nil
	d.Remainder.Callers = nil
	for i, gap := range d.Gaps {
		d.Gaps[i] = gap.withoutNodeName()
	}
}
