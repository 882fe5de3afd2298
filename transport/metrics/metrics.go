// Package metrics has the collectors of a node for Prometheus: one counts calls, and one reads the node's state at each scrape.
//
// Nothing is registered globally. Labels come from the program and never from a caller.
package metrics

import (
	"cmp"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/conclave-vault/conclave/transport/kind"
)

// Gauges is a collector that reads its values when it is scraped.
type Gauges func(Scrape)

// Describe implements prometheus.Collector. It names nothing: a node cannot be read before it runs.
func (Gauges) Describe(chan<- *prometheus.Desc) {}

// Collect implements prometheus.Collector.
func (g Gauges) Collect(to chan<- prometheus.Metric) { g(to) }

// Scrape takes the values of Gauges.
type Scrape chan<- prometheus.Metric

// Gauge reports a value. Labels are pairs of name and value.
func (s Scrape) Gauge(name, help string, value float64, labels ...string) {
	named := prometheus.Labels{}
	for pair := range slices.Chunk(labels, 2) {
		named[pair[0]] = pair[1]
	}
	s <- prometheus.MustNewConstMetric(prometheus.NewDesc(name, help, nil, named), prometheus.GaugeValue, value) // the registry turns a panic into an error
}

// Flag reports 1 or 0.
func (s Scrape) Flag(name, help string, set bool, labels ...string) {
	value := 0.0
	if set {
		value = 1
	}
	s.Gauge(name, help, value, labels...)
}

// Time reports Unix seconds; 0 for the zero time.
func (s Scrape) Time(name, help string, t time.Time, labels ...string) {
	s.Gauge(name, help, float64(max(t.Unix(), 0)), labels...)
}

// NoAction is the action of a call that ended before it was authorized, or that needs no right.
const NoAction = "none"

// Calls counts and times calls. It allocates only for the first call of a series.
type Calls struct {
	methods        map[string]*method
	ended, refused *prometheus.CounterVec
	took           *prometheus.HistogramVec
	other          method
}

type method struct {
	service, name string
	timed         bool
	done          atomic.Pointer[doneSeries]
}

// NewCalls registers counters that know no method yet.
func NewCalls(r prometheus.Registerer) *Calls {
	c := &Calls{
		methods: map[string]*method{}, other: method{service: "other", name: "other"},
		ended: prometheus.NewCounterVec(prometheus.CounterOpts{
			Name: "conclave_calls_total", Help: "Calls that have ended, by gRPC and by HTTP. The outcome is OK or the kind of error.",
		}, []string{"action", "service", "method", "outcome"}),
		refused: prometheus.NewCounterVec(prometheus.CounterOpts{
			Name: "conclave_refusals_total", Help: "Calls that ended with an error, by its kind.",
		}, []string{"kind"}),
		took: prometheus.NewHistogramVec(prometheus.HistogramOpts{
			Name: "conclave_call_duration_seconds", Help: "Time that successful calls took inside the node. Streams are left out.",
			Buckets: []float64{.0001, .00025, .0005, .001, .0025, .005, .01, .025, .05, .1, .25, .5, 1, 2.5, 5, 10}, // from a MAC in memory to a revocation that waits for a lease
		}, []string{"action", "service", "method"}),
	}
	for _, k := range kind.All() {
		c.refused.WithLabelValues(string(k)) // begins at 0, so that a rule sees the very first error as an increase
	}
	r.MustRegister(c.ended, c.refused, c.took)
	return c
}

// Add gives a method, "/package.Service/Method", series of its own; with a histogram if timed. Add all methods before the first call.
func (c *Calls) Add(full string, timed bool) {
	service, name, _ := strings.Cut(full[strings.LastIndex(full, ".")+1:], "/")
	c.methods[full] = &method{service: service, name: name, timed: timed}
}

// Has reports whether a method was added.
func (c *Calls) Has(full string) bool { return c.methods[full] != nil }

// Count counts a call that has ended. The outcome is empty if it succeeded.
func (c *Calls) Count(full, action string, outcome kind.Kind, took time.Duration) {
	if outcome == "" {
		c.CountDone(full, action, 1, took)
		return
	}
	if !outcome.Known() {
		outcome = kind.Internal
	}
	m := c.method(full)
	if m.timed || outcome != kind.Limit || m.service != "Crypto" { // a client that gets no stream makes unary calls, and loses nothing
		c.refused.WithLabelValues(string(outcome)).Inc()
	}
	c.ended.WithLabelValues(cmp.Or(action, NoAction), m.service, m.name, string(outcome)).Inc()
}

// CountDone counts n calls that have succeeded, and took so long together.
func (c *Calls) CountDone(full, action string, n int, took time.Duration) {
	m := c.method(full)
	series := m.series(action)
	if series == nil {
		label := cmp.Or(action, NoAction)
		series = &doneSeries{action: action, ended: c.ended.WithLabelValues(label, m.service, m.name, "OK")}
		if m.timed {
			series.took = c.took.WithLabelValues(label, m.service, m.name)
		}
		series.next = m.done.Load()
		m.done.CompareAndSwap(series.next, series) // if another call was faster, the next one tries again
	}
	series.ended.Add(float64(n))
	for each := took.Seconds() / float64(n); n > 0 && series.took != nil; n-- {
		series.took.Observe(each)
	}
}

func (c *Calls) method(full string) *method {
	if m := c.methods[full]; m != nil {
		return m
	}
	return &c.other // such as a path that a stranger made up
}

// doneSeries are the series of a method's successful calls with one action. Finding them by their labels would hash all of those.
type doneSeries struct {
	action string
	ended  prometheus.Counter
	took   prometheus.Observer // nil: the method is not timed
	next   *doneSeries
}

func (m *method) series(action string) *doneSeries {
	s := m.done.Load()
	for s != nil && s.action != action {
		s = s.next
	}
	return s
}
