package recovery

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"time"

	"github.com/conclave-vault/conclave/cmd/internal/node/datadir"
	"github.com/conclave-vault/conclave/internal/textfile"
	"github.com/conclave-vault/conclave/internal/wholefile"
	"github.com/conclave-vault/conclave/vault/custody/epoch"
)

// Pending reports whether a data directory still waits for the answers to a request.
func Pending(dataDir string, r epoch.Request) bool {
	kept, err := datadir.KeptRequest(dataDir)
	r.Plan = nil // the data directory does not keep it
	return err == nil && kept.Digest() == r.Digest() && kept.Timely(time.Now()) == nil
}

// RoomForRequest checks that a new request can be written to out. A request from an earlier incident is no obstacle. The one that is
// pending is, because a repeated command must not invalidate the answers that are on their way.
func RoomForRequest(dataDir, out string) error {
	taken := wholefile.Vacant(out)
	if info, err := os.Lstat(out); !errors.Is(taken, fs.ErrExist) || err != nil || !info.Mode().IsRegular() {
		return taken
	}
	text, err := textfile.Read(out, epoch.MaxFile)
	if err != nil {
		return taken
	}
	r, err := epoch.ParseRequest(text)
	switch {
	case err != nil:
		return taken
	case Pending(dataDir, r):
		return fmt.Errorf("%w, and this machine is waiting for the answers to it. A new request would invalidate them: if you want one, "+
			"remove the file", taken)
	}
	return nil
}

// writeRequest writes the request for the custodians to out, which RoomForRequest has accepted.
func writeRequest(r epoch.Request, out string, tell Progress) error {
	text, err := r.Encode()
	if err != nil {
		return err
	}
	if errors.Is(wholefile.Vacant(out), fs.ErrExist) {
		aside, err := wholefile.SetAside(out)
		if err != nil {
			return err
		}
		tell.of(SetAside{out, aside})
	}
	return wholefile.Create(out, text, 0o644)
}
