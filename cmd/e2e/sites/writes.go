package main

import (
	"context"
	"fmt"
	"log"
	"slices"
	"sync"
	"sync/atomic"
	"time"
)

const (
	samples      = 7
	rateCallers  = 32
	rateTime     = 5 * time.Second
	writeTimeout = 30 * time.Second
)

// latencies is what one write costs a caller in each site, while nothing else happens.
func latencies() table {
	columns := func(l layout) []string {
		all := []string{"Median, and its ratio to the minimum"}
		for site := range l.sites() {
			all = append(all, fmt.Sprintf("Site %d (%d ms)", site+1, l.minimum(site, 0).Milliseconds()))
		}
		return all
	}
	return table{"latencies", columns, []row{
		{"create", "Create a key", latency(creation(smallKey))},
		{"wallet", "Sign with a wallet", latency((*client).pay)},
		{"certificate", "Issue a certificate", latency((*client).issue)},
	}}
}

func latency(w work) func(*cluster, context.Context) ([]string, error) {
	return func(c *cluster, ctx context.Context) (cells []string, _ error) {
		if c.leader != 0 {
			return nil, fmt.Errorf("the leader has moved to site %d", c.leader+1)
		}
		for site := range c.layout.sites() {
			took, err := c.median(ctx, site, w)
			if err != nil {
				return nil, fmt.Errorf("site %d: %w", site+1, err)
			}
			cells = append(cells, fmt.Sprintf("%d ms, %.2f", took.Milliseconds(), float64(took)/float64(c.layout.minimum(site, c.leader))))
		}
		return cells, nil
	}
}

func (c *cluster) median(ctx context.Context, node int, w work) (time.Duration, error) {
	client := c.client(node, writeTimeout)
	defer client.close()
	var took []time.Duration
	for range 1 + samples { // the first call connects
		began := time.Now()
		if err := w(client, ctx); err != nil {
			return 0, err
		}
		took = append(took, time.Since(began))
	}
	return slices.Sorted(slices.Values(took[1:]))[samples/2], nil
}

// rates is how many writes a number of callers get, each of whom waits for one answer at a time.
func rates() table {
	columns := func(layout) []string {
		return []string{fmt.Sprint(rateCallers, " callers in the leader's site"), "Per second", "Limit by distance"}
	}
	rate := func(w work) func(*cluster, context.Context) ([]string, error) {
		return func(c *cluster, ctx context.Context) ([]string, error) {
			limit := rateCallers / c.layout.minimum(c.leader, c.leader).Seconds()
			return []string{fmt.Sprintf("%.0f", c.load(ctx, rateCallers, rateTime, w)), fmt.Sprintf("%.0f", limit)}, nil
		}
	}
	return table{"rates", columns, []row{
		{"create-rate", "Create a key", rate(creation(smallKey))},
		{"wallet-rate", "Sign with a wallet", rate((*client).pay)},
	}}
}

// load has callers in the leader's site repeat a work, and returns how many calls succeeded in a second.
func (c *cluster) load(ctx context.Context, callers int, length time.Duration, w work) float64 {
	var all sync.WaitGroup
	var done atomic.Int64
	var complain sync.Once
	end := time.Now().Add(length)
	for range callers {
		all.Go(func() {
			client := c.client(c.leader, writeTimeout)
			defer client.close()
			for time.Now().Before(end) && ctx.Err() == nil {
				if err := w(client, ctx); err != nil {
					complain.Do(func() { log.Print("the first failure under load: ", err) })
					pause(ctx, signPeriod)
				} else if time.Now().Before(end) {
					done.Add(1)
				}
			}
		})
	}
	all.Wait()
	return float64(done.Load()) / length.Seconds()
}
