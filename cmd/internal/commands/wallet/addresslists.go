package wallet

import (
	"cmp"
	"context"
	"crypto/sha256"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/conclave-vault/conclave/cmd/internal/cli"
	"github.com/conclave-vault/conclave/cmd/internal/commands/access"
	"github.com/conclave-vault/conclave/cmd/internal/listflag"
	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/transport/client"
	"github.com/conclave-vault/conclave/transport/kind"
	"github.com/conclave-vault/conclave/transport/vaultpb"
	"github.com/conclave-vault/conclave/vault/wallet"
)

// maxListFile holds the largest list, also in UTF-16 and with comments.
const maxListFile = 64 << 20

func addressListCommand(e *cli.Env) *cobra.Command {
	var staged bool
	c := &cobra.Command{
		Use: "address-list [NAME]", Short: "List the address lists, or print the addresses of one", Args: cobra.MaximumNArgs(1),
	}
	c.Long = `List the address lists that you may see, or print the addresses of one, sorted and one to a line. An approval request for a
large change shows a SHA-256. To check it, hash the output of --staged.`
	c.Flags().BoolVar(&staged, "staged", false, "print the addresses of the change that is staged")
	return access.AsApprover(e, c, func(cmd *cobra.Command, c *client.Client, args []string) error {
		if len(args) == 0 && staged {
			return cli.BadArgument("--staged needs the name of a list", "conclave wallet address-list")
		}
		reply, err := readList(cmd.Context(), c, strings.Join(args, ""), staged)
		switch {
		case err != nil:
			return err
		case len(args) > 0:
			return e.PrintText(reply, lines(reply.GetAddresses()))
		case len(reply.GetLists()) == 0:
			e.Say("there is no address list that you may see")
		}
		return e.PrintText(reply, listsTable(reply.GetLists()))
	})
}

func lines(addresses []string) string { return strings.Join(append(slices.Clip(addresses), ""), "\n") }

func listsTable(lists []*vaultpb.AddressList) string {
	if len(lists) == 0 {
		return ""
	}
	rows := []string{"NAME\tKIND\tCHAIN\tADDRESSES\tSTAGED\tWALLETS"}
	for _, l := range lists {
		rows = append(rows, fmt.Sprintf("%s\t%s\t%s\t%d\t%d\t%s", l.GetName(), l.GetKind(), strings.TrimSpace(l.GetChain()+" "+l.GetNetwork()),
			l.GetCount(), l.GetStaged(), cmp.Or(strings.Join(l.GetWallets(), ", "), cli.Empty)))
	}
	return table(rows)
}

// readList returns the last page, with the addresses of all pages.
func readList(ctx context.Context, c *client.Client, name string, staged bool) (*vaultpb.AddressListsReply, error) {
	var addresses []string
	for req := (&vaultpb.GetAddressListsRequest{Name: name, Staged: staged, PageSize: cli.MaxPage}); ; {
		page, err := c.GetAddressLists(ctx, req)
		if err != nil {
			return nil, err
		}
		addresses = append(addresses, page.GetAddresses()...)
		if req.PageToken = page.GetNextPageToken(); req.PageToken == "" {
			page.Addresses = addresses
			return page, nil
		}
	}
}

// listChange is one run of set-address-list.
type listChange struct {
	wallet.ListChange
	files       []string
	add, remove []string

	client  *client.Client
	kind    fsm.ListKind
	skipped []string // the addresses of other chains that were left out
	last    *vaultpb.AddressListsReply
}

func setAddressListCommand(e *cli.Env) *cobra.Command {
	var l listChange
	c := cli.NameArg(e, listNames, "set-address-list", "Create, change or delete a list of addresses that wallets allow or deny",
		func(cmd *cobra.Command, c *client.Client, name string) error {
			l.Name, l.client = name, c
			if err := listflag.NotEmpty(cmd.Flags(), "add", "remove"); err != nil {
				return err
			}
			if err := l.run(cmd.Context(), e); err != nil {
				return err
			}
			return e.PrintText(l.last, listsTable(l.last.GetLists()))
		})
	c.Long = `Create, change or delete an address list. Wallets name it in allow_lists or deny_lists; see conclave help wallet-rules.

Denying an address, or removing one from an allow list, takes effect at once, like a revocation. The opposite needs the approvers of every
wallet that uses the list, and exits with code 5 until they agree; then run the command again. If a change does both, the restriction
is applied first. A deny list skips the valid addresses of other chains, and reports them.`
	c.Example = "  conclave wallet set-address-list sanctions --kind deny --chain ethereum \\\n    --file sdn.txt"
	f := c.Flags()
	f.StringVar(&l.Kind, "kind", "", "of a new list: `allow` or deny")
	f.StringVar(&l.Chain, "chain", "", "of a new list: the `chain`, as for wallet create")
	f.StringVar(&l.Network, "network", "", "of a new list: the `network`, as for wallet create")
	listflag.LinesVar(f, &l.files, "file",
		"`file` that replaces the list, one address to a line; # begins a comment; - is stdin; repeatable")
	listflag.Var(f, &l.add, "add", "`addresses` to add; repeatable")
	listflag.Var(f, &l.remove, "remove", "`addresses` to remove; repeatable")
	f.BoolVar(&l.Delete, "delete", false, "delete the list, which no wallet may use")
	for _, part := range []string{"add", "remove"} {
		c.MarkFlagsMutuallyExclusive("file", part, "delete")
	}
	c.MarkFlagsOneRequired("kind", "file", "add", "remove", "delete")
	cli.WhyFlag(c, &l.Reason, false)
	return c
}

func listNames(ctx context.Context, c *client.Client, _ *cobra.Command, _ []string, _ string) (names []string, err error) {
	reply, err := c.GetAddressLists(ctx, &vaultpb.GetAddressListsRequest{})
	for _, l := range reply.GetLists() {
		names = append(names, cli.Described(l.GetName(), l.GetKind()))
	}
	return names, err
}

// run reads all of its input before it changes anything.
func (l *listChange) run(ctx context.Context, e *cli.Env) (err error) {
	if l.Delete {
		return l.send(ctx, false, "", nil)
	}
	has, err := l.current(ctx)
	if err != nil {
		return err
	}
	add, remove, err := l.wanted(e, has)
	if err != nil {
		return err
	}
	if len(l.skipped) > 0 {
		e.Say("%s", skippedNote(l.skipped))
	}
	tighter, looser := remove, add
	if l.kind.Deny {
		tighter, looser = add, remove
	}
	if err := l.tighten(ctx, tighter); err != nil {
		return err
	}
	if len(tighter) > 0 && len(looser) == 0 {
		return nil
	}
	if len(tighter) > 0 {
		e.Say("the part of the change that allows less is in force")
	}
	return l.loosen(ctx, looser)
}

func (l *listChange) tighten(ctx context.Context, addresses []string) error {
	for piece := range slices.Chunk(addresses, fsm.MaxChangedAddresses) {
		if err := l.send(ctx, !l.kind.Deny, "", piece); err != nil {
			return err
		}
	}
	return nil
}

func (l *listChange) loosen(ctx context.Context, looser []string) error {
	if len(looser) > fsm.MaxChangedAddresses {
		return l.stage(ctx, looser)
	}
	return l.send(ctx, l.kind.Deny, "", looser)
}

// current learns the list's kind, and returns its addresses if some may be removed.
func (l *listChange) current(ctx context.Context) (addresses []string, err error) {
	var reply *vaultpb.AddressListsReply
	if len(l.files) > 0 || len(l.remove) > 0 {
		reply, err = readList(ctx, l.client, l.Name, false)
	} else {
		reply, err = l.client.GetAddressLists(ctx, &vaultpb.GetAddressListsRequest{Name: l.Name, PageSize: 1})
	}
	var existing fsm.ListKind
	switch missing := kind.Of(err) == kind.NotFound; {
	case missing && (l.Kind == "" || l.Chain == ""):
		return nil, kind.New(kind.NotFound, "there is no address list "+l.Name+"; a new one needs --kind and --chain", nil)
	case err != nil && !missing:
		return nil, err
	case !missing:
		found := reply.GetLists()[0]
		existing = fsm.ListKind{Deny: found.GetKind() == wallet.DenyList, Chain: fsm.Family(found.GetChain()), Network: found.GetNetwork()}
	}
	if l.kind, err = wallet.ListKindOf(l.ListChange, existing); err != nil {
		return nil, cli.BadArgument(err.Error(), "")
	}
	if existing.Chain != "" && existing != l.kind {
		return nil, cli.BadArgument(fmt.Sprintf("%s is %s, and cannot become %s", l.Name, existing, l.kind), "")
	}
	return reply.GetAddresses(), nil
}

// without returns the addresses that are not among the others, which are sorted.
func without(some, others []string) []string {
	return slices.DeleteFunc(slices.Clone(some), func(a string) bool {
		_, found := slices.BinarySearch(others, a)
		return found
	})
}

// wanted returns the addresses to add and to remove, sorted.
func (l *listChange) wanted(e *cli.Env, has []string) (add, remove []string, err error) {
	if len(l.files) == 0 {
		if add, err = l.spelled(l.kind.Deny, listSource{"--add, item", slices.Values(l.add)}); err != nil {
			return nil, nil, err
		}
		remove, err = l.spelled(false, listSource{"--remove, item", slices.Values(l.remove)})
		if err == nil && len(without(add, remove)) != len(add) {
			err = cli.BadArgument("--add and --remove name the same address", "")
		}
		if absent := without(remove, has); len(absent) > 0 { // a mistyped address would leave the intended one in the list
			e.Say("warning: %s does not have %s (%d in all)", l.Name, absent[0], len(absent))
		}
		return add, remove, err
	}
	sources, err := readListFiles(e, l.files)
	if err != nil {
		return nil, nil, err
	}
	all, err := l.spelled(l.kind.Deny, sources...)
	if err != nil {
		return nil, nil, err
	}
	if remove = without(has, all); l.kind.Deny && len(remove) > 0 { // such as when sanctions files are loaded one after another
		e.Say("warning: --file replaces the list, so this change stops denying %s (%d in all); "+
			"to load several files, repeat --file in one command", remove[0], len(remove))
	}
	return without(all, has), remove, nil
}

// stage labels the pieces with their hash, so that a second run continues the same change.
func (l *listChange) stage(ctx context.Context, addresses []string) error {
	label := fmt.Sprintf("%x", sha256.Sum256([]byte(lines(addresses))))
	for piece := range slices.Chunk(addresses, fsm.MaxStagedAddresses) {
		if err := l.send(ctx, l.kind.Deny, label, piece); err != nil {
			return err
		}
	}
	if lists := l.last.GetLists(); len(lists) == 0 || int(lists[0].GetStaged()) != len(addresses) {
		return kind.New(kind.Conflict, "someone else has staged a change of "+l.Name+" at the same time: repeat the command", nil)
	}
	return l.send(ctx, l.kind.Deny, label, nil)
}

func (l *listChange) send(ctx context.Context, remove bool, stage string, addresses []string) (err error) {
	l.last, err = l.client.ChangeAddressList(ctx, &vaultpb.ChangeAddressListRequest{
		Name: l.Name, Kind: l.Kind, Chain: l.Chain, Network: l.Network, Addresses: addresses, Remove: remove, Stage: stage, Delete: l.Delete,
		Reason: l.Reason,
	})
	return err
}
