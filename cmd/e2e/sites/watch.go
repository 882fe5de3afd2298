package main

import (
	"context"
	"fmt"
	"log"
	"slices"
	"sync"
	"time"
)

const (
	signPeriod, signTimeout = 50 * time.Millisecond, 2 * time.Second
	writePeriod             = 250 * time.Millisecond
)

// longestGap repeats a call until ctx ends, at most once in a period. It returns the longest time without a success, and the first error.
func longestGap(ctx context.Context, period time.Duration, call func() error) (gap time.Duration, first error) {
	last := time.Now()
	for next := last; pause(ctx, time.Until(next)); {
		next = time.Now().Add(period)
		if err := call(); err == nil {
			gap, last = max(gap, time.Since(last)), time.Now()
		} else if first == nil && ctx.Err() == nil {
			first = err
		}
	}
	return max(gap, time.Since(last)), first
}

// worst is the longest of the times that the sites report. It is safe for concurrent use.
type worst struct {
	mu   sync.Mutex
	time time.Duration
	site int
}

func (w *worst) report(site int, d time.Duration) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if d > w.time {
		w.time, w.site = d, site
	}
}

func (w *worst) String() string {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.time >= giveUp {
		return fmt.Sprintf("over %.0f s (site %d)", giveUp.Seconds(), w.site+1)
	}
	return fmt.Sprintf("%.2f s (site %d)", w.time.Seconds(), w.site+1)
}

// watch repeats a work at each of the nodes, until stop is called. That returns the longest gap at any of them.
func (c *cluster) watch(ctx context.Context, nodes []int, period, timeout time.Duration, w work) (stop func() string) {
	ctx, cancel := context.WithCancel(ctx)
	var all sync.WaitGroup
	var gaps worst
	for _, node := range nodes {
		all.Go(func() {
			client := c.client(node, timeout)
			defer client.close()
			gap, err := longestGap(ctx, period, func() error { return w(client, ctx) })
			if gaps.report(c.layout.siteOf(node), gap); err != nil {
				log.Printf("the first failure at %s: %v", nodeName(node), err)
			}
		})
	}
	return func() string {
		cancel()
		all.Wait()
		return gaps.String()
	}
}

// outside returns the numbers below end, without the nodes of the given sites.
func (l layout) outside(end int, sites ...int) (nodes []int) {
	for node := range end {
		if !slices.Contains(sites, l.siteOf(node)) {
			nodes = append(nodes, node)
		}
	}
	return nodes
}
