package feed

import (
	"encoding/json"
	"math"
	"os"
)

// Sent says which records of the usage log no feed will read again, not even after a crash: those below the number. slowest names the receiver that sets it.
// Without feeds it is the highest number.
func (all Feeds) Sent() (below uint64, slowest string) {
	below = math.MaxUint64
	for _, f := range all {
		if f.cfg.OnlyAlerts { // a chat that is gone holds no file
			continue
		}
		var saved cursor
		if b, err := os.ReadFile(f.cfg.Cursor); err != nil || json.Unmarshal(b, &saved) != nil || saved.Cluster != f.cfg.Cluster {
			saved = cursor{}
		}
		f.mu.Lock()
		next := min(saved.Sequence, f.safe.Sequence, f.read) // read is 0 until this process has held the cursor against the log
		f.mu.Unlock()
		if next -= min(next, 1); next < below { // a feed that begins again reads the record before its cursor
			below, slowest = next, f.cfg.Name
		}
	}
	return below, slowest
}
