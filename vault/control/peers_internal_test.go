package control

import (
	"context"
	"errors"
	"testing"

	"github.com/conclave-vault/conclave/internal/datakey"
	"github.com/conclave-vault/conclave/vault/audit/journal"
	"github.com/conclave-vault/conclave/vault/replica"
)

// TestAKindHasOneHandler: were the second one taken, half of the answers would come from the wrong part.
func TestAKindHasOneHandler(t *testing.T) {
	j, err := journal.Open(t.TempDir(), datakey.New([datakey.Size]byte{}))
	if err != nil {
		t.Fatal(err)
	}
	defer j.Close()
	p := New(Config{Replica: replica.New(replica.Config{Journal: j})})
	Handle(p, "double", func(_ context.Context, n int) (int, error) { return 2 * n, nil })
	if got, err := Open[int](func() ([]byte, error) {
		q, err := Encode(21)
		if err != nil {
			return nil, err
		}
		return p.HandlePeer(t.Context(), "n2", "double", q)
	}); err != nil || got != 42 {
		t.Errorf("%d, %v", got, err)
	}
	if _, err := p.HandlePeer(t.Context(), "n2", "halve", nil); !errors.Is(err, ErrInvalid) {
		t.Errorf("a kind that nobody handles: %v", err)
	}
	defer func() {
		if recover() == nil {
			t.Error("two parts have the same kind")
		}
	}()
	HandleClient(p, "double", func(_ context.Context, n int) (int, error) { return n, nil })
}
