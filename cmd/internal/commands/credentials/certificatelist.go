package credentials

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"google.golang.org/grpc"

	"github.com/conclave-vault/conclave/cmd/internal/cli"
	"github.com/conclave-vault/conclave/cmd/internal/listflag"
	"github.com/conclave-vault/conclave/transport/client"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

func pkiList(e *cli.Env) *cobra.Command {
	var pages cli.Paging
	var filter certificateFilter
	c := &cobra.Command{
		Use: "list", Short: "List the issued certificates (for tokens, see conclave token list)", Args: cobra.NoArgs,
		Long: `List the issued certificates. Every renewal adds one, so use --latest to see each holder once. For tokens, see
conclave token list.`,
		Example: "  conclave client-cert list --latest\n  conclave client-cert list --name billing --valid",
		RunE: e.WithClient(func(cmd *cobra.Command, c *client.Client, _ []string) error {
			if err := filter.check(cmd); err != nil {
				return err
			}
			list := c.ListCertificates
			if filter.given() {
				list = filter.apply(list, e.Look().Now)
				pages.None = "no certificate matches"
			}
			return cli.PrintList(cmd, e, &pages, list, &vaultpb.ListCertificatesRequest{}, certificateTable)
		}),
	}
	pages.Flags(c)
	filter.flags(c)
	return c
}

// certificateFilter selects certificates in the client.
type certificateFilter struct {
	names, roles  []string
	valid, latest bool
}

func (f *certificateFilter) flags(c *cobra.Command) {
	listflag.Var(c.Flags(), &f.names, "name", "only the certificates of the holders with these `names`")
	listflag.Var(c.Flags(), &f.roles, "role", "only these `roles`: "+strings.Join(roles, ", "))
	c.Flags().BoolVar(&f.valid, "valid", false, "leave out the certificates that have expired or are revoked")
	c.Flags().BoolVar(&f.latest, "latest", false,
		"only each holder's certificate that expires last; a revoked one only if the holder has no other")
	for _, filter := range []string{"name", "role", "valid", "latest"} {
		for _, paging := range []string{"limit", "page-size", "page-token"} { // the node's pages are those of the whole list
			c.MarkFlagsMutuallyExclusive(filter, paging)
		}
	}
}

func (f *certificateFilter) check(cmd *cobra.Command) error {
	if err := listflag.NotEmpty(cmd.Flags(), "name", "role"); err != nil {
		return cli.BadArgument(err.Error(), "")
	}
	for _, role := range f.roles {
		if !slices.Contains(roles, role) {
			return cli.BadArgument(fmt.Sprintf("--role %.40q is not one of %s", role, strings.Join(roles, ", ")), "")
		}
	}
	return nil
}

func (f *certificateFilter) given() bool {
	return len(f.names) > 0 || len(f.roles) > 0 || f.valid || f.latest
}

func (f *certificateFilter) excludes(c *vaultpb.Certificate, now time.Time) bool {
	named := slices.Contains(f.names, c.GetName()) || slices.Contains(f.names, c.GetRole()+"/"+c.GetName())
	otherName := len(f.names) > 0 && !named
	otherRole := len(f.roles) > 0 && !slices.Contains(f.roles, c.GetRole())
	invalid := c.GetRevoked() || now.After(c.GetNotAfter().AsTime())
	return otherName || otherRole || (f.valid && invalid)
}

type listCertificates = func(context.Context, *vaultpb.ListCertificatesRequest, ...grpc.CallOption) (*vaultpb.ListCertificatesReply, error)

// apply returns a call that reads all pages, and answers with one page of the selected certificates.
func (f *certificateFilter) apply(list listCertificates, now time.Time) listCertificates {
	return func(ctx context.Context, _ *vaultpb.ListCertificatesRequest, _ ...grpc.CallOption) (*vaultpb.ListCertificatesReply, error) {
		var selected []*vaultpb.Certificate
		next := func(q *vaultpb.ListCertificatesRequest, token string) { q.PageToken = token }
		for page, err := range client.Pages(ctx, list, &vaultpb.ListCertificatesRequest{PageSize: cli.MaxPage}, next) {
			if err != nil {
				return nil, err
			}
			for _, c := range page.GetItems() {
				if !f.excludes(c, now) {
					selected = append(selected, c)
				}
			}
		}
		if f.latest {
			selected = latestOfEachHolder(selected)
		}
		return &vaultpb.ListCertificatesReply{Items: selected}, nil
	}
}

// latestOfEachHolder keeps the certificate that decides how long each holder has access. The result is sorted by name.
func latestOfEachHolder(all []*vaultpb.Certificate) []*vaultpb.Certificate {
	byHolder := func(a, b *vaultpb.Certificate) int {
		return cmp.Or(cmp.Compare(a.GetName(), b.GetName()), cmp.Compare(a.GetRole(), b.GetRole()))
	}
	slices.SortStableFunc(all, func(a, b *vaultpb.Certificate) int { return cmp.Or(byHolder(a, b), longestAccessFirst(a, b)) })
	return slices.CompactFunc(all, func(a, b *vaultpb.Certificate) bool { return byHolder(a, b) == 0 })
}

func longestAccessFirst(a, b *vaultpb.Certificate) int {
	switch {
	case a.GetRevoked() == b.GetRevoked():
		return b.GetNotAfter().AsTime().Compare(a.GetNotAfter().AsTime())
	case a.GetRevoked():
		return 1
	}
	return -1
}
