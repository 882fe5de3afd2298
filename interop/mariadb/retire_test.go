package mariadb_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/conclave-vault/conclave/interop/rig"
)

// retireVersion3 needs a stopped server whose table cards has the latest version of key 1, which is 3.
func retireVersion3(t *testing.T, c *rig.Cluster, page *rig.Page, db *server, useLatest string) {
	const rotate = "conclave kmip rotate 1 --folder kmip/orders-db"
	c.Run(t, "cp -a data backup; "+rotate)
	page.Next("--versions-of")
	query := page.Take("sql")
	purge := page.Take("sql")
	c.Retire(t, c.Page(t, "storage.md"), rig.OldData{
		Kind: rig.KMIPObject, Key: c.Getenv("KEY"), Version: 1, Dependant: "a database may need it",
		Read:       func() error { return db.startAndRead("data") },
		ReadBackup: func() error { return db.startAndRead("backup") },
		Reencrypt: func() {
			db.start()
			says(t, db.run(query), "shop/cards")
			c.Run(t, rotate)
			db.run(useLatest)
			rig.Eventually(t, "the re-encryption", func() error {
				if left := db.run(query); left != "" {
					return fmt.Errorf("these are left: %s", left)
				}
				return nil
			})
			db.run("FLUSH BINARY LOGS")
			rig.Eventually(t, "the purge", func() error {
				if logs := db.run(purge); strings.Contains(logs, "\n") {
					return fmt.Errorf("these are left: %s", logs)
				}
				return nil
			})
			db.stop()
		},
	})

	t.Log("the server needs version 1, although no table has it")
	versions := "conclave kmip list kmip/orders-db --versions-of 1 -o json | jq -cj "
	says(t, c.Run(t, versions+"'[.items[].version]'"), "[1,2,4,5]")
	c.Run(t, "conclave key suspend --reason drill "+c.Run(t, versions+"'.items[0].key'"))
	says(t, fmt.Sprint(db.startAndRead("data")), "Aborting")
}

// startAndRead runs a server on a data directory, and reads the tables and the binary logs. Without a key, the server may
// refuse to start, crash, or fail the statement.
func (s *server) startAndRead(directory string) error {
	s.Helper()
	const ended = "the server has failed"
	command := s.command(`--datadir="$HOME/` + directory + `"`)
	process := s.shell.Background(s, "ulimit -c 0; trap 'kill $!; wait' TERM; ("+command+") & wait $! || echo "+ended)
	defer process.Stop()
	rig.Eventually(s, "MariaDB to start or fail", func() error {
		if strings.Contains(process.Output(), ended) {
			return nil
		}
		_, err := s.try("SELECT 1")
		return err
	})
	rows, err := s.try("SELECT * FROM cards JOIN other JOIN sealed")
	if err != nil {
		return fmt.Errorf("%w\n%s", err, process.Output())
	}
	says(s.T, rows, card+"\t"+card+"\t"+card)
	for line := range strings.Lines(s.run("SHOW BINARY LOGS")) {
		if _, err := s.try("SHOW BINLOG EVENTS IN '" + strings.Fields(line)[0] + "'"); err != nil {
			return err
		}
	}
	return nil
}
