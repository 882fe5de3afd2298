package recovery

import (
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"

	"github.com/conclave-vault/conclave/cmd/internal/node/datadir"
	"github.com/conclave-vault/conclave/cmd/internal/node/logkey"
	"github.com/conclave-vault/conclave/internal/datakey"
	"github.com/conclave-vault/conclave/internal/wholefile"
	"github.com/conclave-vault/conclave/transport/kind"
	"github.com/conclave-vault/conclave/vault/custody/ceremony"
)

// LogKeys concern the logs of nodes that are gone.
type LogKeys struct {
	// Files have the log keys of data directories that are given as later logs.
	Files []string
	// Of is a folder with a node's log, or its data directory. A rehearsal saves its key to the new file Out.
	Of, Out  string
	deposits logkey.Deposits
}

// Load reads the keys that were given. What can be wrong with the other flags is found now: a rehearsal's answers are good only once.
func (f *LogKeys) Load(rehearses bool) (keys []*datakey.Key, err error) {
	for _, file := range f.Files {
		secret, err := logkey.Load(file)
		if err != nil {
			return nil, err
		}
		keys = append(keys, secret.Key())
		secret.Wipe()
	}
	if f.Of == "" {
		return keys, nil
	}
	if !rehearses {
		return nil, kind.New(kind.InvalidArgument, "--log-key-of needs --rehearse and the custodians' answers", nil)
	}
	if f.deposits, err = logkey.ReadDeposits(f.Of); errors.Is(err, fs.ErrNotExist) {
		if inside, missing := logkey.ReadDeposits(filepath.Join(f.Of, datadir.UsageDir)); !errors.Is(missing, fs.ErrNotExist) {
			f.deposits, err = inside, missing
		}
	}
	if err != nil {
		return nil, fmt.Errorf("--log-key-of: %w", err)
	}
	return keys, wholefile.Vacant(f.Out)
}

// save writes the log key that was asked for, if any.
func (f *LogKeys) save(with *ceremony.BackupIdentity, tell Progress) error {
	if f.Of == "" {
		return nil
	}
	secret, err := f.deposits.Open(with)
	if err != nil {
		return fmt.Errorf("--log-key-of %s: %w", f.Of, err)
	}
	defer secret.Wipe()
	if err := secret.Save(f.Out); err != nil {
		return err
	}
	if errors.Is(f.deposits.Check(with.Recipient()), logkey.ErrClassical) {
		tell.of(PartialLogKey{f.Out})
	}
	return nil
}
