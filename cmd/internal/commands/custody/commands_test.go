package custody_test

import (
	"bytes"
	"context"
	"crypto"
	"encoding/json"
	"errors"
	"io"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"github.com/spf13/cobra"
	"golang.org/x/sys/unix"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/conclave-vault/conclave/cmd/internal/commands/custody"
	"github.com/conclave-vault/conclave/cmd/internal/custodian"
	"github.com/conclave-vault/conclave/cmd/internal/process/harden"
	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/internal/testgate"
	"github.com/conclave-vault/conclave/transport/client"
	"github.com/conclave-vault/conclave/transport/kind"
	"github.com/conclave-vault/conclave/vault/custody/ceremony"
	"github.com/conclave-vault/conclave/vault/identity/pki"
)

// TestMain hardens the process before the tests do, so that what this machine cannot do is in no test's output.
func TestMain(m *testing.M) {
	harden.Holder(io.Discard)
	os.Exit(testgate.Long(m).Run())
}

// terminal is the command line of a test: output as JSON, answers prepared.
type terminal struct {
	t       *testing.T
	cluster *cluster // nil: none is set
	answers []string
	asked   []string
	out     map[string]any
	text    string // what people see instead
	stderr  bytes.Buffer
}

func (e *terminal) Dial(context.Context) (grpc.ClientConnInterface, error) { return e.dial(nil) }

func (e *terminal) DialAs(_ context.Context, custodian string, key crypto.Signer, _ func(string) bool) (grpc.ClientConnInterface, error) {
	return e.dial(func(cfg *client.Config) {
		var err error
		if cfg.Certificate, err = pki.Custodian(e.cluster.ID, custodian, key); err != nil {
			e.t.Error(err)
		}
	})
}

func (e *terminal) dial(change func(*client.Config)) (grpc.ClientConnInterface, error) {
	if e.cluster == nil {
		return nil, errors.New("no cluster is set")
	}
	return e.cluster.dial(change), nil
}

func (e *terminal) Print(v any) error {
	b, err := json.Marshal(v)
	if err != nil {
		return err
	}
	e.out = nil
	return json.Unmarshal(b, &e.out)
}

func (e *terminal) PrintText(v any, text string) error {
	e.text = text
	return e.Print(v)
}

func (e *terminal) Stderr() io.Writer { return &e.stderr }

func (e *terminal) Prompt(_ context.Context, question string) ([]byte, error) {
	e.asked = append(e.asked, question)
	if len(e.answers) == 0 {
		return nil, errors.New("not answered: " + question)
	}
	answer := e.answers[0]
	e.answers = e.answers[1:]
	return []byte(answer), nil
}

func (e *terminal) Ask(ctx context.Context, question string) (string, error) {
	answer, err := e.Prompt(ctx, question)
	return string(answer), err
}

// run executes one command line. Its input is no terminal.
func (e *terminal) run(args ...string) error {
	e.t.Helper()
	root := &cobra.Command{Use: "conclave", SilenceUsage: true, SilenceErrors: true}
	root.AddCommand(custody.CustodianCommand(e), custody.CeremonyCommand(e), custody.UnsealCommand(e))
	root.SetArgs(args)
	root.SetIn(strings.NewReader(""))
	root.SetOut(io.Discard)
	root.SetErr(&e.stderr)
	return root.ExecuteContext(within(e.t))
}

func (e *terminal) must(args ...string) map[string]any {
	e.t.Helper()
	if err := e.run(args...); err != nil {
		e.t.Fatalf("conclave %s: %v", strings.Join(args, " "), err)
	}
	return e.out
}

func isUsage(err error) bool { return status.Code(err) == codes.InvalidArgument }

func TestCustodianNewAndShow(t *testing.T) {
	e := &terminal{t: t}
	path := filepath.Join(t.TempDir(), "alice.id")
	made := e.must("custodian", "new", "--name", "alice", "--out", path, "--no-passphrase")
	if made["name"] != "alice" || made["encrypted"] != false || !strings.Contains(e.stderr.String(), "not encrypted") {
		t.Errorf("%v, %q", made, e.stderr.String())
	}
	card, err := os.ReadFile(path + ".pub")
	if err != nil {
		t.Fatal(err)
	}
	c, err := ceremony.ParsePublic(card)
	if err != nil || c.Recipient != made["recipient"] || string(card) != made["card"].(string)+"\n" {
		t.Errorf("%+v, %v", c, err)
	}
	for _, file := range []string{path, path + ".pub"} {
		shown := e.must("custodian", "show", file)
		if shown["recipient"] != made["recipient"] || shown["card"] != made["card"] {
			t.Errorf("%s: %v", file, shown)
		}
	}
}

func TestCustodianNewNeverOverwrites(t *testing.T) {
	e := &terminal{t: t}
	for _, taken := range []string{"a", "a.pub"} {
		dir := t.TempDir()
		if err := os.WriteFile(filepath.Join(dir, taken), []byte("precious"), 0o600); err != nil {
			t.Fatal(err)
		}
		err := e.run("custodian", "new", "--name", "alice", "--out", filepath.Join(dir, "a"))
		if !isUsage(err) || !strings.Contains(err.Error(), taken+" exists") {
			t.Errorf("%s: %v", taken, err)
		}
		entries, err := os.ReadDir(dir)
		if err != nil || len(entries) != 1 {
			t.Errorf("%s: %d files, %v", taken, len(entries), err)
		}
		if b, err := os.ReadFile(filepath.Join(dir, taken)); err != nil || string(b) != "precious" {
			t.Errorf("%s: %q, %v", taken, b, err)
		}
	}
}

// TestPassphrases has few encryptions: each takes seconds under the race detector.
func TestPassphrases(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	e := &terminal{t: t}
	dir := t.TempDir()
	path := filepath.Join(dir, "alice.id")
	r, w, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	defer r.Close()
	if _, err := w.WriteString("correct horse battery staple"); err != nil {
		t.Fatal(err)
	}
	if err := w.Close(); err != nil {
		t.Fatal(err)
	}
	made := e.must("custodian", "new", "--name", "alice", "--out", path, "--passphrase-fd", descriptor(t, r))
	if made["encrypted"] != true || e.stderr.Len() > 0 {
		t.Errorf("%v, %q", made, e.stderr.String())
	}
	phrase := filepath.Join(dir, "phrase")
	writeFile(t, phrase, "correct horse battery staple\n", 0o600)
	shown := e.must("custodian", "show", path, "--passphrase-file", phrase)
	if shown["card"] != made["card"] || shown["encrypted"] != true {
		t.Errorf("%v", shown)
	}
	e.answers = []string{"", "", "", "", ""} // five tries
	if err := e.run("custodian", "show", path); !errors.Is(err, ceremony.ErrPassphrase) || len(e.answers) > 0 {
		t.Errorf("an empty answer: %v", err)
	}
	if err := e.run("custodian", "show", path); err == nil || !strings.Contains(err.Error(), "passphrase of "+path) {
		t.Errorf("nobody to answer: %v", err)
	}
}

// TestAPassphraseIsChanged, also where there was none: a share cannot be replaced, so its file must not stay open to everybody.
func TestAPassphraseIsChanged(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	e := &terminal{t: t}
	dir := t.TempDir()
	path, weak, first, second := filepath.Join(dir, "alice.id"), filepath.Join(dir, "weak"), filepath.Join(dir, "first"), filepath.Join(dir, "second")
	writeFile(t, weak, "alice\n", 0o600)
	writeFile(t, first, "correct horse battery staple\n", 0o600)
	writeFile(t, second, "\ufeffvelvet orbit candle mustard\r\n\r\n", 0o600)
	made := e.must("custodian", "new", "--name", "alice", "--out", path, "--no-passphrase")
	for _, refused := range [][]string{{path}, {path, "--new-passphrase-file", weak}} {
		if err := e.run(append([]string{"custodian", "passphrase"}, refused...)...); !isUsage(err) {
			t.Errorf("%q: %v", refused, err)
		}
	}
	e.must("custodian", "passphrase", path, "--new-passphrase-file", first)
	e.must("custodian", "passphrase", path, "--passphrase-file", first, "--new-passphrase-file", second)
	if err := e.run("custodian", "show", path, "--passphrase-file", first); !errors.Is(err, ceremony.ErrPassphrase) {
		t.Errorf("the former passphrase: %v", err)
	}
	writeFile(t, second, "velvet orbit candle mustard", 0o600) // the words alone, without what an editor had added
	if shown := e.must("custodian", "show", path, "--passphrase-file", second); shown["card"] != made["card"] || shown["encrypted"] != true {
		t.Errorf("%v", shown)
	}
}

func TestPassphraseFilesAreChecked(t *testing.T) {
	e := &terminal{t: t}
	dir := t.TempDir()
	out := func() string { return filepath.Join(dir, "x.id") }
	for name, c := range map[string]struct {
		content string
		mode    os.FileMode
		want    func(error) bool
	}{
		"readable": {"phrase", 0o644, func(err error) bool { return err != nil && strings.Contains(err.Error(), "others can read it") }},
		"empty":    {"\n", 0o600, isUsage},
		"large":    {strings.Repeat("x", 2000), 0o600, func(err error) bool { return err != nil }},
		"short":    {"x7Kq9!mZp2L", 0o600, func(err error) bool { return isUsage(err) && strings.Contains(err.Error(), "needs 12 or more") }},
		"common":   {"Password2024!", 0o600, func(err error) bool { return isUsage(err) && strings.Contains(err.Error(), "four or more words") }},
	} {
		path := filepath.Join(dir, name)
		writeFile(t, path, c.content, c.mode)
		if err := e.run("custodian", "new", "--name", "a", "--out", out(), "--passphrase-file", path); !c.want(err) {
			t.Errorf("%s: %v", name, err)
		}
	}
	if err := e.run("custodian", "new", "--name", "a", "--out", out(), "--passphrase-fd", "-7"); !isUsage(err) {
		t.Errorf("no descriptor: %v", err)
	}
	if _, err := os.Stat(out()); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("an identity was written: %v", err)
	}
}

func writeFile(t *testing.T, path, content string, mode os.FileMode) {
	t.Helper()
	if err := os.WriteFile(path, []byte(content), mode); err != nil {
		t.Fatal(err)
	}
}

func TestUsageErrors(t *testing.T) {
	e := &terminal{t: t}
	card := filepath.Join(t.TempDir(), "card")
	if err := os.WriteFile(card, []byte("no card"), 0o600); err != nil {
		t.Fatal(err)
	}
	for _, line := range []string{
		"custodian new --name alice",
		"custodian new --out x",
		"custodian new --name a/b --out " + filepath.Join(t.TempDir(), "x"),
		"ceremony generate",
		"ceremony generate --threshold 2",
		"ceremony generate --custodian " + card,
		"ceremony generate --threshold 2 --custodian " + card,
		"ceremony generate --threshold 1 --custodian " + card,
		"ceremony generate --threshold 1 --custodian " + card + " --ttl -1s",
		"ceremony generate --threshold 1 --custodian " + card + ".absent",
		"unseal",
		"ceremony roster --admit n2",
		"ceremony abort 123",
	} {
		if err := e.run(strings.Fields(line)...); !isUsage(err) {
			t.Errorf("%s: %v", line, err)
		}
	}
}

// TestCeremoniesByCommand walks the commands as an administrator and two custodians would, in one place.
func TestCeremoniesByCommand(t *testing.T) {
	c := newCluster(t, "n1")
	e := &terminal{t: t, cluster: c}
	dir := t.TempDir()
	var cards, identities []string
	for _, name := range []string{"alice", "bob"} {
		path := filepath.Join(dir, name)
		e.must("custodian", "new", "--name", name, "--out", path, "--no-passphrase")
		cards = append(cards, "--custodian", path+".pub")
		identities = append(identities, "--identity", path)
	}
	if err := e.run("ceremony", "status"); status.Code(err) != codes.NotFound {
		t.Errorf("before any ceremony: %v", err)
	}
	open := e.must(append([]string{"ceremony", "generate", "--threshold", "2"}, cards...)...)
	if open["phase"] != "commit" || len(open["custodians"].([]any)) != 2 {
		t.Errorf("%v", open)
	}
	says := func(want ...string) {
		t.Helper()
		for _, text := range want {
			if !strings.Contains(e.text, text) || strings.Count(e.text, "\n") > 15 {
				t.Errorf("no %q, or too much, in\n%s", text, e.text)
			}
		}
	}
	hash, known := fsm.ParseFingerprint(open["roster_sha256"].(string))
	says("tell alice, bob", "conclave ceremony generate --identity FILE", ceremony.Words(hash, "\n  "))
	if !known {
		t.Errorf("%v", open["roster_sha256"])
	}
	if err := e.run("ceremony", "status", open["id"].(string)[:3]); err == nil || !strings.Contains(err.Error(), "conclave ceremony list") {
		t.Errorf("too little of an id: %v", err)
	}
	if s := e.must("ceremony", "status", open["id"].(string)[:4]); s["id"] != open["id"] {
		t.Errorf("by the beginning of its id: %v", s)
	}
	aborted := e.must("ceremony", "abort", open["id"].(string)[:8], "--reason", "rehearsal")
	if aborted["phase"] != "aborted" || aborted["reason"] != "rehearsal" {
		t.Errorf("%v", aborted)
	}
	done := e.must(append(append([]string{"ceremony", "generate", "--threshold", "2"}, cards...), identities...)...)
	if done["phase"] != "done" || done["master_generation"] != 1.0 {
		t.Errorf("%v", done)
	}
	says("Any 2 of alice, bob", "worthless", "conclave unseal --identity "+filepath.Join(dir, "alice"))
	if strings.Contains(string(mustJSON(t, done)), "ciphertext") {
		t.Error("sealed shares are printed")
	}
	shown := e.must("custodian", "show", filepath.Join(dir, "bob"))
	pinned := shown["clusters"].([]any)[0].(map[string]any)
	if pinned["cluster"] != c.ID || pinned["roster_sha256"] != done["roster_sha256"] || len(shown["shares"].([]any)) != 1 {
		t.Errorf("%v", shown)
	}
	e.must("unseal", "--identity", filepath.Join(dir, "alice"))
	says("Still sealed: n1. Next, 1 more of the custodians (bob) must run this, until", "conclave unseal --identity FILE")
	unsealed := e.must(append([]string{"unseal"}, identities...)...)
	says("Unsealed: n1.")
	if n := unsealed["nodes"].([]any)[0].(map[string]any); n["unsealed"] != true {
		t.Errorf("%v", unsealed)
	}
	if s := e.must("ceremony", "status", unsealed["ceremony"].(string)); s["phase"] != "done" || len(s["verdicts"].([]any)) != 2 {
		t.Errorf("%v", s)
	}
	for _, purpose := range []string{"genesis", "generate"} { // the log's word, and that of people
		if s := e.must("ceremony", "status", "--purpose", purpose); s["id"] != done["id"] || s["purpose"] != "genesis" {
			t.Errorf("%v", s)
		}
	}
	n2 := c.Join("n2")
	err := e.run(append([]string{"unseal"}, identities...)...)
	if kind.ExitCode(err) != kind.ExitUnavailable || !strings.Contains(err.Error(), "not every node got a share. n2: it is not in roster version 1") || !strings.Contains(err.Error(), "conclave ceremony roster --admit n2") {
		t.Errorf("a node was left out: %v", err)
	}
	says("Unsealed: n1.")
	keys, _ := n2.Replica.State().Node("n2")
	admit := append([]string{"ceremony", "roster", "--admit", "n2"}, identities...)
	if err := e.run(append(admit, "--key", strings.Repeat("0000-", 15)+"0000")...); !errors.Is(err, custodian.ErrShown) {
		t.Errorf("other keys than the machine shows: %v", err)
	}
	e.answers = []string{"no"}
	if err := e.run(admit...); !errors.Is(err, custodian.ErrCeremony) || !strings.Contains(err.Error(), "--key FINGERPRINT") {
		t.Errorf("nobody compared the keys: %v", err)
	}
	if s := e.must(append(admit, "--key", keys.RosterNode().Fingerprint().String())...); s["phase"] != "done" {
		t.Errorf("%v", s)
	}
	says("Roster version 2 is in force, with the nodes n1, n2.", "conclave unseal --identity ")
}

func mustJSON(t *testing.T, v any) []byte {
	t.Helper()
	b, err := json.Marshal(v)
	if err != nil {
		t.Fatal(err)
	}
	return b
}

// descriptor duplicates f's descriptor, because the command closes the one it is given.
func descriptor(t *testing.T, f *os.File) string {
	t.Helper()
	fd, err := syscall.Dup(int(f.Fd()))
	if err != nil {
		t.Fatal(err)
	}
	return strconv.Itoa(fd)
}

// TestTheCardIsNoIdentity, nor is a pipe, and nobody waits for what would come out of that.
func TestTheCardIsNoIdentity(t *testing.T) {
	e := &terminal{t: t}
	path := filepath.Join(t.TempDir(), "alice.id")
	e.must("custodian", "new", "--name", "alice", "--out", path, "--no-passphrase")
	if _, err := custodian.OpenHolder(path+".pub", nil); !isUsage(err) || !strings.Contains(err.Error(), "is the public card of alice") {
		t.Errorf("the card: %v", err)
	}
	pipe := path + ".pipe"
	if err := unix.Mkfifo(pipe, 0o600); err != nil {
		t.Fatal(err)
	}
	if _, err := custodian.OpenHolder(pipe, nil); err == nil {
		t.Error("a pipe is an identity")
	}
}

// TestShowSaysWhatACopyIsWorth: officers look into their archive with it.
func TestShowSaysWhatACopyIsWorth(t *testing.T) {
	c, p := newCluster(t, "n1"), newPeople(t, "alice", "bob")
	e := &terminal{t: t}
	says := func(who, want string) {
		t.Helper()
		e.stderr.Reset()
		e.must("custodian", "show", p.paths[who])
		if got := e.stderr.String(); (got == "") != (want == "") || !strings.Contains(got, want) {
			t.Errorf("%s: %q, want %q", who, got, want)
		}
	}
	id, _, _ := spoilt(t, c, p)
	says("alice.before", "has no share")
	says("alice.after", "ceremony "+id+" had not finished")
	if _, err := custodian.Genesis(within(t), c.api, []*custodian.Holder{p.open(t, "alice"), p.open(t, "bob")}, quick(), nil); err != nil {
		t.Fatal(err)
	}
	says("alice", "")
}

// TestHintsFitCustodians: they have no certificate, and at night nobody who issues one.
func TestHintsFitCustodians(t *testing.T) {
	c, p := newCluster(t, "n1"), newPeople(t, "alice", "bob")
	hold(t, c, 2, p)
	e := &terminal{t: t, cluster: c}
	try := func(want string, args ...string) {
		t.Helper()
		err := e.run(args...)
		if got := kind.Metadata(err)[kind.MetaTry]; !strings.Contains(got, want) {
			t.Errorf("%v: %v, try: %q", args, err, got)
		}
	}
	c.refuse = func(string) error { return kind.New(kind.Unavailable, "no leader", nil) }
	try("contact the operators", "ceremony", "status", "--identity", p.paths["alice"])
	c.refuse = func(string) error { return kind.New(kind.Unauthenticated, "no certificate", nil) }
	try("conclave ceremony status --identity FILE", "ceremony", "status")
	try("conclave ceremony abort 1 --reason TEXT --identity FILE", "ceremony", "abort", "1", "--reason", "x")
	c.refuse = nil
	card := filepath.Join(t.TempDir(), "alice.pub")
	writeFile(t, card, ceremony.EncodePublic(p.cards[0])+"\n", 0o600)
	other := filepath.Join(t.TempDir(), "bob.pub")
	writeFile(t, other, ceremony.EncodePublic(p.cards[1])+"\n", 0o600)
	try("conclave help custodians", "ceremony", "generate", "--threshold", "2", "--custodian", card, "--custodian", other)

	readable := filepath.Join(t.TempDir(), "ca.crt")
	writeFile(t, readable, "-----BEGIN CERTIFICATE-----\n", 0o644)
	if err := e.run("ceremony", "status", "--identity", readable); !isUsage(err) || strings.Contains(err.Error(), "chmod") {
		t.Errorf("a certificate as identity: %v", err)
	}
}
