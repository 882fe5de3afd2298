// Command sites measures a cluster whose nodes are in several sites, and prints the results as Markdown. The nodes are real processes, each
// in its own network namespace, and this program carries their packets. It needs root. docs/design/performance.md describes the method.
//
// The namespaces have no names and no route to the machine's network. They disappear with this process, so runs do not affect each other.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"log"
	"os"
	"os/signal"
	"path/filepath"
	"slices"
	"strings"
	"syscall"

	"github.com/conclave-vault/conclave/cmd/e2e/harness"
	"github.com/conclave-vault/conclave/internal/seed"
)

// options are the program's flags.
type options struct {
	layout, binary, only, settings string
	keep                           bool
}

// table is a part of the output.
type table struct {
	name    string
	columns func(layout) []string
	rows    []row
}

// row is one measurement. It returns the cells after its title.
type row struct {
	name, title string
	measure     func(*cluster, context.Context) ([]string, error)
}

// tables are in the order in which they run: the leader is in the first site until the losses.
func tables(l layout) []table {
	all := []table{latencies(), rates(), faults(), losses(l)}
	if l.nodes == 3 {
		all = append(all, sickness())
	}
	return all
}

func main() {
	var o options
	known := choices(append(tables(layouts["five"]), sickness()))
	flag.StringVar(&o.layout, "layout", "three", "three (sites, with a node each) or five (sites, with nine nodes)")
	flag.StringVar(&o.binary, "binary", "", "the `program` to measure; empty: build the checkout")
	flag.StringVar(&o.only, "only", "", "the tables or rows to run, comma separated: "+strings.Join(known, ", "))
	flag.StringVar(&o.settings, "settings", "", "a line of `YAML` to add to every node's settings, such as 'network: wan'")
	flag.BoolVar(&o.keep, "keep", false, "keep the nodes' files and logs")
	flag.Parse()
	log.SetFlags(log.Ltime)
	log.SetPrefix(o.layout + ": ")
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	err := run(ctx, o)
	stop()
	if err != nil {
		log.Fatal(err)
	}
}

func names(all []table) (names []string) {
	for _, t := range all {
		for _, r := range t.rows {
			names = append(names, r.name)
		}
	}
	return names
}

// choices are the names of the tables and of their rows.
func choices(all []table) (known []string) {
	for _, t := range all {
		known = append(known, t.name)
	}
	return append(known, names(all)...)
}

// choose returns the named tables and rows, or all if there are no names.
func choose(all []table, only string) ([]table, error) {
	if only == "" {
		return all, nil
	}
	wanted, known := strings.Split(only, ","), choices(all)
	for _, name := range wanted {
		if !slices.Contains(known, name) {
			return nil, fmt.Errorf("this layout has no row %q; use %s", name, strings.Join(known, ", "))
		}
	}
	for i := range all {
		if slices.Contains(wanted, all[i].name) {
			continue
		}
		all[i].rows = slices.DeleteFunc(all[i].rows, func(r row) bool { return !slices.Contains(wanted, r.name) })
	}
	return slices.DeleteFunc(all, func(t table) bool { return len(t.rows) == 0 }), nil
}

func run(ctx context.Context, o options) (err error) {
	l, known := layouts[o.layout]
	if !known {
		return fmt.Errorf("there is no layout %q; use three or five", o.layout)
	}
	chosen, badRows := choose(tables(l), o.only)
	by, badSeed := seed.Value()
	if err := errors.Join(badRows, badSeed); err != nil {
		return err
	}
	c := &cluster{layout: l, settings: o.settings}
	if c.net, err = newNetwork(l, by); err != nil {
		return fmt.Errorf("creating network namespaces, which needs root: %w", err)
	}
	defer c.net.close()
	if o.binary == "" {
		c.binary, err = harness.Program(ctx)
	} else {
		c.binary, err = filepath.Abs(o.binary)
	}
	if err != nil {
		return err
	}
	if c.root, err = os.MkdirTemp("", "conclave-sites-"); err != nil {
		return err
	}
	defer func() {
		if c.kill(); o.keep || err != nil && ctx.Err() == nil {
			log.Print("the nodes' files and logs are in ", c.root)
		} else {
			err = errors.Join(err, os.RemoveAll(c.root))
		}
	}()
	if chosen[0].name != sickTable {
		if err := c.form(ctx, equipment{}); err != nil {
			return err
		}
	}
	return c.print(ctx, chosen)
}

// print measures each row and prints it at once. A row that cannot be measured does not stop the others.
func (c *cluster) print(ctx context.Context, all []table) (failed error) {
	line := func(cells []string) { fmt.Printf("| %s |\n", strings.Join(cells, " | ")) }
	for _, t := range all {
		columns := t.columns(c.layout)
		line(columns)
		fmt.Printf("|%s\n", strings.Repeat("---|", len(columns)))
		for _, r := range t.rows {
			if t.name == sickTable { // its rows form their own clusters
				c.leader = first
			} else if err := c.settle(ctx); err != nil {
				return errors.Join(failed, fmt.Errorf("before %s: %w", r.name, err))
			}
			log.Printf("%s, with the leader in site %d", r.name, c.leader+1)
			cells, err := r.measure(c, ctx)
			if ctx.Err() != nil {
				return ctx.Err()
			}
			if err != nil {
				cells, failed = []string{"failed"}, errors.Join(failed, fmt.Errorf("%s: %w", r.name, err))
			}
			line(append([]string{r.title}, cells...))
		}
		fmt.Println()
	}
	return failed
}
