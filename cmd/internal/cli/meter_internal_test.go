package cli

import (
	"context"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/grpc"

	"github.com/conclave-vault/conclave/internal/progress"
	"github.com/conclave-vault/conclave/transport/client"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

func TestALongListShowsProgressBetweenItsRows(t *testing.T) {
	var terminal strings.Builder
	e := &Env{Deps: Deps{Stdout: &terminal, Stderr: &terminal}, metered: new(atomic.Bool)}
	ctx := progress.With(t.Context(), func(total int64, unit string) progress.Meter {
		m := NewMeter(e, total, 1, unit)
		m.to, m.began = &terminal, time.Now().Add(-time.Hour)
		return m
	})
	list := func(_ context.Context, q *vaultpb.ListKeysRequest, _ ...grpc.CallOption) (*vaultpb.ListKeysReply, error) {
		if q.GetPageToken() != "" {
			return &vaultpb.ListKeysReply{}, nil
		}
		return &vaultpb.ListKeysReply{Items: []*vaultpb.Key{{}, {}}, NextPageToken: "more"}, nil
	}
	turn := func(q *vaultpb.ListKeysRequest, token string) { q.PageToken = token }
	for _, err := range client.Pages(ctx, list, &vaultpb.ListKeysRequest{}, turn) {
		if err != nil {
			t.Fatal(err)
		}
		if err := e.WriteExact("rows\n"); err != nil {
			t.Fatal(err)
		}
	}
	if want := "rows\n" + eraseLine + "2 items read, 0 a second " + eraseLine + "rows\n"; terminal.String() != want {
		t.Errorf("%q, want %q", &terminal, want)
	}
}
