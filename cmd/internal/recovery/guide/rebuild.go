package guide

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/conclave-vault/conclave/cmd/internal/cli"
	"github.com/conclave-vault/conclave/cmd/internal/node/nodesocket"
	"github.com/conclave-vault/conclave/cmd/internal/node/savedsettings"
	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/internal/quote"
	"github.com/conclave-vault/conclave/internal/suggest"
	"github.com/conclave-vault/conclave/internal/wholefile"
)

// rebuild follows the new epoch from its stopped first node to a cluster whose nodes are all unsealed.
func (g *Guide) rebuild(ctx context.Context) error {
	g.say(fmt.Sprintf("\nEpoch %d has begun on node %s.", g.request.Begin.Epoch, g.cfg.Node))
	planned := false
	return g.await(ctx, func() (string, error) {
		report, err := nodesocket.AskEpoch(ctx, g.cfg.DataDir)
		switch {
		case errors.Is(err, os.ErrNotExist) || errors.Is(err, syscall.ECONNREFUSED):
			return stepServer.waitsFor("you to start the server on this machine", g.options.StartCommand), nil
		case err != nil:
			return stepServer.waitsFor("the server on this machine to answer", quote.Line(err.Error())), nil
		case !g.asked(report.Begun):
			return "", g.outdated(errors.New("the running node is in another epoch"))
		}
		// Only now is it certain that the answers are not needed again. More of them may arrive at any time.
		if err := g.deleteShares(); err != nil {
			return "", err
		}
		if !planned {
			if err := g.publishPlan(report); err != nil {
				return "", err
			}
			planned = true
		}
		return g.advance(ctx, report)
	})
}

// advance does what the report allows, and returns the status of the first step that is not done.
func (g *Guide) advance(ctx context.Context, report nodesocket.EpochReport) (string, error) {
	if status, err := g.appointment(report); err != nil || status != "" {
		return status, err
	}
	if status, err := g.joins(ctx, report); err != nil || status != "" {
		return status, err
	}
	if slices.ContainsFunc(g.nodes, func(id fsm.NodeID) bool { return !report.Members[id].InRoster }) {
		// The words are not shown here. Custodians compare the cluster's record with the machines, and not with itself.
		return stepAdmit.waitsFor("the custodians to admit "+strings.Join(g.options.Nodes, ", "),
			"Start each new node, and read out the words that conclave join showed.",
			"The roster "+g.tally(report.RosterSigned)), nil
	}
	if sealed := g.sealed(report, g.nodes...); len(sealed) > 0 {
		return stepAdmit.waitsFor("the custodians to unseal the new nodes", sealed...), nil
	}
	if _, err := nodesocket.AskHealth(ctx, g.cfg, "serving"); err != nil { // it may have restarted since it was unsealed
		return stepAdmit.waitsFor("this node to serve", quote.Line(err.Error()), "If it is sealed, custodians run their command again."), nil
	}
	g.conclude(report)
	return "", nil
}

// publishPlan also writes the plan to a file of its own, for custodians who have answered with conclave custodian answer.
func (g *Guide) publishPlan(report nodesocket.EpochReport) error {
	if err := g.plan(); err != nil {
		return err
	}
	plan := *g.request.Plan
	plan.Contact.Authority = report.Authority
	text, err := plan.Encode()
	if err != nil {
		return err
	}
	if err := wholefile.Publish(g.path(planFile), text); err != nil {
		return err
	}
	byFile := "\nCustodians who used conclave custodian answer can also continue with " + g.path(planFile) + "."
	if g.admin != nil && g.admin.local {
		byFile += fmt.Sprintf(" Read them the SHA-256 of the key of %s:\n  %s", g.admin.name, g.admin.key.Spoken("\n  "))
	}
	g.say(fmt.Sprintf("%s\n\nCommands from step 1 continue by themselves. Any custodian whose command is not running needs %s, and runs:"+
		"\n%s\n%s", byFile, g.path(requestFile), custodiansCommand, g.words()))
	return nil
}

func (g *Guide) appointment(report nodesocket.EpochReport) (string, error) {
	open := g.sealed(report, g.cfg.Member().ID)
	if a := g.admin; a != nil && !a.appointed {
		signed, err := a.collect(report)
		switch {
		case err != nil:
			return "", err
		case !a.appointed:
			open = append(open, fmt.Sprintf("Appointing %s %s", a.name, g.tally(signed)))
		case a.local:
			g.say(fmt.Sprintf("\n%s is an administrator, with these settings:\n%s", a.name,
				strings.TrimSpace(cli.Exports(g.cfg.API.Advertise, a.caFile(), a.file(".crt"), a.file(".key")))))
		default:
			g.say(fmt.Sprintf("\n%s is an administrator. Send them %s and %s.", a.name, a.file(".crt"), a.caFile()))
		}
	}
	if len(open) > 0 {
		return stepAppoint.waitsFor("the custodians to run conclave ceremony recover", open...), nil
	}
	return "", nil
}

func (g *Guide) joins(ctx context.Context, report nodesocket.EpochReport) (string, error) {
	var absent []string
	details := []string{"On each new machine, run its command, paste its token, and start the server.",
		"Fill in the <PLACEHOLDERS> first. In a drill, do not use production's volumes, chat or HSM."}
	if g.options.JoinCommand == nil {
		details = []string{"Give each pod its token, as in: conclave help recover-pods"}
	}
	for _, id := range g.nodes {
		if _, joined := report.Members[id]; !joined {
			absent = append(absent, string(id))
			details = append(details, g.offerToken(ctx, id))
			details = append(details, g.joinAdvice(id)...)
		} else if err := wholefile.Remove(g.tokenFile(id)); err != nil {
			return "", err
		}
	}
	if len(absent) > 0 {
		return stepJoin.waitsFor("you to join "+strings.Join(absent, ", "), details...), nil
	}
	return "", nil
}

// joinAdvice returns a node's join command, and the values that help to fill in its placeholders.
func (g *Guide) joinAdvice(node fsm.NodeID) []string {
	command := g.options.JoinCommand
	if command == nil {
		return nil
	}
	var record *savedsettings.Record
	if g.restores {
		command = command.With("--restore-settings")
		record = savedsettings.Parse(savedsettings.Kept(g.cfg.DataDir, time.Now()))
	}
	join := savedsettings.JoinFor(node, record, g.cfg)
	lines := []string{"  " + slices.Concat(command, join.Flags).String()}
	for _, note := range join.Notes {
		lines = append(lines, "  "+note)
	}
	return lines
}

// sealed returns a line for each of the nodes that waits for shares.
func (g *Guide) sealed(report nodesocket.EpochReport, nodes ...fsm.NodeID) (lines []string) {
	for _, id := range nodes {
		if m := report.Members[id]; !m.Unsealed {
			lines = append(lines, fmt.Sprintf("Unsealing %s %s", id, g.tally(m.Shares)))
		}
	}
	return lines
}

// absent returns the custodians who took no part in the last step. A custodian's command stores the new addresses only when it ends.
func (g *Guide) absent(report nodesocket.EpochReport) (names []string) {
	last := g.nodes
	if len(last) == 0 {
		last = []fsm.NodeID{g.cfg.Member().ID}
	}
	for _, c := range g.request.Roster().Custodians {
		if !slices.ContainsFunc(last, func(id fsm.NodeID) bool { return slices.Contains(report.Members[id].Custodians, c.Name) }) {
			names = append(names, string(c.Name))
		}
	}
	return names
}

// conclude lists what is left for people to decide.
func (g *Guide) conclude(report nodesocket.EpochReport) {
	var addresses []string
	for _, m := range report.Members {
		addresses = append(addresses, m.Address)
	}
	slices.Sort(addresses)
	g.say("\nThe cluster is running again. What is left to do:\n  - Give clients the addresses " + strings.Join(addresses, ","))
	if report.NeedsRaise {
		g.say("  - No application is served until an administrator runs: " + suggest.Command("conclave level raise %d", fsm.ServingLevel))
	}
	if absent := g.absent(report); len(absent) > 0 {
		g.say(fmt.Sprintf("  - Send %s to the custodians who were absent at the end: %s. Their identity files still have the old "+
			"addresses, until they run:\n  %s", g.path(requestFile), strings.Join(absent, ", "), custodiansCommand))
	}
	runbook := "finish-recovery"
	if g.request.Generation != 0 {
		runbook = "after-restore"
		g.say("  - Read which restrictions were applied again, which keys are lost, and which settings differ, in " + g.path(logFile))
	}
	g.say("  - Work through the checks in: " + suggest.Command("conclave help %s", runbook))
	if report.Held {
		g.say("  - Repeat the revocations that were lost, then release the held keys: conclave key release")
	}
	if report.LimitsHeld {
		g.say("  - Make the keys with a usage limit usable again: conclave key release --all --limits")
	}
	g.say("  - Have each held wallet released by its approvers: conclave help wallets")
	if g.admin != nil && g.admin.local {
		g.say(fmt.Sprintf("  - Move %s off this machine: it has the private key of %s", g.admin.dir, g.admin.name))
	}
	g.say("  - Save each new node's PIN and log key, and make sure that there is a second administrator: conclave help production")
	g.say("    A former administrator needs --returning, and your approval rules still apply.")
	if len(addresses) < 3 {
		g.say("  - Add nodes, because fewer than three cannot survive a failure: conclave help machine-replaced")
	}
	g.say("  - Give each new node's webhooks their proxy, if they need one, and check that a test message arrives: " +
		"conclave doctor --config FILE --test-chat")
	g.say("  - Check what else is missing: conclave doctor --production")
}
