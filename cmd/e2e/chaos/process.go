package main

import (
	"context"
	"os"
	"path/filepath"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/conclave-vault/conclave/cmd/e2e/harness"
)

// machine is what a node runs on: a process of this host, or a container.
type machine interface {
	start() error
	// end waits for the node's end; hard: it is killed.
	end(hard bool) error
	// freeze returns when no thread of the node runs; thaw lets it go on, and a node that is not frozen, too.
	freeze(ctx context.Context) error
	thaw() error
	running() bool
	// collect brings the log of a node that has ended, and its usage log, to the node's folder.
	collect(ctx context.Context) error
	// saveLogKey brings the key of a running node's logs to the node's folder.
	saveLogKey(ctx context.Context) error
}

// node is one member of the cluster.
type node struct {
	id, api, cluster, dir string
	machine
}

func (n *node) config() string { return filepath.Join(n.dir, "node.yaml") }
func (n *node) logKey() string { return filepath.Join(n.dir, "log.key") }
func (n *node) log() string    { return filepath.Join(n.dir, "server.log") }

// process is a node's process on this host.
type process struct {
	*node
	binary string
	shell  harness.Shell
	server *harness.Process // nil before the first start
	pid    atomic.Int64     // the proxies read it
}

func (n *process) start() error {
	server, err := harness.StartLogged(n.shell.Command(n.binary, "server", "--config", n.config()), n.log())
	if err == nil {
		n.server = server
		n.pid.Store(int64(server.Pid()))
	}
	return err
}

func (n *process) running() bool { return n.server.Running() }

// end ignores the exit code: how a node ends is the campaign's doing, or found in its log.
func (n *process) end(hard bool) (err error) {
	switch {
	case !n.running():
	case hard:
		n.server.Kill()
	default:
		_, err = n.server.Stop(15 * time.Second)
	}
	return err
}

func (n *process) freeze(ctx context.Context) error {
	if err := n.server.Signal(syscall.SIGSTOP); err != nil {
		return err
	}
	return harness.Poll(ctx, 5*time.Second, n.id+" is stopped", func(context.Context) error { return harness.Paused(n.server.Pid()) })
}

func (n *process) thaw() error { return n.server.Signal(syscall.SIGCONT) }

// saveLogKey keeps a key that it has saved before. A node keeps its HSM through every fault, and so this key.
func (n *process) saveLogKey(ctx context.Context) error {
	if _, err := os.Stat(n.logKey()); err == nil {
		return nil
	}
	_, err := n.shell.Output(ctx, n.binary, "log-key", "--config", n.config(), "--out", n.logKey())
	return err
}

// collect has nothing to do: all is where it is looked for.
func (n *process) collect(context.Context) error { return nil }

// pause waits; false if ctx ends first.
func pause(ctx context.Context, d time.Duration) bool {
	t := time.NewTimer(d)
	defer t.Stop()
	select {
	case <-t.C:
		return true
	case <-ctx.Done():
		return false
	}
}
