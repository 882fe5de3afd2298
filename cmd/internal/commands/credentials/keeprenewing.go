package credentials

import (
	"context"
	"io"
	"time"

	"github.com/spf13/cobra"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/conclave-vault/conclave/cmd/internal/cli"
	"github.com/conclave-vault/conclave/fsm/warrant"
	"github.com/conclave-vault/conclave/transport/client"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

// KeepRenewing renews the credential when about a third of its time is over, so the cluster may be away for half of it. It returns when the command ends.
// The command must call Env.GuardCredentialsIf when it is made.
func KeepRenewing(e *cli.Env, cmd *cobra.Command, c *client.Client) {
	for told := ""; ; {
		life, err := renewOwn(e, cmd, c)
		if err == nil {
			told = ""
		} else if err.Error() != told && cmd.Context().Err() == nil {
			told = err.Error()
			e.Say("warning: the credential could not be renewed; trying again: %s", told)
		}
		select {
		case <-time.After(min(max(life/12, 5*time.Second), time.Hour)):
		case <-cmd.Context().Done():
			return
		}
	}
}

// renewOwn renews the caller's token or certificate if that is due, and returns how long it lasts each time.
func renewOwn(e *cli.Env, cmd *cobra.Command, c *client.Client) (life time.Duration, err error) {
	cfg, err := e.Config()
	if err != nil {
		return 0, err
	}
	if cfg.APIToken != "" {
		return RenewToken(cmd.Context(), e, c)
	}
	leaf, err := cli.LeafOf(cfg.Certificate)
	if err != nil {
		return 0, err
	}
	life = warrant.LifeOf(leaf.NotBefore, leaf.NotAfter)
	quiet := *e
	quiet.Deps.Stdout = io.Discard
	return life, renew(&quiet, cmd, renewal{within: durationpb.New(life * 2 / 3)})
}

func RenewToken(ctx context.Context, e *cli.Env, c *client.Client) (time.Duration, error) {
	reply, err := c.RenewToken(ctx, &vaultpb.RenewTokenRequest{})
	if err != nil {
		return 0, err
	}
	warnOfLastTerm(e, reply.GetToken())
	authority, err := c.GetAuthority(ctx, &vaultpb.GetAuthorityRequest{})
	if err == nil {
		_ = refreshCA(e, CertificatePEM(authority.GetCertificate())) // it has warned
	}
	return reply.GetToken().GetTtl().AsDuration(), err
}
