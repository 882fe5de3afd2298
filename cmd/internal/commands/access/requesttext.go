package access

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/conclave-vault/conclave/cmd/internal/cli"
	"github.com/conclave-vault/conclave/internal/quote"
	"github.com/conclave-vault/conclave/transport/advice/approval"
	"github.com/conclave-vault/conclave/transport/advice/plain"
	"github.com/conclave-vault/conclave/transport/client"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

// walletTime bounds the search of a wallet's history, without which a request can still be shown.
const walletTime = 10 * time.Second

// actOf is a request in a list.
func actOf(r *vaultpb.ChangeRequest) string {
	b, err := approval.Read(r, time.Now())
	if err != nil {
		return approval.Unreadable
	} else if b.Wallet != "" {
		return b.Headline + " (" + strings.Join(append([]string{b.Wallet}, b.Distinction()...), ", ") + ")"
	}
	return b.Headline
}

// flagsOf goes before a request in a list, if it looks like a payment to a known address but is not, or may pay a second time.
func flagsOf(ctx context.Context, wallets *approval.Wallets, r *vaultpb.ChangeRequest) (flags string) {
	b, err := approval.Read(r, time.Now())
	if err != nil {
		return ""
	}
	ctx, cancel := context.WithTimeout(ctx, walletTime)
	defer cancel()
	wallets.Report(ctx, &b)
	if slices.ContainsFunc(b.Reported, func(f approval.Fact) bool { return f.Name == approval.Lookalike }) {
		flags += "LOOKALIKE ADDRESS: "
	}
	if slices.ContainsFunc(b.Reported, func(f approval.Fact) bool { return f.Name == approval.SignedBefore }) {
		flags += "SIGNED BEFORE: "
	}
	return flags
}

// inWords is a request for people. If nobody will read it, it is only checked, and the node is asked nothing more.
func inWords(ctx context.Context, e *cli.Env, c *client.Client, r *vaultpb.ChangeRequest, read bool) (string, error) {
	b, err := approval.Read(r, e.Look().Now)
	if err != nil || !read {
		return "", err
	}
	ctx, cancel := context.WithTimeout(ctx, walletTime)
	defer cancel()
	approval.NewWallets(c).Report(ctx, &b)
	b.ReportDependants(ctx, c, r.GetId())

	var t requestText
	t.WriteString(quote.Line(b.Headline) + "\n")
	t.section(approval.SignedHeading, withGroups(b.Lead))
	var changes []approval.Fact
	for _, change := range b.Changes {
		changes = append(changes, approval.Fact{Name: change.Name, Value: change.Old + " -> " + change.New})
	}
	t.section(approval.ChangesHeading, changes)
	t.section(approval.ReportedHeading, b.Reported)
	t.section(approval.RequesterHeading, []approval.Fact{{Name: "reason", Value: b.Says()}})
	t.section(b.TermsHeading(), b.Terms)
	t.WriteString("\n")
	t.line("request", r.GetId())
	t.line("state", strings.TrimSuffix(r.GetState()+": "+r.GetEndReason(), ": "))
	t.line("requester", b.Requester())
	for _, q := range r.GetQuorums() {
		t.line("needs", q.GetNeeds())
		t.line("approved", strings.Join(q.GetHave(), ", "))
		t.line("can", strings.Join(q.GetCan(), ", "))
	}
	if r.GetState() != "waiting" && r.GetState() != "approved" {
		t.line("approved", strings.Join(approval.ApprovedBy(r), ", "))
	}
	t.line("expires", plain.Date(r.GetExpiresAt().AsTime()))
	return t.String(), nil
}

// withGroups repeats each address in groups, to compare it or to read it aloud. The unbroken form is for copying.
func withGroups(facts []approval.Fact) (all []approval.Fact) {
	for _, f := range facts {
		all = append(all, f)
		for _, piece := range f.Pieces() {
			if piece.Groups != nil {
				all = append(all, approval.Fact{Name: "to compare", Value: strings.Join(piece.Groups, " ")})
			}
		}
	}
	return all
}

type requestText struct{ strings.Builder }

func (t *requestText) line(name, value string) {
	if value != "" {
		_, _ = fmt.Fprintf(t, "%-10s  %s\n", name, quote.Line(value))
	}
}

// section indents its facts, so that no user's text can pass for a heading.
func (t *requestText) section(heading string, facts []approval.Fact) {
	width := 0
	for _, f := range facts {
		width = max(width, len(f.Name))
	}
	for i, f := range facts {
		if i == 0 {
			t.WriteString("\n" + heading + ":\n")
		}
		mark := " "
		if f.Warns {
			mark = "!"
		}
		_, _ = fmt.Fprintf(t, "%s %-*s  %s\n", mark, width, quote.Line(f.Name), cmp.Or(quote.Line(f.Value), cli.Empty))
	}
}

func showRequest(ctx context.Context, e *cli.Env, c *client.Client, reply *vaultpb.RequestReply, err error) error {
	if err != nil {
		return err
	}
	words, err := inWords(ctx, e, c, reply.GetRequest(), !e.Structured())
	if err != nil {
		return err
	}
	return e.PrintText(cli.Message(reply.GetRequest().ProtoReflect()).With("index", reply.GetIndex()), words)
}
