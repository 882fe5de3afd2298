package e2e_test

import (
	"bytes"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/conclave-vault/conclave/cmd/e2e/harness"
	"github.com/conclave-vault/conclave/cmd/manual/manualtest"
)

// newSite sets up a cluster on one machine. Flags stand in for separate hosts, and the test stands in for systemd.
type newSite struct {
	*ownCluster
	page    *manualtest.Page // nil unless the test follows a page
	t       *testing.T
	desk    *sitter // the administrator
	notices []net.PacketConn
}

var invocation = regexp.MustCompile(`(^|\| )conclave `)

// shell runs a command line in the administrator's folder, and returns what it printed.
func (s *newSite) shell(line, stdin string) (stdout, stderr string) {
	s.t.Helper()
	line = strings.NewReplacer("ssh n1 ", "", "sudo -u conclave ", "").Replace(line)
	desk := harness.Shell{Dir: s.desk.dir, Env: s.admin.environ(), Stdin: []byte(stdin)}
	r, err := desk.Script(s.t.Context(), invocation.ReplaceAllString(line, "${1}'"+program+"' "))
	if err != nil || r.Code != 0 {
		s.t.Fatalf("%s: exit %d, %v\n%s%s", line, r.Code, err, r.Stdout, r.Stderr)
	}
	return r.Stdout, r.Stderr
}

func (s *newSite) machine(n *member) string {
	return fmt.Sprintf(" --config %s --api %s --cluster %s", n.config(), n.api, free(s.t, 1)[0])
}

// enable starts a node with a notification socket, as the packaged unit does.
func (s *newSite) enable(line string, n *member) {
	s.t.Helper()
	if !strings.HasSuffix(line, "systemctl enable --now conclave") {
		s.t.Fatalf("%q does not start the service", line)
	}
	name := "@conclave-test-" + n.api
	socket, err := net.ListenPacket("unixgram", name)
	s.desk.must(err)
	s.t.Cleanup(func() { _ = socket.Close() })
	s.notices, s.env = append(s.notices, socket), append(s.env, "NOTIFY_SOCKET="+name)
	s.start(s.t, n)
}

// everyNodeShows waits for the end of the status line of systemctl status.
func (s *newSite) everyNodeShows(status string) {
	s.t.Helper()
	for _, socket := range s.notices {
		s.desk.must(socket.SetDeadline(time.Now().Add(time.Minute)))
		for b, n := make([]byte, 4096), 0; !strings.HasSuffix(string(b[:n]), status); {
			var err error
			n, _, err = socket.ReadFrom(b)
			s.desk.must(err)
		}
	}
}

func (s *newSite) setUpNodes() {
	const enable = "systemctl enable --now conclave"
	for i, api := range free(s.t, 3) {
		id := fmt.Sprintf("n%d", i+1)
		s.nodes = append(s.nodes, &member{id: id, api: api, dir: filepath.Join(s.dir, id)})
	}
	s.shell("mkdir -m 700 admin", "")
	s.shell("conclave init --node n1"+s.machine(s.nodes[0])+" --out - | tar -x -C admin", "")
	s.enable(enable, s.nodes[0])
	const credentials = " --cacert admin/ca.crt --cert admin/admin.crt --key admin/admin.key"
	s.shell("conclave context add prod --addr "+strings.Join(s.addresses(), ",")+credentials, "")
	out, _ := s.shell("conclave node token n2 n3", "")
	tokens := strings.Fields(out)

	operator := newSitter(s.t).runs(strings.Fields("join" + s.machine(s.nodes[1]))...)
	operator.answers("not shown): ", tokens[0])
	operator.ends(0, "Node n2 has joined")
	if strings.Contains(operator.screen, tokens[0][20:]) {
		s.t.Error("the token is on the screen")
	}
	s.enable(enable, s.nodes[1])

	// The wrong token leaves no settings in the way of the right one, which a mail program has wrapped.
	s.admin.input([]byte(tokens[0])).refuses(s.t, 1, "used", strings.Fields("join"+s.machine(s.nodes[2]))...)
	s.shell("conclave join"+s.machine(s.nodes[2]), "\ufeff"+tokens[1][:76]+"\r\n"+tokens[1][76:]+"\r\n")
	s.enable(enable, s.nodes[2])
}

func (s *newSite) invited(name string) *sitter {
	o := newSitter(s.t)
	o.must(os.WriteFile(filepath.Join(o.dir, name+".invite"), read(s.t, filepath.Join(s.desk.dir, name+".invite")), 0o644))
	return o
}

func (o *sitter) isInterrupted() {
	o.t.Helper()
	o.must(o.cmd.Signal(syscall.SIGKILL))
	o.ends(-1)
}

// holdCeremony interrupts both sides on the way.
func (s *newSite) holdCeremony() {
	const join = "conclave custodian join alice.invite"
	host := manualtest.Says(s.t, "production.md", "ceremony host")
	s.desk.runs(host...).sees("waiting for alice, bob, carol to accept")
	people := map[string]*sitter{}
	for _, name := range custodians {
		people[name] = s.invited(name).runs(manualtest.Split(join, "alice", name)...)
		people[name].introduces(name+" Example", "nobody")
		s.desk.sees("accepted by " + name)
		if name == "alice" {
			people[name].sees("waiting for the other custodians")
			people[name].isInterrupted()
			s.desk.isInterrupted()
			s.desk.runs(host...).sees("waiting for bob, carol to accept")
		}
	}
	s.desk.sees("Step 2 of 3")
	words := wordsIn(s.t, s.desk.sees("waiting for"))
	s.everyNodeShows("; verification words: " + words)
	s.desk.isInterrupted()

	people["alice"].runs(manualtest.Says(s.t, "new-custodian.md", "custodian join")...).opens()
	s.admin.refuses(s.t, 1, "another threshold", "ceremony", "host", "alice", "bob", "carol", "--threshold", "3")
	s.desk.runs(host...).sees("Step 2 of 3")
	for name, o := range people {
		if got := wordsIn(s.t, o.answers(yesOrNo, "yes")); got != words {
			s.t.Errorf("%s sees %q, and the administrator %q", name, got, words)
		}
	}
	for name, o := range people {
		o.ends(0, "Your share is now in "+name+".identity")
	}
	s.desk.ends(0, "The cluster is unsealed")
	s.everyNodeShows("unsealed; verification words: " + words)
	s.invited("bob").runs(append(manualtest.Split(join, "alice", "bob"), append(declares("eve"), "--batch", "--no-passphrase")...)...).
		ends(1, "another card under your name")
}

// The nodes have the defaults that first-cluster.md describes.
func TestTheFirstClusterSurvivesInterruptions(t *testing.T) {
	t.Parallel()
	s := &newSite{ownCluster: unplanned(t), t: t, desk: newSitter(t)}
	s.admin = s.admin.with("HOME", s.desk.dir)
	s.admin.dir = s.desk.dir
	s.setUpNodes()
	caFile := filepath.Join(s.desk.dir, "admin", "ca.crt")
	temporary := read(t, caFile)
	s.desk.must(os.Chmod(caFile, 0o640))
	s.holdCeremony()

	ca := read(t, caFile)
	if bytes.Contains(ca, temporary) || string(ca) != s.admin.ok(t, "client-cert", "authority", "--out", "-").out {
		t.Errorf("the administrator does not trust exactly the cluster's own CA:\n%s", ca)
	}
	mode(t, caFile, 0o640)
	for _, line := range []string{
		"conclave key create payments/eu --algorithm ecdsa-p256",
		"conclave client-cert issue --role user --name app --out app/",
		"conclave grant app user payments/eu",
		"echo hello | conclave sign payments/eu --cert app/app.crt --key app/app.key --out hello.sig",
	} {
		if _, said := s.shell(line, ""); strings.Contains(said, "warning") {
			t.Error(said)
		}
	}
	s.admin.input([]byte("hello\n")).ok(t, "verify", "payments/eu", "--signature-file", "hello.sig")
	eventually(t, time.Minute, "every node has saved a backup", func() error {
		for _, n := range s.nodes {
			if found, _ := filepath.Glob(filepath.Join(n.dir, "node-backups", "*.backup")); len(found) == 0 {
				return fmt.Errorf("%s has none", n.id)
			}
			if found, _ := filepath.Glob(filepath.Join(n.dir, "node-backups", "archive", "*", "log", "*.seg")); len(found) == 0 {
				return fmt.Errorf("%s has archived nothing", n.id)
			}
		}
		return nil
	})
}
