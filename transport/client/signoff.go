package client

import (
	"context"

	"github.com/conclave-vault/conclave/transport/vaultpb"
)

// SignedOff is the result of [Keys.SignOff].
type SignedOff struct {
	Versions []uint32
	// OtherCallerCount is how many other identities are known to have used those versions. OtherCallers names them, if you may
	// see names.
	OtherCallerCount int
	OtherCallers     []string
	// CallersIncomplete reports that the record has gaps, so there may be more callers.
	CallersIncomplete bool
}

// SignOff states that nobody needs the versions of a key below the given one, so that they can be destroyed. Call it after every
// store and every backup has moved on, with the version that was primary when the re-encryption began. A later use of a version
// withdraws its sign-off. It needs feature level 5, and the right sign-off or the right and approvals to destroy the key.
func (k Keys) SignOff(ctx context.Context, name string, below uint32, reason string) (SignedOff, error) {
	reply, err := k.client.SignOff(ctx, &vaultpb.SignOffRequest{Name: name, Below: below, Reason: reason})
	return SignedOff{
		Versions: reply.GetVersions(), OtherCallers: reply.GetOtherCallers(),
		OtherCallerCount: int(reply.GetOtherCallerCount()), CallersIncomplete: reply.GetCallersIncomplete(),
	}, err
}

// WithdrawSignOff withdraws the sign-off of one version, or of all versions (0), and holds any destruction that depended on it.
func (k Keys) WithdrawSignOff(ctx context.Context, name string, version uint32, reason string) (Key, error) {
	return repliedKey(k.client.WithdrawSignOff(ctx, &vaultpb.WithdrawSignOffRequest{Name: name, Version: version, Reason: reason}))
}
