package vaultmove

import (
	"context"
	"errors"
	"fmt"
	"path"
	"strings"

	"github.com/conclave-vault/conclave/internal/suggest"
	"github.com/conclave-vault/conclave/transport/client"
	"github.com/conclave-vault/conclave/transport/kind"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

// Trial is a key that does not rotate, because another vault must be able to read what it writes.
type Trial struct {
	Name    string `json:"name"`
	Result  Result `json:"result"` // Planned, Blocked, Allowed, Failed or Unchanged
	Problem string `json:"problem"`

	sourceVersion uint32 // 0: the source is gone
	err           error
}

// trialsAtOnce is how many keys are compared or changed at a time.
const trialsAtOnce = 4

// CheckTrial checks whether the trial of one key can end. It need not be a moved key. A nil source is one that is gone.
func CheckTrial(ctx context.Context, source *Source, cluster *client.Client, name string) (*Trial, error) {
	reply, err := cluster.GetKey(ctx, &vaultpb.GetKeyRequest{Name: name})
	if err != nil {
		return nil, err
	}
	return checkTrial(ctx, source, reply.GetKey(), true)
}

// CheckTrials is CheckTrial for the moved keys with a prefix. With a source, it leaves out those that came from another mount.
func CheckTrials(ctx context.Context, source *Source, cluster *client.Client, prefix string) (trials []*Trial, _ error) {
	next := func(q *vaultpb.ListKeysRequest, token string) { q.PageToken = token }
	for page, err := range client.Pages(ctx, cluster.ListKeys, &vaultpb.ListKeysRequest{Prefix: prefix}, next) {
		if err != nil {
			return nil, err
		}
		for _, key := range page.GetItems() {
			if key.GetSource() == "" || source != nil && source.nameOf(key) == "" {
				continue
			}
			t, err := checkTrial(ctx, source, key, false)
			if err != nil {
				return nil, err
			}
			trials = append(trials, t)
		}
	}
	return trials, nil
}

// checkTrial gives up the rest of an incomplete move only for a key that the user has named.
func checkTrial(ctx context.Context, source *Source, key *vaultpb.Key, named bool) (*Trial, error) {
	t := &Trial{Name: key.GetName(), Result: Planned}
	var err error
	switch incomplete := key.GetSource() != "" && !key.GetMoveComplete(); {
	case !key.GetNoRotation():
		t.Result = Unchanged
	case source != nil:
		t.sourceVersion, err = source.finalVersion(ctx, key)
	case incomplete && named:
		t.Problem = "its move is not complete, and the missing versions can never follow a rotation"
	case incomplete:
		err = fmt.Errorf("its move is not complete: run conclave key import --from-vault again, or give up the missing versions with %s",
			suggest.Command("conclave key allow-rotation %s --source-gone", key.GetName()))
	}
	if endsRun(err) {
		return nil, err
	} else if err != nil {
		t.Result, t.Problem = Blocked, err.Error()
	}
	return t, nil
}

// nameOf returns the name that a key has in the mount, or "" if it came from elsewhere. A key that was imported by hand has no recorded
// source, so its folder decides.
func (s *Source) nameOf(key *vaultpb.Key) string {
	if folder, name := path.Split(key.GetName()); key.GetSource() == "" && strings.TrimSuffix(folder, "/") == s.Folder() {
		return name
	}
	if name, ours := strings.CutPrefix(key.GetSource(), s.keyID("")); ours && !strings.Contains(name, "/") {
		return name
	}
	return ""
}

// finalVersion returns Vault's latest version of a key, if the key has all of Vault's versions and Vault will make no more by itself.
func (s *Source) finalVersion(ctx context.Context, key *vaultpb.Key) (uint32, error) {
	name := s.nameOf(key)
	if name == "" {
		return 0, fmt.Errorf("it did not come from %s", s)
	}
	k, err := s.readKey(ctx, name)
	if kind.Of(err) == kind.NotFound {
		return 0, fmt.Errorf("%s has no key %s; if you have deleted it, pass --source-gone", s, name)
	} else if err != nil {
		return 0, err
	}
	differing, err := s.differingVersions(ctx, k, key)
	switch {
	case err != nil:
		return 0, err
	case len(differing) > 0:
		return 0, fmt.Errorf("its version %d differs from Vault's", differing[0])
	case int(k.Latest) > len(key.GetVersions()):
		return 0, fmt.Errorf("it lacks Vault's version %d: run conclave key import --from-vault again", k.Latest)
	case key.GetSource() != "" && !key.GetMoveComplete():
		return 0, errors.New("its move is not complete: run conclave key import --from-vault again")
	case k.RotatesEvery != 0:
		return 0, fmt.Errorf("it still rotates in Vault; to stop that: %s", s.writeCommand(k.path("keys")+"/config", "auto_rotate_period=0"))
	}
	return k.Latest, nil
}

// AllowRotation ends the planned trials, and records each result. It returns an error unless all of the keys may rotate afterwards.
func AllowRotation(ctx context.Context, cluster *client.Client, trials []*Trial) error {
	err := forEach(ctx, len(trials), trialsAtOnce, "keys", func(ctx context.Context, i int) error {
		t := trials[i]
		if t.Result != Planned {
			return nil
		}
		t.Result = Allowed
		_, t.err = cluster.AllowRotation(ctx, &vaultpb.AllowRotationRequest{
			Name: t.Name, SourceVersion: t.sourceVersion, SourceGone: t.sourceVersion == 0,
		})
		if t.err != nil {
			t.Result, t.Problem = Failed, t.err.Error()
		}
		if endsRun(t.err) {
			return t.err
		}
		return nil
	})
	for _, t := range trials {
		if err == nil && t.err != nil {
			err = fmt.Errorf("%s still cannot rotate: %w", t.Name, t.err)
		} else if err == nil && t.Result == Blocked {
			err = kind.New(kind.Conflict, t.Name+" still cannot rotate: "+t.Problem,
				map[string]string{kind.MetaTry: "conclave help move-from-vault"})
		}
	}
	return err
}
