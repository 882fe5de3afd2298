package audit

import (
	"fmt"

	"github.com/conclave-vault/conclave/cmd/internal/recovery/legacy"
	"github.com/conclave-vault/conclave/internal/datakey"
	"github.com/conclave-vault/conclave/vault/audit/proof"
	"github.com/conclave-vault/conclave/vault/audit/usage"
)

// usageFiles is a usage log in files, of this release or of f15aee9.
type usageFiles struct {
	dir    string
	key    *datakey.Key  // nil if none was given
	former *usage.Layout // nil for today's
}

// openUsageFiles refuses a log key for a log of release f15aee9, rather than ignore it. The key is there to detect a forger, who could
// otherwise replace a sealed log with one in the old layout.
func openUsageFiles(dir, keyFile string) (f usageFiles, err error) {
	if f.dir, err = usageFolder(dir); err != nil {
		return f, err
	}
	if f.former = legacy.UsageLayout(f.dir); f.former != nil && keyFile != "" {
		return f, f.lacks("seals", "--log-key")
	}
	f.key, err = loadLogKey(keyFile)
	return f, err
}

func (f usageFiles) lacks(what, flag string) error {
	return fmt.Errorf("the usage log in %s has the format of release %s, which has no %s; if that release wrote it, leave out %s",
		f.dir, proof.FormerRelease, what, flag)
}

func (f usageFiles) walk(visit func(usage.Entry) error) (usage.Summary, error) {
	if f.former == nil {
		return usage.Walk(f.dir, f.key, visit)
	}
	s, err := f.former.Walk(f.dir, visit)
	if err != nil {
		err = formerError{err}
	}
	return s, err
}

func (f usageFiles) read(q usage.Query, end uint64) (usage.Page, error) {
	if f.former == nil {
		return usage.ReadDir(f.dir, f.key, q, end)
	}
	return f.former.ReadDir(f.dir, q, end)
}
