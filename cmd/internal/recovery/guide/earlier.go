package guide

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/conclave-vault/conclave/cmd/internal/node/nodesocket"
	"github.com/conclave-vault/conclave/cmd/internal/recovery"
	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/internal/quote"
	"github.com/conclave-vault/conclave/internal/suggest"
	"github.com/conclave-vault/conclave/internal/textfile"
	"github.com/conclave-vault/conclave/internal/wholefile"
	"github.com/conclave-vault/conclave/transport/kind"
	"github.com/conclave-vault/conclave/vault/custody/epoch"
)

// readRequest reads the request that an earlier run left in the directory. If that cannot be the recovery which the operator means,
// g.request stays nil, and a new request will take its place.
func (g *Guide) readRequest(ctx context.Context) error {
	text, err := textfile.Read(g.path(requestFile), epoch.MaxFile)
	if errors.Is(err, os.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	r, err := epoch.ParseRequest(text)
	if err != nil {
		g.say(quote.Line(fmt.Sprintf("Cannot resume with %s: %v", g.path(requestFile), err)))
		return nil
	}
	g.request = &r
	report, err := nodesocket.AskEpoch(ctx, g.cfg.DataDir)
	running := err == nil && g.asked(report.Begun)
	mark, err := os.Stat(g.path(finishedFile))
	finished := err == nil
	differs := r.Node().ID != g.cfg.Member().ID || !recovery.HasReason(r.Begin, g.options.Reason) ||
		r.Begin.Complete != g.options.Complete
	made := fmt.Errorf("it was made on node %s with %s", r.Node().ID,
		suggest.Command("--reason %s --complete=%t", r.Begin.Reason, r.Begin.Complete))
	switch {
	case finished && running:
		return kind.New(kind.AlreadyExists, fmt.Sprintf("the recovery in %s finished at %s, and its node is running; for another one, stop "+
			"the server first", g.options.Dir, fsm.TimeOf(mark.ModTime())), nil)
	case differs && (running || g.pending()):
		return g.outdated(made)
	case finished:
		g.request = nil
	case differs:
		g.say(fmt.Sprintf("Not resuming with %s: %v.", g.path(requestFile), made))
		g.request = nil
	}
	return nil
}

// setAside moves what an earlier incident left into a new subdirectory. Files that the guide does not know stay, such as a backup.
func (g *Guide) setAside() error {
	names, err := g.leftovers()
	if err != nil || len(names) == 0 {
		return err
	}
	dir, err := wholefile.UnusedName(g.path("earlier"))
	if err != nil {
		return err
	}
	if err := os.Mkdir(dir, 0o700); err != nil {
		return err
	}
	if err := g.splitLog(dir); err != nil {
		return err
	}
	for _, name := range names {
		if err := os.Rename(g.path(name), filepath.Join(dir, name)); err != nil {
			return err
		}
	}
	g.say(fmt.Sprintf("\nThe files of an earlier recovery are now in %s. They may include shares and a private key, so delete them "+
		"when you no longer need them.", dir))
	return nil
}

// leftovers ends with the files that mark the others as old, so that a run which is interrupted while it moves them loses nothing.
func (g *Guide) leftovers() (names []string, _ error) {
	entries, err := os.ReadDir(g.options.Dir)
	hadRequest := exists(g.path(requestFile))
	for _, e := range entries {
		if hadRequest && (isAnswer(e.Name()) || strings.HasSuffix(e.Name(), tokenSuffix)) {
			names = append(names, e.Name())
		}
	}
	own := []string{adminDir, planFile, requestFile, finishedFile}
	if a := g.admin; a != nil && a.local {
		own = slices.Insert(own, 0, a.name+".csr")
	}
	// The operator may have put the request of this incident's administrator into the directory for administrators.
	given, _ := filepath.Abs(filepath.Dir(g.options.AdminRequest)) // without a working directory, nothing matches
	return append(names, slices.DeleteFunc(own, func(name string) bool {
		path, _ := filepath.Abs(g.path(name))
		return !exists(g.path(name)) || g.options.AdminRequest != "" && path == given
	})...), err
}

// splitLog moves the lines of earlier runs into dir. The file itself stays, because it is the directory's lock.
func (g *Guide) splitLog(dir string) error {
	text, err := os.ReadFile(g.log.Name())
	if err != nil {
		return err
	}
	at := min(g.logStart, int64(len(text)))
	if err := wholefile.Create(filepath.Join(dir, logFile), text[:at], 0o600); err != nil {
		return err
	}
	if err := g.log.Truncate(0); err != nil {
		return err
	}
	_, err = g.log.Write(text[at:])
	return err
}
