package pipeline

import (
	"context"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promhttp"
	"google.golang.org/grpc/encoding"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/transport/metrics"
	"github.com/conclave-vault/conclave/transport/traces"
	"github.com/conclave-vault/conclave/vault/policy"
)

func counting() observer {
	r := prometheus.NewRegistry()
	return observer{registry: r, calls: metrics.NewCalls(r), start: time.Now()}
}

func scraped(o observer) string {
	w := httptest.NewRecorder()
	promhttp.HandlerFor(o.registry, promhttp.HandlerOpts{}).ServeHTTP(w, httptest.NewRequest(http.MethodGet, "/", nil))
	return w.Body.String()
}

func wantParts(t *testing.T, text string, parts ...string) {
	t.Helper()
	for _, part := range parts {
		if !strings.Contains(text, part) {
			t.Errorf("no %s in\n%s", part, text)
		}
	}
}

// TestEveryCallIsCounted, and a method that callers made up gets no label.
func TestEveryCallIsCounted(t *testing.T) {
	throughEveryDoor(t, func(t *testing.T, d *door, _ *strings.Builder, call func(context.Context, func(context.Context) error) heard) {
		call(t.Context(), func(context.Context) error { return nil })
		call(t.Context(), func(context.Context) error { return policy.ErrDenied })
		call(t.Context(), func(context.Context) error { panic("a defect") })
		wantParts(t, scraped(d.observer), `method="other",outcome="OK",service="other"} 1`, `method="other",outcome="DENIED",service="other"} 1`, `{kind="INTERNAL"} 1`, `{kind="SEALED"} 0`)
	})
}

func TestSuccessfulCallsAreTimedByAction(t *testing.T) {
	throughEveryDoor(t, func(t *testing.T, d *door, _ *strings.Builder, call func(context.Context, func(context.Context) error) heard) {
		d.observer.calls.Add("/m", true)
		for first, want := range map[fsm.Action]string{fsm.OpRewrap: "key.rewrap", fsm.ReadNodes: "node.remove"} {
			for _, err := range []error{nil, policy.ErrDenied} {
				call(t.Context(), func(ctx context.Context) error {
					policy.Note(ctx, first)
					policy.NoteOrder(ctx, fsm.DeedOf(fsm.RemoveNode{}))
					policy.Note(ctx, fsm.OpEncrypt)
					return err
				})
			}
			wantParts(t, scraped(d.observer), `_seconds_count{action="`+want+`",method="m",service=""} 1`)
		}
	})
}

// TestAGaugeThatPanicsEndsOnlyTheScrape: the registry collects in goroutines that the door does not guard.
func TestAGaugeThatPanicsEndsOnlyTheScrape(t *testing.T) {
	r := prometheus.NewRegistry()
	r.MustRegister(metrics.Gauges(func(metrics.Scrape) { panic("a defect") }))
	if _, err := r.Gather(); err == nil {
		t.Error("no error")
	}
}

func TestTheExporterBringsNoGzipToOurPorts(t *testing.T) {
	gzip := encoding.GetCompressor("gzip")
	_, in := gzip.Decompress(strings.NewReader(""))
	_, out := gzip.Compress(io.Discard)
	wantParts(t, fmt.Sprint(in), "turn gzip off")
	wantParts(t, fmt.Sprint(out), "turn gzip off")
}

const sampledParent = "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01"

// tracing makes a tracer and its collector. stop sends the last spans.
func tracing(t *testing.T, sample float64, log io.Writer, collector http.HandlerFunc) (tracer *traces.Tracer, stop func()) {
	server := httptest.NewServer(collector)
	t.Cleanup(server.Close)
	tracer, err := traces.Open(t.Context(), traces.Config{Endpoint: server.URL, Sample: sample, Logger: slog.New(slog.NewTextHandler(log, nil))})
	if err != nil {
		t.Fatal(err)
	}
	return tracer, func() { tracer.Close(t.Context()) }
}

func TestWhichCallsAreTraced(t *testing.T) {
	for name, c := range map[string]struct {
		ctx    context.Context
		sample float64
		known  error
		want   bool
	}{
		"asked for":       {ada(t.Context(), traces.Header, sampledParent), 0, nil, true},
		"not asked for":   {ada(t.Context()), 0, nil, false},
		"by chance":       {ada(t.Context()), 1, nil, true},
		"a broken header": {ada(t.Context(), traces.Header, "00-"), 1, nil, true},
		"not sampled":     {ada(t.Context(), traces.Header, sampledParent[:54]+"0"), 1, nil, false},
		"revoked":         {ada(t.Context(), traces.Header, sampledParent), 1, policy.ErrUnauthenticated, false},
		"a stranger":      {t.Context(), 1, nil, false},
	} {
		d := talking(io.Discard)
		d.observer.calls.Add("/m", true)
		tracer, stop := tracing(t, c.sample, io.Discard, http.NotFound)
		d.observer.tracer, d.observer.known = tracer, func(policy.Principal) error { return c.known }
		traced := !c.want
		protocols["unary"](&Pipeline{door: d, rates: ample()}, c.ctx, func(ctx context.Context) error { traced = traces.Step(ctx, "step") != nil; return nil })
		stop()
		if traced != c.want {
			t.Errorf("%s: traced: %t", name, traced)
		}
	}
}

// TestABadCollectorBlocksNothing: neither calls nor the end of the node. Each lost span is counted, and the log has one line.
func TestABadCollectorBlocksNothing(t *testing.T) {
	t.Parallel()
	for name, collector := range map[string]http.HandlerFunc{
		"refuses": http.NotFound,
		"hangs":   func(_ http.ResponseWriter, r *http.Request) { _, _ = io.Copy(io.Discard, r.Body); <-r.Context().Done() },
	} {
		var log strings.Builder
		tracer, stop := tracing(t, 1, &log, collector)
		for range 5000 {
			_, span := tracer.Start(t.Context(), "call", nil)
			span.End(false)
		}
		stop()
		if tracer.Dropped() != 5000 || strings.Count(log.String(), "\n") != 1 {
			t.Errorf("it %s: %d dropped; the log: %s", name, tracer.Dropped(), &log)
		}
	}
}

// BenchmarkObserver is what counting adds to a call.
func BenchmarkObserver(b *testing.B) {
	o, r := counting(), request{method: "/conclave.vault.v1.Crypto/Sign"}
	o.calls.Add(r.method, true)
	b.ReportAllocs()
	for b.Loop() {
		_, seen := o.begin(b.Context(), &r)
		o.end(seen, &r, nil)
	}
}
