package pipeline

import (
	"context"
	"errors"
	"strconv"
	"strings"
	"time"

	"google.golang.org/grpc/status"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/hsm"
	"github.com/conclave-vault/conclave/transport/kind"
	"github.com/conclave-vault/conclave/vault/control"
	"github.com/conclave-vault/conclave/vault/custody/ceremony"
	"github.com/conclave-vault/conclave/vault/guard"
	"github.com/conclave-vault/conclave/vault/policy"
)

// kindOf a refusal of the state machine, which calls it by the same words.
func kindOf(c fsm.Code) kind.Kind {
	if c == fsm.CodeVersionConflict {
		return kind.Conflict
	}
	return kind.Kind(strings.ToUpper(strings.ReplaceAll(c.String(), " ", "_")))
}

// sentinels maps errors, most specific first. Any other error for which a client should try another node is kind.Unavailable: see
// control.Retry.
var sentinels = []struct {
	err  error
	kind kind.Kind
}{
	{policy.ErrUnauthenticated, kind.Unauthenticated},
	{policy.ErrDenied, kind.Denied},
	{policy.ErrReconnect, kind.Unavailable}, // this connection ends
	{control.ErrToken, kind.Denied},
	{control.ErrShare, kind.Denied},
	{ceremony.ErrSignature, kind.Denied},
	{control.ErrNotVerified, kind.NotVerified},
	{hsm.ErrVerify, kind.NotVerified},
	{control.ErrInvalid, kind.InvalidArgument},
	{hsm.ErrInput, kind.InvalidArgument},
	{guard.ErrWrongKey, kind.InvalidArgument},
	{guard.ErrNotFound, kind.NotFound},
	{control.ErrNoCeremony, kind.NotFound},
	{guard.ErrNeedsApproval, kind.NeedsApproval},
	{guard.ErrKeyState, kind.KeyState},
	{control.ErrImportKeys, kind.Unavailable}, // whatever the other nodes said: a place comes back by itself
	{control.ErrNotEnrolled, kind.Sealed},     // it waits for custodians, and another node does it now
	{hsm.ErrSealed, kind.Sealed},
	{hsm.ErrLost, kind.Sealed},
	{hsm.ErrUnsupported, kind.Unsupported},
	{control.ErrUninitialised, kind.Uninitialised},
	{control.ErrCeremony, kind.Ceremony},
	{control.ErrDisk, kind.Limit},
	{control.ErrBug, kind.Internal},
}

// kindOfError returns false for an error that no table knows.
func kindOfError(err error) (kind.Kind, bool) {
	for _, row := range sentinels {
		if errors.Is(err, row.err) {
			return row.kind, true
		}
	}
	switch retry := control.RetryOf(err); {
	case retry == control.NotNow, retry == control.NotThisKey:
		return kind.Unavailable, true
	case retry == control.TimedOut, errors.Is(err, context.Canceled):
		return kind.Deadline, true
	}
	return "", false
}

// explain is the error table: every error of the layers below becomes one of package kind here and nowhere else. What is not in the table is
// a defect: its text goes to the log and not to the caller.
func (d *door) explain(err error) error {
	if err == nil {
		return nil
	}
	if _, ok := err.(interface{ GRPCStatus() *status.Status }); ok { // it has its kind: ours, gRPC's own, or one in the words of grpc.health.v1
		return err
	}
	meta := map[string]string{kind.MetaNode: d.node}
	addWalletRefusal(meta, err)
	var pending *control.PendingError
	var refused *control.Refused
	switch {
	case errors.As(err, &pending):
		meta[kind.MetaIndex] = strconv.FormatUint(pending.Index, 10)
		var nodes []string
		for _, node := range pending.Pending {
			nodes = append(nodes, string(node))
		}
		meta[kind.MetaPending] = strings.Join(nodes, ",")
		if pending.Advice != "" {
			meta[kind.MetaTry] = pending.Advice
		}
		for _, g := range pending.Graces {
			meta[kind.MetaUntil] = max(meta[kind.MetaUntil], g.Until.Time().UTC().Format(time.RFC3339))
			meta[kind.MetaTry] = "bring that node back, or wait: the restriction completes automatically, and conclave status shows it until then"
		}
		return kind.New(kind.BarrierPending, err.Error(), meta)
	case errors.As(err, &refused):
		if refused.Request != "" {
			meta[kind.MetaRequest] = refused.Request
		}
		if refused.RetryAfter > 0 {
			seconds := strconv.FormatUint(uint64(refused.RetryAfter), 10)
			meta[kind.MetaRetryAfter], meta[kind.MetaCause], meta[kind.MetaTry] = seconds, kind.CauseWriteLimit, "again in "+seconds+" s"
		}
		if k := kindOf(refused.Code); k.Known() {
			return kind.New(k, err.Error(), meta)
		}
	}
	switch {
	case errors.Is(err, policy.ErrNotUser):
		meta[kind.MetaTry] = "conclave why ACTION KEY, or ask an administrator: grants and the users label decide who may use a key"
	case errors.Is(err, control.ErrNotEnrolled):
		meta[kind.MetaTry] = "another node: --addr HOST:PORT, or CONCLAVE_ADDR"
	case errors.As(err, new(*control.NoClassError)):
		meta[kind.MetaTry] = "conclave class list"
	case errors.Is(err, policy.ErrRole):
		meta[kind.MetaTry] = "ask an administrator"
	}
	if k, known := kindOfError(err); known {
		addFacts(meta, k, err)
		return kind.New(k, err.Error(), meta)
	}
	d.log.Error("a call failed for a reason that callers are not shown", "err", err)
	return d.failed()
}

// addFacts puts into the metadata what the message says in words, and nothing else.
func addFacts(meta map[string]string, k kind.Kind, err error) {
	if refused, is := errors.AsType[*guard.VersionError](err); is {
		meta[kind.MetaKey], meta[kind.MetaVersion] = string(refused.Key), strconv.FormatUint(uint64(refused.Version), 10)
	}
	if k != kind.Unavailable {
		return
	}
	if silent, is := errors.AsType[*control.UnreachableError](err); is && !errors.Is(err, control.ErrOutcomeUnknown) {
		meta[kind.MetaCause], meta[kind.MetaPeer] = "unreachable", string(silent.Node)
	} else if name := control.NameOf(err); name != "" {
		meta[kind.MetaCause] = name
	}
}

// addWalletRefusal adds the fields by which a program decides what to do about a transaction that a wallet has not signed.
func addWalletRefusal(meta map[string]string, err error) {
	refusal, is := errors.AsType[*control.WalletError](err)
	if !is {
		return
	}
	for name, value := range map[string]string{
		kind.MetaRefusal: string(refusal.Class), kind.MetaTry: refusal.Advice,
		kind.MetaSignedWithdrawal: refusal.SignedWithdrawal, kind.MetaSignedTransaction: refusal.SignedTransaction,
	} {
		if value != "" {
			meta[name] = value
		}
	}
}

// failed is all that callers learn of a defect.
func (d *door) failed() error {
	return kind.New(kind.Internal, "node "+d.node+" failed; see its log for the cause", map[string]string{kind.MetaNode: d.node})
}
