package guide

import (
	"context"
	"fmt"
	"os"
	"slices"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/internal/quote"
	"github.com/conclave-vault/conclave/internal/suggest"
	"github.com/conclave-vault/conclave/internal/wholefile"
	"github.com/conclave-vault/conclave/transport/client"
	"github.com/conclave-vault/conclave/transport/kind"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

// A join token lasts long enough to install a machine. Its file is replaced early, so that a copy is good for the usual 15 minutes.
const (
	tokenLife    = time.Hour
	tokenRenewal = tokenLife - 15*time.Minute
)

func (g *Guide) tokenFile(node fsm.NodeID) string { return g.path(string(node) + tokenSuffix) }

// offerToken keeps a valid join token for a node in the directory, and returns a line that says where to get one.
func (g *Guide) offerToken(ctx context.Context, node fsm.NodeID) string {
	byHand := fmt.Sprintf("%s: an administrator runs: %s", node, suggest.Command("conclave node token %s", node))
	if g.admin == nil || !g.admin.local {
		return byHand
	}
	err := g.refused[node]
	if info, absent := os.Stat(g.tokenFile(node)); err == nil && (absent != nil || time.Since(info.ModTime()) > tokenRenewal) {
		err = g.createToken(ctx, node)
	}
	switch {
	case err == nil:
		return fmt.Sprintf("%s: its token is in %s", node, g.tokenFile(node))
	case slices.Contains([]kind.Kind{kind.Unavailable, kind.Deadline, kind.Unauthenticated}, kind.Of(err)):
		return fmt.Sprintf("%s: no token yet, trying again: %s", node, quote.Line(err.Error()))
	}
	g.refused[node] = err // not tried again: under an approval rule, each try would open a request
	return byHand + "\n    The guide could not: " + quote.Line(err.Error())
}

func (g *Guide) createToken(ctx context.Context, node fsm.NodeID) error {
	cfg := client.Config{Addresses: []string{g.cfg.API.Advertise}}
	if err := cfg.LoadFiles(g.admin.caFile(), g.admin.file(".crt"), g.admin.file(".key")); err != nil {
		return err
	}
	c, err := client.New(cfg)
	if err != nil {
		return err
	}
	defer func() { _ = c.Close() }() // the reply has arrived or not
	reply, err := c.CreateJoinToken(ctx, &vaultpb.CreateJoinTokenRequest{Node: string(node), Ttl: durationpb.New(tokenLife)})
	if err != nil {
		return err
	}
	return wholefile.Replace(g.tokenFile(node), []byte(reply.GetToken()+"\n"))
}
