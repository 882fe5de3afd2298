package keys

import (
	"cmp"
	"context"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/conclave-vault/conclave/cmd/internal/cli"
	"github.com/conclave-vault/conclave/cmd/internal/commands/impact"
	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/internal/suggest"
	"github.com/conclave-vault/conclave/transport/advice"
	"github.com/conclave-vault/conclave/transport/client"
	"github.com/conclave-vault/conclave/transport/kind"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

// change is one command that changes a key's state.
type change struct {
	use, short string
	action     vaultpb.KeyAction
	reason     bool // must be given: whoever reads the log later needs it
	restricts  bool // when it is acknowledged, no node does any more what it forbids
}

var changes = []change{
	{"activate", "Activate a pre-active version ahead of schedule", vaultpb.KeyAction_KEY_ACTION_ACTIVATE, false, false},
	{"suspend", "Stop a key's use temporarily; resume undoes it", vaultpb.KeyAction_KEY_ACTION_SUSPEND, true, true},
	{"resume", "Undo the latest suspension of a key, or of one version with --version", vaultpb.KeyAction_KEY_ACTION_RESUME, true, false},
	{"deactivate", "Stop signing and encrypting permanently; the key still verifies and decrypts", vaultpb.KeyAction_KEY_ACTION_DEACTIVATE,
		true, true},
	{"compromise", "The same as revoke --reason key-compromise", vaultpb.KeyAction_KEY_ACTION_COMPROMISE, true, true},
	{"revoke", "Revoke a key permanently; it still decrypts unless the --reason is a compromise",
		vaultpb.KeyAction_KEY_ACTION_REVOKE, true, true},
	{"destroy", "Schedule a key's destruction (deactivate it first), including its public key (save it with key public)",
		vaultpb.KeyAction_KEY_ACTION_DESTROY, false, true},
	{"cancel-destroy", "Cancel a scheduled destruction; the key returns to its previous state, but a deactivated KMIP object becomes usable",
		vaultpb.KeyAction_KEY_ACTION_CANCEL_DESTROY, false, false},
	{"reopen", "Let deactivated versions decrypt or agree on keys again, if their class now allows it",
		vaultpb.KeyAction_KEY_ACTION_REOPEN, true, false},
}

const destroyHelp = "Schedule the destruction of a key, or of one version. Deactivate it first. Its public key is destroyed too, so " +
	"save that with conclave key public.\n\n" +
	"The command refuses a version that opens stored data and was used in the last 30 days. It also refuses a KMIP object, a Tang key " +
	"and an exported version, however long they were idle. When no data needs such a version, sign it off with conclave key sign-off. " +
	"If that is not possible, as for a primary version, a whole key or a KMIP object, pass --unneeded.\n\n" +
	"The version is unusable during the waiting period. If a caller asks for it, the destruction is held until you cancel it or order " +
	"it again. A compromised version is neither refused nor held."

func keyChanges(e *cli.Env) []*cobra.Command {
	var all []*cobra.Command
	for _, c := range changes {
		all = append(all, keyChange(e, c))
	}
	return all
}

func keyChange(e *cli.Env, ch change) *cobra.Command {
	req := &vaultpb.ChangeKeyRequest{Action: ch.action}
	var occurred string
	var fundsMoved bool
	var preview impact.Preview
	c := keyArg(e, ch.use, ch.short, func(cmd *cobra.Command, c *client.Client, name string) (err error) {
		if req.OccurredAt, err = cli.ParseTime("occurred", occurred); err != nil {
			return err
		}
		if after := cmd.Flags().Lookup("after"); after != nil && after.Changed && req.GetAfter() == nil { // not given: the class decides
			return cli.BadArgument("--after must be longer than zero: destruction is never immediate", "")
		}
		req.Name, req.RequestId = name, e.Flags.RequestID
		if ch.reason && req.Reason == "" {
			return cli.BadArgument("--reason is empty; the log needs a reason for this change", "")
		}
		if !fundsMoved {
			if err := checkFunds(cmd.Context(), c, req); err != nil {
				return err
			}
		}
		if what, err := advice.WhatStops(cmd.Context(), c, req); err != nil {
			return err
		} else {
			for line := range strings.Lines(what) {
				e.Say("%s", strings.TrimSpace(line))
			}
		}
		if deactivates := advice.Lasting(req) != "" && !advice.Urgent(req); deactivates {
			impact.WarnOfDeactivation(cmd.Context(), e, c, name, req.GetVersion(), time.Now())
		}
		retires := ch.restricts && !advice.Urgent(req)
		if retires || preview.Dry {
			impact.SayFindings(e, advice.StopsMariaDB(cmd.Context(), c, name, advice.KeyPatience)...)
		}
		suspends := ch.action == vaultpb.KeyAction_KEY_ACTION_SUSPEND
		if preview.Dry && suspends {
			before, _ := c.GetKey(cmd.Context(), &vaultpb.GetKeyRequest{Name: name}) // the preview reports a failure
			warnOfCRLs(cmd.Context(), e, c, req.GetVersion(), before.GetKey())
		}
		if preview.Dry {
			if err := preview.Show(cmd.Context(), e, c, name, req.GetVersion()); err != nil {
				return err
			}
			return checkChange(cmd.Context(), c, req)
		}
		if retires {
			impact.Say(e, impact.OfKey(cmd.Context(), c, name, req.GetVersion()))
		}
		if what, err := advice.EndsRevoking(cmd.Context(), c, req); err != nil {
			return err
		} else if what != "" {
			if err := e.Decide(cmd.Context(), what); err != nil {
				return err
			}
		}
		if what := advice.Lasting(req); what != "" {
			if err := e.Confirm(cmd.Context(), what); err != nil {
				return err
			}
		}
		reply, err := c.ChangeKey(cmd.Context(), req)
		if advice.Urgent(req) && reply != nil {
			warnOfCopies(e, reply.GetKey(), req)
			defer warnAfterwards(cmd.Context(), e, c, &vaultpb.ListDependantsRequest{Name: name, Version: req.GetVersion()})
		}
		if ch.action == vaultpb.KeyAction_KEY_ACTION_ACTIVATE {
			defer warnOfSwitch(cmd.Context(), e, c, reply.GetKey())
		}
		if suspends && reply != nil {
			defer warnOfCRLs(cmd.Context(), e, c, req.GetVersion(), reply.GetKey()) // deferred, as warnAfterwards is
		}
		if suspends && req.GetVersion() == 0 && reply.GetKey().GetState() == "active" {
			e.Say("warning: this request was already applied, and the key has been resumed since; to suspend it again, leave --request-id out")
		} else if err == nil && ch.restricts && !e.Structured() {
			e.Say("in force on every node")
		}
		e.Warn(reply.GetWarnings())
		warnOfTwins(e, reply)
		e.WarnOfDuplicateName(reply.GetKey())
		return e.Show(reply, err)
	})
	versionFlag(e, c, &req.Version, "only this version (default: the whole key)")
	c.Flags().StringVar(&req.Reason, "reason", "", "reason to record in the log")
	if ch.reason {
		cli.Required(c, "reason")
	}
	if ch.restricts {
		preview.Flag(c)
	}
	if advice.Lasting(req) != "" {
		e.AsksFirst(c)
	}
	if advice.EndsSigning(req) {
		fundsMovedFlag(c, &fundsMoved)
	}
	switch ch.action {
	case vaultpb.KeyAction_KEY_ACTION_SUSPEND: // what cloud services call it
		c.Aliases = []string{"disable"}
	case vaultpb.KeyAction_KEY_ACTION_RESUME:
		c.Aliases = []string{"enable"}
	case vaultpb.KeyAction_KEY_ACTION_REVOKE:
		c.Flags().Lookup("reason").Usage = "`CODE` or \"CODE: explanation\"; codes: " + strings.Join(fsm.RevocationCodes(), ", ")
		cli.Complete(c, "reason", fsm.RevocationCodes()...)
		c.Flags().Var(cli.Instant{Into: &occurred}, "occurred", "for a compromise, its estimated `time` in RFC 3339 (default: now)")
		refuseSignaturesFlag(c, &req.RefuseSignatures)
	case vaultpb.KeyAction_KEY_ACTION_COMPROMISE:
		c.Flags().Var(cli.Instant{Into: &occurred}, "occurred", "estimated `time` of the compromise, in RFC 3339 (default: now)")
		refuseSignaturesFlag(c, &req.RefuseSignatures)
	case vaultpb.KeyAction_KEY_ACTION_DESTROY:
		c.SuggestFor = []string{"delete", "remove", "rm"}
		c.Flags().Var(cli.Period{Into: &req.After}, "after", "waiting period before destruction, for example 7d (default: the class's minimum)")
		c.Flags().BoolVar(&req.Unneeded, "unneeded", false,
			"state that no data needs it, in place of a sign-off; a call during the wait still holds the destruction")
		c.Flags().BoolVar(&req.OverrideInUse, "override-in-use", false,
			"erase it on its date whatever callers do, and even if its class protects versions in use; needs --reason")
		c.Long = destroyHelp
	}
	return c
}

// checkChange fails if the change would be refused, or would wait for approval.
func checkChange(ctx context.Context, c *client.Client, req *vaultpb.ChangeKeyRequest) error {
	switch would, err := c.CheckKeyChange(ctx, req); {
	case err != nil:
		return err
	case would.GetRefused() != "":
		text := "the change would be refused: " + would.GetRefused()
		// A deactivation cannot be undone, so the caller must learn now of a refusal that would follow it.
		if next := cmp.Or(would.GetNeedsOverride(), would.GetNeedsUnneeded()); !strings.Contains(text, next) {
			text += "; after that, it would be refused again: " + next
		}
		return kind.New(kind.Conflict, text, nil)
	case len(would.GetNeeds()) > 0:
		return kind.New(kind.NeedsApproval, "the change would need approval", nil)
	}
	return nil
}

// warnAfterwards follows an urgent change, so that not even the report of its success waits for the answer.
func warnAfterwards(ctx context.Context, e *cli.Env, c *client.Client, q *vaultpb.ListDependantsRequest) {
	impact.Warn(e, advice.AskDependants(ctx, c, q, advice.UrgentPatience))
	impact.SayFindings(e, advice.StopsMariaDB(ctx, c, q.GetName(), advice.UrgentPatience)...)
}

func warnOfCopies(e *cli.Env, k *vaultpb.Key, req *vaultpb.ChangeKeyRequest) {
	for _, warning := range advice.Copies(k, req.GetVersion(), req.GetAction()) {
		e.Say("%s", warning)
	}
}

func warnOfCRLs(ctx context.Context, e *cli.Env, c *client.Client, version uint32, suspended ...*vaultpb.Key) {
	sayAll(e, advice.SuspendsCRLs(ctx, c, version, suspended...))
}

func warnOfTwins(e *cli.Env, reply *vaultpb.KeyReply) {
	if same := reply.GetSamePrivateKey(); len(same) > 0 {
		e.Say("warning: the same key material is also stored as %s, where it is not recorded as compromised: "+
			"report that as well (conclave incident)", strings.Join(same, ", "))
	}
	for _, v := range reply.GetStolenTwins() {
		e.Say("warning: version %d has the same material as a key that is recorded as compromised, so it no longer protects "+
			"anything; report it too: %s", v, suggest.Command("conclave incident %s", reply.GetKey().GetName()))
	}
}

func refuseSignaturesFlag(c *cobra.Command, refuse *bool) {
	c.Flags().BoolVar(refuse, "refuse-signatures", false,
		"make every verification with the compromised versions fail permanently, also of genuine signatures and MACs")
}

// warnOfSwitch follows a command that may have changed the version with which a CA issues. The key may be nil.
func warnOfSwitch(ctx context.Context, e *cli.Env, c *client.Client, k *vaultpb.Key) {
	if k.GetIssues() == string(fsm.IssuesX509) {
		ca, _ := c.GetIssuer(ctx, &vaultpb.GetIssuerRequest{Name: k.GetName()}) // a failure loses only the warnings
		e.Warn(ca.GetIssuer().GetWarnings())
	}
}
