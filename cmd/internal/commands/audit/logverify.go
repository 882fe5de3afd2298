package audit

import (
	"bytes"
	"context"
	"encoding/base64"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"golang.org/x/mod/sumdb/tlog"

	"github.com/conclave-vault/conclave/cmd/internal/cli"
	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/internal/progress"
	"github.com/conclave-vault/conclave/transport/client"
	"github.com/conclave-vault/conclave/transport/kind"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

const keysHelp = "`file` with node keys to trust (from conclave log keys), in addition to those certified by the cluster's CA"

// damage is what verification found: the log as one node holds it is not the log.
type damage struct {
	node   string
	leaf   any // uint64; nil if it cannot be told which
	reason string
}

func (d *damage) Error() string {
	if d.leaf == nil {
		return fmt.Sprintf("node %s: %s", d.node, d.reason)
	}
	return fmt.Sprintf("node %s, leaf %d: %s", d.node, d.leaf, d.reason)
}

func logVerify(e *cli.Env) *cobra.Command {
	var allowMissing, uncounted bool
	var from, keys string
	var kept keptLog
	c := &cobra.Command{
		Use: "verify [FILE]", Args: cobra.MaximumNArgs(1),
		Short: "Verify the log on every node's disk, or an exported FILE offline; exit code 1 on any difference",
		Long: `Without FILE, read the records on every node's disk, recompute the Merkle tree, and compare it with every node's state.
The command also fails while any node reports that histories differ (the alert tree-differs), even with --allow-missing.

With FILE ("-" for stdin), verify the output of conclave log export or conclave log prove without a cluster. The command trusts only
the cluster's CA (CONCLAVE_CACERT), against which it checks the node certificates in the file, or the node keys in --keys.

With --data-dir and --log-key, verify the log in a node's directory of an archive in the same way, against the newest checkpoint
there.

With --from, also verify that the log is consistent with a checkpoint that you saved earlier. This shows that nothing before that
checkpoint was rewritten.`,
		RunE: func(cmd *cobra.Command, args []string) error {
			if kept.dir != "" && len(args) == 1 {
				return cli.BadArgument("give either FILE or --data-dir", "")
			}
			if kept.dir != "" {
				return kept.verify(e, cmd, from, keys)
			}
			if len(args) == 1 {
				return verifyFile(e, cmd, args[0], from, keys, uncounted)
			}
			return e.WithClient(func(cmd *cobra.Command, c *client.Client, _ []string) error {
				return verifyOnline(e, cmd, c, allowMissing, from, keys)
			})(cmd, args)
		},
	}
	c.Flags().BoolVar(&allowMissing, "allow-missing", false, "verify the nodes that respond, and list those that do not")
	c.Flags().StringVar(&from, "from", "", "`file` with an earlier checkpoint (from conclave log checkpoint)")
	c.Flags().StringVar(&keys, "keys", "", keysHelp)
	c.Flags().BoolVar(&uncounted, "uncounted", false,
		"accept a proof without a signed count, such as one from an archive; it may omit events")
	kept.flags(c)
	return c
}

func verifyOnline(e *cli.Env, cmd *cobra.Command, c *client.Client, allowMissing bool, from, keys string) error {
	note, err := earlier(e, from)
	if err == nil && note != "" {
		_, _, err = checkpoint(e, cmd, c, note, keys)
	}
	if err != nil {
		return reportFinding(e, cmd, err)
	}
	result, err := verifyLog(e, cmd.Context(), c, allowMissing)
	var found *damage
	if errors.As(err, &found) {
		result = cli.Object{{Name: "ok", Value: false}, {Name: "node", Value: found.node}, {Name: "leaf", Value: found.leaf}, {Name: "reason", Value: found.reason}}
		if e.Structured() {
			err = errors.Join(err, e.Print(result))
		}
		return err
	}
	if err != nil {
		return err
	}
	return e.Print(result)
}

// verifyLog reads the same log from all nodes side by side.
func verifyLog(e *cli.Env, ctx context.Context, c *client.Client, allowMissing bool) (cli.Object, error) {
	reply, err := c.TreeHeads(ctx, &vaultpb.TreeHeadsRequest{})
	if err != nil {
		return nil, err
	}
	var disputing []string
	for _, head := range reply.GetHeads() {
		if head.GetDiffers() {
			disputing = append(disputing, head.GetNode())
		}
	}
	result, err := verifyCopies(e, ctx, &verification{client: c, allowMissing: allowMissing || len(disputing) > 0}, reply.GetHeads())
	if len(disputing) == 0 {
		return result, err
	}
	// The records may show where the histories part. If they do not, the nodes' word is enough.
	const runbook = "; the majority may have the false history: conclave help history-differs"
	if found, is := errors.AsType[*damage](err); is {
		return nil, &damage{found.node, found.leaf, found.reason + runbook}
	}
	return nil, &damage{strings.Join(disputing, ","), nil, "its committed history differs from that of other nodes" + runbook}
}

// verifyCopies checks the records of each node against its head, and against those of the other nodes.
func verifyCopies(e *cli.Env, ctx context.Context, v *verification, heads []*vaultpb.TreeHead) (_ cli.Object, err error) {
	for _, head := range heads {
		if head.GetError() != "" && len(head.GetRoot()) > 0 { // the node has answered, and its unapplied events may differ
			return nil, kind.New(kind.Unavailable, fmt.Sprintf("node %s: %s", head.GetNode(), head.GetError()),
				map[string]string{kind.MetaTry: "repeat the command when that node has caught up"})
		}
		if head.GetError() != "" {
			err = errors.Join(err, v.miss(head.GetNode(), head.GetError()))
			continue
		}
		v.copies = append(v.copies, &logCopy{head: head})
	}
	if err != nil {
		return nil, err
	}
	if len(v.copies) == 0 {
		return nil, kind.New(kind.Unavailable, "no node returned its tree head", nil)
	}
	if err := v.begin(); err != nil {
		return nil, err
	}
	sayFloor(e, v.floor)
	if err := v.run(ctx); err != nil {
		return nil, err
	}
	if len(v.copies) == 0 {
		return nil, kind.New(kind.Unavailable, "every node became unreachable while its log was read", nil)
	}
	return v.result(), nil
}

// verification compares the copies of the log that nodes hold.
type verification struct {
	client       *client.Client
	allowMissing bool
	copies       []*logCopy
	missing      []any
	floor        *vaultpb.LogFloor // nil: the log begins with leaf 0
}

// logCopy is one node's copy: the head of its state, and the records of its disk as they are read.
type logCopy struct {
	head *vaultpb.TreeHead
	page []*vaultpb.Record // read, not yet looked at
	tree fsm.Frontier
}

// miss notes a node that cannot be verified; an error, unless the user allows that.
func (v *verification) miss(node, reason string) error {
	if !v.allowMissing {
		return kind.New(kind.Unavailable, fmt.Sprintf("node %s: %s", node, reason),
			map[string]string{kind.MetaTry: "conclave log verify --allow-missing   (verifies the others)"})
	}
	v.missing = append(v.missing, cli.Object{{Name: "node", Value: node}, {Name: "reason", Value: reason}})
	return nil
}

func (v *verification) run(ctx context.Context) error {
	if err := v.reach(ctx); err != nil {
		return err
	}
	size := v.size()
	meter := progress.Start(ctx, int64(size-v.floor.GetLeaf()), "events")
	defer meter.End()
	for leaf := v.floor.GetLeaf(); leaf < size; leaf++ {
		meter.Add(1)
		if err := v.compare(ctx, leaf); err != nil {
			return err
		}
	}
	for _, c := range v.copies {
		root := c.tree.Root()
		if !bytes.Equal(root[:], c.head.GetRoot()) {
			return &damage{c.head.GetNode(), nil, fmt.Sprintf("its %d records make the root %s, its state has %s", c.tree.Size(), encodeHash(root[:]), encodeHash(c.head.GetRoot()))}
		}
	}
	return nil
}

func (v *verification) size() uint64 {
	var size uint64
	for _, c := range v.copies {
		size = max(size, c.head.GetSize())
	}
	return size
}

// compare checks one leaf on every node whose tree reaches it. Nodes with a smaller tree are behind, not wrong.
func (v *verification) compare(ctx context.Context, leaf uint64) error {
	hashes := map[string]tlog.Hash{}
	for _, c := range slices.Clone(v.copies) {
		if leaf >= c.head.GetSize() || leaf < c.tree.Size() {
			continue
		}
		hash, err := c.next(ctx, v.client, leaf)
		if errors.Is(ctx.Err(), context.Canceled) { // Ctrl-C is no reason to count a node as missing
			return ctx.Err()
		}
		if kind.Of(err) == kind.Unavailable || kind.Of(err) == kind.Deadline {
			if err := v.miss(c.head.GetNode(), err.Error()); err != nil {
				return err
			}
			v.copies = slices.DeleteFunc(v.copies, func(other *logCopy) bool { return other == c })
			continue
		}
		if err != nil {
			return err
		}
		hashes[c.head.GetNode()] = hash
		c.tree.AppendHash(hash)
	}
	return odd(hashes, leaf)
}

// next reads the node's record of leaf and returns its hash, recomputed from the bytes.
func (c *logCopy) next(ctx context.Context, api *client.Client, leaf uint64) (tlog.Hash, error) {
	node := c.head.GetNode()
	if len(c.page) == 0 {
		reply, err := api.ReadRecords(ctx, &vaultpb.ReadRecordsRequest{Node: node, From: leaf})
		if err != nil {
			return tlog.Hash{}, fmt.Errorf("reading the records of node %s from %d: %w", node, leaf, err)
		}
		c.page = reply.GetRecords()
		if len(c.page) == 0 && reply.GetDamage() != "" {
			return tlog.Hash{}, &damage{node, reply.GetDamagedLeaf(), "cannot be read: " + reply.GetDamage()}
		}
	}
	if len(c.page) == 0 || c.page[0].GetLeaf() != leaf {
		return tlog.Hash{}, &damage{node, leaf, "the record is missing"}
	}
	record := c.page[0]
	c.page = c.page[1:]
	hash := tlog.RecordHash(record.GetData())
	if !bytes.Equal(hash[:], record.GetHash()) {
		return tlog.Hash{}, &damage{node, leaf, "the record does not match the hash stored beside it"}
	}
	return hash, nil
}

// odd finds the node whose record differs from what most nodes hold. Between two it cannot tell which is right, and names
// both.
func odd(hashes map[string]tlog.Hash, leaf uint64) error {
	holders := map[tlog.Hash][]string{}
	for node, hash := range hashes {
		holders[hash] = append(holders[hash], node)
	}
	if len(holders) <= 1 {
		return nil
	}
	groups := make([][]string, 0, len(holders))
	for _, nodes := range holders {
		slices.Sort(nodes)
		groups = append(groups, nodes)
	}
	slices.SortFunc(groups, func(a, b []string) int {
		if len(a) != len(b) {
			return len(a) - len(b)
		}
		return strings.Compare(b[0], a[0])
	})
	few, most := groups[0], groups[len(groups)-1]
	return &damage{strings.Join(few, ","), leaf, "the record differs from that of " + strings.Join(most, ", ")}
}

func (v *verification) result() cli.Object {
	var largest *logCopy
	nodes := []any{}
	for _, c := range v.copies {
		root := c.tree.Root()
		nodes = append(nodes, cli.Object{{Name: "node", Value: c.head.GetNode()}, {Name: "size", Value: c.tree.Size()}, {Name: "root", Value: encodeHash(root[:])}})
		if largest == nil || c.tree.Size() > largest.tree.Size() {
			largest = c
		}
	}
	if v.missing == nil {
		v.missing = []any{}
	}
	root := largest.tree.Root()
	o := cli.Object{{Name: "ok", Value: true}, {Name: "size", Value: largest.tree.Size()}, {Name: "root", Value: encodeHash(root[:])}}
	if v.floor != nil {
		o = append(o, cli.Object{{Name: "first_leaf", Value: v.floor.GetLeaf()}}...)
	}
	return append(o, cli.Object{{Name: "nodes", Value: nodes}, {Name: "missing", Value: v.missing}}...)
}

// encodeHash prints a hash like all bytes.
func encodeHash(hash []byte) string { return base64.StdEncoding.EncodeToString(hash) }
