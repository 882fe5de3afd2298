package e2e_test

import (
	"crypto/rand"
	"encoding/json"
	"encoding/pem"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/conclave-vault/conclave/cmd/manual/manualtest"
	"github.com/conclave-vault/conclave/transport/client"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

// productionSite runs production.md on one machine. The test stands in for ssh, systemd and the editor.
type productionSite struct {
	*newSite
	typed    int    // every line of the page, once for each person or machine that runs it
	mounts   string // on another file system than the nodes' data
	tpmFlags map[*member]string
	accepted []string // the requirements that depend on the machine that runs the test
	chatURL  string
	messages atomic.Int32 // that the chat has received, other than tests
	tests    atomic.Int32

	taken     map[string]string  // the page's commands so far, by the text that take was given
	people    map[string]*sitter // the custodians
	officers  map[string]caller  // the same people, with their certificates
	ben, app  caller
	timerUnit []string // with which an application renews its certificate
}

func newProductionSite(t *testing.T) *productionSite {
	s := &productionSite{mounts: anotherDisk(t), tpmFlags: map[*member]string{}, taken: map[string]string{}}
	s.newSite = &newSite{ownCluster: unplanned(t), t: t, desk: newSitter(t)}
	s.admin = s.admin.with("HOME", s.desk.dir)
	s.admin.dir = s.desk.dir
	s.accepted = []string{"memory", "clock", "alerts"}    // a slow or full disk raises an alert
	s.accepted = append(s.accepted, "archive", "backups") // see lacksOnlyASecondDisk
	var data unix.Statfs_t
	s.desk.must(unix.Statfs(s.dir, &data))
	if data.Type == unix.TMPFS_MAGIC {
		s.accepted = append(s.accepted, "data-directory")
	}
	_, noTPM := exec.LookPath("swtpm")
	if noTPM != nil {
		s.accepted = append(s.accepted, "key-protection")
	}
	for i, api := range free(t, 3) {
		id := fmt.Sprintf("n%d", i+1)
		n := &member{id: id, api: api, dir: filepath.Join(s.dir, id)}
		s.nodes = append(s.nodes, n)
		s.provision(n)
	}
	chat := httptest.NewTLSServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		if body, _ := io.ReadAll(r.Body); strings.Contains(string(body), "TEST: node") {
			s.tests.Add(1)
		} else {
			s.messages.Add(1)
		}
	}))
	t.Cleanup(chat.Close)
	ca := filepath.Join(s.dir, "chat.crt")
	s.desk.must(os.WriteFile(ca, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: chat.Certificate().Raw}), 0o600))
	s.env = append(s.env, "SSL_CERT_FILE="+ca)
	s.chatURL = chat.URL
	s.page = manualtest.Open(t, "production.md", "10.0.0.1:7443,10.0.0.2:7443,10.0.0.3:7443", strings.Join(s.addresses(), ","),
		"/etc/app/", "app/")
	return s
}

// provision gives a node its volumes and its TPM.
func (s *productionSite) provision(n *member) {
	s.desk.must(os.MkdirAll(n.dir, 0o700))
	s.desk.must(os.MkdirAll(filepath.Join(s.mounts, n.id, "pin"), 0o700))
	// The second disk is in memory, where init creates no PIN.
	s.desk.must(os.WriteFile(filepath.Join(s.mounts, n.id, "pin", "pin"), []byte(rand.Text()), 0o600))
	if !slices.Contains(s.accepted, "key-protection") {
		socket, _ := softwareTPM(s.t, s.t.TempDir())
		s.tpmFlags[n] = "--tpm " + socket
	}
}

// anotherDisk returns a directory in shared memory, which is a second file system that needs no privileges.
func anotherDisk(t *testing.T) string {
	dir, err := os.MkdirTemp("/dev/shm", "conclave-test-")
	if err != nil {
		t.Skip(err)
	}
	t.Cleanup(func() { _ = os.RemoveAll(dir) })
	var data, other unix.Stat_t
	if unix.Stat(t.TempDir(), &data) != nil || unix.Stat(dir, &other) != nil || data.Dev == other.Dev {
		t.Skip("/dev/shm is not a second file system")
	}
	return dir
}

// take returns the next command, which must contain the text, and the nodes that its comment names.
func (s *productionSite) take(text string) (command string, nodes []*member) {
	s.t.Helper()
	command, where, _ := strings.Cut(s.page.Line(), "   # ")
	if !strings.Contains(command, text) || strings.ContainsAny(command, ";&") {
		s.t.Fatalf("want a single command with %q, got %q", text, command)
	}
	nodes = s.nodes[:1]
	switch {
	case strings.Contains(where, "each "): // there are as many custodians as nodes
		nodes = s.nodes
	case where == "on n2 and n3":
		nodes = s.nodes[1:]
	}
	s.typed += len(nodes)
	s.taken[text] = command
	return command, nodes
}

// do runs the next command wherever the page says, with one input for each run.
func (s *productionSite) do(text string, inputs ...string) (stdout string) {
	s.t.Helper()
	command, nodes := s.take(text)
	inputs = append(inputs, make([]string, len(nodes))...)
	for i, n := range nodes {
		stdout, _ = s.shell(s.onMachine(command, n), inputs[i])
	}
	return stdout
}

// onMachine gives a command of the page the paths and addresses of a node.
func (s *productionSite) onMachine(command string, n *member) string {
	return strings.NewReplacer(
		"conclave init", "conclave init --node n1"+s.machine(n), "conclave join", "conclave join"+s.machine(n),
		"dc2", "dc"+n.id[1:], "n1.tar", n.id+".tar", "sudo tar", "tar", "--tpm /dev/tpmrm0", s.tpmFlags[n],
		"sudo install -o conclave", "install",
		"/etc/conclave/node.yaml", n.config(), "/etc/conclave", n.dir, "/mnt", filepath.Join(s.mounts, n.id),
	).Replace(command)
}

// startNodes waits for each node, as systemctl does.
func (s *productionSite) startNodes() {
	command, nodes := s.take("systemctl")
	for _, n := range nodes {
		s.enable(command, n)
		eventually(s.t, time.Minute, n.id+" has started", func() error {
			if o := s.admin.run(s.t, "health", "--config", n.config()); !strings.Contains(o.out, "sealed") {
				return fmt.Errorf("%s", o)
			}
			return nil
		})
	}
}

func (s *productionSite) generateMasterKey() {
	host, _ := s.take("ceremony host")
	join, _ := s.take("custodian join")
	s.desk.runs(manualtest.Split(host)...).sees("to accept")
	s.people = map[string]*sitter{}
	for _, name := range custodians {
		person := s.invited(name).runs(manualtest.Split(join, "alice", name)...)
		person.introduces(name+" Example", "nobody")
		s.people[name] = person
	}
	s.desk.sees("Step 2 of 3")
	s.take("systemctl status")
	s.everyNodeShows("; verification words: " + wordsIn(s.t, s.desk.sees("waiting for")))
	for _, person := range s.people {
		person.answers(yesOrNo, "yes")
	}
	for _, person := range s.people {
		person.ends(0)
	}
	s.desk.ends(0, "conclave doctor --production")
}

// addApplication returns the application, after running the packaged renewal service for it.
func (s *productionSite) addApplication() caller {
	s.do("--name app")
	kept := s.keepCopy("app")
	replaceKey, _ := s.take("--revoke-others")
	s.admin.with("HOME", s.t.TempDir()).ok(s.t, manualtest.Split(replaceKey, "sudo ", "")...)
	kept.refuses(s.t, 4, "revoked", "client-cert", "renew")
	s.take("sudoedit /etc/conclave-renew/app.env")
	app := s.admin.with("HOME", s.t.TempDir())
	for _, line := range strings.Fields(s.page.Take("ini")) {
		name, value, _ := strings.Cut(line, "=")
		app = app.with(name, value)
	}
	s.take("start conclave-renew@app.service")
	unit := string(read(s.t, "../../scripts/package/conclave-renew@.service"))
	s.timerUnit = manualtest.Split(regexp.MustCompile(`ExecStart=.*`).FindString(unit))
	app.ok(s.t, s.timerUnit...)
	s.take("enable --now conclave-renew@app.timer")
	return app
}

// keepCopy returns an administrator who has kept and renewed a copy of a folder that they issued.
func (s *productionSite) keepCopy(name string) caller {
	s.desk.must(os.CopyFS(filepath.Join(s.desk.dir, "kept-"+name), os.DirFS(filepath.Join(s.desk.dir, name))))
	kept := s.admin.with("CONCLAVE_CERT", "kept-"+name+"/"+name+".crt").with("CONCLAVE_KEY", "kept-"+name+"/"+name+".key")
	kept.ok(s.t, "client-cert", "renew")
	return kept
}

// lacks waits until doctor fails, and lists the requirements as missing.
func (s *productionSite) lacks(names ...string) {
	s.t.Helper()
	type check struct{ Name, Status string }
	eventually(s.t, time.Minute, fmt.Sprintf("doctor misses %v", names), func() error {
		var report struct{ Checks []check }
		o := s.admin.run(s.t, "doctor", "--production", "-o", "json")
		err := json.Unmarshal([]byte(o.out), &report)
		for _, name := range names {
			if err != nil || o.code != 1 || !slices.Contains(report.Checks, check{name, "missing"}) {
				return fmt.Errorf("%s: %s", name, o)
			}
		}
		return nil
	})
}

// lacksOnlyASecondDisk waits until doctor's only objection to the backups and the archives is that the test keeps them in memory.
// A test cannot count on a second disk. Doctor looks at the storage last, so this shows that the rest of both requirements is met.
func (s *productionSite) lacksOnlyASecondDisk() {
	s.t.Helper()
	eventually(s.t, 2*time.Minute, "every node saves backups and has an archive", func() error {
		var report struct {
			Checks []struct{ Name, Status, Found string }
		}
		o := s.admin.run(s.t, "doctor", "--production", "-o", "json")
		if err := json.Unmarshal([]byte(o.out), &report); err != nil {
			return fmt.Errorf("%w: %s", err, o)
		}
		var inMemory []string
		for _, c := range report.Checks {
			if c.Status == "missing" && strings.Count(c.Found, " is in memory") == len(s.nodes) {
				inMemory = append(inMemory, c.Name)
			}
		}
		if !slices.Equal(inMemory, []string{"archive", "backups"}) {
			return fmt.Errorf("%s", o)
		}
		return nil
	})
}

// checkBesideThePage shows what the page's own commands cannot: a key in the default class, and callers who may see less.
func (s *productionSite) checkBesideThePage(app caller) {
	data := filepath.Join(s.nodes[1].dir, "node-data")
	s.desk.must(os.Chmod(data, 0o777))
	s.lacks("data-directory")
	s.desk.must(os.Chmod(data, 0o700))

	s.admin.ok(s.t, "key", "create", "forgotten", "--algorithm", "aes-256-gcm")
	s.lacks("classes", "approvals")
	s.admin.ok(s.t, "key", "set-class", "forgotten", "stored")

	s.admin.ok(s.t, "client-cert", "issue", "--role", "auditor", "--name", "eve", "--out", "eve/")
	cfg := client.Config{Addresses: s.addresses()}
	dir := filepath.Join(s.desk.dir, "eve")
	s.desk.must(cfg.LoadFiles(dir+"/ca.crt", dir+"/eve.crt", dir+"/eve.key"))
	auditor, err := client.New(cfg)
	s.desk.must(err)
	defer func() { _ = auditor.Close() }()
	status, err := auditor.Status(s.t.Context(), &vaultpb.StatusRequest{CheckHosts: true})
	s.desk.must(err)
	if checks := status.GetNodes()[0].GetHostChecks(); len(checks) > 0 {
		s.t.Errorf("an auditor sees %v", checks)
	}
	app.refuses(s.t, 4, "listing certificates", "doctor", "--production")

	s.admin.refuses(s.t, 2, "no requirement", "doctor", "--production", "--accept", "everything")
	s.admin.refuses(s.t, 2, "needs --production", "doctor", "--accept", "pin")
	s.admin.refuses(s.t, 2, "whole cluster", "doctor", "--production", "--strict")
}

// setUp runs the page up to its last check. It calls addOthers where the page says to add other applications.
func (s *productionSite) setUp(addOthers func()) {
	t := s.t
	s.do("chat.url", s.chatURL+"\n", s.chatURL+"\n", s.chatURL+"\n")
	s.do("mkdir")
	s.do("conclave init")
	s.startNodes()
	s.do("context add")
	s.lacks("nodes", "datacenters", "master-key", "custodians", "backups", "administrators", "approvals")
	s.do("conclave join", strings.Fields(s.do("node token"))...)
	s.startNodes()
	check, nodes := s.take("doctor --config")
	onNode := s.admin.with("SSL_CERT_FILE", filepath.Join(s.dir, "chat.crt"))
	for _, n := range nodes { // the exit code depends on this machine's disk and memory
		args := manualtest.Split(check, "sudo -u conclave ", "", "/etc/conclave/node.yaml", n.config())
		if o := onNode.run(t, args...); !strings.Contains(o.out, "ok    receiver chat") {
			t.Error(o)
		}
	}
	if got := int(s.tests.Load()); got != len(nodes) {
		t.Errorf("the chat got %d test messages", got)
	}
	s.generateMasterKey()
	s.do("conclave log-key")
	s.do("tar -c")

	s.do("--name ben")
	s.lacks("administrators") // the first administrator has Ben's key
	s.ben = s.admin.with("HOME", t.TempDir())
	kept := s.keepCopy("ben")
	takeOver, _ := s.take("--take-over")
	s.ben.ok(t, manualtest.Split(takeOver)...)
	kept.refuses(t, 4, "revoked", "client-cert", "renew")
	s.addOfficers()
	s.app = s.addApplication()

	s.take("scp n1:/usr/share/conclave/policy.yaml .")
	s.desk.must(os.WriteFile(filepath.Join(s.desk.dir, "policy.yaml"), read(t, "../../scripts/package/policy.yaml"), 0o600))
	s.do("apply -f - ")
	addOthers()
	s.do("apply -f policy.yaml")
	s.do("log checkpoint")
}

func TestTheProductionPage(t *testing.T) {
	if testing.Short() {
		t.Skip("it starts three nodes and holds a ceremony")
	}
	t.Parallel()
	s := newProductionSite(t)
	s.setUp(func() { s.checkBesideThePage(s.app) })
	s.app.ok(t, "client-cert", "renew")
	s.app.input([]byte("hello")).ok(t, "sign", "payments/eu")
	s.ben.refuses(t, 5, "approv", "grant", "app", "user", "forgotten")

	s.lacksOnlyASecondDisk()
	doctor, _ := s.take("doctor --production")
	eventually(t, 2*time.Minute, "nothing is left, and the chat has heard of Ben's request", func() error {
		o := s.admin.run(t, append(manualtest.Split(doctor), "--accept", strings.Join(s.accepted, ","))...)
		if o.code != 0 || s.messages.Load() == 0 {
			return fmt.Errorf("%d messages; %s", s.messages.Load(), o)
		}
		t.Log(o.out)
		return nil
	})
	if promise := fmt.Sprintf(" in %d commands", s.typed); !strings.Contains(manualtest.Markdown(t, "production.md"), promise) {
		t.Errorf("the page does not say %q", promise)
	}
	s.addTeam()
	s.checkWhatCustodiansKeep()
	s.do("backup save")
	s.admin.ok(t, "backup", "verify", "first.backup")
	s.checkLifetimes()
}

// checkLifetimes requires a year for every person, and a month between the ends of the administrators' certificates.
func (s *productionSite) checkLifetimes() {
	var list struct {
		Items []struct {
			Name     string
			NotAfter time.Time `json:"not_after"`
		}
	}
	s.admin.document(s.t, &list, "client-cert", "list", "--latest", "--name", "admin,ben,alice,bob,carol,lena")
	ends := map[string]time.Time{}
	for _, c := range list.Items {
		if ends[c.Name] = c.NotAfter; time.Until(c.NotAfter) < oneYear-oneDay {
			s.t.Errorf("the certificate of %s ends on %s", c.Name, c.NotAfter)
		}
	}
	if len(ends) != 6 || ends["admin"].Sub(ends["ben"]).Abs() < 30*oneDay {
		s.t.Errorf("the certificates end on %v", ends)
	}
}
