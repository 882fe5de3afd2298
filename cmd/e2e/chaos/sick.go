package main

import (
	"context"
	"errors"
	"os"
	"os/exec"
	"time"
)

// sickTime is long enough for a change of route.
const sickTime = 12 * time.Second

// halfLink harms the link between the leader and a follower, in one direction or both. The suspension begins at any moment of that.
func halfLink(harm func(*network, route)) func(*faults, context.Context, string) error {
	return onFollower(func(f *faults, ctx context.Context, name string, n *node) error {
		leader, err := f.c.leader(ctx)
		if err != nil {
			return err
		}
		out := route{leader.id, n.id}
		for _, r := range [][]route{{out}, {out.back()}, {out, out.back()}}[f.dice.IntN(3)] {
			harm(f.c.net, r)
		}
		s := f.whileSick(ctx, name, n)
		return errors.Join(f.c.serving(ctx, recoverTime), s.over(ctx)) // before the link is healed
	})
}

func (f *faults) whileSick(ctx context.Context, name string, n *node) *suspension {
	before := upTo(f.dice, sickTime)
	pause(ctx, before)
	defer pause(ctx, sickTime-before)
	return f.suspend(name, n)
}

// diskDeck is empty where the campaign cannot trace a node.
func diskDeck() []fault {
	if _, err := exec.LookPath("strace"); err != nil || os.Geteuid() != 0 {
		return nil
	}
	return []fault{
		{"leader's disk slow", 1, onLeader((*faults).slowLeader)},
		{"an election with a slow disk", 1, onFollower((*faults).slowElection)},
	}
}

func (f *faults) slowLeader(ctx context.Context, name string, n *node) error {
	restore, err := n.machine.(*process).server.SlowDisk(ctx, time.Second+upTo(f.dice, 2*time.Second))
	if err != nil {
		return err
	}
	s := f.whileSick(ctx, name, n)
	restore()
	return s.over(ctx)
}

func (f *faults) slowElection(ctx context.Context, name string, n *node) error {
	restore, err := n.machine.(*process).server.SlowDisk(ctx, 200*time.Millisecond)
	if err != nil {
		return err
	}
	defer restore()
	return onLeader((*faults).restart)(f, ctx, name)
}
