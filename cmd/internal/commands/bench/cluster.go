package bench

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/spf13/cobra"
	"golang.org/x/sync/errgroup"
	"google.golang.org/grpc"
	"google.golang.org/protobuf/types/known/wrapperspb"

	"github.com/conclave-vault/conclave/cmd/internal/cli"
	"github.com/conclave-vault/conclave/cmd/internal/commands/dev"
	"github.com/conclave-vault/conclave/cmd/internal/listflag"
	"github.com/conclave-vault/conclave/hsm"
	"github.com/conclave-vault/conclave/internal/system"
	"github.com/conclave-vault/conclave/transport/client"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

const (
	maxConnections = 64
	maxKeys        = 500_000
	maxKills       = 1000
	// entrySize is about what the creation of a key takes in the log, in bytes.
	entrySize = 700
	// echoSize is the mean of the request and the reply of an encryption, in bytes.
	echoSize = 90
	echoed   = "echo"
	appended = "append"
	created  = "create a key"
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
echo plus the cryptographic primitive, and a key creation with an append. Other load on the machine affects the rates more than the
ratios.

Further rows measure a wallet, streams, Vault's API, and the share of a node's capacity that one identity gets for RSA. The leader is then
killed repeatedly while one client signs and writes. Last, a second cluster is filled with keys, and encrypts with all of them in turn.
A third one is filled with KMIP objects, and locates them by name. With the defaults, all this takes about seven minutes.`,
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if opt.each < minEach || opt.each > maxEach {
				return fmt.Errorf("--time %s: use %s to %s", opt.each, minEach, maxEach)
			}
			if opt.connections < 1 || opt.connections > maxConnections {
				return fmt.Errorf("--connections %d: use 1 to %d", opt.connections, maxConnections)
			}
			if opt.keys < 0 || opt.keys > maxKeys || opt.kills < 0 || opt.kills > maxKills {
				return fmt.Errorf("--keys %d, --kills %d: use 0 to %d keys, and 0 to %d kills", opt.keys, opt.kills, maxKeys, maxKills)
			}
			if !cmd.Flags().Changed("objects") {
				opt.objects = opt.keys
			} else if opt.objects < 0 || opt.objects > maxKeys {
				return fmt.Errorf("--objects %d: use 0 to %d", opt.objects, maxKeys)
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
	cmd.Flags().IntVar(&opt.keys, "keys", 100_000, "number of keys in the second cluster; 0 leaves that measurement out")
	cmd.Flags().IntVar(&opt.objects, "objects", 0, "number of KMIP objects in a third cluster (as many as --keys, if omitted)")
	cmd.Flags().IntVar(&opt.kills, "kills", 20, "how often the leader is killed, with three nodes or more")
	listflag.Var(cmd.Flags(), &opt.only, "only", "measure only the `rows` whose names contain one of these texts, and their baselines")
	return cmd
}

type clusterOptions struct {
	nodes, connections int
	keys, kills        int
	objects            int
	each               time.Duration
	only               []string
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
	in := func(name string, measure func(context.Context, *measurement) error) error {
		return dev.Run(ctx, dev.Options{
			Dir: filepath.Join(dir, name), Nodes: o.nodes, Stdout: env.Stderr(), Stderr: env.Stderr(), RestartDelay: downTime,
			Use: func(ctx context.Context, c *dev.Cluster) error {
				m := &measurement{clusterOptions: o, cluster: c, floor: f, say: env.Say}
				defer m.close()
				if err := m.connect(ctx); err != nil {
					return err
				}
				return measure(ctx, m)
			},
		})
	}
	err = in("cluster", func(ctx context.Context, m *measurement) (err error) {
		if report, err = m.all(ctx); err == nil && o.nodes >= floorNodes {
			report.Pauses, err = m.leaderKills(ctx)
		}
		return err
	})
	if err == nil && ctx.Err() == nil && o.keys > 0 {
		err = in("catalog", func(ctx context.Context, m *measurement) error { return m.manyKeys(ctx, &report) })
	}
	if err == nil && ctx.Err() == nil && o.objects > 0 {
		err = in("kmip", func(ctx context.Context, m *measurement) error { return m.kmipLocates(ctx, &report) })
	}
	return report, cmp.Or(err, ctx.Err())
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
	created atomic.Int64
	serves  *vaultpb.NodeStatus // the node of uses
	leader  string              // its address
	closers []func()
}

// load is one operation under measurement.
type load struct {
	name      string
	processes []int
	call      func(ctx context.Context, connection int) error
	primitive func() error // that the operation cannot do without
	callers   int          // at a time; 0: one for each connection
	compare   comparison

	operations int
	wall, cpu  time.Duration
	latencies  []time.Duration
	own        rate // of the primitive
}

func (m *measurement) close() {
	for _, close := range m.closers {
		close()
	}
	for _, c := range m.bare {
		_ = c.Close()
	}
	for _, c := range slices.Concat(m.uses, m.writes) {
		_ = c.Close()
	}
}

func (m *measurement) connect(ctx context.Context) error {
	first, err := m.cluster.Administrator(ctx, "bench", m.cluster.Addresses()...)
	if err != nil {
		return err
	}
	defer first.Close()
	status, err := first.Status(ctx, &vaultpb.StatusRequest{SkipDigests: true})
	if err != nil {
		return err
	}
	leads := func(n *vaultpb.NodeStatus) bool { return n.GetId() == status.GetLeader() }
	leader := slices.IndexFunc(status.GetNodes(), leads)
	if leader < 0 {
		return errors.New("the cluster has no leader; try again")
	}
	serves := max(slices.IndexFunc(status.GetNodes(), func(n *vaultpb.NodeStatus) bool { return !leads(n) }), 0)
	m.serves, m.leader = status.GetNodes()[serves], status.GetNodes()[leader].GetAddr()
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
		l := &load{name: "sign " + string(a), processes: nodes, primitive: primitive, compare: besideEchoAndPrimitive}
		l.call = func(ctx context.Context, i int) error {
			_, err := m.uses[i].Sign(ctx, &vaultpb.SignRequest{Name: name, Data: message})
			return err
		}
		if a.Family() == hsm.FamilyCipher {
			l.name, l.call = "encrypt "+string(a), func(ctx context.Context, i int) error {
				_, err := m.uses[i].Encrypt(ctx, &vaultpb.EncryptRequest{Name: name, Plaintext: message})
				return err
			}
		}
		all = append(all, l)
	}
	all = append(all,
		&load{name: "get a key", processes: nodes, compare: cpuBeside(all[1].name), call: func(ctx context.Context, i int) error {
			_, err := m.uses[i].GetKey(ctx, &vaultpb.GetKeyRequest{Name: "bench/" + string(uses[0])})
			return err
		}},
		&load{name: appended, processes: floor, call: send(appendMethod, entrySize)},
		&load{name: created, processes: nodes, compare: rateBeside(appended), call: func(ctx context.Context, i int) error {
			name := fmt.Sprintf("bench/made/%d", m.created.Add(1))
			_, err := m.writes[i].CreateKey(ctx, &vaultpb.CreateKeyRequest{Name: name, Algorithm: string(uses[0])})
			return err
		}})
	for _, more := range moreLoads {
		some, err := more(m, ctx, all)
		if err != nil {
			return nil, err
		}
		all = append(all, some...)
	}
	return m.chosen(all), nil
}

// moreLoads make further rows, in the order of the report. They get the rows so far.
var moreLoads = []func(*measurement, context.Context, []*load) ([]*load, error){
	(*measurement).walletLoads, (*measurement).streamLoads, (*measurement).vaultLoads, (*measurement).awsLoads, (*measurement).shareLoads,
	(*measurement).kmipLoads,
}

// chosen applies --only.
func (m *measurement) chosen(all []*load) []*load {
	if len(m.only) == 0 {
		return all
	}
	wanted := map[string]bool{}
	for _, l := range slices.Backward(all) { // a baseline stands before its rows
		if wanted[l.name] || slices.ContainsFunc(m.only, func(part string) bool { return strings.Contains(l.name, part) }) {
			wanted[l.name], wanted[l.compare.baseline] = true, true
		}
	}
	return slices.DeleteFunc(all, func(l *load) bool { return !wanted[l.name] })
}

func (m *measurement) all(ctx context.Context) (ClusterReport, error) {
	report := ClusterReport{Nodes: len(m.cluster.Addresses()), Connections: m.connections, Bytes: size}
	loads, err := m.loads(ctx)
	if err != nil {
		return report, err
	}
	if report.Idle, err = m.measure(ctx, loads); err == nil {
		report.Operations = costs(loads)
	}
	return report, err
}

// measure runs the loads in turns, and returns ClusterReport.Idle.
func (m *measurement) measure(ctx context.Context, loads []*load) (float64, error) {
	for _, l := range loads { // connections, caches and stacks are warm when it counts
		if err := m.turn(ctx, l, m.each/(2*rounds)); err != nil {
			return 0, err
		}
		l.operations, l.wall, l.cpu, l.latencies = 0, 0, 0, nil
	}
	nodes, err := m.cluster.Processes()
	if err != nil {
		return 0, err
	}
	atRest, bareAtRest := &load{processes: nodes}, &load{processes: []int{m.floor.cmd.Process.Pid}}
	for i := range rounds { // in turns, so that what else the machine does meets all
		m.say("measuring, round %d of %d", i+1, rounds)
		err := atRest.during(func() error {
			return bareAtRest.during(func() error { return sleep(ctx, m.each/rounds) })
		})
		if err != nil {
			return 0, err
		}
		for _, l := range loads {
			if err := m.turn(ctx, l, m.each/rounds); err != nil {
				return 0, err
			}
		}
	}
	for _, l := range loads {
		idle := atRest
		if l.name == echoed || l.name == appended {
			idle = bareAtRest
		} else if len(l.processes) < len(nodes) { // it asks how busy one node is
			continue
		}
		if !l.discount(idle.share()) {
			m.say("warning: the CPU time of %q includes idle time, which was too uneven to subtract; use a longer --time", l.name)
		}
	}
	return 1000 * atRest.share(), nil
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
	latencies := make([][]time.Duration, cmp.Or(l.callers, m.connections))
	err := l.during(func() error {
		g, running := errgroup.WithContext(ctx)
		start := time.Now()
		for i := range latencies {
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

// discount subtracts the share of a core that the processes use at rest, and reports whether it could. In a short run,
// background work can fall into the rest and not into the load, and the difference would be a negative cost.
func (l *load) discount(share float64) bool {
	idle := time.Duration(share * float64(l.wall))
	if idle >= l.cpu {
		return false
	}
	l.cpu -= idle
	return true
}

// cpuOf is the processor time that other processes have used.
func cpuOf(processes []int) (sum time.Duration, err error) {
	for _, pid := range processes {
		used, err := system.CPUTime(pid)
		if err != nil {
			return 0, fmt.Errorf("the processor time of process %d: %w", pid, err)
		}
		sum += used
	}
	return sum, nil
}
