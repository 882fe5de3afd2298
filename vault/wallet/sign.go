package wallet

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/vault/control"
	"github.com/conclave-vault/conclave/vault/guard"
	"github.com/conclave-vault/conclave/vault/policy"
	"github.com/conclave-vault/conclave/vault/wallet/chain"
)

// maxTries bounds how often a request is decided again because the rules changed while it was signed.
const maxTries = 3

// clockSkew is how far the cluster's time may differ from a chain's.
const clockSkew = time.Minute

// errRebuild refuses to spend an approval on a transaction that the chain would not accept now.
var errRebuild = errors.New("build it again, and the approval will cover the new transaction")

// job is a decoded request, and what the rules of one state say of it.
type job struct {
	chain.Decoded
	account    account
	state      *fsm.State
	use        guard.Request
	assessment fsm.Assessment
	untimely   string // why the chain would not accept the transaction now; empty: it would
	mistaken   bool   // refuseMistake has refused it
}

func (j job) decoded() bool { return j.Command.Transfer.Kind != "" }

// prepare authorises an action on the request's wallet, and decodes and assesses the request. If it fails after the wallet was found,
// the job still has its use.
func (k *Keeper) prepare(s *fsm.State, c policy.Principal, action fsm.Action, r Request) (j job, err error) {
	name := r.Name
	if name == "" {
		if name, err = bySender(s, c, action, r); err != nil {
			return j, refusedEarly(s, c, action, r, err)
		}
	}
	w, err := find(s, c, action, name)
	if err = cmp.Or(err, explained(r.Check())); err != nil {
		return j, refusedEarly(s, c, action, r, err)
	}
	j.state, j.use.Name = s, name
	if w.AwaitsDescriptor() {
		return j, &control.Refused{Code: fsm.CodeState, Message: w.WhyIncomplete()}
	}
	j.use = guard.Request{Caller: c, Op: w.Key.SigningAction(), Name: name, Bytes: uint64(r.Size()), Rules: w.LastRestrictionIndex()}
	if j.account, err = k.account(w); err != nil {
		return j, err
	}
	r.Rules, r.Rescue = &w.Rules, j.use.Op == fsm.OpSignRescue
	if j.Decoded, err = j.account.decode(name, r); err != nil {
		return j, err
	}
	if j.HasID != nil {
		s.Wallets().MatchRestoredSpend(&j.Command, j.HasID)
	}
	j.assessment = s.Wallets().AssessBeforeProposal(&j.Command, j.use.Op, c.ID)
	j.refuseMistake(w.Wallet)
	j.Warnings = append(j.Warnings, j.retryWarnings()...)
	now, _ := k.plane.Clock.Known() // the state of an idle cluster has an old time
	j.untimely = j.judgeExpiration(max(s.Time(), fsm.TimeOf(now)))
	return j, control.Refusal(s.Admits(j.Command.Command(j.use.Op)))
}

func (j job) judgeExpiration(now fsm.Time) string {
	switch {
	case j.Expiration.IsZero():
	case j.Expiration.After(now.Add(j.Lifetime + clockSkew)):
		return fmt.Sprintf("the transaction's expiration is more than %.0f hours ahead, so the chain would accept it only later",
			j.Lifetime.Hours())
	case now.After(j.Expiration.Add(clockSkew)):
		return fmt.Sprintf("the transaction expired at %s, and the cluster's time is %s",
			j.Expiration.Time().UTC().Format(time.RFC3339), now.Time().UTC().Format(time.RFC3339))
	}
	return ""
}

func (j job) entry(c policy.Principal) fsm.Entry {
	return fsm.Entry{Command: j.Command.Command(j.use.Op), Actor: c.ID, Credential: c.Credential, Time: j.state.Time()}
}

func bySender(s *fsm.State, c policy.Principal, action fsm.Action, r Request) (fsm.KeyName, error) {
	if err := cmp.Or(policy.Identify(s, c), explained(r.Check())); err != nil {
		return "", err
	}
	sender, err := senderOf(r)
	if err != nil {
		return "", err
	}
	var found fsm.KeyName
	for w := range s.Wallets().All("") {
		if w.Account.Address != sender || policy.Authorize(s, c, action, s.OfKey(w.Key)) != nil {
			continue
		}
		if found != "" { // an HD wallet, and the key of its first address: the order of their names must not choose the rules
			return "", fmt.Errorf("%w: the wallets %s and %s both have the address %s: name one", control.ErrInvalid, found, w.Key, sender)
		}
		found = w.Key
	}
	if found != "" {
		return found, nil
	}
	return "", fmt.Errorf("%w: none of your wallets has the address %s; for another address of an HD wallet, name the wallet and the path",
		guard.ErrNotFound, sender)
}

// admit returns a job that is worth signing. Only a plain yes is taken from this node's own state, which may be behind: the state machine
// decides again in any case. Refusals come from the leader's state, and stay out of the Raft log.
func (k *Keeper) admit(ctx context.Context, c policy.Principal, r Request) (job, error) {
	j, err := k.prepare(k.log.State(), c, fsm.OpSignTransfer, r)
	if err == nil && j.assessment.Result.Code == fsm.CodeOK && j.assessment.Approval == "" {
		return j, nil
	}
	s, err := k.present(ctx)
	if err != nil {
		return job{}, err
	}
	if j, err = k.prepare(s, c, fsm.OpSignTransfer, r); err != nil {
		return j, err
	}
	return j, j.admissible()
}

// admissible returns nil if the job's entry would be signed, or would open or close a request.
func (j job) admissible() error {
	if err := control.Refusal(j.assessment.Result); err != nil || j.assessment.Approval == "" {
		return err
	}
	switch result, logged := j.state.Preview(j.entry(j.use.Caller)); {
	case !logged: // its request is open already, and still waits
		return control.Refusal(result)
	case result.Code == fsm.CodeOK && j.untimely != "": // a caller who repeats the command that opened the request
		return invalid("%s: %w", j.untimely, errRebuild)
	}
	return nil
}

// Sign signs what the wallet's rules allow. It returns the signature only when what it can spend is committed. A caller who gets no
// answer can repeat the request on any node.
func (k *Keeper) Sign(ctx context.Context, c policy.Principal, r Request) (signed Signed, err error) {
	policy.Note(ctx, fsm.OpSignTransfer)
	for range maxTries {
		var j job
		j, err = k.admit(ctx, c, r)
		if k.noteSender(ctx, r, j); err != nil {
			return Signed{}, withWarnings(k.refused(ctx, j, r, err), j.warnings)
		}
		signed, err = k.sign(ctx, j)
		if errors.As(err, new(*control.Refused)) {
			return Signed{}, withWarnings(k.refusedAtCommit(ctx, j, r, err), j.warnings)
		}
		if !errors.Is(err, guard.ErrRulesChanged) {
			break
		}
	}
	return signed, err
}

// sign commits inside the guard's use, so that the guard's deciding check comes after the commit.
func (k *Keeper) sign(ctx context.Context, j job) (signed Signed, _ error) {
	selected, err := k.guard.Use(ctx, j.use, func(ctx context.Context, key guard.Key, sel guard.Selected) (err error) {
		signatures := make([][]byte, len(j.Inputs))
		for i, in := range j.Inputs {
			if signatures[i], err = guard.SignForWallet(ctx, key, sel, in); err != nil {
				return err
			}
		}
		if signed, err = j.Assemble(signatures); err != nil {
			return err
		}
		j.Command.ID = signed.ID
		if j.assessment.Approval != "" {
			j.Command.Warn(j.Warnings)
		}
		_, err = k.log.WriteRepeatable(ctx, j.use.Caller, j.Command.Command(j.use.Op))
		return err
	})
	if err != nil {
		return Signed{}, err
	}
	signed.Index, signed.Expiration, signed.Warnings = selected.Index, j.Expiration, j.warnings()
	return signed, nil
}

// Explanation is what Sign would do with a request.
type Explanation struct {
	Refusal          string                // empty: the rules allow it
	Next             control.WalletRefusal // what Sign would tell the caller to do; zero if it would sign
	Approval         string                // why approvers must agree; empty: they need not, or have done so
	Words            []string
	Fee              string   // the most that this transaction pays, with its unit
	Expiration       fsm.Time // as in chain.Decoded
	Warnings         []string
	Limits           []fsm.LimitUse
	ConfirmationText string
	Index            uint64
}

// Check explains a decision to anyone who may read the wallet. It is about the rules, and not about the caller's right to sign.
func (k *Keeper) Check(ctx context.Context, c policy.Principal, r Request) (Explanation, error) {
	policy.Note(ctx, fsm.ReadKey)
	s, err := k.present(ctx)
	if err != nil {
		return Explanation{}, err
	}
	j, err := k.prepare(s, c, fsm.ReadKey, r)
	k.noteSender(ctx, r, j)
	if never, is := errors.AsType[*control.Refused](err); is {
		return Explanation{Refusal: never.Message, Next: j.refusal(r, err), Index: s.Applied()}, nil
	}
	a := j.assessment
	if err == nil && a.Result.Code == fsm.CodeInvalid {
		err = control.Refusal(a.Result)
	}
	if err != nil {
		return Explanation{}, err
	}
	e := Explanation{
		Refusal: a.Result.Message, Approval: a.Approval, Words: a.Words(), Limits: a.Limits, Index: s.Applied(),
		ConfirmationText: confirmationText(s, &j.Command), Fee: a.Fee(), Expiration: j.Expiration, Warnings: j.warnings(),
	}
	if a.Approval == "" {
		e.Next = j.refusal(r, control.Refusal(a.Result))
		return e, nil
	}
	result, logged := s.Preview(j.entry(c))
	e.Next = j.refusal(r, control.Refusal(result))
	switch {
	case result.Code == fsm.CodeOK:
		e.Approval, e.Warnings = "", append(e.Warnings, "your request for this transfer is approved, and signing uses that approval")
	case result.Code == fsm.CodeNeedsApproval && !logged: // the caller's request is open already
		e.Approval = result.Message
	}
	return e, nil
}
