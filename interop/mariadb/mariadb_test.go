package mariadb_test

import (
	"fmt"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"github.com/conclave-vault/conclave/interop/rig"
)

func says(t *testing.T, got, want string) {
	t.Helper()
	if !strings.Contains(got, want) {
		t.Fatalf("%q is not in:\n%s", want, got)
	}
}

// server is a MariaDB server that listens only at a socket in the shell's home.
type server struct {
	*testing.T
	shell   *rig.Shell
	plugins string
	process *rig.Process
}

func newServer(t *testing.T, shell *rig.Shell) *server {
	shell.Run(t, "mkdir -p data/shop")
	return &server{T: t, shell: shell, plugins: filepath.Join(rig.Root(), ".cache/debian/usr/lib/mysql/plugin")}
}

// command has only the settings that conclave wrote, as MariaDB's own parser reads them, and then flags that override them.
// The flags before the settings are a primary's binary log, and the expiring key cache of older plug-ins.
// The token goes into the environment, to stay out of the arguments.
func (s *server) command(flags ...string) string {
	return `settings() { my_print_defaults --defaults-file="$HOME/orders-db/orders-db.cnf" mariadb; }
		export VAULT_TOKEN=$(settings | sed -n 's/.*-token=//p')
		exec mariadbd --no-defaults --log-bin=binlog --server-id=1 --loose-hashicorp-key-management-cache-timeout=1 \
		$(settings | grep -v -e -token=) --skip-networking --skip-grant-tables --feedback=OFF ` +
		`--user="$(id -un)" --datadir="$HOME/data" --tmpdir="$HOME" --socket="$HOME/socket" --pid-file="$HOME/pid" ` +
		`--innodb-log-file-size=8M --innodb-use-native-aio=OFF --skip-stack-trace --plugin-dir=` + s.plugins + " " + strings.Join(flags, " ")
}

const sql = `mariadb --no-defaults --socket="$HOME/socket" --batch --skip-column-names shop`

func (s *server) start(flags ...string) {
	s.Helper()
	s.process = s.shell.Background(s, s.command(flags...))
	rig.Eventually(s, "MariaDB", func() error {
		if log := s.process.Output(); strings.Contains(log, "Aborting") {
			s.Fatal(log)
		}
		_, err := s.try("SELECT 1")
		return err
	})
}

func (s *server) try(statements string) (string, error) {
	out, err := s.shell.Try(sql + " <<'END'\n" + statements + "\nEND")
	return strings.TrimSpace(out), err
}

func (s *server) run(statements string) string {
	s.Helper()
	out, err := s.try(statements)
	if err != nil {
		s.Fatal(err)
	}
	return out
}

// awaitVersion waits until every page of the table cards is encrypted with a version of its key.
func (s *server) awaitVersion(want string) {
	s.Helper()
	rig.Eventually(s, "the table to have version "+want, func() error {
		got := s.run("SELECT min_key_version FROM information_schema.innodb_tablespaces_encryption WHERE name = 'shop/cards'")
		if got != want {
			return fmt.Errorf("it has version %q", got)
		}
		return nil
	})
}

const card = "card 4111 1111 1111 1111"

func (s *server) readsTheTables() {
	s.Helper()
	says(s.T, s.run("SELECT * FROM cards JOIN other"), card+"\t"+card)
}

// stop also requires that the server got no error status, other than 404 for the optional key 2.
func (s *server) stop() {
	s.Helper()
	s.process.Stop()
	log := s.process.Output()
	if says(s.T, log, "Shutdown complete"); strings.Contains(log, "Hashicorp server error") {
		s.Fatal(log)
	}
}

// uncached makes the server ask for the latest version whenever it writes a page.
const uncached = "--hashicorp-key-management-cache-version-timeout=0"

func at(n rig.Node) string {
	return "--hashicorp-key-management-vault-url=https://" + n.API + "/v1/kmip/orders-db"
}

func TestMariaDB(t *testing.T) {
	c := rig.StartWithClock(t)
	page, db := c.Page(t, "storage.md#mariadb"), newServer(t, c.Shell)
	c.Leader(t)
	page.Next("--for mariadb")
	page.Next("kmip create 7")
	db.start()
	db.run("CREATE TABLE cards (c TEXT); INSERT INTO cards VALUES ('" + card + "');" +
		"CREATE TABLE other ENCRYPTION_KEY_ID=7 SELECT * FROM cards; CREATE TABLE plain ENCRYPTED=NO SELECT * FROM cards")
	db.awaitVersion("1")

	t.Log("a rotation while the server runs, and one before a restart")
	c.Run(t, "conclave kmip rotate 1 --folder kmip/orders-db")
	useLatest := page.Take("sql")
	db.run(useLatest)
	db.awaitVersion("2")
	page.Next("kmip rotate 1")
	db.stop()
	if got := c.Run(t, "grep -rl '"+card+"' data"); got != "data/shop/plain.ibd\n" {
		t.Fatalf("the plaintext is in these files:\n%s", got)
	}
	c.Run(t, "test -s data/binlog.000001")
	page.Next("cnf.old")
	db.start()
	db.readsTheTables()
	db.run("ALTER TABLE cards FORCE")
	db.awaitVersion("3")
	db.stop()

	t.Log("the leader is lost under load")
	leader, follower := roles(t, c)
	db.start(at(follower), uncached)
	loseUnderLoad(t, c, leader)
	db.readsTheTables()
	db.stop()

	t.Log("the server starts during an election")
	leader, follower = roles(t, c)
	leader.Signal(t, syscall.SIGKILL)
	db.start(at(follower), uncached)
	db.readsTheTables()

	t.Log("the cluster is sealed under the running server, lost, and restored")
	c.Leader(t)
	c.Run(t, "conclave backup save last.backup; conclave seal --yes --reason drill")
	db.run("CREATE TABLE sealed SELECT * FROM cards; FLUSH TABLES sealed FOR EXPORT")
	db.stop()
	says(t, c.Refuses(t, db.command()), "Aborting")
	restore(t, c, "last.backup")
	db.start()
	db.readsTheTables()
	says(t, db.run("SELECT * FROM sealed"), card)

	t.Log("a suspension stops only the next start")
	page.Next("key suspend")
	db.run("CREATE TABLE suspended SELECT * FROM cards; FLUSH TABLES suspended FOR EXPORT")
	db.stop()
	refused := c.Refuses(t, db.command())
	says(t, refused, "is suspended")
	says(t, refused, "Aborting")
	c.Run(t, "xargs -I KEY conclave key resume KEY --reason over <versions")
	db.start()
	db.readsTheTables()
	db.stop()

	retireVersion3(t, c, page, db, useLatest)
}

func roles(t *testing.T, c *rig.Cluster) (leader, follower rig.Node) {
	if leader = c.Leader(t); leader == c.Nodes[0] {
		return leader, c.Nodes[1]
	}
	return leader, c.Nodes[0]
}

// loseUnderLoad kills a node while a client creates and flushes tables. The client ends at its first error.
func loseUnderLoad(t *testing.T, c *rig.Cluster, node rig.Node) {
	load := c.Background(t, `while [ ! -e enough ]; do `+sql+` -e "CREATE OR REPLACE TABLE busy SELECT * FROM cards;
		FLUSH TABLES busy FOR EXPORT"; echo round; done; echo ended`)
	await := func(what string, n int) {
		rig.Eventually(t, "the load", func() error {
			out := load.Output()
			if strings.Contains(out, "ERROR") {
				t.Fatal(out)
			}
			if strings.Count(out, what) < n {
				return fmt.Errorf("it says: %s", out)
			}
			return nil
		})
	}
	await("round", 2)
	node.Signal(t, syscall.SIGKILL)
	await("round", strings.Count(load.Output(), "round")+3)
	c.Leader(t)
	c.Run(t, "touch enough")
	await("ended", 1)
}

// restore ends the cluster, and restores a backup onto a new node at the address of the first one.
func restore(t *testing.T, c *rig.Cluster, backup string) {
	c.Stop()
	settings := fmt.Sprintf("node: new\ndatacenter: dev\ndata_dir: restored\napi: {bind: %q}\ncluster: {bind: %q}\n"+
		"hsm: {type: soft, pin: {file: new.pin}}\n", c.Nodes[0].API, "127.0.0.1:"+strconv.Itoa(rig.Port(t)))
	c.Run(t, "umask 077; echo a-pin-for-the-test >new.pin; cat >new.yaml <<'END'\n"+settings+"END")
	c.Run(t, "export CONCLAVE_ADDR="+c.Nodes[0].API+" SECRETS="+filepath.Dir(c.CACert))
	command := "conclave restore " + backup + " --config new.yaml "
	request := c.Run(t, command+"--reason drill --complete --out request.txt 2>&1")
	fingerprint := strings.Join(regexp.MustCompile(`([0-9a-f]{4}-){7}[0-9a-f]{4}`).FindAllString(request, 2), "-")
	c.Run(t, `for who in alice bob; do conclave custodian answer request.txt --identity $SECRETS/$who.custodian --out $who.answer \
		--complete --give-up n1,n2,n3 --fingerprint '`+fingerprint+`'; done`)
	c.Run(t, command+"--answer alice.answer --answer bob.answer")
	c.Nodes = []rig.Node{{ID: "new", API: c.Nodes[0].API}}
	c.Background(t, "exec conclave server --config new.yaml")
	rig.Eventually(t, "the restored node", func() error {
		_, err := c.Try("conclave unseal --identity $SECRETS/alice.custodian --identity $SECRETS/bob.custodian")
		return err
	})
}
