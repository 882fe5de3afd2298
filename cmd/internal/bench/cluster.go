package bench

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"text/tabwriter"
	"time"

	"github.com/spf13/cobra"
	"golang.org/x/sync/errgroup"
	"golang.org/x/sys/unix"
	"google.golang.org/grpc"
	"google.golang.org/protobuf/types/known/wrapperspb"

	"github.com/conclave-vault/conclave/cmd/internal/cli"
	"github.com/conclave-vault/conclave/cmd/internal/dev"
	"github.com/conclave-vault/conclave/hsm"
	"github.com/conclave-vault/conclave/transport/client"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

// ClusterReport is what `conclave bench cluster` found.
type ClusterReport struct {
	Nodes       int `json:"nodes"`
	Connections int `json:"connections"` // each with one call at a time
	Bytes       int `json:"bytes"`       // of a message, and of a plaintext
	// Idle is the processor time that all nodes take while nobody calls, in milliseconds a second. It is not in the cost of operations.
	Idle       float64 `json:"idle_cpu_ms_per_second"`
	Operations []Cost  `json:"operations"`
}

// Cost is what one operation takes.
type Cost struct {
	Operation string  `json:"operation"`
	Rate      float64 `json:"per_second"`
	CPU       float64 `json:"cpu_us"` // microseconds of processor time of all nodes
	Median    float64 `json:"median_us"`
	P99       float64 `json:"p99_us"`
	// Floor is what the bare libraries take for the same, in the unit that Beside names: microseconds of processor time, or operations per second.
	Floor  float64 `json:"floor,omitempty"`
	Ratio  float64 `json:"ratio,omitempty"` // of CPU, or of Rate, to Floor
	Beside string  `json:"beside,omitempty"`
}

const (
	maxConnections = 64
	// entrySize is about what the creation of a key takes in the log, in bytes.
	entrySize = 700
	// echoSize is the mean of the request and the reply of an encryption, in bytes.
	echoSize = 90
	echoed   = "echo"
	appended = "append"
)

func clusterCommand(env *cli.Env) *cobra.Command {
	var opt clusterOptions
	cmd := &cobra.Command{
		Use:   "cluster",
		Short: "Benchmark a cluster against plain gRPC, cryptographic primitives and Raft",
		Long: `Start a temporary cluster, as "conclave dev" does, and benchmark it in alternation with two baselines: a gRPC server that
returns its input ("echo"), and three Raft nodes whose state machine does nothing ("append"). Key operations and reads go to one
follower. Writes go to the leader.

CPU is the processor time that all nodes together spend on one call, excluding the caller's. A key operation is compared with an
echo plus the cryptographic primitive, a key creation with an append, and a wallet's signature with a key creation. Other load on the
machine affects the rates more than the ratios.`,
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if opt.each < minEach || opt.each > maxEach {
				return fmt.Errorf("--time %s: use %s to %s", opt.each, minEach, maxEach)
			}
			if opt.connections < 1 || opt.connections > maxConnections {
				return fmt.Errorf("--connections %d: use 1 to %d", opt.connections, maxConnections)
			}
			report, err := opt.run(cmd.Context(), env)
			switch {
			case errors.Is(err, context.Canceled) && cmd.Context().Err() != nil:
				return errors.New("interrupted")
			case err != nil:
				return err
			}
			return env.PrintText(report, report.text())
		},
	}
	cmd.Flags().IntVar(&opt.nodes, "nodes", floorNodes, "number of nodes, 1 to 7")
	cmd.Flags().IntVar(&opt.connections, "connections", 16, "number of connections, each making one call at a time")
	cmd.Flags().DurationVar(&opt.each, "time", 5*time.Second, "how long each operation is measured")
	return cmd
}

type clusterOptions struct {
	nodes, connections int
	each               time.Duration
}

func (o clusterOptions) run(ctx context.Context, env *cli.Env) (report ClusterReport, err error) {
	dir, err := os.MkdirTemp("", "conclave-bench-")
	if err != nil {
		return report, err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(dir)) }()
	beside := filepath.Join(dir, "floor")
	if err := os.Mkdir(beside, 0o700); err != nil {
		return report, err
	}
	f, err := startFloor(beside)
	if err != nil {
		return report, err
	}
	defer func() { err = errors.Join(err, f.stop()) }()
	err = dev.Run(ctx, dev.Options{
		Dir: filepath.Join(dir, "cluster"), Nodes: o.nodes, Stdout: env.Stderr(), Stderr: env.Stderr(),
		Use: func(ctx context.Context, c *dev.Cluster) error {
			m := &measurement{clusterOptions: o, cluster: c, floor: f, say: func(format string, args ...any) { fmt.Fprintf(env.Stderr(), format+"\n", args...) }}
			defer m.close()
			report, err = m.all(ctx)
			return err
		},
	})
	return report, err
}

// measurement is one run.
type measurement struct {
	clusterOptions
	cluster *dev.Cluster
	floor   *floor
	say     func(string, ...any)
	bare    []*grpc.ClientConn
	uses    []*client.Client // of one node, which does not lead if there is another
	writes  []*client.Client // of the one that leads
	signers []*client.Client // likewise, and of one ordinary user
	created atomic.Int64
}

// load is one operation under measurement.
type load struct {
	name      string
	processes []int
	call      func(ctx context.Context, connection int) error
	primitive func() error // that the operation cannot do without

	operations int
	wall, cpu  time.Duration
	latencies  []time.Duration
	own        rate // of the primitive
}

func (m *measurement) close() {
	for _, c := range m.bare {
		_ = c.Close()
	}
	for _, c := range slices.Concat(m.uses, m.writes, m.signers) {
		_ = c.Close()
	}
}

func (m *measurement) connect(ctx context.Context) error {
	first, err := m.cluster.Administrator(ctx, "bench", m.cluster.Addresses()...)
	if err != nil {
		return err
	}
	defer first.Close()
	status, err := first.Status(ctx, &vaultpb.StatusRequest{})
	if err != nil {
		return err
	}
	leads := func(n *vaultpb.NodeStatus) bool { return n.GetId() == status.GetLeader() }
	leader := slices.IndexFunc(status.GetNodes(), leads)
	if leader < 0 {
		return errors.New("the cluster has no leader; try again")
	}
	serves := max(slices.IndexFunc(status.GetNodes(), func(n *vaultpb.NodeStatus) bool { return !leads(n) }), 0)
	for i := range m.connections {
		c, err := m.floor.connect()
		if err != nil {
			return err
		}
		m.bare = append(m.bare, c)
		for to, at := range map[*[]*client.Client]int{&m.uses: serves, &m.writes: leader} {
			c, err := m.cluster.Administrator(ctx, fmt.Sprintf("bench-%d-%d", i, at), status.GetNodes()[at].GetAddr())
			if err != nil {
				return err
			}
			*to = append(*to, c)
		}
	}
	return nil
}

// uses are the algorithms that are measured, with the operation that each is for.
var uses = []hsm.Algorithm{hsm.AES256GCM, hsm.Ed25519, hsm.ECDSAP256}

func (m *measurement) loads(ctx context.Context) ([]*load, error) {
	nodes, err := m.cluster.Processes()
	if err != nil {
		return nil, err
	}
	message, floor := make([]byte, size), []int{m.floor.cmd.Process.Pid}
	send := func(method string, bytes int) func(context.Context, int) error {
		in := &wrapperspb.BytesValue{Value: make([]byte, bytes)}
		return func(ctx context.Context, i int) error {
			ctx, cancel := context.WithTimeout(ctx, floorTimeout) // which the server hears of and keeps, as a node does
			defer cancel()
			return m.bare[i].Invoke(ctx, method, in, &wrapperspb.BytesValue{})
		}
	}
	all := []*load{{name: echoed, processes: floor, call: send(echoMethod, echoSize)}}
	for _, a := range uses {
		name := "bench/" + string(a)
		if _, err := m.writes[0].CreateKey(ctx, &vaultpb.CreateKeyRequest{Name: name, Algorithm: string(a)}); err != nil {
			return nil, err
		}
		primitive, err := bare(a, message, message)
		if err != nil {
			return nil, err
		}
		l := &load{name: "sign " + string(a), processes: nodes, primitive: primitive, call: func(ctx context.Context, i int) error {
			_, err := m.uses[i].Sign(ctx, &vaultpb.SignRequest{Name: name, Data: message})
			return err
		}}
		if a.Family() == hsm.FamilyCipher {
			l.name, l.call = "encrypt "+string(a), func(ctx context.Context, i int) error {
				_, err := m.uses[i].Encrypt(ctx, &vaultpb.EncryptRequest{Name: name, Plaintext: message})
				return err
			}
		}
		all = append(all, l)
	}
	wallet, err := m.walletLoad(ctx, nodes)
	if err != nil {
		return nil, err
	}
	return append(all,
		&load{name: "get a key", processes: nodes, call: func(ctx context.Context, i int) error {
			_, err := m.uses[i].GetKey(ctx, &vaultpb.GetKeyRequest{Name: "bench/" + string(uses[0])})
			return err
		}},
		&load{name: appended, processes: floor, call: send(appendMethod, entrySize)},
		&load{name: "create a key", processes: nodes, call: func(ctx context.Context, i int) error {
			name := fmt.Sprintf("bench/made/%d", m.created.Add(1))
			_, err := m.writes[i].CreateKey(ctx, &vaultpb.CreateKeyRequest{Name: name, Algorithm: string(uses[0])})
			return err
		}},
		wallet), nil
}

func (m *measurement) all(ctx context.Context) (ClusterReport, error) {
	report := ClusterReport{Nodes: len(m.cluster.Addresses()), Connections: m.connections, Bytes: size}
	if err := m.connect(ctx); err != nil {
		return report, err
	}
	loads, err := m.loads(ctx)
	if err != nil {
		return report, err
	}
	for _, l := range loads { // connections, caches and stacks are warm when it counts
		if err := m.turn(ctx, l, m.each/(2*rounds)); err != nil {
			return report, err
		}
		l.operations, l.wall, l.cpu, l.latencies = 0, 0, 0, nil
	}
	nodes, err := m.cluster.Processes()
	if err != nil {
		return report, err
	}
	atRest, bareAtRest := &load{processes: nodes}, &load{processes: []int{m.floor.cmd.Process.Pid}}
	for i := range rounds { // in turns, so that what else the machine does meets all
		m.say("measuring, round %d of %d", i+1, rounds)
		err := atRest.during(func() error {
			return bareAtRest.during(func() error { return sleep(ctx, m.each/rounds) })
		})
		if err != nil {
			return report, err
		}
		for _, l := range loads {
			if err := m.turn(ctx, l, m.each/rounds); err != nil {
				return report, err
			}
		}
	}
	report.Idle = 1000 * atRest.share()
	for _, l := range loads {
		idle := atRest
		if l.name == echoed || l.name == appended {
			idle = bareAtRest
		}
		l.cpu -= time.Duration(idle.share() * float64(l.wall))
	}
	report.Operations = costs(loads)
	return report, nil
}

func sleep(ctx context.Context, d time.Duration) error {
	select {
	case <-time.After(d):
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

// turn calls on all connections at once for about d.
func (m *measurement) turn(ctx context.Context, l *load, d time.Duration) error {
	latencies := make([][]time.Duration, m.connections)
	err := l.during(func() error {
		g, running := errgroup.WithContext(ctx)
		start := time.Now()
		for i := range m.connections {
			g.Go(func() error {
				for began := start; began.Sub(start) < d; {
					if err := l.call(running, i); err != nil {
						return fmt.Errorf("%s: %w", l.name, err)
					}
					now := time.Now()
					latencies[i] = append(latencies[i], now.Sub(began))
					began = now
				}
				return nil
			})
		}
		return g.Wait()
	})
	for _, some := range latencies {
		l.operations += len(some)
		l.latencies = append(l.latencies, some...)
	}
	if err == nil && l.primitive != nil {
		err = l.own.add(ctx, d/10, l.primitive)
	}
	return err
}

// during adds what the processes use while do runs.
func (l *load) during(do func() error) error {
	before, err := cpuOf(l.processes)
	if err != nil {
		return err
	}
	start := time.Now()
	if err := do(); err != nil {
		return err
	}
	after, err := cpuOf(l.processes)
	l.wall, l.cpu = l.wall+time.Since(start), l.cpu+after-before
	return err
}

// share of one processor that the processes used.
func (l *load) share() float64 { return l.cpu.Seconds() / l.wall.Seconds() }

// cpuOf is the processor time that other processes have used (clock_getcpuclockid(3)).
func cpuOf(processes []int) (sum time.Duration, err error) {
	for _, pid := range processes {
		const schedulerClock = 2
		var t unix.Timespec
		if err := unix.ClockGettime(int32(^pid<<3|schedulerClock), &t); err != nil {
			return 0, fmt.Errorf("the processor time of process %d: %w", pid, err)
		}
		sum += time.Duration(t.Nano())
	}
	return sum, nil
}

func costs(loads []*load) []Cost {
	var all []Cost
	var echo, bareWrites float64
	for _, l := range loads {
		slices.Sort(l.latencies)
		at := func(share float64) float64 { return micros(l.latencies[int(share*float64(len(l.latencies)-1))]) }
		c := Cost{Operation: l.name, Rate: float64(l.operations) / l.wall.Seconds(), CPU: micros(l.cpu) / float64(l.operations), Median: at(0.5), P99: at(0.99)}
		switch {
		case l.name == echoed:
			echo = c.CPU
		case l.name == appended:
			bareWrites = c.Rate
		case l.primitive != nil:
			c.Floor, c.Beside = echo+1e6/l.own.perCPU(), "echo and primitive, cpu"
			c.Ratio = c.CPU / c.Floor
		case l.name == walletSigned:
			created := all[len(all)-1]
			c.Floor, c.Beside, c.Ratio = created.Rate, created.Operation+", per second", c.Rate/created.Rate
		case bareWrites > 0:
			c.Floor, c.Beside, c.Ratio = bareWrites, "append, per second", c.Rate/bareWrites
		default:
			c.Floor, c.Beside, c.Ratio = all[1].CPU, all[1].Operation+", cpu", c.CPU/all[1].CPU
		}
		all = append(all, c)
	}
	return all
}

func micros(d time.Duration) float64 { return float64(d) / float64(time.Microsecond) }

func (r ClusterReport) text() string {
	var b strings.Builder
	fmt.Fprintf(&b, "%d nodes, %d connections, %d bytes; idle: %.1f ms of processor time a second\n\n", r.Nodes, r.Connections, r.Bytes, r.Idle)
	w := tabwriter.NewWriter(&b, 0, 0, 2, ' ', 0)
	fmt.Fprintln(w, "OPERATION\tPER SECOND\tCPU US\tMEDIAN US\tP99 US\tFLOOR\tRATIO\tBESIDE")
	for _, c := range r.Operations {
		fmt.Fprintf(w, "%s\t%.0f\t%.1f\t%.0f\t%.0f\t", c.Operation, c.Rate, c.CPU, c.Median, c.P99)
		if c.Beside == "" {
			fmt.Fprintln(w, "-\t-\t-")
			continue
		}
		fmt.Fprintf(w, "%.1f\t%.2f\t%s\n", c.Floor, c.Ratio, c.Beside)
	}
	_ = w.Flush() // a strings.Builder takes everything
	return b.String()
}
