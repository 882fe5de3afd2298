package upgrade_test

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/conclave-vault/conclave/cmd/e2e/harness"
	"github.com/conclave-vault/conclave/transport/kind"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

// load is a client that keeps writing and using keys. It knows all addresses, so none of its calls may fail while one node is away.
type load struct {
	*cluster
	stop func()

	mu      sync.Mutex // is held during a round
	written []written
	checked int // of written
	failed  error
}

// written is a key whose creation, rotation and restriction were acknowledged.
type written struct {
	name     string
	decrypts proof
}

// loadPace leaves the machine time for the nodes.
const loadPace = 200 * time.Millisecond

func startLoad(c *cluster) *load {
	l := &load{cluster: c}
	stopped := make(chan struct{})
	var running sync.WaitGroup
	running.Go(func() {
		for {
			select {
			case <-stopped:
				return
			case <-time.After(loadPace):
			}
			l.mu.Lock()
			if l.failed == nil {
				l.failed = l.round(c.t.Context(), fmt.Sprintf("load/%d", len(l.written)))
			}
			l.mu.Unlock()
		}
	})
	l.stop = sync.OnceFunc(func() {
		close(stopped)
		running.Wait()
	})
	c.t.Cleanup(l.stop)
	return l
}

func (l *load) round(ctx context.Context, name string) error {
	ctx, cancel := context.WithTimeout(ctx, harness.Patience)
	defer cancel()
	if _, err := l.api.CreateKey(ctx, &vaultpb.CreateKeyRequest{Name: name, Algorithm: "aes-256-gcm"}); err != nil {
		return fmt.Errorf("creating %s: %w", name, err)
	}
	decrypts, err := encrypted(ctx, l.api, name)
	if err != nil {
		return fmt.Errorf("encrypting with %s: %w", name, err)
	}
	if _, err := l.api.RotateKey(ctx, &vaultpb.RotateKeyRequest{Name: name}); err != nil {
		return fmt.Errorf("rotating %s: %w", name, err)
	}
	compromise := &vaultpb.ChangeKeyRequest{Name: name, Version: 2, Action: vaultpb.KeyAction_KEY_ACTION_COMPROMISE, Reason: "test"}
	if _, err := l.api.ChangeKey(ctx, compromise); err != nil {
		return fmt.Errorf("restricting %s: %w", name, err)
	}
	l.written = append(l.written, written{name, decrypts})
	return nil
}

// progresses waits for more rounds.
func (l *load) progresses(rounds int) {
	l.t.Helper()
	done := func() int {
		l.mu.Lock()
		defer l.mu.Unlock()
		must(l.t, l.failed)
		return len(l.written)
	}
	goal := done() + rounds
	eventually(l.t, "the load makes progress", func() error {
		if n := done(); n < goal {
			return fmt.Errorf("%d of %d rounds", n, goal)
		}
		return nil
	})
}

// paused runs checks that need the state to stand still, and checks the writes since the last pause.
func (l *load) paused(checks func()) {
	l.t.Helper()
	l.progresses(2)
	l.mu.Lock()
	defer l.mu.Unlock()
	checks()
	l.kept(l.written[l.checked:])
	l.checked = len(l.written)
}

// kept checks acknowledged writes on every node.
func (l *load) kept(writes []written) {
	l.t.Helper()
	must(l.t, l.failed)
	for _, n := range l.nodes {
		for _, w := range writes {
			if err := w.decrypts(l.t.Context(), n.api); err != nil {
				l.t.Fatalf("%s on %s: %v", w.name, n.ID, err)
			}
			_, err := n.api.Encrypt(l.t.Context(), &vaultpb.EncryptRequest{Name: w.name, Version: 2, Plaintext: message})
			if kind.Of(err) != kind.KeyState {
				l.t.Fatalf("the compromised version of %s on %s: %v", w.name, n.ID, err)
			}
		}
	}
}

// recorded checks that the usage logs of the nodes have every encryption that was answered.
func (l *load) recorded() {
	l.t.Helper()
	eventually(l.t, "the usage logs have every encryption", func() error {
		uses := decode[struct{ Items []struct{ Key string } }](l.new, "usage list --action encrypt --result done")
		used := map[string]bool{}
		for _, use := range uses.Items {
			used[use.Key] = true
		}
		for _, w := range l.written {
			if !used[w.name] {
				return fmt.Errorf("none of %d records is of %s", len(uses.Items), w.name)
			}
		}
		return nil
	})
}
