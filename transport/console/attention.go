package console

import (
	"fmt"
	"slices"
	"time"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/transport/advice/plain"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

const (
	// shownEach is how many keys or requests of one kind the first page names. It counts the others.
	shownEach = 5
	// scanTime bounds the first page's scans of the catalog, which must not keep the alerts from being shown.
	scanTime = 5 * time.Second
	// The first page reloads one second later for so many keys, so that an open tab costs a node little at any size.
	keysPerSecond = 25_000
)

// concern is a kind of key that the first page reports.
type concern struct {
	State, Order string
	Badge, Words string
}

var concerns = []concern{
	{fsm.StateCompromised.String(), "-changed", "compromised", "compromised keys"},
	{fsm.StateDestroyScheduled.String(), "destruction", "destruction", "keys with a coming destruction"},
	{fsm.StateSuspended.String(), "-changed", "suspended", "suspended keys"},
}

// keyGroup is the most urgent keys of a concern.
type keyGroup struct {
	concern
	Keys []flaggedKey
	More string // the text of the link to all of them; empty: these are all
}

// flaggedKey is a key, and its most urgent version in the concern's state.
type flaggedKey struct {
	Name    string
	Version *vaultpb.KeyVersion
	Others  int // further versions in that state
}

func (c concern) flag(k *vaultpb.Key) flaggedKey {
	f := flaggedKey{Name: k.GetName(), Others: -1}
	for _, v := range slices.Backward(k.GetVersions()) {
		if v.GetState() != c.State {
			continue
		}
		if f.Others++; f.Version == nil || v.GetDestroyAt().AsTime().Before(f.Version.GetDestroyAt().AsTime()) {
			f.Version = v
		}
	}
	return f
}

// lookAtKeys finds the lockdowns, and the keys of each concern among all that the viewer may read.
func (v *visit) lookAtKeys(view *clusterView) error {
	v, cancel := v.limited(scanTime)
	defer cancel()
	for _, c := range concerns {
		reply, err := v.ListKeys(v.ctx(), &vaultpb.ListKeysRequest{States: []string{c.State}, OrderBy: c.Order, PageSize: shownEach})
		if err != nil {
			return err
		}
		group := keyGroup{concern: c}
		for _, k := range reply.GetItems() {
			group.Keys = append(group.Keys, c.flag(k))
		}
		if reply.GetNextPageToken() != "" {
			group.More = fmt.Sprintf("Show all %s %s", plain.Number(reply.GetTotal()), c.Words)
		}
		if len(group.Keys) > 0 || group.More != "" {
			view.Flagged = append(view.Flagged, group)
		}
	}
	var err error
	if view.SeesAllKeys, err = v.may(string(fsm.ReadKey), string(fsm.Everything)); err != nil {
		return err
	}
	if view.SeesAllEvents, err = v.may(string(fsm.ReadMisuse), string(fsm.Everything)); err != nil {
		return err
	}
	if may, err := v.may(string(fsm.ReadLockdowns), ""); !may {
		return err
	}
	reply, err := v.ListLockdowns(v.ctx(), &vaultpb.ListLockdownsRequest{})
	view.Lockdowns = reply.GetItems()
	return err
}

// Pending returns the open requests that the first page names, beginning with those that wait for the viewer.
func (in inbox) Pending() []request {
	all := slices.Concat(in.ForYou, in.Yours, in.Others)
	return all[:min(len(all), shownEach)]
}

// Count returns the number of open requests.
func (in inbox) Count() int { return len(in.ForYou) + len(in.Yours) + len(in.Others) }
