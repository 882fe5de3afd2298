package e2e_test

import (
	"bytes"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/conclave-vault/conclave/cmd/manual/manualtest"
)

// guided runs a runbook's guided recovery, with the operator and each custodian at their own terminal.
type guided struct {
	t    *testing.T
	c    *ownCluster
	book *manualtest.Page
	dir  string   // the guide's
	here []string // pairs of what the page writes and what is meant here

	operator *sitter
	command  []string // the guide's
	people   map[string]*sitter
	acts     map[string]int // commands of the page, by who ran them
	carried  int            // files that went to or came from a custodian

	lost    []string // the nodes that the custodians must know to be off
	words   string   // of the request
	resumes []string // bob's command, if he is to be interrupted
	inTurn  bool     // bob is interrupted and comes later; otherwise he and alice act at the same moment
}

func (c *ownCluster) guided(t *testing.T, book *manualtest.Page, here ...string) *guided {
	t.Helper()
	g := &guided{t: t, c: c, book: book, operator: newSitter(t), people: map[string]*sitter{}, acts: map[string]int{}}
	g.dir = filepath.Join(g.operator.dir, "recovery")
	g.lost = []string{"m1", "m2"}
	g.here = append(here, "sudo -u conclave ", "", "/var/tmp/recovery", g.dir, "n1", "m1", "n2", "m2", "n3", "m3")
	for _, who := range []string{"alice", "bob"} {
		g.people[who] = newSitter(t)
		g.operator.must(os.Symlink(c.custodian(who), filepath.Join(g.people[who].dir, who+".identity")))
	}
	return g
}

// line takes the page's next command, which must contain the given words.
func (g *guided) line(words string) string {
	g.t.Helper()
	line := g.book.Line()
	if !strings.Contains(line, words) {
		g.t.Fatalf("%s: expected %q, found %q", g.book.Name, words, line)
	}
	return line
}

// by counts a command, and returns its arguments.
func (g *guided) by(who, line string) []string {
	g.acts[who]++
	return manualtest.Split(line, append([]string{"alice", who}, g.here...)...)
}

// crashes kills the guide when it shows a text, and expects the same text from the next run.
func (g *guided) crashes(at string) {
	g.t.Helper()
	g.operator.sees(at)
	g.operator.must(g.operator.cmd.Signal(syscall.SIGKILL))
	g.operator.ends(-1)
	g.operator.runs(g.command...).sees(at)
}

func (g *guided) carry(name, from, to string) {
	g.t.Helper()
	g.carried++
	g.operator.must(os.WriteFile(filepath.Join(to, name), read(g.t, filepath.Join(from, name)), 0o600))
}

func lastFingerprint(t *testing.T, text string) string {
	t.Helper()
	all := fingerprints.FindAllString(text, -1)
	if len(all) == 0 {
		t.Fatalf("no fingerprint in:\n%s", text)
	}
	return strings.Join(strings.Fields(all[len(all)-1]), "-")
}

// hears waits for a question, which must fit the screen and show the words that were read out by the person whom it names.
func (o *sitter) hears(words, from string) {
	o.t.Helper()
	asked := o.sees(yesOrNo)
	if wordsIn(o.t, asked) != words || !strings.Contains(strings.Join(strings.Fields(asked), " "), "Did "+from) {
		o.t.Fatalf("%s read out %q, and the question is:\n%s", from, words, asked)
	}
	lines := strings.Split(asked[questionStart.FindStringIndex(asked)[0]:], "\n")
	if len(lines) > 24 || slices.ContainsFunc(lines, func(l string) bool { return len(strings.TrimSpace(l)) > 80 }) {
		o.t.Errorf("this does not fit 80 x 24:\n%s", asked)
	}
}

var questionStart = regexp.MustCompile(`(?m)^(Cluster |dora is to be|You are about to sign)`)

func (o *sitter) agrees() {
	o.t.Helper()
	_, err := o.keys.WriteString("yes\r")
	o.must(err)
}

// begins starts the guide, and brings it the answers. From here on, both runbooks share their steps.
func (g *guided) begins() {
	g.t.Helper()
	g.book = manualtest.Open(g.t, "cluster-lost.md#finish-recovery")
	shown := g.operator.runs(g.command...).sees("needs 2 of alice, bob, carol")
	g.words = wordsIn(g.t, shown)
	g.c.admin.refuses(g.t, 1, "another guide is running", g.command...)
	answer := g.line("conclave ceremony recover request.txt")
	for who, person := range g.people {
		g.carry("request.txt", g.dir, person.dir)
		command := g.by(who, answer)
		person.runs(command...).hears(g.words, "the operator")
		person.agrees()
		asked := person.answers(yesOrNo, "yes")
		if !strings.Contains(oneLine(asked), "off: the former "+strings.Join(g.lost, ", ")) {
			g.t.Errorf("the question does not tell the lost nodes from the new ones:\n%s", asked)
		}
		person.sees("Send " + who + ".answer")
		person.sees("Waiting for the operator")
		if g.inTurn && who == "bob" {
			person.isInterrupted()
			person.runs(command...).hears(g.words, "the operator")
			person.agrees()
			person.sees("You have answered already")
			person.isInterrupted()
			g.resumes = command
		}
	}
	g.line("sudo install")
	g.carry("alice.answer", g.people["alice"].dir, g.dir)
	g.operator.must(os.Link(filepath.Join(g.dir, "alice.answer"), filepath.Join(g.dir, "again.answer")))
	g.operator.must(os.WriteFile(filepath.Join(g.dir, "bob.answer"), []byte("half copied"), 0o600))
	g.crashes("has alice; needs 1 of bob, carol Ignoring bob.answer")
	g.carry("bob.answer", g.people["bob"].dir, g.dir)
	g.crashes("Step 2 of 5")
}

// rebuilds takes the first node to a cluster with an administrator and two new machines.
func (g *guided) rebuilds(first *member, names ...string) {
	t, c := g.t, g.c
	t.Helper()
	g.line("sudo systemctl")
	c.nodes, c.admin = []*member{first}, c.admin.at(first.api)
	c.start(t, first)
	if g.inTurn {
		g.crashes("Appointing dora has alice; needs 1 of bob, carol")
		g.people["bob"].runs(g.resumes...).hears(g.words, "the operator")
		g.people["bob"].agrees()
	}
	g.crashes(names[1] + ": its token is in")
	c.admin.refuses(t, 4, "was revoked", "key", "list")

	join := g.line("conclave join")
	restores := g.command[0] == "restore"
	model := "this node"
	if restores {
		model = "the former " + names[1]
	}
	printed := g.operator.sees("For comparison, the settings of " + model)
	printed = strings.Replace(printed, "--pkcs11-module", "--tpm", 1) // a device takes the place of the TPM
	for _, flag := range regexp.MustCompile(`--[a-z-]+`).FindAllString(join, -1) {
		wanted := flag != "--restore-settings" || restores
		if strings.Contains(printed, flag) != wanted {
			t.Errorf("the runbook and the guide disagree about %s:\n%s", flag, printed)
		}
	}
	g.line("sudo systemctl")
	var shown []string
	for _, name := range names {
		n, flags := c.bareMachine(t, name)
		if !restores { // a restore must bring the mode back by itself
			flags = append(flags, strings.Fields(regexp.MustCompile(`--seal \w+`).FindString(printed))...)
		}
		token := read(t, filepath.Join(g.dir, name+".token"))
		shown = append(shown, wordsIn(t, c.admin.input(token).ok(t, append(g.by("operator", onBareMachine(join, n)), flags...)...).out))
		c.nodes = append(c.nodes, n)
	}
	g.people["alice"].sees("the operator to start")
	for _, n := range c.nodes[1:] {
		c.start(t, n)
	}
	alice, bob := g.people["alice"], g.people["bob"]
	for i, words := range shown {
		alice.hears(words, "the operator")
		bob.hears(words, "the operator")
		alice.agrees()
		if g.inTurn && i == len(shown)-1 {
			g.crashes("The roster has alice")
		}
		bob.agrees()
	}
	for _, person := range g.people {
		person.ends(0, "Unsealed: m1, m2, m3. Your part is done")
	}
	g.operator.ends(0, "The cluster is running again", "absent at the end: carol. Their", "conclave key release",
		"PIN and log key", "second administrator", "--returning", "proxy", "--test-chat", "conclave doctor --production")
	for line := range strings.Lines(g.operator.screen) {
		if m := exportLine.FindStringSubmatch(strings.TrimSpace(line)); m != nil {
			c.admin = c.admin.with(m[1], m[2])
		}
	}
	c.admin.refuses(t, 10, "finished at", g.command...)
}

// bareMachine returns a machine without settings, and the flags that keep it on loopback and in the test's directory.
func (c *ownCluster) bareMachine(t *testing.T, name string) (*member, []string) {
	t.Helper()
	addrs := free(t, 2)
	n := &member{id: name, api: addrs[0], dir: filepath.Join(c.dir, "new-"+name)}
	return n, []string{"--config", n.config(), "--data-dir", n.data(), "--api", addrs[0], "--cluster", addrs[1]}
}

// onBareMachine adapts the production flags of a command to a machine that has no volumes, TPM or chat.
func onBareMachine(line string, n *member) string {
	return strings.NewReplacer("/mnt/pin", n.dir, "/mnt/backups", filepath.Join(n.dir, "backups"),
		" --tpm /dev/tpmrm0", "", " --chat-url-file /etc/conclave/chat.url", "").Replace(line)
}

func oneLine(text string) string { return strings.Join(strings.Fields(text), " ") }

// savesBackups waits for the first backup of each node, before which none of them may have reported a failure.
func (c *ownCluster) savesBackups(t *testing.T) {
	t.Helper()
	failure := regexp.MustCompile(`.*(the backup failed|backup-failed|keys-not-backed-up).*`)
	for _, n := range c.nodes {
		if err := c.servers[n.id].Await(t.Context(), time.Minute, "backup saved"); err != nil {
			t.Fatal(err)
		}
		if line := failure.FindString(c.servers[n.id].Output()); line != "" {
			t.Errorf("%s: %s", n.id, line)
		}
	}
}

// signs releases the keys, and compares the number of commands with what the page says.
func (g *guided) signs(commands int) {
	t, c := g.t, g.c
	t.Helper()
	release, sign := g.by("dora", g.line("conclave key release")), g.by("dora", g.line("conclave sign"))
	g.operator.must(os.WriteFile(filepath.Join(c.admin.dir, "test.txt"), []byte("a message"), 0o600))
	c.admin.refuses(t, 8, "conclave key release payments/eu", sign...)
	c.admin.ok(t, release...)
	c.admin.ok(t, sign...)
	for _, n := range g.acts {
		commands -= n
	}
	if commands != 0 || g.acts["alice"] != 1 || g.acts["bob"] != 1 || g.carried != 2*len(g.people) {
		t.Errorf("commands by person: %v; %d files to and from custodians", g.acts, g.carried)
	}
	c.back(t)
	c.signsEverywhere(t)
	g.people["alice"].runs("unseal", "--identity", "alice.identity").ends(0) // her file has the new addresses

	carol := newSitter(t) // was absent, and is asked nothing
	carol.runs("ceremony", "recover", filepath.Join(g.dir, "request.txt"), "--identity", c.custodian("carol")).ends(0, "Your part is done")
	carol.runs("unseal", "--identity", c.custodian("carol")).ends(0)
}

// again has a second incident, with all the files of the first still lying where they were.
func (g *guided) again(last *member) {
	t, c, alice := g.t, g.c, g.people["alice"]
	t.Helper()
	key, answer := read(t, filepath.Join(g.dir, "admin", "dora.key")), read(t, filepath.Join(alice.dir, "alice.answer"))
	c.stop(t, last)
	c.admin.refuses(t, 1, "the cluster is not lost", g.command...)
	read(t, filepath.Join(g.dir, "finished")) // nothing was moved
	for _, n := range c.nodes[1:] {
		c.dies(t, n)
	}
	c.nodes = c.nodes[:1]
	command := slices.Clone(g.command[:slices.Index(g.command, "--add-nodes")])
	shown := g.operator.runs(command...).sees("needs 2 of alice, bob, carol")
	if words := wordsIn(t, shown); words == g.words || !strings.Contains(shown, "earlier-1") {
		t.Fatalf("the second incident:\n%s", shown)
	}
	if !bytes.Equal(read(t, filepath.Join(g.dir, "earlier-1", "admin", "dora.key")), key) ||
		bytes.Equal(read(t, filepath.Join(g.dir, "admin", "dora.key")), key) {
		t.Error("the earlier administrator's key was lost, or is used again")
	}
	takePart := func(request, who string) []string {
		return []string{"ceremony", "recover", request, "--identity", who + ".identity"}
	}
	for who, person := range g.people {
		person.runs(append(takePart(filepath.Join(g.dir, "request.txt"), who), "--batch", "--give-up", "m1,m2", "--fingerprint",
			wordsIn(t, shown))...).sees("is now " + who + ".answer.earlier-1")
		person.sees("Send " + who + ".answer")
		g.carry(who+".answer", person.dir, g.dir)
	}
	if !bytes.Equal(read(t, filepath.Join(alice.dir, "alice.answer.earlier-1")), answer) {
		t.Error("the earlier answer was lost")
	}
	g.operator.sees("Step 2 of 5")
	c.start(t, last)
	for _, person := range g.people {
		person.ends(0, "Your part is done")
	}
	g.operator.ends(0, "dora is an administrator", "absent at the end: carol. Their")
	alice.runs(takePart("request.txt", "alice")...).ends(2, "from an earlier recovery")
	c.admin.ok(t, "key", "release", "--all")
}

// TestGuidedRecoveryMixesWithSingleSteps also covers an administrator whose key stays elsewhere, scripts, and mistakes.
func TestGuidedRecoveryMixesWithSingleSteps(t *testing.T) {
	t.Parallel()
	c := own(t, "ceremony")
	c.asOnThePages(t)
	last := c.nodes[2]
	c.dies(t, c.nodes[0])
	c.dies(t, c.nodes[1])
	c.stop(t, last)
	c.nodes, c.admin = []*member{last}, c.admin.at(last.api)
	var made struct {
		Key   string `json:"key_sha256"`
		Words string `json:"key_words"`
	}
	c.admin.document(t, &made, "client-cert", "request", "--name", "dora")
	dora := made.Key
	plain := []string{"recover", "--config", last.config(), "--reason", "a fire"}
	with := func(flags ...string) []string { return slices.Concat(plain, flags) }
	operator := &sitter{t: t, dir: c.admin.dir}
	shared := t.TempDir()
	operator.must(os.Chmod(shared, 0o777))
	for words, flags := range map[string][]string{
		"need --guide":          {"--admin", "dora"},
		"--admin NAME or":       {"--guide", "work"},
		"the new administrator": {"--guide", "work", "--admin", "../dora"},
		"not a certificate":     {"--guide", "work", "--admin-request", "dora.key"},
		"which is this node":    {"--guide", "work", "--admin", "dora", "--add-nodes", "m1,m3"},
		"other users can write": {"--guide", shared, "--admin", "dora"},
	} {
		c.admin.refuses(t, 2, words, with(flags...)...)
	}
	interrupted := func(command []string) string {
		shown := operator.runs(command...).sees("Step 1 of 5")
		operator.must(operator.cmd.Signal(syscall.SIGINT))
		operator.ends(6, "to resume")
		return lastFingerprint(t, shown)
	}
	replaced := with("--guide", "replaced", "--complete")
	interrupted(replaced)
	c.admin.ok(t, with("--out", "request.txt")...)
	c.admin.refuses(t, 1, "not the latest request", replaced...)

	guide := with("--guide", "work", "--admin-request", "dora.csr")
	c.both(t, strings.Fields("custodian answer work/request.txt --identity alice.identity --out alice.answer --give-up m1,m2"),
		"--fingerprint", interrupted(guide))
	c.admin.refuses(t, 1, "--complete=false", append(slices.Clone(guide), "--complete")...)
	c.admin.ok(t, with("--answer", "alice.answer", "--answer", "bob.answer")...)
	c.start(t, last)
	operator.runs(guide...).sees("Step 3 of 5")

	complete := []string{"ceremony", "recover", "work/plan.txt", "--identity", "alice.identity", "--batch", "--fingerprint", dora}
	c.admin.refuses(t, 2, "the plan comes later", swap(complete, "work/plan.txt", "request.txt")...)
	c.admin.refuses(t, 1, "as you gave them", swap(complete, "work/plan.txt", "work/request.txt")...)
	c.admin.refuses(t, 1, "as you gave it", swap(complete, dora, strings.Repeat("ab", 32))...)
	alice := &sitter{t: t, dir: c.admin.dir}
	alice.runs(complete...).sees("Waiting for other custodians to appoint dora")
	alice.must(alice.cmd.Signal(syscall.SIGINT))
	alice.ends(6, "to resume")
	bob := &sitter{t: t, dir: c.admin.dir}
	bob.runs("ceremony", "recover", "work/request.txt", "--identity", "bob.identity").hears(made.Words, "dora")
	bob.agrees()
	bob.ends(0)
	c.admin.ok(t, complete...)
	operator.ends(0, "Send them work/admin/dora.crt", "Add nodes")
	c.admin = c.admin.with("CONCLAVE_CERT", "work/admin/dora.crt").with("CONCLAVE_KEY", "dora.key")
	c.serving(t, 20*time.Second)
	c.admin.ok(t, "key", "release", "--all")
}
