package keys

import (
	"context"
	"errors"
	"strings"
	"testing"

	"github.com/conclave-vault/conclave/cmd/internal/cli"
	"github.com/conclave-vault/conclave/internal/progress"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

// impatientMeter presses Ctrl-C at the first sign of progress.
type impatientMeter context.CancelFunc

func (interrupt impatientMeter) Add(int64) { interrupt() }
func (impatientMeter) End()                {}

func TestAnExportShowsItsEncodingAndCanBeInterrupted(t *testing.T) {
	ctx, interrupt := context.WithCancel(t.Context())
	defer interrupt()
	ctx = progress.With(ctx, func(int64, string) progress.Meter { return impatientMeter(interrupt) })
	var out strings.Builder
	err := PrintManifest(&cli.Env{Ctx: ctx, Deps: cli.Deps{Stdout: &out}}, []*vaultpb.Key{{Name: "a"}, {Name: "b"}})
	if !errors.Is(err, context.Canceled) || out.Len() > 0 {
		t.Errorf("%v, after printing %q", err, &out)
	}
}
