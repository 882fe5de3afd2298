package recovery

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/conclave-vault/conclave/cmd/internal/node/config"
	"github.com/conclave-vault/conclave/cmd/internal/node/datadir"
	"github.com/conclave-vault/conclave/cmd/internal/node/token"
	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/hsm"
	"github.com/conclave-vault/conclave/transport/kind"
	"github.com/conclave-vault/conclave/vault/custody/ceremony"
	"github.com/conclave-vault/conclave/vault/guard"
)

// Rehearsed is what came of a rehearsal.
type Rehearsed struct {
	Cluster      string      `json:"cluster"`
	Index        uint64      `json:"index"`
	Time         time.Time   `json:"time"`
	Events       uint64      `json:"events"`
	Restrictions int         `json:"restrictions"` // in the files of --log
	Keys         int         `json:"keys"`
	Opened       int         `json:"versions_opened"`
	Failed       []FailedKey `json:"failed"`
	Seconds      float64     `json:"seconds"`
	// Inconsistent is nil if every threshold of custodians can open the backup.
	Inconsistent *InconsistentShares `json:"inconsistent,omitempty"`

	hasUsersKey bool
}

// ProvesKeys reports whether the backup has key material other than the cluster's own. A backup of the first day has none.
func (done Rehearsed) ProvesKeys() bool { return done.hasUsersKey }

// FailedKey is a key version that did not open.
type FailedKey struct {
	Key     fsm.KeyName `json:"key"`
	Version fsm.Version `json:"version"`
	Error   string      `json:"error"`

	intact bool // this machine's token cannot use it, but another may
}

func failedKey(name fsm.KeyName, v fsm.KeyVersion, err error) FailedKey {
	// HSMs differ in the foreign material that they accept. They all open what an HSM has generated, unless it is damaged.
	return FailedKey{name, v.Version, err.Error(), v.Imported && errors.Is(err, hsm.ErrMaterial) || errors.Is(err, hsm.ErrUnsupported)}
}

// Rehearse opens a backup with custodians' shares, and each key in it, and uses none. Once there are enough shares all that this machine has of it goes, whatever happens.
func (r *Restoration) Rehearse(ctx context.Context, files []string) (done Rehearsed, err error) {
	q, err := waitingRequest(r.cfg.DataDir)
	if err != nil {
		return done, err
	}
	if err := r.same(q); err != nil {
		return done, err
	}
	answers, err := readAnswers(files)
	if err == nil && !q.Rehearsal {
		err = errors.New("the custodians were asked to restore the backup, and not for a rehearsal: make the request with --rehearse")
	}
	if err == nil {
		err = q.Enough(answers)
	}
	if err != nil {
		return done, err
	}
	defer func() { err = errors.Join(err, r.wipe()) }()
	began := time.Now()
	var master *hsm.Master
	content, key, err := r.open(q, answers, func(secret ceremony.Secret) (err error) {
		master, err = hsm.DeriveMaster(secret, r.saved.Cluster, r.saved.Master.Generation)
		return err
	})
	defer master.Wipe()
	if err != nil {
		return done, err
	}
	if err := r.LogKeys.save(key, r.tell); err != nil {
		return done, err
	}
	state, err := readState(content)
	if err != nil {
		return done, err
	}
	if err := r.tellAddedAccess(content, state); err != nil {
		return done, err
	}
	r.tell.of(SettingsReviewed{r.savedSettings(content).Review(r.cfg, "")})
	later, err := r.laterEvents(key)
	if err != nil {
		return done, err
	}
	done = Rehearsed{Cluster: r.saved.Cluster, Index: r.saved.Index, Time: r.saved.Time, Failed: []FailedKey{}}
	for _, e := range later {
		if len(e.Command) > 0 {
			done.Restrictions++
		}
	}
	if lost := lostKeys(state, later); len(lost) > 0 {
		r.tell.of(Lost(lost))
	}
	for _, err := range content.Events() {
		if err == nil {
			err = ctx.Err()
		}
		if err != nil {
			return done, err
		}
		done.Events++
	}
	err = r.tryKeys(ctx, state, master, &done)
	done.Inconsistent, done.hasUsersKey = r.inconsistent, hasUsersKey(state)
	done.Seconds = time.Since(began).Seconds()
	return done, err
}

func hasUsersKey(state *fsm.State) bool {
	const atOnce = 100
	hasMaterial := func(v fsm.KeyVersion) bool { return len(v.Blob) > 0 }
	for keys := state.Keys("", "", atOnce); len(keys) > 0; keys = state.Keys("", keys[len(keys)-1].Name, atOnce) {
		for _, k := range keys {
			if !k.Name.Own() && slices.ContainsFunc(k.Versions, hasMaterial) {
				return true
			}
		}
	}
	return false
}

// tellEvery is how often long work says how far it is.
const tellEvery = 10 * time.Second

// tryKeys opens every version that the backup has material of. In the middle of a rotation some are under the former master.
func (r *Restoration) tryKeys(ctx context.Context, state *fsm.State, master *hsm.Master, done *Rehearsed) error {
	if err := tryUnder(ctx, r.token, state, master, done, r.tell); err != nil || state.Rotation().Left(state) == 0 {
		return err
	}
	former, err := ceremony.OpenFormer(master, state.Rotation().Former)
	if err != nil {
		return fmt.Errorf("%d key versions are wrapped under the previous master key, which cannot be recovered: %w",
			state.Rotation().Left(state), err)
	}
	defer former.Wipe()
	done.Keys = 0
	return tryUnder(ctx, r.token, state, former, done, r.tell)
}

func tryUnder(ctx context.Context, t token.Token, state *fsm.State, master *hsm.Master, done *Rehearsed, tell Progress) error {
	const atOnce = 1000
	if err := t.ImportMaster(ctx, master, nil); err != nil {
		return err
	}
	all, told := state.CountKeys().Living, time.Now()
	for after := fsm.KeyName(""); ; {
		keys := state.Keys("", after, atOnce)
		if len(keys) == 0 {
			return nil
		}
		for _, k := range keys {
			for _, v := range k.Versions {
				if len(v.Blob) == 0 || v.Generation%2 != master.Generation%2 {
					continue // destroyed, or for the other master
				}
				err := guard.Opens(ctx, guard.KeysOf(t), guard.Wrapped(state.ClusterID(), k, v))
				if ctx.Err() != nil {
					return ctx.Err()
				}
				if errors.Is(err, hsm.ErrIntegrity) || errors.Is(err, hsm.ErrBusy) {
					return kind.New(kind.Unavailable, fmt.Sprintf("opening key %s version %d: %v", k.Name, v.Version, err),
						map[string]string{kind.MetaTry: "rehearse on another machine or HSM; this failure says nothing about the backup"})
				}
				if err != nil {
					done.Failed = append(done.Failed, failedKey(k.Name, v, err))
					continue
				}
				done.Opened++
			}
			if done.Keys++; time.Since(told) >= tellEvery {
				told = time.Now()
				tell.of(KeysTried{done.Keys, all})
			}
		}
		after = keys[len(keys)-1].Name
	}
}

// wipe closes the token, and removes it: without it nobody can open the answers.
func (r *Restoration) wipe() error {
	err := r.token.Close()
	r.token = nil
	for _, path := range append(datadir.Locks(r.cfg.DataDir), datadir.TokenPath(r.cfg.DataDir), filepath.Join(r.cfg.DataDir, datadir.RequestFile)) {
		if gone := os.Remove(path); !errors.Is(gone, os.ErrNotExist) {
			err = errors.Join(err, gone)
		}
	}
	if err != nil {
		return fmt.Errorf("some of the rehearsal's files could not be wiped; delete them: %w", err)
	}
	if r.cfg.HSM.Type != config.SoftType {
		r.tell.of(DeviceKeepsKeys{})
	}
	return nil
}

// Err returns an error of kind NotVerified unless every key opened and all shares fit.
func (done Rehearsed) Err() error {
	if done.Inconsistent != nil {
		return kind.New(kind.NotVerified, done.Inconsistent.String(), nil)
	}
	if len(done.Failed) == 0 {
		return nil
	}
	damaged := slices.DeleteFunc(slices.Clone(done.Failed), func(k FailedKey) bool { return k.intact })
	if len(damaged) == 0 {
		return kind.New(kind.NotVerified, fmt.Sprintf("the shares fit and the backup opens, but this machine's token rejects "+
			"%d key versions; the first belongs to %s: %s", len(done.Failed), done.Failed[0].Key, done.Failed[0].Error),
			map[string]string{kind.MetaTry: "rehearse on a device or token of the kind that uses these keys in the cluster; " +
				"they do not block a restore of the other keys"})
	}
	return kind.New(kind.NotVerified, fmt.Sprintf("%d key versions cannot be unwrapped; the first belongs to %s: %s",
		len(damaged), damaged[0].Key, damaged[0].Error),
		map[string]string{kind.MetaTry: "find out whether any node can still use these keys, and keep your older backups: " +
			"a new backup repeats the damage unless its node has an intact key; see: conclave help key-damaged"})
}
