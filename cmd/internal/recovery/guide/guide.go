package guide

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/conclave-vault/conclave/cmd/internal/cli"
	"github.com/conclave-vault/conclave/cmd/internal/node/config"
	"github.com/conclave-vault/conclave/cmd/internal/node/datadir"
	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/internal/filelock"
	"github.com/conclave-vault/conclave/internal/suggest"
	"github.com/conclave-vault/conclave/internal/system"
	"github.com/conclave-vault/conclave/internal/wholefile"
	"github.com/conclave-vault/conclave/transport/kind"
	"github.com/conclave-vault/conclave/vault/custody/epoch"
)

// The names in the guide's directory.
const (
	requestFile  = "request.txt"
	planFile     = "plan.txt"
	logFile      = "recovery.log" // what was found and replayed, for the review before keys are released
	finishedFile = "finished"
	adminDir     = "admin"
	answerSuffix = ".answer"
	tokenSuffix  = ".token"
)

// pollInterval is how often the guide looks at its directory, or asks the node on its machine.
const pollInterval = 500 * time.Millisecond

// Options say what the operator wants.
type Options struct {
	// Dir has the files that people exchange. It is created if it is missing.
	Dir string
	// Reason and Complete go into the request.
	Reason   string
	Complete bool
	// Admin names the administrator to appoint, whose key is generated in Dir. Instead, AdminRequest can be the file with a
	// certificate request. One of them is needed unless Complete is set.
	Admin, AdminRequest string
	// Nodes are the names of the nodes that are to join.
	Nodes []string
	// StartCommand is what the operator types to start this node.
	StartCommand string
	// JoinCommand begins the command that joins another machine. It is nil in a pod, because pods join by themselves.
	JoinCommand suggest.Part
}

// Guide is one run of a guided recovery or restore.
type Guide struct {
	options Options
	nodes   []fsm.NodeID
	admin   *administrator // nil: nobody is appointed
	out     io.Writer

	restores bool
	log      *os.File
	logStart int64 // its size before this run

	cfg     config.Config
	request *epoch.Request // nil: none was made yet
	shown   string         // the last status, which is not repeated
	refused map[fsm.NodeID]error
}

// New checks the options. It writes nothing. Progress goes to out.
func New(o Options, out io.Writer) (*Guide, error) {
	g := &Guide{options: o, out: out, refused: map[fsm.NodeID]error{}}
	if strings.TrimSpace(o.Reason) == "" {
		return nil, invalid("--reason is needed: the custodians read it, and it goes into the log")
	}
	if err := fsm.ValidReason(o.Reason); err != nil {
		return nil, invalid("--reason: " + err.Error())
	}
	for _, name := range o.Nodes {
		g.nodes = append(g.nodes, fsm.NodeID(name))
	}
	if err := epoch.CheckNewNodes(g.nodes); err != nil {
		return nil, invalid("--add-nodes: " + err.Error())
	}
	var err error
	g.admin, err = newAdministrator(o)
	return g, err
}

// Requested reports whether a request for the custodians exists. From then on, the node's settings must be kept.
func (g *Guide) Requested() bool {
	_, err := datadir.KeptRequest(g.cfg.DataDir)
	_, member := datadir.LoadMembership(g.cfg.DataDir)
	return g.cfg.DataDir != "" && (err == nil || member == nil)
}

// run has begin start the epoch, unless an earlier run did, and then follows the cluster until it is whole.
func (g *Guide) run(ctx context.Context, cfg config.Config, begin func(log io.Writer) error) (err error) {
	g.cfg = cfg
	if slices.Contains(g.nodes, cfg.Member().ID) {
		return invalid(fmt.Sprintf("--add-nodes names %s, which is this node: list only the nodes that are to join it", cfg.Node))
	}
	if err := g.openDirectory(); err != nil {
		return err
	}
	log, err := os.OpenFile(g.path(logFile), os.O_WRONLY|os.O_CREATE|os.O_APPEND|os.O_SYNC, 0o600)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, filelock.Close(log)) }()
	if errors.Is(filelock.Try(log), filelock.ErrHeld) {
		return fmt.Errorf("another guide is running in %s: use that one, or stop it first", g.options.Dir)
	}
	g.log = log
	if g.logStart, err = log.Seek(0, io.SeekEnd); err != nil {
		return err
	}
	if err := g.readRequest(ctx); err != nil {
		return err
	}
	if !g.hasBegun(ctx) {
		if err := begin(io.MultiWriter(log, g.out)); err != nil {
			return err
		}
	}
	if err := g.rebuild(ctx); err != nil {
		return err
	}
	return wholefile.Replace(g.path(finishedFile), nil)
}

// openDirectory creates the directory, or checks that it is private.
func (g *Guide) openDirectory() error {
	dir := g.options.Dir
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return invalid("--guide: " + err.Error())
	}
	info, err := os.Stat(dir)
	if err != nil {
		return err
	}
	// Anyone who can write here can replace the key whose words the operator reads to the custodians.
	if owner, ok := system.InodeOf(info); info.Mode().Perm()&0o022 != 0 || ok && owner.UID != os.Geteuid() {
		return invalid(fmt.Sprintf("other users can write to %s: give --guide a new directory, or one that only you can write to", dir))
	}
	return nil
}

// await shows the status that look returns whenever it changes, until it is empty.
func (g *Guide) await(ctx context.Context, look func() (status string, err error)) error {
	for {
		status, err := look()
		if err != nil || status == "" {
			return err
		}
		if status != g.shown && ctx.Err() == nil {
			g.say("\n" + status)
			g.shown = status
		}
		select {
		case <-time.After(pollInterval):
		case <-ctx.Done():
			return kind.New(kind.Unavailable, "the recovery is not finished", map[string]string{kind.MetaTry: "the same command, to resume"})
		}
	}
}

// step numbers what the guide waits for, as the runbooks do.
type step int

const (
	stepAnswers step = iota + 1
	stepServer
	stepAppoint
	stepJoin
	stepAdmit
)

// waitsFor returns a status: a headline, and indented details.
func (s step) waitsFor(what string, details ...string) string {
	return strings.Join(append([]string{fmt.Sprintf("Step %d of %d: waiting for %s.", s, stepAdmit, what)}, details...), "\n  ")
}

// tally says which custodians have done something, and which others could.
func (g *Guide) tally(done []fsm.CustodianName) string {
	roster := g.request.Roster()
	var have, others []string
	for _, c := range roster.Custodians {
		if slices.Contains(done, c.Name) {
			have = append(have, string(c.Name))
		} else {
			others = append(others, string(c.Name))
		}
	}
	switch need := int(roster.Threshold) - len(have); {
	case len(have) == 0:
		return fmt.Sprintf("needs %d of %s", need, strings.Join(others, ", "))
	case need <= 0:
		return "has " + strings.Join(have, ", ")
	default:
		return fmt.Sprintf("has %s; needs %d of %s", strings.Join(have, ", "), need, strings.Join(others, ", "))
	}
}

func (g *Guide) path(name string) string { return filepath.Join(g.options.Dir, name) }

// say breaks lines that are wider than the terminal, except those that are meant for a shell.
func (g *Guide) say(text string) {
	for line := range strings.SplitSeq(text, "\n") {
		if program, _, _ := strings.Cut(strings.TrimSpace(line), " "); program != "export" && program != "sudo" {
			line = cli.Fit(g.out, line)
		}
		_, _ = fmt.Fprintln(g.out, line) // an error would have to go to the same stream
	}
}

func invalid(why string) error { return kind.New(kind.InvalidArgument, why, nil) }

func exists(path string) bool {
	_, err := os.Stat(path)
	return !errors.Is(err, os.ErrNotExist)
}
