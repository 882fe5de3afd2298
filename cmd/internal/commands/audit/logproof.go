package audit

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"golang.org/x/mod/sumdb/tlog"

	"github.com/conclave-vault/conclave/cmd/internal/cli"
	"github.com/conclave-vault/conclave/cmd/internal/recovery/legacy"
	"github.com/conclave-vault/conclave/cmd/internal/terminal"
	"github.com/conclave-vault/conclave/internal/progress"
	"github.com/conclave-vault/conclave/internal/textfile"
	"github.com/conclave-vault/conclave/transport/client"
	"github.com/conclave-vault/conclave/transport/kind"
	"github.com/conclave-vault/conclave/transport/vaultpb"
	"github.com/conclave-vault/conclave/vault/audit/proof"
	"github.com/conclave-vault/conclave/vault/identity/pki"
)

func logCheckpoint(e *cli.Env) *cobra.Command {
	var from, keys, out string
	c := &cobra.Command{
		Use: "checkpoint", Args: cobra.NoArgs,
		Short: "Print a signed checkpoint of the log (works while sealed); store it where the cluster's operators cannot change it",
		RunE: e.WithClient(func(cmd *cobra.Command, c *client.Client, _ []string) error {
			note, err := earlier(e, from)
			if err != nil {
				return err
			}
			reply, _, err := checkpoint(e, cmd, c, note, keys)
			if err != nil {
				return reportFinding(e, cmd, err)
			}
			if e.Structured() {
				return e.Print(cli.Object{
					{Name: "note", Value: reply.GetNote()}, {Name: "size", Value: reply.GetSize()}, {Name: "root", Value: encodeHash(reply.GetRoot())}, {Name: "node", Value: reply.GetNode()}, {Name: "index", Value: reply.GetIndex()},
				})
			}
			return e.WriteOutput(out, []byte(reply.GetNote()))
		}),
	}
	c.Flags().StringVar(&from, "from", "", "`file` with an earlier checkpoint; also prove that the log is consistent with it")
	c.Flags().StringVar(&keys, "keys", "", keysHelp)
	c.Flags().StringVar(&out, "out", cli.StandardStream, "`file` to write it to")
	return c
}

func logKeys(e *cli.Env) *cobra.Command {
	return &cobra.Command{
		Use: "keys [FILE]", Args: cobra.MaximumNArgs(1),
		Short: "Print the nodes' public keys for checkpoints, one per line, for log verify --keys",
		Long: `Without FILE, print the checkpoint keys of the current nodes, verified against the cluster's CA (CONCLAVE_CACERT).

With FILE, an export from conclave log export, verify the export and print the keys of all nodes in the log, including former nodes.
Nodes that were removed as stolen are omitted. Pass these keys to conclave log verify --keys to verify files that were written
before a node or the cluster's CA was replaced.`,
		RunE: func(cmd *cobra.Command, args []string) error {
			if len(args) == 1 {
				report, err := verifiedFile(e, args[0], "", "", false)
				if err != nil {
					return reportFinding(e, cmd, err)
				}
				if report.First > 0 {
					e.Say("nodes that were certified before leaf %d are missing; export an archive for those: conclave log export --data-dir", report.First)
				}
				return printKeys(e, report.Nodes)
			}
			return e.WithClient(presentKeys(e))(cmd, args)
		},
	}
}

func presentKeys(e *cli.Env) func(*cobra.Command, *client.Client, []string) error {
	return func(cmd *cobra.Command, c *client.Client, _ []string) error {
		trust, err := trust(e, "")
		if err != nil {
			return err
		}
		reply, err := c.GetCheckpoint(cmd.Context(), &vaultpb.GetCheckpointRequest{})
		if err != nil {
			return err
		}
		keys, err := proof.KeysOf(reply.GetCertificates(), trust.Roots)
		if err != nil {
			return err
		}
		return printKeys(e, keys)
	}
}

func printKeys(e *cli.Env, keys proof.Keys) error {
	list := []any{}
	var text strings.Builder
	for _, k := range keys {
		list = append(list, cli.Object{{Name: "name", Value: k.Name}, {Name: "key", Value: k.String()}})
		fmt.Fprintln(&text, k)
	}
	if e.Structured() {
		return e.Print(cli.Object{{Name: "items", Value: list}})
	}
	return e.WriteText(text.String())
}

func logExport(e *cli.Env) *cobra.Command {
	var out string
	var kept keptLog
	c := &cobra.Command{
		Use: "export", Args: cobra.NoArgs,
		Short: "Export the whole log and a signed checkpoint as JSON Lines, for offline use with log verify",
		RunE: kept.or(kept.export(e, &out), e.WithClient(func(cmd *cobra.Command, c *client.Client, _ []string) error {
			reply, _, err := checkpoint(e, cmd, c, "", "")
			if err != nil {
				return err
			}
			sayFloor(e, reply.GetFloor())
			if out == cli.StandardStream && cli.IsTerminal(e.Deps.Stdout) { // the events themselves show the progress
				cmd.SetContext(progress.With(cmd.Context(), nil))
			}
			return e.Stream(out, func(w io.Writer) error { return writeExport(cmd, c, reply, w) })
		})),
	}
	kept.flags(c)
	c.Flags().StringVar(&out, "out", cli.StandardStream, "`file` to write it to")
	return c
}

// writeExport writes the log up to a checkpoint that was verified.
func writeExport(cmd *cobra.Command, c *client.Client, reply *vaultpb.CheckpointReply, w io.Writer) error {
	floor, err := floorOf(reply.GetFloor())
	if err != nil {
		return err
	}
	signed, err := proof.Claimed(reply.GetNote())
	if err != nil {
		return err
	}
	x, err := proof.NewExporterAt(w, reply.GetNote(), signed.Size, reply.GetCertificates(), floor)
	meter := progress.Start(cmd.Context(), int64(signed.Size-reply.GetFloor().GetLeaf()), "events")
	defer meter.End()
	for err == nil && !x.Done() {
		from := x.Next()
		err = exportPage(cmd, c, x)
		meter.Add(int64(x.Next() - from))
	}
	return err
}

func exportPage(cmd *cobra.Command, c *client.Client, x *proof.Exporter) error {
	from := x.Next()
	page, err := c.ReadRecords(cmd.Context(), &vaultpb.ReadRecordsRequest{From: from})
	if err != nil {
		return fmt.Errorf("reading the log from leaf %d: %w", from, err)
	}
	if len(page.GetRecords()) == 0 {
		why := page.GetDamage()
		if why == "" {
			why = "the node does not have the record yet"
		}
		return kind.New(kind.Unavailable, fmt.Sprintf("node %s, leaf %d: %s", page.GetNode(), from, why), map[string]string{kind.MetaTry: "again, or with another node (--addr): a node heals its log from the others"})
	}
	for _, r := range page.GetRecords() {
		if r.GetLeaf() != x.Next() {
			return fmt.Errorf("node %s gave leaf %d instead of %d", page.GetNode(), r.GetLeaf(), x.Next())
		}
		if x.Done() {
			break
		}
		if err := x.Add(r.GetLeaf(), r.GetData(), nil); err != nil {
			return fmt.Errorf("node %s: %w", page.GetNode(), err)
		}
	}
	return nil
}

func logProve(e *cli.Env) *cobra.Command {
	var out, keys string
	var kept keptLog
	c := &cobra.Command{
		Use: "prove KEY", Args: cobra.ExactArgs(1), ValidArgsFunction: e.Completing(cli.FirstArgument(cli.KeyNames)),
		Short: "Prove that a key's events are in the log, and that none is left out, against a signed checkpoint",
		RunE: kept.or(kept.prove(e, &keys, &out), e.WithClient(func(cmd *cobra.Command, c *client.Client, args []string) error {
			trust, err := trust(e, keys)
			if err != nil {
				return err
			}
			var proven bytes.Buffer
			if err := prove(e, cmd, c, args[0], &proven); err != nil {
				return err
			}
			return giveProof(e, cmd, proven.Bytes(), trust, out)
		})),
	}
	kept.flags(c)
	c.Flags().StringVar(&keys, "keys", "", keysHelp)
	c.Flags().StringVar(&out, "out", "",
		"`file` for the proof, which conclave log verify FILE checks on any machine; if omitted, print what was proven")
	return c
}

// prove writes the proof page by page; all pages are of the first one's tree.
func prove(e *cli.Env, cmd *cobra.Command, c *client.Client, key string, w io.Writer) error {
	var p *proof.Exporter
	query := &vaultpb.ProveKeyRequest{Name: key, PageSize: cli.MaxPage}
	next := func(q *vaultpb.ProveKeyRequest, token string) { q.PageToken, q.Size = token, query.GetSize() }
	for page, err := range client.Pages(cmd.Context(), c.ProveKey, query, next) {
		if err != nil {
			return err
		}
		if p == nil {
			cp := page.GetCheckpoint()
			query.Size = cp.GetSize()
			sayFloor(e, cp.GetFloor())
			if p, err = proof.NewProver(w, key, cp.GetNote(), page.GetCount(), cp.GetCertificates(), cp.GetFloor().GetLeaf()); err != nil {
				return err
			}
		}
		for _, r := range page.GetItems() {
			path, err := hashesOf(r.GetPath())
			if err != nil {
				return err
			}
			if err := p.Add(r.GetLeaf(), r.GetData(), path); err != nil {
				return err
			}
		}
	}
	return nil
}

const (
	maxTrustFile      = 1 << 20 // a bundle of certificates or a list of keys
	maxCheckpointFile = 64 << 10
)

// trust reads what a verification believes in: the cluster's CA, or a file of nodes' keys, or both: the CA does not vouch for a node
// that has left, and a checkpoint that it signed is true all the same.
func trust(e *cli.Env, keysFile string) (t proof.Trust, err error) {
	if keysFile != "" {
		if t.Keys, err = trustedKeys(e, keysFile); err != nil {
			return t, err
		}
	}
	path := e.Setting(e.Flags.CaCert, "CONCLAVE_CACERT")
	if path == "" && len(t.Keys) == 0 {
		return t, cli.BadArgument(proof.ErrTrust.Error(), "export CONCLAVE_CACERT=FILE   (or --cacert, or --keys with what conclave log keys printed)")
	}
	if path == "" {
		return t, nil
	}
	pem, err := e.ReadInput(path, maxTrustFile, "")
	if err != nil {
		return t, err
	}
	if t.Roots, err = pki.ParseTrusted(textfile.CleanPEM(pem)); err != nil {
		return t, cli.BadArgument(fmt.Sprintf("%s: %v", path, err), "")
	}
	return t, nil
}

func trustedKeys(e *cli.Env, path string) (proof.Keys, error) {
	data, err := e.ReadInput(path, maxTrustFile, "")
	if err != nil {
		return nil, err
	}
	keys, err := proof.ParseKeys(textfile.Unmarked(data))
	if err != nil {
		return nil, cli.BadArgument(fmt.Sprintf("%s: %v", path, err), "")
	}
	return keys, nil
}

// openReply verifies a checkpoint that a node sent.
func openReply(r *vaultpb.CheckpointReply, roots pki.Trusted) (proof.Checkpoint, proof.Keys, error) {
	keys, err := proof.KeysOf(r.GetCertificates(), roots)
	if err != nil {
		return proof.Checkpoint{}, nil, fmt.Errorf("node %s: %w", r.GetNode(), err)
	}
	c, _, err := proof.Open(r.GetNote(), keys)
	if err != nil {
		return proof.Checkpoint{}, nil, fmt.Errorf("node %s: %w", r.GetNode(), err)
	}
	return c, keys, nil
}

func hashesOf(list [][]byte) ([]tlog.Hash, error) {
	out := make([]tlog.Hash, len(list))
	for i, b := range list {
		if len(b) != tlog.HashSize {
			return nil, fmt.Errorf("%w: a hash of %d bytes", proof.ErrProof, len(b))
		}
		out[i] = tlog.Hash(b)
	}
	return out, nil
}

// earlier reads a checkpoint file that somebody kept; "" if none is named.
func earlier(e *cli.Env, path string) (string, error) {
	if path == "" {
		return "", nil
	}
	data, err := e.ReadInput(path, maxCheckpointFile, "")
	if err == nil && len(data) == 0 { // as after --from FILE >FILE
		return "", cli.BadArgument(path+" is empty, so there is no checkpoint to compare the log with", "an older copy of it")
	}
	return string(textfile.Text(data)), err
}

// checkpoint asks for a signed checkpoint, verifies it, and that it continues the earlier one in from ("": none).
func checkpoint(e *cli.Env, cmd *cobra.Command, c *client.Client, from, keysFile string) (*vaultpb.CheckpointReply, proof.Checkpoint, error) {
	trust, err := trust(e, keysFile)
	if err != nil {
		return nil, proof.Checkpoint{}, err
	}
	first, err := c.GetCheckpoint(cmd.Context(), &vaultpb.GetCheckpointRequest{})
	if err != nil {
		return nil, proof.Checkpoint{}, err
	}
	now, keys, err := openReply(first, trust.Roots)
	if err != nil || from == "" {
		return first, now, err
	}
	if precedesMigration(cmd.Context(), c, from, now) {
		return first, now, continuesByExport(e, cmd, c, first, from, trust)
	}
	old, _, err := proof.Open(from, slices.Concat(keys, trust.Keys))
	if errors.Is(err, proof.ErrSignature) { // its node may have left, and another may have that name now
		return first, now, explainUnknownSigner(continuesByExport(e, cmd, c, first, from, trust), first.GetFloor())
	}
	if err != nil {
		return nil, now, cli.BadArgument(fmt.Sprintf("the earlier checkpoint: %v", err), "")
	}
	if old.Size == 0 {
		return first, now, nil // everything continues the empty log
	}
	reply, err := c.GetCheckpoint(cmd.Context(), &vaultpb.GetCheckpointRequest{From: old.Size})
	if err != nil {
		return nil, now, err
	}
	if now, _, err = openReply(reply, trust.Roots); err != nil {
		return nil, now, err
	}
	return reply, now, continues(old, now, reply.GetConsistency())
}

// explainUnknownSigner words the result of looking for an earlier checkpoint's signer in the log. A log whose beginning is archived
// lacks the keys of the first nodes, so it cannot show that a checkpoint is forged.
func explainUnknownSigner(err error, floor *vaultpb.LogFloor) error {
	switch {
	case !errors.Is(err, proof.ErrSignature) && !errors.Is(err, proof.ErrArchived):
		return err
	case floor != nil:
		return cli.BadArgument(fmt.Sprintf("the earlier checkpoint: no current node signed it, and the events before leaf %d, "+
			"which may have its signer's key, are only in the archives", floor.GetLeaf()), proof.InArchive)
	}
	return cli.BadArgument(err.Error(), "")
}

// continues checks a consistency proof.
func continues(old, now proof.Checkpoint, consistency [][]byte) error {
	hashes, err := hashesOf(consistency)
	if err != nil {
		return err
	}
	if now.Cluster != old.Cluster {
		return fmt.Errorf("the earlier checkpoint belongs to cluster %s, but this one belongs to %s", old.Cluster, now.Cluster)
	}
	if now.Size < old.Size || tlog.CheckTree(hashes, int64(now.Size), now.Root, int64(old.Size), old.Root) != nil {
		return &proof.Finding{Reason: fmt.Sprintf("the log of %d records does not continue the one of %d records of the earlier "+
			"checkpoint: it was rewritten, or the cluster was restored from a backup that is older than the checkpoint (conclave log list "+
			"--action cluster.epoch)", now.Size, old.Size)}
	}
	return nil
}

// verifyFile verifies an export or a proof without a cluster.
func verifyFile(e *cli.Env, cmd *cobra.Command, path, from, keysFile string, uncounted bool) error {
	report, err := verifiedFile(e, path, from, keysFile, uncounted)
	if err != nil {
		return reportFinding(e, cmd, err)
	}
	return printReport(e, report)
}

func verifiedFile(e *cli.Env, path, from, keysFile string, uncounted bool) (proof.Report, error) {
	trust, err := trust(e, keysFile)
	if err != nil {
		return proof.Report{}, err
	}
	trust.Uncounted, trust.Former = uncounted, legacy.EventLayout()
	note, err := earlier(e, from)
	if err != nil {
		return proof.Report{}, err
	}
	in, err := cli.OpenInput(e.Ctx, e, path)
	if err != nil {
		return proof.Report{}, err
	}
	defer in.Close()
	return terminal.Await(e.Ctx, func() (proof.Report, error) {
		report, err := proof.Verify(in, note, trust)
		if err != nil && report.Former {
			err = formerError{err}
		}
		return report, err
	})
}

// reportFinding prints what is wrong as an object too, if that is wanted.
func reportFinding(e *cli.Env, cmd *cobra.Command, err error) error {
	var f *proof.Finding
	if !errors.As(err, &f) || !e.Structured() {
		return err
	}
	var leaf any
	if f.Leaf != nil {
		leaf = *f.Leaf
	}
	found := cli.Object{{Name: "ok", Value: false}, {Name: "leaf", Value: leaf}, {Name: "reason", Value: f.Reason}}
	return errors.Join(err, e.Print(withRelease(found, errors.As(err, new(formerError)))))
}

func printReport(e *cli.Env, r proof.Report) error {
	c := r.Checkpoint
	o := cli.Object{{Name: "ok", Value: true}, {Name: "cluster", Value: c.Cluster}, {Name: "size", Value: c.Size}, {Name: "root", Value: encodeHash(c.Root[:])}, {Name: "signed_by", Value: strings.Join(r.Signers, ", ")}}
	if r.Key != "" {
		o = append(o, cli.Object{{Name: "key", Value: r.Key}}...)
	}
	if r.First != 0 {
		o = append(o, cli.Object{{Name: "first_leaf", Value: r.First}}...)
	}
	if r.Uncounted {
		o = append(o, cli.Object{{Name: "count", Value: "not signed: the key may have more events"}}...)
	}
	if r.From != 0 {
		o = append(o, cli.Object{{Name: "continues", Value: r.From}}...)
	}
	if r.FormerFrom {
		o = append(o, cli.Object{{Name: "continues_release", Value: proof.FormerCommit}}...)
	}
	if !r.Last.IsZero() {
		o = append(o, cli.Object{{Name: "last_event", Value: r.Last.UTC()}}...)
	}
	return e.Print(withRelease(append(o, cli.Object{{Name: "events", Value: r.Events}}...), r.Former))
}
