package node

import (
	"math/rand/v2"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/conclave-vault/conclave/vault/guard"
)

// TestCommandsShowTheEndResult needs virtual time, because no period is shorter than an hour.
func TestCommandsShowTheEndResult(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	t.Parallel()
	inWorld(t, func(w *world) {
		c := foundCompany(w, rand.New(rand.NewPCG(1, 1)), companyNodes)
		defer c.disconnect()
		says := func(line string, want int, pattern string) {
			w.t.Helper()
			out, code := c.command(strings.ReplaceAll(line, "DIR", c.dir), func() bool { return false })
			if code != want || !regexp.MustCompile(pattern).MatchString(out.all.String()) {
				w.t.Errorf("%s: want exit code %d and %q, got %d: %s", line, want, pattern, code, &out.all)
			}
		}
		write := func(name, text string) { w.must(os.WriteFile(filepath.Join(c.dir, name), []byte(text), 0o600)) }
		write("row", "a row")
		write("move.yaml", "keys: [{name: rows, algorithm: aes-256-gcm, class: brief}]")
		const periods = " --originator-period 2d --recipient-period 2d"
		c.do("class create stored")
		c.do("class create brief" + periods)
		c.do("class create sessions --data-lifetime 1d")
		for key, class := range map[string]string{"rows": "stored", "cookies": "sessions"} {
			c.do("key create " + key + " --algorithm aes-256-gcm --class " + class)
			write(key, c.do("encrypt "+key+" "+filepath.Join(c.dir, "row")))
		}
		c.do("key rotate cookies")
		c.pause(3)
		c.do("key rotate rows")

		const ends = `DECRYPTION ENDS at once for version 1 of rows.*\n  administrator/root: version 1 of rows`
		says("class update stored --dry-run"+periods, 0, ends)
		says("key set-class rows brief --dry-run", 0, ends)
		says("bulk set-class --prefix rows --to brief", 0, "skipped .*unreadable")
		says("apply -f DIR/move.yaml --dry-run", 1, "unreadable")
		says("key set-class rows brief", 0, ends)
		c.awaitSchedule()
		says("decrypt rows DIR/rows", 8, "")
		says("key reopen rows --reason mistake", 8, "first move the key")
		date := time.Now().Add(3 * oneDay).UTC().Format(time.RFC3339)
		says("key update rows --dry-run --deactivate-at "+date, 0, "DECRYPTION ENDS by .* for version 2")

		says("class update brief --recipient-period 0 --reason mistake", 0, "conclave key reopen rows")
		says("key set-class rows stored --reason mistake", 0, "conclave key reopen rows")
		says("decrypt rows DIR/rows", 8, "")
		c.do("key reopen rows --version 1 --reason mistake")
		says("decrypt rows DIR/rows", 0, "a row")

		says("decrypt cookies DIR/cookies", 0, "a row")
		time.Sleep(guard.SweepEvery + 2*time.Minute) // of the bubble's clock: the node reports the read, and the alerts follow
		const retire = "bulk retire --prefix cookies --finished --destroy --reason expired"
		says(retire, 0, `skipped +version 1 stays \(kept .* read after its data lifetime`)
		says("alerts", 11, `(?s)versions-kept.*cookies version 1 read after its data lifetime by root.*--withdraw --version N`)
		c.do("key sign-off cookies --version 1 --reason expired")
		says(retire, 0, "version 1 will be destroyed")
	})
}
