package audit

import (
	"bytes"
	"context"
	"fmt"
	"strings"
	"sync"

	"github.com/spf13/cobra"
	"google.golang.org/grpc"

	"github.com/conclave-vault/conclave/cmd/internal/cli"
	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/transport/vaultpb"
	"github.com/conclave-vault/conclave/vault/audit/proof"
)

// sayFloor says what an answer lacks, and where that is.
func sayFloor(e *cli.Env, f *vaultpb.LogFloor) {
	if f.GetLeaf() == 0 {
		return
	}
	where := "other folders of the archives"
	if nodes := f.GetArchives(); len(nodes) > 0 {
		where = "the archives (the last ones in those of " + strings.Join(nodes, ", ") + ")"
	}
	e.Say("events before leaf %d are not included; they are in %s: conclave help archive", f.GetLeaf(), where)
}

// SayingFloor has a list of events say once that it begins at the floor.
func SayingFloor[Q any](e *cli.Env, ask func(context.Context, Q, ...grpc.CallOption) (*vaultpb.EventList, error)) func(context.Context, Q, ...grpc.CallOption) (*vaultpb.EventList, error) {
	var once sync.Once
	return func(ctx context.Context, q Q, options ...grpc.CallOption) (*vaultpb.EventList, error) {
		page, err := ask(ctx, q, options...)
		if page.GetArchived() != nil {
			once.Do(func() { sayFloor(e, page.GetArchived()) })
		}
		return page, err
	}
}

func floorOf(f *vaultpb.LogFloor) (proof.Floor, error) {
	hashes, err := hashesOf(f.GetFrontier())
	return proof.Floor{Leaf: f.GetLeaf(), Frontier: hashes}, err
}

// begin has each copy begin at its own node's floor, so that no node's word spares another one's records. A wrong frontier does not lead to the node's root.
func (v *verification) begin() error {
	for _, c := range v.copies {
		if c.head.GetFloor().GetLeaf() > v.floor.GetLeaf() {
			v.floor = c.head.GetFloor()
		}
		floor, err := floorOf(c.head.GetFloor())
		if err != nil {
			return err
		}
		var hashes [][32]byte
		for _, h := range floor.Frontier {
			hashes = append(hashes, h)
		}
		if c.tree, err = fsm.NewFrontier(floor.Leaf, hashes); err != nil {
			return err
		}
	}
	all := v.copies
	v.copies = nil
	for _, c := range all {
		if c.head.GetSize() >= v.floor.GetLeaf() {
			v.copies = append(v.copies, c)
		} else if err := v.miss(c.head.GetNode(), fmt.Sprintf("it is behind: it has %d events, and the log begins at leaf %d", c.head.GetSize(), v.floor.GetLeaf())); err != nil {
			return err
		}
	}
	return nil
}

// reach reads each copy up to the highest floor. There all must have the same tree.
func (v *verification) reach(ctx context.Context) error {
	floor := v.floor.GetLeaf()
	first := floor
	for _, c := range v.copies {
		first = min(first, c.tree.Size())
	}
	for leaf := first; leaf < floor; leaf++ {
		if err := v.compare(ctx, leaf); err != nil {
			return err
		}
	}
	for _, c := range v.copies {
		if other := v.copies[0]; c.tree.Root() != other.tree.Root() {
			return &damage{c.head.GetNode(), nil, fmt.Sprintf("its first %d records are not those of %s", floor, other.head.GetNode())}
		}
	}
	return nil
}

// or runs a command on the files if any are named, and else as ever.
func (k *keptLog) or(files, cluster func(*cobra.Command, []string) error) func(*cobra.Command, []string) error {
	return func(cmd *cobra.Command, args []string) error {
		if k.dir != "" {
			return files(cmd, args)
		}
		return cluster(cmd, args)
	}
}

func (k *keptLog) export(e *cli.Env, out *string) func(*cobra.Command, []string) error {
	return func(*cobra.Command, []string) error {
		log, err := k.open()
		if err != nil {
			return err
		}
		sayFloor(e, &vaultpb.LogFloor{Leaf: log.First()})
		return e.Stream(*out, log.Export)
	}
}

func (k *keptLog) prove(e *cli.Env, keys, out *string) func(*cobra.Command, []string) error {
	return func(cmd *cobra.Command, args []string) error {
		trust, err := trust(e, *keys)
		if err != nil {
			return err
		}
		log, err := k.open()
		if err != nil {
			return err
		}
		var proven bytes.Buffer
		if err := log.Prove(&proven, args[0]); err != nil {
			return err
		}
		trust.Uncounted = true
		sayFloor(e, &vaultpb.LogFloor{Leaf: log.First()})
		return giveProof(e, cmd, proven.Bytes(), trust, *out)
	}
}

// giveProof verifies a proof, and then writes it or says what it proves.
func giveProof(e *cli.Env, cmd *cobra.Command, proven []byte, trust proof.Trust, out string) error {
	report, err := proof.Verify(bytes.NewReader(proven), "", trust)
	if err != nil {
		return reportFinding(e, cmd, err)
	}
	if out == "" {
		return printReport(e, report)
	}
	return e.WriteOutput(out, proven)
}
