package guide

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"time"

	"github.com/conclave-vault/conclave/cmd/internal/config"
	"github.com/conclave-vault/conclave/cmd/internal/datadir"
	"github.com/conclave-vault/conclave/cmd/internal/nodesocket"
	"github.com/conclave-vault/conclave/cmd/internal/recovery"
	"github.com/conclave-vault/conclave/cmd/internal/recovery/narrate"
	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/vault/custody/epoch"
	"github.com/conclave-vault/conclave/vault/files/textfile"
)

// Recover guides a recovery from the disk of a surviving node. The node stays locked while the custodians answer, so that its server
// cannot change the state that they sign for.
func (g *Guide) Recover(ctx context.Context, cfg config.Config) error {
	return g.run(ctx, cfg, func(log io.Writer) error {
		return recovery.WithSurvivor(cfg, func(s *recovery.Survivor) error {
			switch begun := s.State().Cluster().Begun; {
			case g.request == nil:
				request, err := s.AskCustodians(ctx, g.options.Reason, g.options.Complete, g.path(requestFile), narrate.To(log))
				if err != nil {
					return err
				}
				g.request = &request
			case begun != nil && g.asked(fsm.EpochMessage(*begun)): // the last run was killed before it had tidied up
				return nil
			case s.State().Tree().Root != g.request.Begin.Root:
				return g.outdated(errors.New("the node's data has changed since"))
			}
			answers, err := g.awaitAnswers(ctx)
			if err == nil {
				_, err = s.Recover(ctx, answers, narrate.To(log))
			}
			return err
		})
	})
}

// Restore guides a restore. It calls open only if the epoch has yet to begin, and closes the result.
func (g *Guide) Restore(ctx context.Context, cfg config.Config, open func(recovery.Progress) (*recovery.Restoration, error)) error {
	return g.run(ctx, cfg, func(log io.Writer) (err error) {
		r, err := open(narrate.To(log))
		if err != nil {
			return err
		}
		defer func() { err = errors.Join(err, r.Close()) }()
		if g.request == nil {
			request, err := r.Request(g.options.Reason, g.options.Complete, false, g.path(requestFile))
			if err != nil {
				return err
			}
			g.request = &request
		}
		if !r.Matches(*g.request) {
			return g.outdated(errors.New("it was made for another backup or other --log files"))
		}
		answers, err := g.awaitAnswers(ctx)
		if err == nil {
			_, err = r.Restore(ctx, answers)
		}
		return err
	})
}

func (g *Guide) readRequest() error {
	text, err := textfile.Read(g.path(requestFile), epoch.MaxFile)
	if errors.Is(err, os.ErrNotExist) {
		if _, err := datadir.KeptRequest(g.cfg.DataDir); err == nil {
			g.say("This machine has made a request before. The new one replaces it, and needs new answers.")
		}
		return nil
	}
	if err != nil {
		return err
	}
	r, err := epoch.ParseRequest(text)
	if err != nil {
		return g.outdated(err)
	}
	if r.Node().ID != g.cfg.Member().ID || r.Begin.Reason != g.options.Reason || r.Begin.Complete != g.options.Complete {
		return g.outdated(fmt.Errorf("it was made on node %s with --reason %q --complete=%t", r.Node().ID, r.Begin.Reason, r.Begin.Complete))
	}
	g.request = &r
	return nil
}

// hasBegun reports whether the request has been carried out, as far as that shows without the token. The running node confirms it.
func (g *Guide) hasBegun(ctx context.Context) bool {
	if g.request == nil {
		return false
	}
	if report, err := nodesocket.AskEpoch(ctx, g.cfg.DataDir); err == nil {
		return g.asked(report.Begun)
	}
	_, err := datadir.LoadMembership(g.cfg.DataDir)
	restores := g.request.Begin.Newcomer != nil // the node becomes a member only with the epoch
	return err == nil && (restores || !exists(filepath.Join(g.cfg.DataDir, datadir.RequestFile)))
}

// asked reports whether an fsm.EpochMessage is that of the request.
func (g *Guide) asked(message []byte) bool {
	return bytes.Equal(message, fsm.EpochMessage(g.request.Begin))
}

func (g *Guide) outdated(why error) error {
	return fmt.Errorf("cannot resume with %s: %w. To start again with a new request, give --guide a new directory", g.path(requestFile), why)
}

// awaitAnswers returns the files with valid answers, once a threshold of custodians have sent one.
func (g *Guide) awaitAnswers(ctx context.Context) ([]string, error) {
	if kept, err := datadir.KeptRequest(g.cfg.DataDir); err != nil || !g.asked(fsm.EpochMessage(kept.Begin)) {
		return nil, g.outdated(errors.New("it is not the latest request of this node"))
	}
	g.say(fmt.Sprintf("\n%s\nSend %s to the custodians, and read them the fingerprint by telephone. Each runs:\n"+
		"  conclave custodian answer %s --identity FILE --out NAME%s\nCopy their answers into %s.",
		g.request.Describe(), g.path(requestFile), requestFile, answerSuffix, g.options.Dir))
	var in inbox
	err := g.await(ctx, func() (_ string, err error) {
		if err := g.request.Timely(time.Now()); err != nil {
			return "", g.outdated(err)
		}
		if in, err = g.readInbox(); err != nil || len(in.from) >= int(g.request.Roster().Threshold) {
			return "", err
		}
		return stepAnswers.waitsFor("the custodians' answers", append([]string{"The request " + g.tally(in.from)}, in.ignored...)...), nil
	})
	return in.files, err
}
