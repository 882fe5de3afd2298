package guide

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"time"

	"github.com/conclave-vault/conclave/cmd/internal/node/config"
	"github.com/conclave-vault/conclave/cmd/internal/node/datadir"
	"github.com/conclave-vault/conclave/cmd/internal/node/nodesocket"
	"github.com/conclave-vault/conclave/cmd/internal/recovery"
	"github.com/conclave-vault/conclave/cmd/internal/recovery/narrate"
	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/internal/suggest"
	"github.com/conclave-vault/conclave/internal/wholefile"
	"github.com/conclave-vault/conclave/vault/custody/ceremony"
	"github.com/conclave-vault/conclave/vault/custody/epoch"
)

// Recover guides a recovery from the disk of a surviving node. The node stays locked while the custodians answer, so that its server
// cannot change the state that they sign for.
func (g *Guide) Recover(ctx context.Context, cfg config.Config, stopBefore uint64, loseLater bool) error {
	return g.run(ctx, cfg, func(log io.Writer) error {
		return recovery.WithSurvivor(cfg, stopBefore, func(s *recovery.Survivor) error {
			s.LoseLater = loseLater
			begun := s.State().Cluster().Begun
			done := g.request != nil && begun != nil && g.asked(fsm.EpochMessage(*begun))
			if done && g.request.Timely(time.Now()) == nil { // the last run was killed before it had tidied up
				return nil
			}
			if done || !g.pending() || s.State().Tree().Root != g.request.Begin.Root {
				err := g.ask(func() (epoch.Request, error) {
					return s.Propose(ctx, g.options.Reason, g.options.Complete, narrate.To(log))
				})
				if done && errors.Is(err, recovery.ErrLives) { // not another incident, but a recovery that has taken days
					return nil
				}
				if err != nil {
					return err
				}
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
	g.restores = true
	return g.run(ctx, cfg, func(log io.Writer) (err error) {
		r, err := open(narrate.To(log))
		if err != nil {
			return err
		}
		defer func() { err = errors.Join(err, r.Close()) }()
		if !g.pending() {
			err := g.ask(func() (epoch.Request, error) { return r.Propose(ctx, g.options.Reason, g.options.Complete, false) })
			if err != nil {
				return err
			}
		}
		if r.WaiveDigest != g.request.WaivesDigest() {
			return g.outdated(errors.New("it was made with another choice of --waive-digest"))
		}
		if !r.Matches(*g.request) {
			return g.outdated(errors.New("it was made for another backup or other --log files, or with another --log-key"))
		}
		answers, err := g.awaitAnswers(ctx)
		if err == nil {
			_, err = r.Restore(ctx, answers)
		}
		return err
	})
}

// pending reports whether the node waits for the answers to the request.
func (g *Guide) pending() bool {
	return g.request != nil && recovery.Pending(g.cfg.DataDir, *g.request)
}

// ask replaces the request, if there is one. Nothing in the directory is touched unless the node can make a new one.
func (g *Guide) ask(propose func() (epoch.Request, error)) error {
	kept, err := datadir.KeptRequest(g.cfg.DataDir)
	replaces := err == nil && kept.Timely(time.Now()) == nil
	if replaces && g.request != nil && !g.pending() && g.request.Timely(time.Now()) == nil {
		return g.outdated(errors.New("it is not the latest request of this node")) // answers to that one may be on their way
	}
	request, err := propose()
	if err != nil {
		return err
	}
	if replaces {
		g.say("This machine has made a request before. The new one replaces it, and needs new answers. Have the custodians stop any " +
			"command that is still running for the old one.")
	}
	if err := g.setAside(); err != nil {
		return err
	}
	g.request = &request
	return g.writeRequest()
}

func (g *Guide) writeRequest() error {
	text, err := g.request.Encode()
	if err != nil {
		return err
	}
	return wholefile.Publish(g.path(requestFile), text)
}

// plan puts what the options say into the request's file.
func (g *Guide) plan() error {
	before := g.request.Plan
	plan := epoch.Plan{Contact: ceremony.Contact{Addresses: []string{g.cfg.API.Advertise}}, Nodes: g.nodes}
	if a := g.admin; a != nil {
		if err := a.prepare(before != nil || exists(g.path(planFile))); err != nil {
			return fmt.Errorf("the key of %s: %w", a.name, err)
		}
		plan.Administrator, plan.KeyMaker = a.request, epoch.ByOwner
		if a.local {
			plan.KeyMaker = epoch.ByOperator
		}
	}
	planned := g.request.WithPlan(plan)
	if planned.Digest() == g.request.Digest() {
		return nil
	}
	if before != nil {
		g.say("\nThe administrator, the nodes or the address have changed, so the verification words have changed too. Have the custodians " +
			"stop their " +
			"command at once, and send them " + requestFile + " again. Their answers stay valid.")
	}
	g.request = &planned
	return g.writeRequest()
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
	// An expired request may be of an earlier incident whose guide never finished. Only the surviving node's state can tell.
	timely := g.request.Timely(time.Now()) == nil
	if g.request.Begin.Newcomer != nil { // the node becomes a member only with the epoch
		return err == nil && (timely || g.restores)
	}
	return err == nil && timely && !exists(filepath.Join(g.cfg.DataDir, datadir.RequestFile))
}

// asked reports whether an fsm.EpochMessage is that of the request.
func (g *Guide) asked(message []byte) bool {
	return bytes.Equal(message, fsm.EpochMessage(g.request.Begin))
}

func (g *Guide) outdated(why error) error {
	return fmt.Errorf("cannot resume with %s: %w. To start again with a new request, give --guide a new directory", g.path(requestFile), why)
}

var custodiansCommand = "  " + suggest.Command("conclave ceremony recover %s --identity FILE", requestFile)

// words says what the custodians must hear, and from whom.
func (g *Guide) words() string {
	text := "Read them these verification words:\n" + g.request.Words()
	if a := g.admin; a != nil && !a.local {
		text += fmt.Sprintf("\nIn step 3, %s reads them the key_words of conclave client-cert request.", a.name)
	}
	return text
}

// awaitAnswers returns the files with valid answers, once a threshold of custodians have sent one.
func (g *Guide) awaitAnswers(ctx context.Context) ([]string, error) {
	if err := g.plan(); err != nil {
		return nil, err
	}
	g.say(fmt.Sprintf("\n%s\nSend %s to the custodians, and call them. Each runs:\n%s\nCopy their answers into %s.\n%s",
		g.request.Describe(), g.path(requestFile), custodiansCommand, g.options.Dir, g.words()))
	var in inbox
	err := g.await(ctx, func() (_ string, err error) {
		if err := g.request.Timely(time.Now()); err != nil {
			return "", fmt.Errorf("%w. The same command does that", err)
		}
		if in, err = g.readInbox(); err != nil || len(in.from) >= int(g.request.Roster().Threshold) {
			return "", err
		}
		return stepAnswers.waitsFor("the custodians' answers", append([]string{"The request " + g.tally(in.from)}, in.ignored...)...), nil
	})
	return in.files, err
}
