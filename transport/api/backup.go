package api

import (
	"bufio"
	"bytes"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"

	"github.com/conclave-vault/conclave/transport/vaultpb"
	"github.com/conclave-vault/conclave/vault/policy"
)

// backupPiece is the size of one message of a backup.
const backupPiece = 256 << 10

// SaveBackup implements vaultpb.ClusterServer.
func (s clusterServer) SaveBackup(r *vaultpb.SaveBackupRequest, stream grpc.ServerStreamingServer[vaultpb.SaveBackupReply]) error {
	save := s.vault.Backups.Save
	if r.GetRequireLeader() {
		save = s.vault.Backups.SaveCurrent
	}
	_, err := as(stream.Context(), func(c policy.Principal) (proto.Message, error) {
		out := bufio.NewWriterSize(pieces{stream}, backupPiece)
		saved, err := save(stream.Context(), c, out)
		if err == nil {
			err = out.Flush()
		}
		if err != nil {
			return nil, err
		}
		return nil, stream.Send(&vaultpb.SaveBackupReply{
			Index: saved.Index, NewWallets: s.vault.Wallets.NewIn(saved.Index), WithoutLeader: saved.Alone,
		})
	})
	return err
}

// pieces sends what is written as messages.
type pieces struct {
	stream grpc.ServerStreamingServer[vaultpb.SaveBackupReply]
}

// Write implements io.Writer.
func (p pieces) Write(b []byte) (int, error) {
	if err := p.stream.Send(&vaultpb.SaveBackupReply{Data: bytes.Clone(b)}); err != nil { // gRPC may look at a message later
		return 0, err
	}
	return len(b), nil
}
