package uses

import (
	"context"
	"fmt"
	"reflect"
	"strconv"
	"strings"
	"time"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/vault/control"
	"github.com/conclave-vault/conclave/vault/guard"
	"github.com/conclave-vault/conclave/vault/identity/access"
	"github.com/conclave-vault/conclave/vault/keyinfo/dependence"
	"github.com/conclave-vault/conclave/vault/policy"
)

const (
	// maxDependantLines limits the size of a page of Dependants.List. Each version, caller, gap or copy counts as one line, and
	// takes at most about 1 KiB.
	maxDependantLines = 2000
	// callersTimeout is how long to wait for a node's usage summary. After that, the node's uses are reported as missing.
	callersTimeout = 3 * time.Second
	// withinKeyPrefix begins a page token that resumes in the middle of one key's versions. Such a token has the form from:VERSION:NAME.
	withinKeyPrefix = "from:"
)

// Dependants reports who and what still depends on key versions. Its report is shown at every step that ends or restricts a key's use.
type Dependants struct {
	plane  *control.Plane
	keys   Catalog
	uses   *Evidence
	access *access.Keeper
}

// DependantsQuery selects versions, either of one key or of the keys that a filter chooses.
type DependantsQuery struct {
	Name    fsm.KeyName
	Version fsm.Version // 0 selects all versions that are not destroyed
	Request string      // the id of an open approval request about the key; the caller must be allowed to see it
	Filter  KeySelection

	// Old selects only versions that are older than the primary version, and whose destruction is not scheduled.
	Old bool
	// EndingWithin selects only versions that lose a use, such as by deactivation, within this time before or after now.
	// Zero turns this filter off.
	EndingWithin time.Duration
	// IdleFor is how long a version must have been unused before it may be retired. A more recent use is reported as an obstacle. Zero
	// means the version's whole life.
	IdleFor time.Duration

	Token string
	Size  int // the page size, counted in keys
}

// DependantsPage is a page of versions. Next is empty on the last page.
type DependantsPage struct {
	Versions []VersionDependants
	Next     string
	Index    uint64
	State    *fsm.State // from which the versions were described
}

func (q DependantsQuery) validate() error {
	switch {
	case q.EndingWithin < 0 || q.IdleFor < 0:
		return fmt.Errorf("%w: ending_within and idle_for cannot be negative", control.ErrInvalid)
	case q.Name == "" && (q.Version != 0 || q.Request != ""):
		return fmt.Errorf("%w: a version or an approval request needs the name of a key", control.ErrInvalid)
	case q.Name != "" && !reflect.ValueOf(q.Filter).IsZero():
		return fmt.Errorf("%w: give either the name of a key or filters", control.ErrInvalid)
	}
	_, err := control.PageSize(q.Size)
	return err
}

// chosenVersion is a version that a DependantsQuery has selected. ends lists the dates to report, on each of which the version loses a use.
type chosenVersion struct {
	*fsm.KeyVersion
	ends []fsm.Loss
}

func (q DependantsQuery) versions(s *fsm.State, k *fsm.Key, from fsm.Version, now fsm.Time) (all []chosenVersion) {
	ends := map[fsm.Version][]fsm.Loss{}
	for _, l := range s.Schedule().Losses(k, now) {
		if q.EndingWithin == 0 && !l.Done || q.EndingWithin != 0 && l.Within(now, q.EndingWithin) {
			ends[l.Version] = append(ends[l.Version], l)
		}
	}
	for i := range k.Versions {
		switch v := &k.Versions[i]; {
		case v.Version < from, q.Version != 0 && v.Version != q.Version:
		case q.Old && (v.Version >= k.Primary || v.State.Doomed()):
		case q.EndingWithin != 0 && len(ends[v.Version]) == 0:
		case q.EndingWithin == 0 && q.Version == 0 && v.State.Destroyed():
		default:
			all = append(all, chosenVersion{v, ends[v.Version]})
		}
	}
	return all
}

// List reports what depends on the selected versions, for the keys that the caller may read. It names a version's callers only if
// CanSeeCallers allows that. It never checks whether a key is a decoy, so neither its result nor any action based on it can reveal a decoy.
func (ds *Dependants) List(ctx context.Context, c policy.Principal, q DependantsQuery) (DependantsPage, error) {
	if err := q.validate(); err != nil {
		return DependantsPage{}, err
	}
	keys, from, err := ds.keysOf(ctx, c, q)
	if err != nil {
		return DependantsPage{}, err
	}
	s, now := ds.plane.State(), ds.plane.Now()
	var ids []fsm.KeyID
	chosen := make([][]chosenVersion, len(keys.Keys))
	for i := range keys.Keys {
		if chosen[i] = q.versions(s, &keys.Keys[i], from, fsm.TimeOf(now)); len(chosen[i]) > 0 {
			ids = append(ids, keys.Keys[i].ID)
		}
	}
	page := DependantsPage{Next: keys.Next, Index: keys.Index, State: s}
	if len(ids) == 0 {
		return page, nil
	}
	var idleSince time.Time
	if q.IdleFor != 0 {
		idleSince = now.Add(-q.IdleFor)
	}
	record, lines := ds.callers(ctx, ids), 0
	for i := range keys.Keys {
		k := &keys.Keys[i]
		may := func(a fsm.Action) bool { return policy.Authorize(s, c, a, fsm.Resource{Name: k.Name, Key: k}) == nil }
		names := CanSeeCallers(s, c, k)
		certificates := countUnexpiredCertificates(s, k, fsm.TimeOf(now))
		remainders := estimateRemainingWork(k, record)
		fates := s.Schedule().Fates(k, max(s.Time(), fsm.TimeOf(now)))
		for _, v := range chosen[i] {
			if lines >= maxDependantLines {
				page.Next = fmt.Sprintf("%s%d:%s", withinKeyPrefix, v.Version, k.Name)
				return page, nil
			}
			d := dependantsOf(s, k, v.KeyVersion, record)
			d.Ends, d.Certificates = v.ends, certificates[v.Version]
			d.Remainder = remainders[v.Version]
			d.addLostWrites(s, k)
			d.VersionFinish = AssessVersionFinish(s, k, v.KeyVersion, fsm.TimeOf(now))
			d.Fate, d.Record = fates[v.Version-1], k
			d.Protected = s.CheckNotInUse(k, v.Version, fsm.TimeOf(now)) != nil
			d.Obstacles = d.obstacles(s, k, idleSince)
			if names {
				policy.Note(ctx, fsm.ReadUses)
			} else {
				d.hideNames()
			}
			d.addRefusedCallers(s, c, k)
			for j, copied := range d.Copies {
				if !may(fsm.ReadKey) { // an approver who may not read the key gets fewer details
					d.Copies[j] = fsm.Copy{Version: copied.Version, Cloud: copied.Cloud, At: copied.At}
				}
			}
			page.Versions, lines = append(page.Versions, d), lines+1+len(d.Callers)+len(d.Earlier)+len(d.Gaps)+len(d.Copies)
		}
	}
	return page, nil
}

// callers asks all nodes who has used the keys. It gives them a shorter deadline than ctx has, so that if one node hangs, there is still
// time to reply with what the other nodes know.
func (ds *Dependants) callers(ctx context.Context, ids []fsm.KeyID) UseRecord {
	patience := callersTimeout
	if deadline, bounded := ctx.Deadline(); bounded {
		patience = min(patience, time.Until(deadline)/2)
	}
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	return ds.uses.Callers(ctx, ids, time.Time{})
}

// keysOf returns the keys for one page of List. If the page token resumes in the middle of a key, the page has only that key, and keysOf
// also returns the version at which to resume.
func (ds *Dependants) keysOf(ctx context.Context, c policy.Principal, q DependantsQuery) (SelectedKeys, fsm.Version, error) {
	rest, continues := strings.CutPrefix(q.Token, withinKeyPrefix)
	if q.Name == "" && !continues {
		if q.EndingWithin != 0 && len(q.Filter.States) == 0 { // keys that were just destroyed belong in the list
			for state := fsm.StatePreActive; state <= fsm.StateDestroyedCompromised; state++ {
				q.Filter.States = append(q.Filter.States, state.String())
			}
		}
		page, err := ds.keys.Select(ctx, c, KeyQuery{KeySelection: q.Filter, EndingWithin: q.EndingWithin, Token: q.Token, Size: q.Size})
		return page, 0, err
	}
	name, from := q.Name, fsm.Version(0)
	if q.Token != "" {
		number, key, _ := strings.Cut(rest, ":")
		n, err := strconv.ParseUint(number, 10, 32)
		if name, from = fsm.KeyName(key), fsm.Version(n); !continues || err != nil || q.Name != "" && name != q.Name {
			return SelectedKeys{}, 0, fmt.Errorf("%w: the page token %.40q; list again from the beginning", control.ErrInvalid, q.Token)
		}
	}
	k, index, err := ds.readKey(ctx, c, name, q.Request)
	if err == nil && q.Version != 0 && k.VersionRecord(q.Version) == nil {
		err = fmt.Errorf("%w: key %s has no version %d", guard.ErrNotFound, name, q.Version)
	}
	page := SelectedKeys{Keys: []fsm.Key{k}, Index: index}
	if q.Name == "" {
		page.Next = ds.keys.TokenAfter(k)
	}
	return page, from, err
}

// readKey returns the named key if the caller may read it. Approvers can instead name an approval request that they may see. That request
// must be open, and must end or restrict the use of this key.
func (ds *Dependants) readKey(ctx context.Context, c policy.Principal, name fsm.KeyName, request string) (fsm.Key, uint64, error) {
	if request == "" {
		return ds.plane.Key(ctx, c, name)
	}
	r, index, err := ds.access.Request(ctx, c, request)
	if err != nil {
		return fsm.Key{}, 0, err
	}
	k, found := ds.plane.State().Key(name)
	open := r.State == access.Waiting || r.State == access.Approved
	if !found || !open || dependence.Narrowed(r.Command).Key != name {
		return fsm.Key{}, 0, fmt.Errorf("%w: request %s is closed, or does not restrict that key", control.ErrInvalid, request)
	}
	return k, index, nil
}
