package survey_test

import (
	"context"
	"flag"
	"fmt"
	"os"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/conclave-vault/conclave/cmd/e2e/harness"
	"github.com/conclave-vault/conclave/internal/system"
)

var (
	baoProgram    = flag.String("survey.bao", "", "path of OpenBao's program, to compare with it")
	beforeProgram = flag.String("survey.before", "", "path of another build of conclave, to compare with it")
	acmeProgram   = flag.String("survey.acme", "", "path of conclave-acme, to include its rows")
	turnTime      = flag.Duration("survey.turn", 200*time.Millisecond, "length of one turn")
	turns         = flag.Int("survey.turns", 5, "number of turns of each server in a row")
)

const callers = 16

// A call is made by several callers at once, which are numbered from 0.
type call func(ctx context.Context, caller int) error

// A row is one kind of call. Its baseline is OpenBao's cost of the row that like names, or else an empty call plus bare.
type row struct {
	name    string
	prepare func(*server) call
	like    string // the row's own name if OpenBao takes the same call
	bare    func() // optional
	callers int    // if it differs from the usual number
	most    int    // limits the calls of a turn, where a server limits them
}

func allRows() []row {
	return slices.Concat(transitRows(), issuerRows(), loginRows(), nativeRows(), awsRows(), kmipRows(), otherRows(), commandRows())
}

func TestMain(m *testing.M) {
	if address := os.Getenv(emptyServerVariable); address != "" {
		fmt.Println(serveEmptyCalls(address))
		os.Exit(1)
	}
	os.Exit(m.Run())
}

// BenchmarkSurvey prints the table of BENCHMARKS.md. Run it with -benchtime 1x.
func BenchmarkSurvey(b *testing.B) {
	program, err := harness.Program(b.Context())
	check(b, err)
	current, empty := startConclave(b, program), startEmptyServer(b)
	var before, bao *server
	if *beforeProgram != "" {
		before = startConclave(b, *beforeProgram)
	}
	if *baoProgram != "" {
		bao = startOpenBao(b, *baoProgram)
	}
	table := "| Call | µs | Ratio to the other build | Baseline | Its µs | Ratio to it |\n|---|---|---|---|---|---|\n"
	inOpenBao := map[string]*meter{}
	for _, r := range allRows() {
		b.Run(r.name, func(b *testing.B) {
			own, other := newMeter(b, current, r), newMeter(b, before, r)
			meters, baseline, base := []*meter{own, other}, "OpenBao", inOpenBao[r.like]
			if r.like == r.name && bao != nil {
				base = newMeter(b, bao, r)
				meters, inOpenBao[r.name] = append(meters, base), base
			} else if base == nil {
				baseline, base = "bare", newMeter(b, empty, emptyRow(r))
				meters = append(meters, base)
			}
			for range *turns { // so that other work on the machine affects all alike
				for _, m := range meters {
					m.takeTurn(b)
				}
			}
			b.ReportMetric(0, "ns/op")
			b.ReportMetric(own.microseconds(), "µs/call")
			table += fmt.Sprintf("| %s | %s | %s | %s | %s | %s |\n", r.name, own, own.ratioTo(other), baseline, base, own.ratioTo(base))
		})
	}
	fmt.Print("\n", table, "\n")
}

// A meter adds up what one server spends on one row. A nil meter measures nothing.
type meter struct {
	server *server
	row    row
	call   call
	spent  time.Duration
	calls  int64
}

func newMeter(b *testing.B, s *server, r row) *meter {
	if s == nil {
		return nil
	}
	s.b = b
	m := &meter{server: s, row: r, call: r.prepare(s)}
	m.run(b, *turnTime/4) // opens the connections and fills the caches
	return m
}

func (m *meter) takeTurn(b *testing.B) {
	if m == nil {
		return
	}
	began := m.server.cpuTime(b)
	m.calls += m.run(b, *turnTime)
	m.spent += m.server.cpuTime(b) - began
}

// run returns the number of calls that it made. Each caller makes at least one.
func (m *meter) run(b *testing.B, length time.Duration) int64 {
	var calls atomic.Int64
	var group errgroup.Group
	end, n := time.Now().Add(length), callers
	if m.row.callers > 0 {
		n = m.row.callers
	}
	for caller := range n {
		group.Go(func() error {
			for made := 0; made == 0 || time.Now().Before(end) && (m.row.most == 0 || made < m.row.most/n); made++ {
				if err := m.call(b.Context(), caller); err != nil {
					return fmt.Errorf("%s: %w", m.server.program, err)
				}
				calls.Add(1)
			}
			return nil
		})
	}
	check(b, group.Wait())
	return calls.Load()
}

func (m *meter) microseconds() float64 { return m.spent.Seconds() * 1e6 / float64(m.calls) }

func (m *meter) String() string {
	digits := fmt.Sprintf("%.0f", m.microseconds())
	for at := len(digits) - 3; at > 0; at -= 3 {
		digits = digits[:at] + "," + digits[at:]
	}
	return digits
}

func (m *meter) ratioTo(other *meter) string {
	if other == nil {
		return ""
	}
	return fmt.Sprintf("%.2f", m.microseconds()/other.microseconds())
}

// cpuTime is that of the server's processes, and of all commands that have exited.
func (s *server) cpuTime(b *testing.B) time.Duration {
	var commands syscall.Rusage
	check(b, syscall.Getrusage(syscall.RUSAGE_CHILDREN, &commands))
	sum := time.Duration(commands.Utime.Nano() + commands.Stime.Nano())
	for _, pid := range s.processes {
		used, err := system.CPUTime(pid)
		check(b, err)
		sum += used
	}
	return sum
}

func check(b *testing.B, err error) {
	b.Helper()
	if err != nil {
		b.Fatal(strings.TrimSpace(err.Error()))
	}
}

// must is for steps that only a mistake in the survey can fail.
func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}
