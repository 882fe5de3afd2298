package main

import (
	"context"
	"fmt"
	"log"
	"sync"
	"time"
)

const (
	// watchTime is how long a fault is watched at least. It is longer than the longest lease, so that a node without renewals shows a gap.
	watchTime = 15 * time.Second
	// leadTime lets the watchers connect before a fault.
	leadTime = time.Second
	// giveUp bounds the wait for a write after sites are lost.
	giveUp = 40 * time.Second
)

// fault does something to the cluster, and may return a remark. The network is healed after the row.
type fault func(c *cluster, ctx context.Context, farthest int) (remark string)

// faults are events in which every site must keep serving.
func faults() table {
	columns := func(layout) []string {
		return []string{"Event", "Longest gap in signing", "Longest gap in key creation", "Load"}
	}
	return table{"faults", columns, []row{
		{"cut", "The link between the leader and the farthest site is cut", during(cutLink(true, true))},
		{"cut-to-leader", "The same, only towards the leader", during(cutLink(true, false))},
		{"cut-from-leader", "The same, only from the leader", during(cutLink(false, true))},
		{"blip", "The farthest site is cut off for 2 s", during((*cluster).blip)},
		{"spikes", "All round trips take 1.5 s for 3 s, twice", during((*cluster).spikes)},
		{"loss", "Every link loses 10 % of its packets", during((*cluster).lossy)},
		{"bulk", "120 callers create keys, while other keys are suspended", during(bulk(120, smallKey, 0))},
		{"bulk-narrow", "The same with 48 callers, ML-DSA-87 keys and links of 2 Mbit/s", during(bulk(48, "ml-dsa-87", 2_000_000))},
	}}
}

func during(f fault) func(*cluster, context.Context) ([]string, error) {
	return func(c *cluster, ctx context.Context) ([]string, error) {
		l := c.layout
		signing := c.watch(ctx, l.outside(l.nodes), signPeriod, signTimeout, (*client).sign)
		writing := c.watch(ctx, l.outside(l.sites()), writePeriod, writeTimeout, creation(smallKey))
		pause(ctx, leadTime)
		end := time.Now().Add(watchTime)
		remark := f(c, ctx, l.byDistance(c.leader)[l.sites()-1])
		pause(ctx, time.Until(end))
		return []string{signing(), writing(), remark}, nil
	}
}

func cutLink(toLeader, fromLeader bool) fault {
	return func(c *cluster, _ context.Context, farthest int) string {
		if toLeader {
			c.net.cut(route{farthest, c.leader})
		}
		if fromLeader {
			c.net.cut(route{c.leader, farthest})
		}
		return ""
	}
}

func (c *cluster) blip(ctx context.Context, farthest int) string {
	c.net.isolate(farthest)
	pause(ctx, 2*time.Second)
	c.net.heal()
	return ""
}

func (c *cluster) spikes(ctx context.Context, _ int) string {
	for range 2 {
		c.net.change(func(_ route, q *quality) { q.delay = 750 * time.Millisecond })
		pause(ctx, 3*time.Second)
		c.net.heal()
		pause(ctx, 5*time.Second)
	}
	return ""
}

func (c *cluster) lossy(ctx context.Context, _ int) string {
	c.net.change(func(_ route, q *quality) { q.loss = 0.1 })
	pause(ctx, 25*time.Second) // longer than the others, because the outcome is a matter of chance
	return ""
}

// bulk creates keys in the leader's site, where an officer also suspends another key every two seconds.
func bulk(callers int, algorithm string, bits int64) fault {
	return func(c *cluster, ctx context.Context, _ int) string {
		const length = 20 * time.Second
		c.net.change(func(_ route, q *quality) { q.bits = bits })
		var rate float64
		var loading sync.WaitGroup
		loading.Go(func() { rate = c.load(ctx, callers, length, creation(algorithm)) })
		officer := c.client(c.leader, writeTimeout)
		defer officer.close()
		var slowest time.Duration
		for end := time.Now().Add(length); time.Now().Before(end) && pause(ctx, 2*time.Second); {
			if suspend, err := officer.suspension(ctx); err != nil {
				log.Print("the officer could not create a key: ", err)
			} else {
				slowest = max(slowest, officer.untilDone(ctx, suspend))
			}
		}
		loading.Wait()
		pause(ctx, 3*time.Second) // a follower that has fallen behind may stop only now
		return fmt.Sprintf("%.0f keys a second; the slowest suspension took %.1f s", rate, slowest.Seconds())
	}
}

// untilDone repeats a work until it succeeds, and returns how long that took, or giveUp.
func (c *client) untilDone(ctx context.Context, w work) time.Duration {
	began := time.Now()
	ctx, cancel := context.WithTimeout(ctx, giveUp)
	defer cancel()
	for failures := 0; ; failures++ {
		err := w(c, ctx)
		if err == nil {
			return time.Since(began)
		}
		if failures == 0 {
			log.Printf("%s repeats a write after %s: %v", nodeName(c.node), time.Since(began).Round(time.Millisecond), err)
		}
		if !pause(ctx, signPeriod) {
			return giveUp
		}
	}
}

// losses are events in which sites are cut off, and the others must keep serving.
func losses(l layout) table {
	columns := func(layout) []string {
		return []string{"Event", "Lost", "Longest gap in signing elsewhere", "First key creation", "First acknowledged suspension"}
	}
	t := table{"losses", columns, []row{{"leader-lost", "The leader's site is lost", lose(1)}}}
	if l.sites() >= 5 {
		t.rows = append(t.rows, row{"two-lost", "The leader's site and the one nearest to it are lost", lose(2)})
	}
	return t
}

// lose cuts off the leader's site and those nearest to it. At that moment, every other site orders a key and a suspension.
func lose(count int) func(*cluster, context.Context) ([]string, error) {
	return func(c *cluster, ctx context.Context) ([]string, error) {
		l := c.layout
		lost := l.byDistance(c.leader)[:count]
		var created, suspended worst
		var orders []func()
		for _, site := range l.outside(l.sites(), lost...) {
			client := c.client(site, giveUp)
			defer client.close()
			suspend, err := client.suspension(ctx)
			if err != nil {
				return nil, err
			}
			orders = append(orders,
				func() { created.report(site, client.untilDone(ctx, creation(smallKey))) },
				func() { suspended.report(site, client.untilDone(ctx, suspend)) })
		}
		signing := c.watch(ctx, l.outside(l.nodes, lost...), signPeriod, signTimeout, (*client).sign)
		pause(ctx, leadTime)
		c.net.isolate(lost...)
		var all sync.WaitGroup
		for _, order := range orders {
			all.Go(order)
		}
		pause(ctx, watchTime)
		all.Wait()
		which := fmt.Sprint("site ", lost[0]+1)
		for _, site := range lost[1:] {
			which += fmt.Sprint(", site ", site+1)
		}
		return []string{which, signing(), created.String(), suspended.String()}, nil
	}
}
