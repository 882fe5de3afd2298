package pipeline

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"testing"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/internal/refusal"
	"github.com/conclave-vault/conclave/transport/kind"
	"github.com/conclave-vault/conclave/vault/policy"
)

func silent() *refusal.Log { return refusal.New(slog.New(slog.NewTextHandler(io.Discard, nil)), "api") }

func everybody(policy.Principal) error { return nil }

// TestCallsUnderWayHaveLimits: of one client and in all, at the limit and above it, and every end gives a place back.
func TestCallsUnderWayHaveLimits(t *testing.T) {
	f := newInFlight("n1", silent(), everybody)
	named := func(name string) client { return client{name: fsm.Actor(name)} }
	take := func(n int, c client) (end func()) {
		t.Helper()
		for i := range n {
			done := make(chan struct{})
			if err := f.take(taken{who: c, done: done}); err != nil {
				t.Fatalf("call %d of %+v: %v", i, c, err)
			}
			end = func() { close(done) }
		}
		return end
	}
	full := func(c client) {
		t.Helper()
		if err := f.take(taken{who: c}); kind.Of(err) != kind.Limit {
			t.Errorf("one too many of %+v: %v", c, err)
		}
	}
	take(maxStrangers, client{})
	full(client{})
	end := take(maxInFlightPerClient, named("a"))
	full(named("a"))
	take(maxInFlight-keptInFlight-maxInFlightPerClient-maxStrangers, named("b"))
	full(named("b"))
	admin := client{name: "root", officer: true}
	take(fewCalls, named("custodian"))
	full(named("custodian"))
	take(keptInFlight-fewCalls, admin)
	full(admin)
	end()
	take(1, admin)
	full(admin)
}

// TestAnEndedCallGivesItsPlaceBack, and a call that goes on for ever has an end.
func TestAnEndedCallGivesItsPlaceBack(t *testing.T) {
	f := newInFlight("n1", silent(), everybody)
	ctx, cancel := context.WithCancel(t.Context())
	inner, err := f.admit(ctx, "/s/m", Method{})
	if err != nil {
		t.Fatal(err)
	}
	if _, bounded := inner.Deadline(); !bounded {
		t.Error("the call has no end")
	}
	f.giveEnded()
	if f.calls.taken != 1 {
		t.Errorf("%d places are taken for a call under way", f.calls.taken)
	}
	cancel()
	f.giveEnded()
	if f.calls.taken != 0 || len(f.calls.of) != 0 || len(f.taken) != 0 {
		t.Errorf("the ended call still has its place: %+v", f.calls)
	}
}

// TestThePortsPlaces: at the limit and above it, with addresses of many hosts.
func TestThePortsPlaces(t *testing.T) {
	var p *port
	p = newPort(nil, 0, silent(), everybody, func() map[*apiConn]bool { return p.conns }) // none is idle
	var open []*apiConn
	from := func(host int) *apiConn {
		c := p.admit(remoteConn{addr: &net.TCPAddr{IP: net.IPv4(10, 0, byte(host>>8), byte(host)), Port: 1}}, "")
		open = append(open, c)
		return c
	}
	for i := range maxUnproved + 1 {
		from(i)
	}
	prove := func(c *apiConn, name string, role fsm.Role) error {
		return c.prove(&visitor{shown: true, who: policy.Principal{ID: fsm.ActorOf("c", role, name)}})
	}
	if err := prove(open[0], "late", fsm.RoleAdministrator); !errors.Is(err, errPortFull) || open[0].why() == nil {
		t.Errorf("the oldest of one stranger too many: %v", err)
	}
	open = open[1:]
	for i := range maxConns - keptConns {
		if i >= len(open) {
			from(i)
		}
		if err := prove(open[i], fmt.Sprint("user ", i/maxConnsPerClient), fsm.RoleUser); err != nil {
			t.Fatalf("connection %d: %v", i, err)
		}
	}
	for who, want := range map[policy.Principal]bool{
		{ID: "spiffe://c/user/user 0"}: false, {ID: "spiffe://c/user/user 3"}: false, {ID: "spiffe://c/user/new"}: true, {ID: "spiffe://c/administrator/root"}: true,
	} {
		if err := from(len(open)).prove(&visitor{shown: true, who: who}); (err == nil) != want {
			t.Errorf("%s with the port full of users: %v", who.ID, err)
		}
	}
	for i := range keptConns { // each has one connection
		if from(len(open)).prove(&visitor{shown: true, who: policy.Principal{ID: fsm.Actor(fmt.Sprint("spiffe://c/foreign/prod/", i))}}) != nil {
			break
		}
	}
	for who, want := range map[fsm.Actor]bool{"spiffe://c/foreign/prod/one-more": false, "spiffe://c/administrator/ann": true, "spiffe://c/custodian/alice": true} {
		if err := from(len(open)).prove(&visitor{shown: true, who: policy.Principal{ID: who}}); (err == nil) != want {
			t.Errorf("%s with the port full of names: %v", who, err)
		}
	}
	for _, c := range open {
		for range 2 { // the second changes nothing
			if err := c.Close(); err != nil {
				t.Fatal(err)
			}
		}
	}
	if p.proved.taken != 0 || len(p.proved.of) != 0 || len(p.conns) != 0 || p.unproved.Len() != 0 {
		t.Errorf("%d connections, %d strangers are left", p.proved.taken, p.unproved.Len())
	}
}

// remoteConn is a connection of which only the other end's address matters.
type remoteConn struct {
	net.Conn
	addr net.Addr
}

func (r remoteConn) RemoteAddr() net.Addr { return r.addr }
func (remoteConn) Close() error           { return nil }
