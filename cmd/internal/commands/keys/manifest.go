package keys

import (
	"context"
	"errors"
	"maps"
	"slices"

	"github.com/spf13/cobra"

	"github.com/conclave-vault/conclave/cmd/internal/cli"
	"github.com/conclave-vault/conclave/cmd/internal/reconcile"
	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/internal/progress"
	"github.com/conclave-vault/conclave/transport/advice"
	"github.com/conclave-vault/conclave/transport/client"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

// Export prints the keys that the flags of cli.ListFilter select within the folders, after the other sections of the file.
func Export(
	e *cli.Env, cmd *cobra.Command, c *client.Client, query *vaultpb.ListKeysRequest, folders reconcile.Folders, sections cli.Object,
) error {
	m := reconcile.Manifest{Keys: []reconcile.Spec{}}
	add := func(k *vaultpb.Key) {
		if !folders.Governs(k.GetName()) {
			return
		}
		if is := advice.KindOf(k); is.Described {
			m.Keys = append(m.Keys, reconcile.SpecOf(k))
		} else if !is.Known() {
			e.Say("warning: key %s is left out, because it is %s", k.GetName(), is.Noun)
		}
	}
	if err := eachSelected(cmd, c, query, add); err != nil {
		return err
	}
	return printManifest(e, m, sections)
}

// PrintManifest describes keys as export does.
func PrintManifest(e *cli.Env, keys []*vaultpb.Key) error {
	m := reconcile.Manifest{Keys: []reconcile.Spec{}}
	for _, k := range keys {
		m.Keys = append(m.Keys, reconcile.SpecOf(k))
	}
	return printManifest(e, m, nil)
}

func printManifest(e *cli.Env, m reconcile.Manifest, sections cli.Object) (err error) {
	if !e.Structured() {
		e.Flags.Output = cli.FormatYAML
	}
	if e.Flags.Output != cli.FormatYAML || e.Flags.Field != "" || len(m.Keys) == 0 {
		keys, err := cli.DocumentOf(m)
		if err != nil {
			return err
		}
		return e.Print(slices.Concat(sections, keys))
	}
	const head = "keys:\n"
	var all []byte
	if len(sections) > 0 {
		if all, err = cli.EncodeYAML(sections); err != nil {
			return err
		}
	}
	all = append(all, head...)
	meter := progress.Start(e.Ctx, int64(len(m.Keys)), "keys encoded")
	defer meter.End()
	for one := range slices.Chunk(m.Keys, 1) { // the encoder holds some 30 KiB for each key of a document
		if errors.Is(e.Ctx.Err(), context.Canceled) {
			return e.Ctx.Err()
		}
		o, err := cli.DocumentOf(reconcile.Manifest{Keys: one})
		if err != nil {
			return err
		}
		text, err := cli.EncodeYAML(o)
		if err != nil {
			return err
		}
		all = append(all, text[len(head):]...)
		meter.Add(1)
	}
	return e.WriteExact(string(all))
}

func validLabels(labels map[string]string) error {
	for _, name := range slices.Sorted(maps.Keys(labels)) {
		if err := fsm.ValidLabel(fsm.Label{Name: name, Value: labels[name]}); err != nil {
			return err
		}
	}
	return nil
}
