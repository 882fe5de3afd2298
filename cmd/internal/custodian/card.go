package custodian

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"os"

	"google.golang.org/grpc"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/internal/textfile"
	"github.com/conclave-vault/conclave/transport/vaultpb"
	"github.com/conclave-vault/conclave/vault/custody/ceremony"
)

// cardBytes is more than a card has: what is longer is none, and is not read to its end.
const cardBytes = 1024

// ReadCard reads a custodian's public card from a file.
func ReadCard(path string) (fsm.Custodian, error) {
	f, err := os.Open(path)
	if err != nil {
		return fsm.Custodian{}, fmt.Errorf("reading a public card: %w", err)
	}
	defer f.Close()
	content, err := io.ReadAll(io.LimitReader(f, cardBytes))
	if err != nil {
		return fsm.Custodian{}, fmt.Errorf("reading a public card: %w", err)
	}
	defer clear(content) // it may be an identity, given by mistake
	text := textfile.Unmarked(content)
	defer clear(text)
	c, err := ceremony.ParsePublic(text)
	if err != nil && ceremony.IsIdentity(text) {
		return fsm.Custodian{}, badUsage("%s is a custodian's secret identity, and not the card, which ends in .card or .pub. If somebody "+
			"sent it to you, it is not secret any more: they must create a new identity", path)
	}
	if err != nil {
		return fsm.Custodian{}, fmt.Errorf("reading %s: %w", path, err)
	}
	return c, nil
}

// ReadInvitation reads an invitation from a file.
func ReadInvitation(path string) (ceremony.Invitation, error) {
	f, err := os.Open(path)
	if err != nil {
		return ceremony.Invitation{}, badUsage("reading the invitation: %v", err)
	}
	defer f.Close()
	text, err := io.ReadAll(io.LimitReader(f, ceremony.MaxInvitation))
	defer clear(text) // it may be an identity, given by mistake
	v, bad := ceremony.ParseInvitation(text)
	if err = cmp.Or(err, bad); err != nil {
		return v, badUsage("%s: %v", path, err)
	}
	return v, nil
}

// InvitationOf asks the cluster for what all its invitations say.
func InvitationOf(ctx context.Context, conn grpc.ClientConnInterface) (v ceremony.Invitation, _ error) {
	api := vaultpb.NewClusterClient(conn)
	s, err := api.Status(ctx, &vaultpb.StatusRequest{SkipDigests: true})
	if err != nil {
		return v, fmt.Errorf("asking for the nodes: %w", err)
	}
	authority, err := api.GetAuthority(ctx, &vaultpb.GetAuthorityRequest{})
	if err != nil {
		return v, fmt.Errorf("fetching the cluster's CA: %w", err)
	}
	v.Contact = ceremony.Contact{ClusterID: s.GetCluster(), Addresses: each(s.GetNodes(), (*vaultpb.NodeStatus).GetAddr), Authority: authority.GetCertificate()}
	if v.Purpose = fsm.PurposeCustodians; s.GetMasterGeneration() == 0 {
		v.Purpose = fsm.PurposeGenesis
	}
	return v, nil
}

// A custodian's three files have three endings, so that nobody sends the wrong one.
const InviteEnding, IdentityEnding, CardEnding = ".invite", ".identity", ".card"
