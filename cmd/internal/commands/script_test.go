package commands_test

import (
	"bytes"
	"context"
	"crypto"
	"crypto/tls"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"
	"unicode/utf8"

	"github.com/google/uuid"
	"github.com/rogpeppe/go-internal/testscript"
	"github.com/spf13/cobra"
	"golang.org/x/mod/sumdb/tlog"
	"google.golang.org/grpc"

	"github.com/conclave-vault/conclave/cmd/internal/cli"
	"github.com/conclave-vault/conclave/cmd/internal/commands"
	"github.com/conclave-vault/conclave/cmd/internal/commands/backups"
	"github.com/conclave-vault/conclave/cmd/internal/commands/custody"
	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/hsm"
	"github.com/conclave-vault/conclave/internal/testgate"
	"github.com/conclave-vault/conclave/transport/transporttest"
	"github.com/conclave-vault/conclave/transport/vaultpb"
	"github.com/conclave-vault/conclave/vault/identity/pki"
	"github.com/conclave-vault/conclave/vault/vaulttest"
)

func TestMain(m *testing.M) {
	testscript.Main(testgate.Long(m), map[string]func(){
		"conclave": func() {
			completion := 15 * time.Second // what is completed is asked here, on machines that do much else; how long it may take, elsewhere
			if d, err := time.ParseDuration(os.Getenv("COMPLETION")); err == nil {
				completion = d
			}
			os.Exit(cli.Run(context.Background(), cli.Deps{
				Stdin: os.Stdin, Stdout: os.Stdout, Stderr: os.Stderr, Getenv: os.Getenv, Commands: commands.With(ceremonies),
				Custodian: func(env *cli.Env, c *cobra.Command) func() (string, crypto.Signer, func(), error) {
					return custody.Approver(env, c)
				},
				CompletionTime: completion,
				Now:            func() time.Time { return time.Now().Add(2 * time.Hour) }, // so that what a test did is 2 h old, however long it takes
			}, os.Args[1:]))
		},
	})
}

// ceremonies are the commands of another package that the shell completes from here.
func ceremonies(env *cli.Env) []*cobra.Command {
	return []*cobra.Command{custody.CeremonyCommand(env), custody.CustodianCommand(env), custody.UnsealCommand(env), backups.Command(env)}
}

// TestScripts runs the dialogues of testdata, each against a cluster of its own: node n1, or the nodes that the script's file "nodes" names. The environment
// is that of an administrator; $USER_CERT and $USER_KEY are a user's, $ENDING_CERT and $ENDING_KEY too, for ten minutes more, $FOREIGN_CERT and
// $FOREIGN_KEY are those of another authority. $CUSTODIAN is the identity of one of three custodians, of whom two are needed; $REQUEST1 to $REQUEST9 are new
// request ids, $ADDR_n1 is n1's address. UPDATE=1 writes what "cmp masked FILE" finds into the scripts: read the difference before you commit it.
func TestScripts(t *testing.T) {
	testscript.Run(t, testscript.Params{
		Dir: "testdata", Setup: setup, ContinueOnError: os.Getenv("GOON") != "", UpdateScripts: os.Getenv("UPDATE") != "",
		Cmds: map[string]func(*testscript.TestScript, bool, []string){
			"exits":   exits,
			"cluster": steer,
			"mode":    mode,
			"der":     strictDER,
			"same":    same,
			"many":    many,
			"edit":    edit,
			"device":  device,
			"keep":    keep,
			"masked":  masked,
			"company": company,
			"expires": expires,
			"fits":    fits,
			"stage":   stage,
		},
	})
}

type clusterKey struct{}

// testCluster is a script's cluster, with what its nodes' disks are made to say.
type testCluster struct {
	*transporttest.Cluster
	t        testing.TB
	mu       sync.Mutex
	damage   map[string][]func(*vaultpb.ReadRecordsReply) // by node
	orphaned bool                                         // as when the last administrator's certificate has ended
	crowded  bool                                         // as when four fifths of all keys, and of all names, are taken
}

func setup(env *testscript.Env) error {
	t := env.T().(testing.TB)
	script, err := os.ReadFile(filepath.Join("testdata", filepath.Base(t.Name())+".txtar"))
	if err == nil && testing.Short() && bytes.HasPrefix(script, []byte("[short] skip")) {
		return nil // the script is about to skip itself, so it needs no cluster
	}
	for _, program := range []string{"openssl", "ssh-keygen"} {
		if bytes.Contains(script, []byte("exec "+program+" ")) {
			testgate.NeedProgram(t, program)
		}
	}
	var names []fsm.NodeID
	if list, err := os.ReadFile(filepath.Join(env.WorkDir, "nodes")); err == nil {
		for _, name := range strings.Fields(string(list)) {
			names = append(names, fsm.NodeID(name))
		}
	}
	c := &testCluster{Cluster: transporttest.Start(t, names...), t: t, damage: map[string][]func(*vaultpb.ReadRecordsReply){}}
	for _, n := range c.Nodes() {
		c.Server(n.ID).Intercept(c.answer)
		env.Setenv("ADDR_"+string(n.ID), c.Server(n.ID).Addr)
	}
	env.Values[clusterKey{}] = c
	env.Setenv("CONCLAVE_ADDR", strings.Join(c.Addresses(), ","))
	env.Setenv("GORACE", "atexit_sleep_ms=20") // else each command ends with a second's sleep under -race
	env.Setenv("BAD", "x\x1b[2Jy")             // a sequence that clears a terminal
	for i := range 9 {
		env.Setenv(fmt.Sprintf("REQUEST%d", i+1), string(vaulttest.Request()))
	}
	path := func(name string) string { return filepath.Join(env.WorkDir, ".pki", name) }
	key := vaulttest.NewKey(t)
	stranger, err := pki.NewClient(pki.ID{Cluster: c.ID, Role: "administrator", Name: "ada"}, key.Public(), uuid.New(), time.Hour, time.Now())
	if err != nil {
		return err
	}
	for prefix, certificate := range map[string]tls.Certificate{
		"CONCLAVE": c.AdminCertificate, "USER": c.Issue(fsm.RoleUser, "ada", time.Hour, 0), "ENDING": c.Issue(fsm.RoleUser, "eva", 10*time.Minute, 2*time.Hour), "FOREIGN": vaulttest.Pair(stranger, key),
	} {
		env.Setenv(prefix+"_CERT", path(prefix+"_CERT"))
		env.Setenv(prefix+"_KEY", path(prefix+"_KEY"))
		transporttest.Files(t, certificate, path(prefix+"_CERT"), path(prefix+"_KEY"))
	}
	env.Setenv("CONCLAVE_CACERT", path("CONCLAVE_CACERT"))
	env.Setenv("CUSTODIAN", path("alice.id"))
	large := bytes.Repeat([]byte{0x61}, 1<<20+1)
	return errors.Join(c.Custodians[0].Create(path("alice.id"), nil), os.WriteFile(path("CONCLAVE_CACERT"), c.CA(), 0o600), os.WriteFile(filepath.Join(env.WorkDir, "large.txt"), large, 0o600))
}

// exits CODE COMMAND ARG… runs a command that must end with exactly that exit code.
func exits(ts *testscript.TestScript, neg bool, args []string) {
	if neg || len(args) < 2 {
		ts.Fatalf("usage: exits CODE COMMAND ARG…")
	}
	want, err := strconv.Atoi(args[0])
	ts.Check(err)
	code := 0
	if err := ts.Exec(args[1], args[2:]...); err != nil {
		exit, ok := err.(interface{ ExitCode() int })
		if !ok {
			ts.Fatalf("%s did not run: %v", args[1], err)
		}
		code = exit.ExitCode()
	}
	if code != want {
		ts.Fatalf("exit code %d, want %d", code, want)
	}
}

// steer changes what the cluster is like: cluster join|down|freeze|up NODE, cluster orphan|crowd|settled, cluster flip|rewrite|lose|unreadable NODE LEAF. cluster certified waits for
// the nodes' certificates, and cluster enrol has custodians sign for all members first.
// cluster tick waits for the nodes' clock, which counts whole seconds. cluster used KEY waits until the state has a use of its version 1.
func steer(ts *testscript.TestScript, neg bool, args []string) {
	c := ts.Value(clusterKey{}).(*testCluster)
	moves := map[string]func(fsm.NodeID){"down": c.Down, "freeze": c.Freeze, "up": c.Up, "join": func(id fsm.NodeID) { c.Join(id) }}
	waits := map[string]func(){"certified": c.Certified, "enrol": c.Enrol, "unseal": c.Unseal, "tick": vaulttest.AwaitTick}
	switch {
	case !neg && len(args) == 2 && moves[args[0]] != nil:
		moves[args[0]](fsm.NodeID(args[1]))
	case !neg && len(args) == 2 && args[0] == "used":
		ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
		defer cancel()
		_, err := c.Nodes()[0].Replica.WaitFor(ctx, func(s *fsm.State) bool {
			use, _ := s.Ledger().Record(s.KeyRecord(fsm.KeyName(args[1])).ID).Version(1)
			return !use.LastUsed.IsZero()
		})
		ts.Check(err)
	case !neg && len(args) == 1 && waits[args[0]] != nil:
		waits[args[0]]()
	case !neg && len(args) == 1:
		c.mu.Lock()
		defer c.mu.Unlock()
		c.orphaned, c.crowded = args[0] == "orphan", args[0] == "crowd"
	case !neg && len(args) == 3:
		leaf, err := strconv.ParseUint(args[2], 10, 64)
		ts.Check(err)
		c.mu.Lock()
		defer c.mu.Unlock()
		c.damage[args[1]] = append(c.damage[args[1]], damaged(ts, args[0], leaf))
	default:
		ts.Fatalf("usage: cluster VERB NODE [LEAF]")
	}
}

// pageOfRecords is small, as it is where records are large, so that a short log takes several pages.
const pageOfRecords = 4

// answer shows records as a damaged or forged disk would have them, and what takes a year to come about.
func (c *testCluster) answer(ctx context.Context, req any, _ *grpc.UnaryServerInfo, handle grpc.UnaryHandler) (any, error) {
	answer, err := handle(ctx, req)
	if err != nil {
		return nil, err
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	switch reply := answer.(type) {
	case *vaultpb.StatusReply:
		if c.orphaned {
			reply.AdministratorsUntil = nil
		}
		if c.crowded {
			reply.Keys, reply.KeysLeft, reply.DestroyedKeys, reply.NamesLeft = 800_000, 200_000, 7_200_000, 2_000_000
		}
	case *vaultpb.ReadRecordsReply:
		reply.Records = reply.Records[:min(len(reply.GetRecords()), pageOfRecords)]
		for _, spoil := range c.damage[reply.GetNode()] {
			spoil(reply)
		}
	}
	return answer, nil
}

func damaged(ts *testscript.TestScript, how string, leaf uint64) func(*vaultpb.ReadRecordsReply) {
	change, known := map[string]func(*vaultpb.ReadRecordsReply, int){
		"flip": func(r *vaultpb.ReadRecordsReply, i int) { r.Records[i].Data[len(r.Records[i].Data)/2] ^= 1 },
		"rewrite": func(r *vaultpb.ReadRecordsReply, i int) { // as someone who knows the format would: the hash beside it matches
			r.Records[i].Data[len(r.Records[i].Data)/2] ^= 1
			hash := tlog.RecordHash(r.Records[i].Data)
			r.Records[i].Hash = hash[:]
		},
		"lose": func(r *vaultpb.ReadRecordsReply, i int) { r.Records = slices.Delete(r.Records, i, i+1) },
		"unreadable": func(r *vaultpb.ReadRecordsReply, i int) {
			r.Records, r.DamagedLeaf, r.Damage = r.Records[:i], leaf, "authentication failed"
		},
	}[how]
	if !known {
		ts.Fatalf("unknown damage %q", how)
	}
	return func(r *vaultpb.ReadRecordsReply) {
		if i := slices.IndexFunc(r.GetRecords(), func(l *vaultpb.Record) bool { return l.GetLeaf() == leaf }); i >= 0 {
			change(r, i)
		}
	}
}

// keep NAME puts what was printed last into $NAME.
func keep(ts *testscript.TestScript, neg bool, args []string) {
	if neg || len(args) != 1 {
		ts.Fatalf("usage: keep NAME")
	}
	ts.Setenv(args[0], strings.TrimSpace(ts.ReadFile("stdout")))
}

var (
	anyTime  = regexp.MustCompile(`\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d(\.\d+)?Z`)
	anyID    = regexp.MustCompile(`[0-9a-f]{8}-[0-9a-f]{4}-[0-9a-f]{4}-[0-9a-f]{4}-[0-9a-f]{12}`)
	anyHash  = regexp.MustCompile(`\b[0-9a-f]{12,}\b`)
	anyText  = regexp.MustCompile(`(?m): "?([0-9a-f]{12,})"?$`) // of a hash in YAML, which is quoted when it begins with a digit
	anyIndex = regexp.MustCompile(`(?m)(\b(?:index|digest_index|applied|revision)"?[:=]? *)\d+`)
	anyPlace = regexp.MustCompile(`(?m)^[0-9 ]+ 2`) // of an event, before its time
	anyEntry = regexp.MustCompile(`serving +\d+`)   // a node's applied index, which rises with the periodic reports of uses
	anyDigit = regexp.MustCompile(`[0-9]`)
	anyPort  = regexp.MustCompile(`(127\.0\.0\.1:)\d{5}\b`)
)

// masked writes what was printed last to the file "masked", with the same words for what differs from run to run: ids are numbered, hashes and
// indexes are zeros, Go is go1, and times are days since the test, which is on 2026-01-01. What stands in columns keeps its length, so that tables stay straight.
func masked(ts *testscript.TestScript, neg bool, args []string) {
	if neg || len(args) != 0 {
		ts.Fatalf("usage: masked")
	}
	ids := map[string]string{}
	text := anyID.ReplaceAllStringFunc(ts.ReadFile("stdout"), func(id string) string {
		if ids[id] == "" {
			ids[id] = fmt.Sprintf("%s%03d", strings.ReplaceAll("00000000-0000-0000-0000-000000000", "0", "\x00"), len(ids)+1)
		}
		return ids[id]
	})
	text = anyTime.ReplaceAllStringFunc(text, func(at string) string {
		parsed, err := time.Parse(time.RFC3339, at)
		ts.Check(err)
		if after := time.Until(parsed); after.Abs() < 5*365*24*time.Hour {
			return time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC).Add(after.Round(24 * time.Hour)).Format(time.RFC3339)
		}
		return at
	})
	text = anyText.ReplaceAllString(text, `: "$1"`)
	text = anyHash.ReplaceAllStringFunc(text, func(hash string) string { return strings.Repeat("0", len(hash)) })
	text = anyIndex.ReplaceAllString(text, "${1}0")
	text = anyEntry.ReplaceAllStringFunc(text, func(cell string) string { return anyDigit.ReplaceAllString(cell, "0") })
	text = anyPlace.ReplaceAllStringFunc(text, func(place string) string { return anyDigit.ReplaceAllString(strings.TrimSuffix(place, "2"), "0") + "2" })
	text = strings.ReplaceAll(anyPort.ReplaceAllString(text, "${1}00000"), "\x00", "0")
	text = strings.ReplaceAll(text, runtime.Version(), "go1")
	ts.Check(os.WriteFile(ts.MkAbs("masked"), []byte(text), 0o600))
}

// edit FILE OLD NEW changes a text in a file, once.
func edit(ts *testscript.TestScript, neg bool, args []string) {
	if neg || len(args) != 3 {
		ts.Fatalf("usage: edit FILE OLD NEW")
	}
	content := ts.ReadFile(args[0])
	if !strings.Contains(content, args[1]) {
		ts.Fatalf("%s does not contain %q", args[0], args[1])
	}
	ts.Check(os.WriteFile(ts.MkAbs(args[0]), []byte(strings.Replace(content, args[1], args[2], 1)), 0o600))
}

// fits [TITLE] sees that what was printed last is no wider than a terminal, up to the column of that title, which may have people's words.
func fits(ts *testscript.TestScript, neg bool, args []string) {
	if neg || len(args) > 1 {
		ts.Fatalf("usage: fits [TITLE]")
	}
	out, until := ts.ReadFile("stdout"), -1
	if len(args) == 1 {
		if until = strings.Index(out, args[0]); until < 0 || until+len(args[0]) > 80 {
			ts.Fatalf("%s stands at %d", args[0], until)
		}
	}
	for line := range strings.Lines(out) {
		if n := utf8.RuneCountInString(strings.TrimRight(line, "\n")); until < 0 && n > 80 {
			ts.Fatalf("%d columns: %s", n, line)
		}
	}
}

// many PREFIX N creates keys PREFIX0…
func many(ts *testscript.TestScript, neg bool, args []string) {
	if neg || len(args) != 2 {
		ts.Fatalf("usage: many PREFIX N")
	}
	n, err := strconv.Atoi(args[1])
	ts.Check(err)
	c := ts.Value(clusterKey{}).(*testCluster)
	for i := range n { // nobody uses them, so none has material of its own
		c.Propose(fsm.CreateKey{
			ID: fsm.KeyID(uuid.NewString()), Name: fsm.KeyName(args[0] + strconv.Itoa(i)), Algorithm: string(hsm.HMACSHA256), Class: fsm.ClassStandard,
			Material: fsm.Material{Generation: 1, Blob: []byte("wrapped"), MAC: make([]byte, 32)},
		})
	}
}

// mode FILE PERM checks the permissions of a file.
func mode(ts *testscript.TestScript, neg bool, args []string) {
	if neg || len(args) != 2 {
		ts.Fatalf("usage: mode FILE PERM")
	}
	info, err := os.Stat(ts.MkAbs(args[0]))
	ts.Check(err)
	if got := strconv.FormatInt(int64(info.Mode().Perm()), 8); got != args[1] {
		ts.Fatalf("%s has mode %s, want %s", args[0], got, args[1])
	}
}
