package e2e_test

import (
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/conclave-vault/conclave/cmd/e2e/harness"
	"github.com/conclave-vault/conclave/cmd/internal/node/logkey"
	"github.com/conclave-vault/conclave/cmd/manual/manualtest"
	"github.com/conclave-vault/conclave/internal/datakey"
	feeds "github.com/conclave-vault/conclave/vault/audit/feed"
	"github.com/conclave-vault/conclave/vault/audit/journal"
	"github.com/conclave-vault/conclave/vault/audit/usage"
)

// rsyslog is a real receiver, set up as the manual says.
type rsyslog struct {
	*harness.Process
	dir      string
	settings string // of a node that sends to it
}

func newRsyslog(t *testing.T) *rsyslog {
	r, addr := &rsyslog{dir: t.TempDir()}, free(t, 1)[0]
	signed := " -CA ca.crt -CAkey ca.key -addext basicConstraints=CA:FALSE -addext subjectAltName="
	for _, c := range [][2]string{{"ca", ""}, {"siem", signed + "IP:127.0.0.1"}, {"node", signed + "DNS:m1.vault.example.com"}} {
		cmd := exec.Command("openssl", strings.Fields(fmt.Sprintf("req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=%[1]s -keyout %[1]s.key -out %[1]s.crt%s", c[0], c[1]))...)
		cmd.Dir = r.dir
		if out, err := cmd.CombinedOutput(); err != nil {
			t.Fatalf("%v: %s", err, out)
		}
	}
	host, port, _ := net.SplitHostPort(addr)
	page := strings.NewReplacer("/etc/tls", r.dir, "/var/log", r.dir, "siem.example.com:6514", addr, `port="6514"`, fmt.Sprintf("address=%q port=%q", host, port), "10s", "1s").
		Replace(manualtest.Markdown(t, "siem.md#syslog"))
	blocks := regexp.MustCompile("(?s)```(?:yaml|rsyslog)\n(.*?)```").FindAllStringSubmatch(page, 2)
	r.settings = blocks[0][1]
	if err := os.WriteFile(filepath.Join(r.dir, "conf"), []byte(blocks[1][1]), 0o600); err != nil {
		t.Fatal(err)
	}
	r.start(t)
	t.Cleanup(func() {
		r.Kill()
		t.Logf("rsyslogd: %s", r.Stderr())
	})
	return r
}

func (r *rsyslog) start(t *testing.T) {
	var err error
	if r.Process, err = harness.Start(exec.Command("/usr/sbin/rsyslogd", "-n", "-iNONE", "-f", filepath.Join(r.dir, "conf"))); err != nil {
		t.Fatalf("%v; install rsyslog and rsyslog-gnutls", err)
	}
}

// syslogLine may begin with the stump of a line that a kill cut off.
var syslogLine = regexp.MustCompile(`(?m)<1\d\d>1 \S+ m1 conclave - \w+ - (\{[^<\n]*\})$`)

// records are those in its file, without repeats.
func (r *rsyslog) records(t *testing.T) (all []feeds.Record) {
	b, _ := os.ReadFile(filepath.Join(r.dir, "conclave.log")) // the first message makes it
	seen := map[string]bool{}
	for _, line := range syslogLine.FindAllSubmatch(b, -1) {
		var record feeds.Record
		if err := json.Unmarshal(line[1], &record); err != nil {
			t.Fatalf("%s: %v", line[0], err)
		}
		if record.ID == "" || !seen[record.ID] {
			all, seen[record.ID] = append(all, record), true
		}
	}
	return all
}

// gets waits for a record, and returns all of its sort.
func (r *rsyslog) gets(t *testing.T, of feeds.Type, action string) (all []feeds.Record) {
	t.Helper()
	eventually(t, time.Minute, fmt.Sprint(of, " ", action), func() error {
		if all = slices.DeleteFunc(r.records(t), func(r feeds.Record) bool { return r.Type != of || !strings.HasSuffix(r.Action, action) }); len(all) == 0 {
			return errors.New("it has not come")
		}
		return nil
	})
	return all
}

// TestSyslog kills rsyslogd with records in its socket, and then the node. In the end rsyslogd's file has all that the node's logs have, in order.
func TestSyslog(t *testing.T) {
	t.Parallel()
	r, c := newRsyslog(t), unplanned(t)
	n := c.plan(t, "ceremony", func(*nodeConfig) {})
	if err := os.WriteFile(n.config(), append(read(t, n.config()), r.settings...), 0o600); err != nil {
		t.Fatal(err)
	}
	c.found(t)
	c.genesis(t)
	c.unseal(t, "alice", "bob")
	c.serving(t, time.Minute)
	warns := func(want bool) {
		t.Helper()
		eventually(t, time.Minute, "the warning", func() error {
			if o := c.admin.run(t, manualtest.Says(t, "siem.md#syslog", "status")...); o.out == "" ||
				strings.Contains(o.out+o.errors, "syslog receiver siem") != want {
				return errors.New(o.String())
			}
			return nil
		})
	}
	sign := func(key string) []string { return []string{"sign", key, "--in", file(t, []byte(key))} }
	c.admin.ok(t, manualtest.Says(t, "siem.md#syslog", "class create")...)
	for _, class := range []string{"standard", "low", "watched"} {
		c.admin.ok(t, "key", "create", class, "--algorithm", "ed25519", "--class", class)
		c.admin.ok(t, sign(class)...)
	}
	if !slices.ContainsFunc(r.records(t), func(r feeds.Record) bool { return r.Class == "watched" }) {
		t.Error("a signature left before the receiver had its record")
	}

	// The kernel of a stopped process takes all that is written. The refusal takes longer than settling does.
	_ = r.Signal(syscall.SIGSTOP)
	eventually(t, time.Minute, "rsyslogd stops", func() error { return harness.Paused(r.Pid()) })
	c.admin.ok(t, sign("standard")...)
	const reason = `"} 40 <109>1 - m1 conclave - event - {"é\`
	c.admin.ok(t, "key", "suspend", "low", "--reason", reason)
	if o := c.admin.run(t, append(sign("watched"), "--timeout", "4s")...); o.code == 0 {
		t.Errorf("signed without a receiver: %s", o)
	}
	r.Kill()
	warns(true)
	c.admin.ok(t, sign("standard")...)
	r.start(t)
	warns(false)
	c.admin.refuses(t, 8, "suspended", sign("low")...)
	c.admin.ok(t, sign("watched")...)

	// Both die, and the node comes back sealed.
	r.Kill()
	c.admin.ok(t, "key", "rotate", "standard")
	c.servers[n.id].Kill()
	c.start(t, n)
	c.back(t)
	for _, url := range []string{"https://" + n.api + "/api/v1/keys", "http://" + n.api, "http://" + c.docs[0].Cluster.Bind} {
		_ = exec.Command("curl", "-sk", "--noproxy", "*", url).Run() // each is refused
	}
	r.start(t)
	for _, action := range []string{"/ListKeys", "handshake", "unknown"} {
		r.gets(t, feeds.Refusal, action)
	}
	r.gets(t, feeds.Notice, "usage.missing")
	if got := r.gets(t, feeds.Event, "key.suspend")[0].Reason; got != reason {
		t.Errorf("the reason came as %q", got)
	}
	if got := slices.DeleteFunc(r.gets(t, feeds.Refusal, ""), func(r feeds.Record) bool { return !strings.HasSuffix(r.Subject, "low") }); len(got) != 1 {
		t.Errorf("one refusal came as %+v", got)
	}
	key, err := logkey.Load(c.admin.logKey(t, n))
	if err != nil {
		t.Fatal(err)
	}
	eventually(t, time.Minute, "rsyslogd has all", func() error { return r.hasAll(t, n, key.Key()) })
	c.stop(t, n)
}

// hasAll compares its file with the node's disk.
func (r *rsyslog) hasAll(t *testing.T, n *member, key *datakey.Key) error {
	var got, want struct{ leaves, sequences []uint64 }
	for range journal.Remains(filepath.Join(n.data(), "log"), key) {
		want.leaves = append(want.leaves, uint64(len(want.leaves)))
	}
	_, err := usage.Walk(filepath.Join(n.data(), "usage"), key, func(e usage.Entry) error {
		if e.Kind != usage.KindSegment && (e.Class != "low" || e.Outcome == usage.Refused) {
			want.sequences = append(want.sequences, e.Sequence)
		}
		return nil
	})
	for _, record := range r.records(t) {
		if record.Leaf != nil {
			got.leaves = append(got.leaves, *record.Leaf)
		} else if record.Sequence != nil {
			got.sequences = append(got.sequences, *record.Sequence)
		}
	}
	if !slices.Equal(got.leaves, want.leaves) || !slices.Equal(got.sequences, want.sequences) {
		return fmt.Errorf("got %+v, want %+v", got, want)
	}
	return err
}
