package recovery

import (
	"errors"
	"fmt"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/transport/kind"
	"github.com/conclave-vault/conclave/vault/custody/backup"
)

// DigestWaived reports that a backup is opened without comparing its digest.
type DigestWaived struct{}

func (DigestWaived) event() {}

var errWaiverNotAsked = errors.New("the custodians answered a request that does not waive the digest: make a new request " +
	"with --waive-digest")

// readState says what to do about a backup that its node wrote from damaged memory.
func readState(content *backup.Content) (*fsm.State, error) {
	state, err := content.State()
	if errors.Is(err, fsm.ErrSnapshot) {
		return nil, fmt.Errorf("%w; use another node's backup, or see: conclave help void-backup", err)
	}
	if !errors.Is(err, backup.ErrDigest) {
		return state, err
	}
	why := fmt.Sprintf("%v. A record was probably damaged in the memory of the node that saved it", err)
	return nil, kind.New(kind.NotVerified, why, map[string]string{
		kind.MetaTry: "another node's backup, or an older one; if there is none, restore it with a new request: conclave restore --waive-digest",
	})
}
