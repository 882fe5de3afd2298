package datadir

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"path/filepath"

	"github.com/conclave-vault/conclave/cluster/store"
	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/hsm"
	"github.com/conclave-vault/conclave/internal/rejoin"
	"github.com/conclave-vault/conclave/vault/audit/segment"
	"github.com/conclave-vault/conclave/vault/identity/members"
)

const seedCheckLabel = "conclave/v1/seed-check"

// NewSeed prepares the token of a directory that is about to become a member of a cluster at level. The result belongs in its membership.
func NewSeed(dir string, t hsm.Token, level uint32) (seed members.Seed, err error) {
	if level < fsm.SeedLevel {
		return seed, nil
	}
	seed.Original = !hasLogs(dir)
	if err := t.MakeSeed(seed.Original); err != nil {
		return seed, fmt.Errorf("making the token's seed: %w", err)
	}
	if !seed.Original { // logs of an earlier membership must keep their key
		if seed.Original, err = t.SeedIsOriginal(); err != nil {
			return seed, err
		}
	}
	seed.Check, err = t.FromSeed(seedCheckLabel)
	return seed, err
}

// AddSeed prepares the token of a member whose cluster has reached fsm.SeedLevel. The result belongs in its membership.
func AddSeed(t hsm.Token) (seed members.Seed, err error) {
	if err := t.MakeSeed(false); err != nil {
		return seed, fmt.Errorf("making the token's seed: %w", err)
	}
	seed.Check, err = t.FromSeed(seedCheckLabel)
	return seed, err
}

func hasLogs(dir string) bool {
	events, _ := segment.List(filepath.Join(dir, JournalDir)) // whoever opens an unreadable log reports it
	uses, _ := segment.List(filepath.Join(dir, UsageDir))
	return len(events)+len(uses) > 0
}

// RecordedSeed returns the seed in the membership of dir, even if the node can no longer run.
// If the membership is lost, it returns what the token knows, so that no lost file can lose the logs.
func RecordedSeed(dir string, t hsm.Token) (members.Seed, error) {
	for _, text := range [][]byte{readNote(dir, MembershipFile), read(filepath.Join(dir, MembershipFile))} {
		var file membershipText
		if json.Unmarshal(text, &file) == nil && whole(file.Membership) {
			return file.Seed, nil
		}
	}
	original, err := t.SeedIsOriginal()
	if errors.Is(err, hsm.ErrNoSeed) {
		err = nil
	}
	return members.Seed{Original: original}, err
}

// ownSeed refuses a copy of the token from before it got its seed, and such a copy that has got another one since.
func ownSeed(t hsm.Token, seed members.Seed) error {
	if len(seed.Check) == 0 {
		return nil
	}
	check, err := t.FromSeed(seedCheckLabel)
	if err != nil && !errors.Is(err, hsm.ErrNoSeed) {
		return fmt.Errorf("asking the token for its seed: %w", err)
	}
	if !bytes.Equal(check, seed.Check) {
		return fmt.Errorf("%w: the token with serial %s lacks the seed of this node's post-quantum keys, so it is an old copy. "+
			"Nothing was changed; put the latest token back. If you have none, %s", store.ErrToken, t.Info().Serial, rejoin.Advice)
	}
	return nil
}
