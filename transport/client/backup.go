package client

import (
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/conclave-vault/conclave/transport/kind"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

// backupSilence is how long a backup may stand still before the node counts as lost: at first it computes the digest of the whole state.
const backupSilence = 2 * time.Minute

// ErrBackupWithoutLeader reports a backup that is whole, but has only the state of a node that reached no leader. Keep it, because
// a cluster that has lost its majority may give no other. Its kind is Unavailable.
var ErrBackupWithoutLeader = kind.New(kind.Unavailable,
	"the backup is saved, but its node reached no leader, so it may lack the latest keys and revocations",
	map[string]string{kind.MetaTry: "keep this backup and the earlier ones, and save another from a node that reaches the leader"})

// SaveBackup writes a backup of the cluster to w, and returns the log index that it reflects. Another node is called as long as none has sent anything; after that
// the backup fails with its node, and what was written is worth nothing. Config.Timeout does not bound it, but ctx does.
//
// It prefers a node that reaches the leader. If none does, it writes a node's own state, and returns the index with ErrBackupWithoutLeader.
func (c *Client) SaveBackup(ctx context.Context, w io.Writer) (index uint64, err error) {
	last, err := c.FetchBackup(ctx, w)
	if last.GetWithoutLeader() {
		err = ErrBackupWithoutLeader
	}
	return last.GetIndex(), err
}

// FetchBackup is SaveBackup, but returns the node's last message, which has WithoutLeader in place of that error. If it has NewWallets,
// call ConfirmWalletBackup once the backup is stored: until then, those wallets warn that they are in no backup.
func (c *Client) FetchBackup(ctx context.Context, w io.Writer) (last *vaultpb.SaveBackupReply, err error) {
	begun, tooLong := false, c.tooLong(ctx)
	err = c.renewing(ctx, func(*caller) error {
		if begun {
			return err
		}
		seen, queue := newSightings(""), c.order()
		if len(queue) == 0 {
			return ErrClosed
		}
		// A node that refuses for want of a leader is asked again after all the others, unless it is the only one left.
		for i, nodes := 0, len(queue); i < len(queue); i++ {
			e, request := queue[i], &vaultpb.SaveBackupRequest{RequireLeader: i < nodes && i < len(queue)-1}
			err = c.observe(e, tooLong, func() (err error) {
				last, begun, err = c.saveBackup(ctx, e, request, w)
				return err
			})
			if err == nil || begun || ctx.Err() != nil || !another(e, err) {
				return err
			}
			seen.add(ctx, e.address, err)
			if answered := kind.Metadata(err)[kind.MetaCause] != ""; answered && request.GetRequireLeader() {
				queue = append(queue, e)
			}
		}
		return seen.err()
	})
	return last, err
}

func (c *Client) saveBackup(
	ctx context.Context, e *endpoint, request *vaultpb.SaveBackupRequest, w io.Writer,
) (last *vaultpb.SaveBackupReply, begun bool, err error) {
	ctx, cancel := context.WithCancelCause(c.demanding(ctx, vaultpb.Cluster_SaveBackup_FullMethodName))
	defer cancel(nil)
	silent := kind.New(kind.Unavailable, fmt.Sprintf("the node sent nothing for %v", backupSilence), nil)
	watchdog := time.AfterFunc(backupSilence, func() { cancel(silent) })
	defer watchdog.Stop()
	stream, err := vaultpb.NewClusterClient(e.conn).SaveBackup(ctx, request)
	for err == nil {
		var piece *vaultpb.SaveBackupReply
		if piece, err = stream.Recv(); err != nil {
			break
		}
		watchdog.Stop() // how long the caller takes to write is not the node's silence
		if len(piece.GetData()) > 0 {
			begun = true
			if _, err := w.Write(piece.GetData()); err != nil {
				return nil, begun, err
			}
		}
		last = piece
		c.saw(nil, piece, nil)
		watchdog.Reset(backupSilence)
	}
	switch {
	case errors.Is(err, io.EOF) && last.GetIndex() > 0:
		return last, begun, nil
	case errors.Is(err, io.EOF):
		err = kind.New(kind.Unavailable, "the node ended the backup before its end", nil)
	case context.Cause(ctx) == silent:
		err = silent
	default:
		err = e.explained(kind.Received(err))
	}
	return nil, begun, err
}
