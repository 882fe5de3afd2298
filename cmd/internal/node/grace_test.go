package node

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"os"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/metadata"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/hsm"
	"github.com/conclave-vault/conclave/transport/vaultpb"
	"github.com/conclave-vault/conclave/vault"
	"github.com/conclave-vault/conclave/vault/control"
	"github.com/conclave-vault/conclave/vault/guard"
	"github.com/conclave-vault/conclave/vault/identity/members"
	"github.com/conclave-vault/conclave/vault/policy"
)

// graced is a world whose class k8s lets api decrypt without a quorum. The key etcd is of that class and pay is not; api and bob may use both.
type graced struct {
	*world
	length   time.Duration
	api, bob policy.Principal
	apiTLS   tls.Certificate
	sealed   map[fsm.KeyName][]byte
}

func (w *world) graced(size int, length time.Duration) *graced {
	w.t.Helper()
	first := w.unsealed(size)
	g := &graced{world: w, length: length, bob: w.employFor(72*time.Hour, first, fsm.RoleUser, "bob"), sealed: map[fsm.KeyName][]byte{}}
	id := request()
	cert, _, _, err := first.vault.Members.IssueCertificate(w.ctx(), w.admin, id, w.asks(w.admin, id, fsm.RoleUser, "api", 72*time.Hour))
	w.must(err)
	g.api = policy.Principal{ID: fsm.ActorOf(w.clusterID(), fsm.RoleUser, "api"), Credential: members.CredentialOf(cert)}
	g.apiTLS = tls.Certificate{Certificate: [][]byte{cert.Raw}, PrivateKey: w.key(g.api)}
	class, _ := first.replica.State().Classes().Get(fsm.ClassStandard)
	class.Name, class.UsageLog, class.DecryptWithoutQuorum, class.DecryptWithoutQuorumFor = "k8s", fsm.UsageDurable, length, []fsm.Who{"api"}
	w.must(g.order(first, fsm.CreateClass{Class: class}))
	for name, class := range map[fsm.KeyName]string{"etcd": "k8s", "pay": fsm.ClassStandard} {
		_, _, err := first.vault.Keys.Create(w.ctx(), w.admin, request(), vault.NewKey{Name: name, Algorithm: hsm.AES256GCM, Class: class, Labels: []fsm.Label{{Name: fsm.UsersLabel, Value: "api,bob"}}})
		w.must(err)
		out, err := first.vault.Crypto.Encrypt(w.ctx(), g.api, name, vault.Plaintext{Bytes: []byte("secret")})
		w.must(err)
		g.sealed[name] = out.Bytes
	}
	time.Sleep(2 * waitTime) // of the bubble's clock: long after the election
	if n := len(first.replica.State().Graces().All()); n != size {
		w.t.Fatalf("%d of %d nodes have a grace", n, size)
	}
	return g
}

func (g *graced) order(p *process, c fsm.Command) error {
	_, err := p.vault.Control.Order(g.ctx(), g.admin, request(), c)
	return err
}

func (g *graced) decrypts(p *process, who policy.Principal, name fsm.KeyName) bool {
	ctx, cancel := context.WithTimeout(g.ctx(), time.Second)
	defer cancel()
	out, err := p.vault.Crypto.Decrypt(ctx, who, name, vault.Ciphertext{Bytes: g.sealed[name]})
	return err == nil && string(out.Bytes) == "secret"
}

// decryptsAtThePort makes a new connection, and demands the index that the node has.
func (g *graced) decryptsAtThePort(p *process) error {
	conn, err := grpc.NewClient("passthrough:///"+p.cfg.API.Bind,
		grpc.WithTransportCredentials(credentials.NewTLS(&tls.Config{InsecureSkipVerify: true, Certificates: []tls.Certificate{g.apiTLS}, MinVersion: tls.VersionTLS13})),
		grpc.WithContextDialer(func(ctx context.Context, addr string) (net.Conn, error) { return g.net.Host("client").Dial(ctx, addr) }))
	g.must(err)
	defer conn.Close()
	ctx, cancel := context.WithTimeout(metadata.AppendToOutgoingContext(g.ctx(), "conclave-min-index", fmt.Sprint(p.replica.Applied())), time.Second)
	defer cancel()
	reply, err := vaultpb.NewCryptoClient(conn).Decrypt(ctx, &vaultpb.DecryptRequest{Name: "etcd", Ciphertext: g.sealed["etcd"]})
	if err == nil && string(reply.GetPlaintext()) != "secret" {
		err = errors.New("another plaintext")
	}
	return err
}

var suspendEtcd = fsm.ChangeKey{Name: "etcd", Action: fsm.ActionSuspend, Reason: "test"}

// held gives an order that has to wait for one node, and to say so soon.
func (g *graced) held(p *process, c fsm.Command, lost fsm.NodeID) *control.PendingError {
	g.t.Helper()
	began := time.Now()
	err := g.order(p, c)
	pending, is := errors.AsType[*control.PendingError](err)
	if !is || len(pending.Graces) != 1 || !strings.Contains(err.Error(), string(lost)+" may decrypt until ") || time.Since(began) > 4500*time.Millisecond {
		g.t.Fatalf("%s, after %s: %v", fsm.ActionOf(c), time.Since(began), err)
	}
	return pending
}

// fast gives an order that waits for serving leases at most.
func (g *graced) fast(p *process, c fsm.Command) {
	g.t.Helper()
	began := time.Now()
	if err := g.order(p, c); err != nil || time.Since(began) > waitTime+100*time.Millisecond {
		g.t.Fatalf("%s, after %s: %v", fsm.ActionOf(c), time.Since(began), err)
	}
}

// outlasts looks once a second until some node says that a restriction is done. The lost process must have stopped by then, and by the time that was told.
func (g *graced) outlasts(lost *process, told *control.PendingError, late time.Duration) {
	g.t.Helper()
	for until := told.Graces[0].Until.Time(); ; time.Sleep(time.Second) {
		done := slices.ContainsFunc(g.live(), func(p *process) bool { return p.replica.State().Barriers().Done(told.Index) })
		switch {
		case (done || time.Now().After(until)) && g.decrypts(lost, g.api, "etcd"):
			g.t.Fatalf("%s decrypts; done: %t, told: %s", lost.id, done, until)
		case done && time.Now().Before(until):
			g.t.Fatalf("done %s before the time that allows for clocks", time.Until(until))
		case done:
			return
		case time.Since(until) > late:
			g.t.Fatalf("not done %s after the time that was told", late)
		}
	}
}

// TestWithoutAQuorumOnlyTheNamedDecrypt, and for the time of their class only.
func TestWithoutAQuorumOnlyTheNamedDecrypt(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	t.Parallel()
	inWorld(t, func(w *world) {
		length := 12 * time.Minute
		if os.Getenv("CONCLAVE_LONG") != "" {
			length = fsm.MaxGrace
		}
		g := w.graced(3, length)
		time.Sleep(13 * time.Minute) // of the bubble's clock: only renewals carry it that far
		w.kill("n1")
		w.kill("n2")
		lost, n3 := time.Now(), w.node("n3")
		time.Sleep(leaseTime)
		w.must(g.decryptsAtThePort(n3))
		if g.decrypts(n3, g.bob, "etcd") || g.decrypts(n3, w.admin, "etcd") || g.decrypts(n3, g.api, "pay") {
			t.Error("somebody else decrypts, or with another key")
		}
		_, encrypt := n3.vault.Crypto.Encrypt(w.ctx(), g.api, "etcd", vault.Plaintext{Bytes: []byte("more")})
		_, dataKey := n3.vault.Crypto.GenerateDataKey(w.ctx(), g.api, "etcd", 0, vault.Plaintext{})
		_, _, rewrap := n3.vault.Crypto.Rewrap(w.ctx(), g.api, "etcd", vault.Ciphertext{Bytes: g.sealed["etcd"]}, 0)
		for _, err := range []error{encrypt, dataKey, rewrap} {
			if !errors.Is(err, guard.ErrNoLease) {
				t.Errorf("another use: %v", err)
			}
		}
		time.Sleep(time.Until(lost.Add(length - min(length/12, 5*time.Minute) - 2*time.Second)))
		w.must(g.decryptsAtThePort(n3))
		time.Sleep(time.Until(lost.Add(length)))
		if g.decryptsAtThePort(n3) == nil {
			t.Error("it decrypts after the time")
		}
		w.restart("n1")
		w.restart("n2")
		w.within(15*time.Second, "it has a quorum again", func() bool { return g.decrypts(n3, g.bob, "pay") })
		w.stop("n3")
		var uses []string
		for _, e := range w.usesOf("n3") {
			if e.Principal != string(n3.vault.Control.Self(n3.replica.State()).ID) {
				uses = append(uses, e.Action+" "+e.Key)
			}
		}
		if want := []string{"key.decrypt etcd", "key.decrypt etcd", "key.decrypt pay"}; !slices.Equal(uses, want) {
			t.Errorf("its usage log has %q", uses)
		}
	})
}

// TestOnlyItsOwnRestrictionsWaitForAGrace. Keys of class low are there too: their longer lease neither delays the answer, nor do held restrictions bring it upon others.
func TestOnlyItsOwnRestrictionsWaitForAGrace(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	t.Parallel()
	inWorld(t, func(w *world) {
		g := w.graced(3, 5*time.Minute)
		n1, n2, n3 := w.node("n1"), w.node("n2"), w.node("n3")
		began := time.Now()
		w.must(g.order(n2, suspendEtcd))
		if took := time.Since(began); took > 50*time.Millisecond || g.decrypts(n3, g.api, "etcd") {
			t.Errorf("with all nodes there it takes %s, or is not in force", took)
		}
		w.must(g.order(n2, fsm.ChangeKey{Name: "etcd", Action: fsm.ActionResume, Reason: "test"}))
		w.plan(n1, vault.NewKey{Name: "cheap", Class: fsm.ClassLow})
		w.signs(n3, "cheap")
		w.within(leaseTime, "n3 has the longer lease", func() bool { return n3.cluster.Leases.Available().Valid() })

		w.isolate("n3")
		revoked := g.held(n2, fsm.RevokeCertificates{Role: fsm.RoleUser, Name: "api"}, "n3")
		if g.decrypts(n1, g.api, "etcd") || g.decrypts(n2, g.api, "etcd") || !g.decrypts(n3, g.api, "etcd") {
			t.Error("it does not hold on the nodes that were reached, or the lost one has stopped")
		}
		g.held(n1, suspendEtcd, "n3")
		g.fast(n2, fsm.ChangeKey{Name: "pay", Action: fsm.ActionSuspend, Reason: "test"})
		if err := g.order(n1, fsm.SetKeyClass{Name: "cheap", Class: fsm.ClassStandard}); err != nil && !errors.As(err, new(*control.PendingError)) {
			t.Fatal(err)
		}
		w.within(time.Minute, "the longer leases are over", func() bool { return !n1.replica.State().Barriers().HasAvailable() })
		g.fast(n2, fsm.RevokeCertificates{Role: fsm.RoleUser, Name: "bob"})
		g.held(n1, fsm.RevokeCertificates{Role: fsm.RoleUser, Name: "api"}, "n3") // who asks again hears the same
		if says := w.status(n2).Graces; len(says) != 1 || says[0].Node != "n3" || says[0].Restrictions != 2 {
			t.Errorf("the status says %+v", says)
		}
		if k, _ := n1.replica.State().Key("etcd"); k.Barrier.State != fsm.BarrierPending || len(w.logged(n1, "barrier.done", "key/etcd")) != 1 {
			t.Errorf("the key's barrier is %s, or the log says that the second suspension is done", k.Barrier.State)
		}
		g.outlasts(n3, revoked, 5*time.Second)
		if k, _ := w.leader().replica.State().Key("etcd"); k.Barrier.State != fsm.BarrierDone || len(w.logged(w.leader(), "barrier.done", "key/etcd")) != 2 {
			t.Errorf("in the end the key's barrier is %s, or the log does not say so", k.Barrier.State)
		}
	})
}

// TestAGraceOutlastsLeadersAndRestarts: the lost node was the leader, all the others are killed in the meantime, and their clocks are set ahead.
func TestAGraceOutlastsLeadersAndRestarts(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	t.Parallel()
	inWorld(t, func(w *world) {
		var ahead atomic.Int64
		w.persistent, w.alter = true, func(p *process, c *vault.Config) {
			if p.id != "n1" {
				c.Now = func() time.Time { return time.Now().Add(time.Duration(ahead.Load())) }
			}
		}
		g := w.graced(3, 20*time.Minute)
		lost := w.leader("n1")
		w.isolate("n1")
		w.leader("n2", "n3")
		told := g.held(w.node("n2"), suspendEtcd, "n1")
		time.Sleep(11 * time.Minute) // of the bubble's clock: one count is in the log
		for _, id := range []fsm.NodeID{"n2", "n3"} {
			w.kill(id)
		}
		ahead.Store(int64(time.Hour))
		for _, id := range []fsm.NodeID{"n2", "n3"} {
			w.rejoin(id)
			w.isolate("n1")
			w.start(id)
		}
		if w.leader("n2", "n3"); !g.decrypts(lost, g.api, "etcd") {
			t.Error("the lost node has stopped")
		}
		g.outlasts(lost, told, 90*time.Second) // the restart has lost a minute, and not eleven
	})
}

// TestANodeThatIsStoppedOrBackHoldsNothingUp, even if it was killed and comes back sealed.
func TestANodeThatIsStoppedOrBackHoldsNothingUp(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	t.Parallel()
	inWorld(t, func(w *world) {
		g := w.graced(5, time.Hour)
		first := w.node("n1")
		done := func(what string, told *control.PendingError) {
			t.Helper()
			w.within(20*time.Second, what, func() bool { return first.replica.State().Barriers().Done(told.Index) })
		}
		w.stop("n5")
		g.fast(first, suspendEtcd)
		w.restart("n5")
		w.isolate("n4")
		told := g.held(first, fsm.RevokeCertificates{Role: fsm.RoleUser, Name: "api"}, "n4")
		w.rejoin("n4")
		done("a node that was cut off is back", told)
		w.kill("n3")
		told = g.held(first, fsm.ChangeKey{Name: "etcd", Action: fsm.ActionCompromise, Reason: "test"}, "n3")
		w.restart("n3")
		done("a node that was killed is back", told)
		g.fast(first, fsm.DrainNode{Node: "n2"})
		g.fast(first, fsm.RemoveNode{Node: "n4"})
		w.stop("n4")
		g.fast(first, fsm.SealCluster{})
		if left := first.replica.State().Graces().All(); len(left) != 0 {
			t.Errorf("a sealed cluster has graces: %+v", left[0])
		}
	})
}

// TestACopyOfANodeDoesNotEndItsGrace: the original may be running still.
func TestACopyOfANodeDoesNotEndItsGrace(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	t.Parallel()
	inWorld(t, func(w *world) {
		w.persistent = true
		g := w.graced(3, 2*time.Minute)
		w.node("n3").host.Unplug()
		original := w.twin("n3", w.net.Host("n3"))
		defer w.finish(original)
		w.within(30*time.Second, "the copy serves", func() bool { return g.decrypts(w.node("n3"), g.bob, "pay") })
		g.outlasts(original, g.held(w.node("n1"), suspendEtcd, "n3"), 5*time.Second)
	})
}

// TestALostMachineIsReplacedWhileItMayDecrypt, under its own name. The new one does not answer for the old one.
func TestALostMachineIsReplacedWhileItMayDecrypt(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	t.Parallel()
	inWorld(t, func(w *world) {
		g := w.graced(3, 3*time.Minute)
		first, old := w.node("n1"), w.node("n3")
		old.host.Unplug()
		defer w.finish(old)
		removed := g.held(first, fsm.RemoveNode{Node: "n3"}, "n3")
		w.within(5*time.Second, "it is no member", func() bool { return w.standing(first, "n3") == "gone" })
		w.copied["n3"], w.storage["n3"] = t.TempDir(), nil
		w.join("n3", first)
		w.admit("n1")
		w.unseal("n3")
		w.within(30*time.Second, "the new machine serves", func() bool { return g.decrypts(w.node("n3"), g.bob, "pay") })
		suspended := g.held(first, suspendEtcd, "n3")
		if !g.decrypts(old, g.api, "etcd") || first.replica.State().Barriers().Done(removed.Index) {
			t.Error("the old machine has stopped, or its removal is done")
		}
		g.fast(first, fsm.DrainNode{Node: "n3"})
		g.outlasts(old, suspended, 5*time.Second)
	})
}

// TestAWallClockThatIsAheadEndsAGrace: a guest that was frozen finds out by no other. One that is set back lengthens nothing.
func TestAWallClockThatIsAheadEndsAGrace(t *testing.T) {
	t.Parallel()
	inWorld(t, func(w *world) {
		ahead := w.jumping()
		g := w.graced(3, time.Minute)
		n3 := w.node("n3")
		w.isolate("n1")
		w.isolate("n2")
		time.Sleep(leaseTime) // of the bubble's clock
		if ahead.Store(int64(time.Minute)); g.decrypts(n3, g.api, "etcd") {
			t.Error("it decrypts a minute later by its wall clock")
		}
		if ahead.Store(-int64(time.Hour)); !g.decrypts(n3, g.api, "etcd") {
			t.Error("it has stopped early")
		}
		if time.Sleep(time.Minute); g.decrypts(n3, g.api, "etcd") {
			t.Error("it decrypts after a minute")
		}
		ahead.Store(0)
	})
}

// lastExit keeps the result that left the guard last.
type lastExit struct{ guard.Released }

func (e *lastExit) Leaves(r guard.Released) { e.Released = r }

// TestAResultThatWaitsDoesNotOutliveItsGrace, and an exception gets none: it needs the lifecycle log.
func TestAResultThatWaitsDoesNotOutliveItsGrace(t *testing.T) {
	t.Parallel()
	inWorld(t, func(w *world) {
		g := w.graced(3, time.Minute)
		n1, n3 := w.node("n1"), w.node("n3")
		w.must(g.order(n1, fsm.ChangeGrants{Add: []fsm.Grant{{Rule: fsm.Rule{Who: "api", Actions: []string{"key.exception"}, Scope: "etcd"}}}}))
		_, _, err := n1.vault.Keys.Rotate(w.ctx(), w.admin, request(), "etcd", time.Time{}, false)
		w.must(err)
		w.must(g.order(n1, fsm.ChangeKey{Name: "etcd", Version: 1, Action: fsm.ActionCompromise, Reason: "test"}))
		exceptional := vault.Ciphertext{Bytes: g.sealed["etcd"], Reason: "test"}
		_, err = n3.vault.Crypto.Decrypt(w.ctx(), g.api, "etcd", exceptional)
		w.must(err)
		sealed, err := n3.vault.Crypto.Encrypt(w.ctx(), g.api, "etcd", vault.Plaintext{Bytes: []byte("secret")})
		w.must(err)
		w.isolate("n3")
		time.Sleep(leaseTime) // of the bubble's clock
		if _, err := n3.vault.Crypto.Decrypt(w.ctx(), g.api, "etcd", exceptional); !errors.Is(err, guard.ErrNoLease) {
			t.Errorf("an exception: %v", err)
		}
		var exit lastExit
		_, err = n3.vault.Crypto.Decrypt(context.WithValue(w.ctx(), guard.ExitKey, &exit), g.api, "etcd", vault.Ciphertext{Bytes: sealed.Bytes})
		w.must(errors.Join(err, exit.Again()))
		rests, serving := exit.Lease(), n3.cluster.Leases.Current()
		if !rests.ValidSurely() || !serving.EndsBefore(rests) || rests.EndsBefore(serving) {
			t.Error("it rests on no lease, or that is taken to end before the serving lease")
		}
		if time.Sleep(time.Minute); rests.ValidSurely() || exit.Again() == nil {
			t.Error("it may leave after the end")
		}
	})
}

// TestWithoutSuchAClassNothingIsWritten: not before there is one, and not after.
func TestWithoutSuchAClassNothingIsWritten(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	t.Parallel()
	quiet := func(w *world) {
		time.Sleep(2 * time.Minute) // of the bubble's clock: for the reports of uses, and their anchors
		before := w.leader().replica.Applied()
		time.Sleep(6 * time.Minute)
		if s := w.leader().replica.State(); s.Applied() != before || len(s.Graces().All()) != 0 {
			w.t.Errorf("%d entries were written, and there are %d graces", s.Applied()-before, len(s.Graces().All()))
		}
	}
	inWorld(t, func(w *world) {
		w.unsealed(3)
		quiet(w)
	})
	inWorld(t, func(w *world) {
		g := w.graced(3, time.Minute)
		class, _ := w.leader().replica.State().Classes().Get("k8s")
		class.DecryptWithoutQuorum, class.DecryptWithoutQuorumFor = 0, nil
		g.fast(w.leader(), fsm.UpdateClass{Class: class})
		quiet(w)
	})
}
