package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"syscall"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/conclave-vault/conclave/cmd/e2e/harness"
)

// The first node leads when a row begins. The second is asked for the status.
const first, second, third = 0, 1, 2

const sickTable = "sick"

// sickness is the events in which a part is slow or half working. Each row has a new cluster, because timers, alerts and the pause
// between handovers outlast a fault.
func sickness() table {
	columns := func(layout) []string {
		return []string{"Fault", "Measured until", "Time", "Longest gap in signing", "Alert"}
	}
	return table{sickTable, columns, []row{
		{"slow-follower", "200 ms fsyncs on a follower, and the leader stops", sickRow(equipment{}, (*cluster).slowFollower)},
		{"slow-all", "500 ms fsyncs on all nodes, and the leader is killed", sickRow(equipment{}, (*cluster).slowAll)},
		{"slow-leader", "3 s fsyncs on the leader", sickRow(equipment{}, (*cluster).slowLeader)},
		{"hsm-lost", "The leader's HSM is lost", sickRow(equipment{device: true}, (*cluster).hsmLost)},
		{"mtu", "The link between the leader and site 3 drops packets over 1400 bytes", sickRow(equipment{}, (*cluster).mtuHole)},
		{"dns", "A follower restarts while DNS does not answer", sickRow(equipment{names: true}, (*cluster).withoutDNS)},
	}}
}

// outcome is what must follow a fault.
type outcome struct {
	until   string
	reached func(context.Context) error // repeated until it succeeds
	serving []int                       // the nodes whose signatures are watched
	alert   string
}

// sickRow forms a cluster, injects a fault, and measures from the moment at which inject returns.
func sickRow(e equipment, inject func(*cluster, context.Context) (outcome, error)) func(*cluster, context.Context) ([]string, error) {
	return func(c *cluster, ctx context.Context) ([]string, error) {
		defer c.kill()
		if err := c.form(ctx, e); err != nil {
			return nil, err
		}
		if err := c.settle(ctx); err != nil {
			return nil, err
		}
		o, err := inject(c, ctx)
		if err != nil {
			return nil, err
		}
		began, signing := time.Now(), c.watch(ctx, o.serving, signPeriod, signTimeout, (*client).sign)
		var took [2]float64
		var waiting errgroup.Group
		alerted := c.shows(func(s status) bool { return slices.Contains(s.Alerts, alertStatus{o.alert}) })
		for i, try := range []func(context.Context) error{o.reached, alerted} {
			waiting.Go(func() error {
				defer func() { took[i] = time.Since(began).Seconds() }()
				return harness.Poll(ctx, formTime, []string{o.until, o.alert}[i], try)
			})
		}
		pause(ctx, watchTime)
		err = waiting.Wait()
		return []string{o.until, fmt.Sprintf("%.1f s", took[0]), signing(), fmt.Sprintf("`%s`, %.0f s", o.alert, took[1])}, err
	}
}

// at does some works at a node, and stops at the first failure.
func (c *cluster) at(ctx context.Context, node int, works ...work) error {
	client := c.client(node, writeTimeout)
	defer client.close()
	for _, w := range works {
		if err := w(client, ctx); err != nil {
			return err
		}
	}
	return nil
}

// shows returns a check of the second node's status.
func (c *cluster) shows(holds func(status) bool) func(context.Context) error {
	return func(ctx context.Context) error {
		client := c.client(second, writeTimeout)
		defer client.close()
		var s status
		text, err := client.call(ctx, http.MethodGet, "/api/v1/status", nil)
		if err == nil && (json.Unmarshal(text, &s) != nil || !holds(s)) {
			err = fmt.Errorf("the status is %+v", s)
		}
		return err
	}
}

// slowDisks lasts until the nodes exit.
func (c *cluster) slowDisks(ctx context.Context, delay time.Duration, nodes ...int) error {
	for _, node := range nodes {
		if _, err := c.servers[node].SlowDisk(ctx, delay); err != nil {
			return err
		}
	}
	return nil
}

func (c *cluster) slowFollower(ctx context.Context) (outcome, error) {
	if err := c.slowDisks(ctx, 200*time.Millisecond, third); err != nil {
		return outcome{}, err
	}
	return outcome{"a key is created, and both others sign", func(ctx context.Context) error {
		if c.servers[first].Running() {
			return errors.New("the leader has not stopped")
		}
		return errors.Join(c.at(ctx, second, creation(smallKey), (*client).sign), c.at(ctx, third, (*client).sign))
	}, []int{second, third}, "disk-slow"}, c.servers[first].Signal(syscall.SIGTERM)
}

func (c *cluster) slowAll(ctx context.Context) (outcome, error) {
	officer := c.client(second, writeTimeout)
	defer officer.close()
	suspend, err := officer.suspension(ctx)
	err = errors.Join(err, c.slowDisks(ctx, 500*time.Millisecond, first, second, third))
	c.servers[first].Kill()
	return outcome{"a key is suspended, and both others sign", func(ctx context.Context) error {
		return errors.Join(c.at(ctx, second, suspend, (*client).sign), c.at(ctx, third, (*client).sign))
	}, []int{second, third}, "disk-slow"}, err
}

func (c *cluster) handover(alert string) outcome {
	moved := c.shows(func(s status) bool { return s.Leader != "" && s.Leader != nodeName(first) })
	return outcome{"another node leads", moved, []int{second, third}, alert}
}

func (c *cluster) slowLeader(ctx context.Context) (outcome, error) {
	return c.handover("disk-slow"), c.slowDisks(ctx, 3*time.Second, first)
}

func (c *cluster) hsmLost(context.Context) (outcome, error) {
	return c.handover("hsm-failing"), os.RemoveAll(filepath.Join(c.dir, "tokens"))
}

func (c *cluster) mtuHole(context.Context) (outcome, error) {
	for _, r := range []route{{first, third}, {third, first}} {
		c.net.links[r].change(func(q *quality) { q.mtu = 1400 })
	}
	return outcome{"site 3 has created an ML-DSA-87 key, and signs", func(ctx context.Context) error {
		return c.at(ctx, third, creation("ml-dsa-87"), (*client).sign)
	}, []int{first, second, third}, "link-relayed"}, nil
}

func (c *cluster) withoutDNS(ctx context.Context) (outcome, error) {
	err := os.Truncate(filepath.Join(c.dir, "hosts"), 0)
	pause(ctx, 5*time.Second) // Go caches that file for so long
	c.servers[third].Kill()
	signs := func(ctx context.Context) error { return c.at(ctx, third, (*client).sign) }
	return outcome{"it signs", signs, []int{first, second}, "dns-failing"}, errors.Join(err, c.serve(third))
}
