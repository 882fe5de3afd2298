package e2e_test

import (
	"strings"
	"testing"

	"github.com/conclave-vault/conclave/cmd/manual/manualtest"
)

// filesAndBulk plays the two pages, and then interrupts a decryption and a rotation.
func filesAndBulk(t *testing.T, c *devCluster) {
	who := c.admin
	who.dir = t.TempDir()
	const await = `await() { SECONDS=0; until "$@"; do test $SECONDS -lt 120; sleep 0.01; done; }` + "\n"
	who.bash(t, await+"head -c 3000000 /dev/urandom >db.tar; echo {} >claims.json\n"+manualtest.Open(t, "use-keys.md#files").Script()+`
		cmp db.tar restored.tar; cmp claims.json checked.json
		for signal in TERM INT; do
			mkfifo $signal; exec 3<>$signal
			conclave decrypt dumps $signal --out half 3>&- & pid=$!
			timeout 120 head -c 200000 db.tar.enc >&3
			await test -s .half.new
			kill -$signal $pid
			if wait $pid; then exit 1; fi
			test ! -e half; test ! -e .half.new
		done`)

	_, keys, _ := strings.Cut(manualtest.Markdown(t, "manage-keys.md#bulk"), "```yaml\n")
	keys, _, _ = strings.Cut(keys, "```")
	who.bash(t, await+"cp "+file(t, []byte(keys))+" keys.yaml\n"+manualtest.Open(t, "manage-keys.md#bulk").Script()+`
		conclave apply -f shop.yaml --dry-run
		{ echo keys:; seq -f '- {name: killed/%g, algorithm: hmac-sha256}' 40; } | conclave apply -f - --yes
		conclave bulk rotate --prefix killed/ --parallel 4 --results killed.jsonl --yes & pid=$!
		await grep -qs done killed.jsonl
		kill -KILL $pid || true; wait $pid || true
		conclave bulk continue killed.jsonl --yes
		test "$(conclave key list --prefix killed/ -o yaml | grep -c 'primary_version: 2$')" = 40`)
}
