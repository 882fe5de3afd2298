package client

import (
	"context"
	"time"

	"github.com/conclave-vault/conclave/transport/vaultpb"
)

// SignedOff is the result of [Keys.SignOff] and [Keys.SignOffVersion].
type SignedOff struct {
	Versions []uint32
	// OtherCallerCount is how many other identities are known to have used those versions. OtherCallers names them, if you may
	// see names.
	OtherCallerCount int
	OtherCallers     []string
	// CallersIncomplete reports that the record has gaps, so there may be more callers.
	CallersIncomplete bool
	// Skipped has the versions of the range that were not signed off, because they may be needed. They are no error.
	Skipped []SkippedVersion
	// DestroyAt says when each of Versions will be destroyed if nobody intervenes, as far as that is planned.
	DestroyAt map[uint32]time.Time
}

// SkippedVersion is a version that [Keys.SignOff] has left out.
type SkippedVersion struct {
	Version uint32
	// Cause is command, cancelled, held, used, asked or read for a kept version, which only [Keys.SignOffVersion] finishes. It is
	// written if the version had a write after its replacement, and no rewrap since.
	Cause string
	At    time.Time // of the evidence
}

// SignOff states that nobody needs the versions of a key below the given one, so that they can be destroyed. Call it after every
// store and every backup has moved on, with the version that was primary when the re-encryption began. A later use of a version
// withdraws its sign-off. Check [SignedOff.Skipped] for the versions that were seen to be needed. It needs the right sign-off,
// or the right and approvals to destroy the key.
func (k Keys) SignOff(ctx context.Context, name string, below uint32, reason string) (SignedOff, error) {
	return signedOff(k.client.SignOff(ctx, &vaultpb.SignOffRequest{Name: name, Below: below, Reason: reason}))
}

// SignOffVersion states that nobody needs one version, even if it is kept. It carries out a person's decision, so a job should not
// call it for every version that [Keys.SignOff] skips. It needs the right and approvals to destroy the key.
func (k Keys) SignOffVersion(ctx context.Context, name string, version uint32, reason string) (SignedOff, error) {
	return signedOff(k.client.SignOff(ctx, &vaultpb.SignOffRequest{Name: name, Version: version, Reason: reason}))
}

func signedOff(reply *vaultpb.SignOffReply, err error) (SignedOff, error) {
	out := SignedOff{
		Versions: reply.GetVersions(), OtherCallers: reply.GetOtherCallers(),
		OtherCallerCount: int(reply.GetOtherCallerCount()), CallersIncomplete: reply.GetCallersIncomplete(),
	}
	for _, s := range reply.GetSkipped() {
		out.Skipped = append(out.Skipped, SkippedVersion{Version: s.GetVersion(), Cause: s.GetCause(), At: s.GetAt().AsTime()})
	}
	for _, d := range reply.GetDestructions() {
		if out.DestroyAt == nil {
			out.DestroyAt = map[uint32]time.Time{}
		}
		out.DestroyAt[d.GetVersion()] = d.GetAt().AsTime()
	}
	return out, err
}

// WithdrawSignOff withdraws the sign-off of one version, or of all versions (0), and holds any destruction that depended on it.
// Those versions are then kept, and it also confirms that a version stays which a call has made kept.
func (k Keys) WithdrawSignOff(ctx context.Context, name string, version uint32, reason string) (Key, error) {
	return repliedKey(k.client.WithdrawSignOff(ctx, &vaultpb.WithdrawSignOffRequest{Name: name, Version: version, Reason: reason}))
}
