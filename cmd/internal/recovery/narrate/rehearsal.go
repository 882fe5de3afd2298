package narrate

import (
	"io"
	"time"

	"github.com/conclave-vault/conclave/cmd/internal/recovery"
	"github.com/conclave-vault/conclave/transport/advice/plain"
)

// Rehearsed ends a rehearsal that has succeeded with what it has shown.
func Rehearsed(w io.Writer, done recovery.Rehearsed) {
	if !done.ProvesKeys() {
		say(w, "\nwarning: the rehearsal opened none of your keys, because the backup of %s has none. It shows only that the shares open "+
			"the backup. Create a key, run conclave backup save FILE, and rehearse with that file.", plain.Stamp(done.Time))
		return
	}
	took := time.Duration(done.Seconds * float64(time.Second)).Round(time.Millisecond)
	say(w, "\nThe rehearsal succeeded: the shares open the backup of %s, and %s opened in %s. Nothing was restored. Delete the answers.",
		plain.Stamp(done.Time), plain.Count(done.Opened, "key version"), took)
}
