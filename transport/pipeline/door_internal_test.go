package pipeline

import (
	"context"
	"errors"
	"io"
	"net/http"
	"net/http/httptest"
	"strconv"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/peer"
	"google.golang.org/grpc/status"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/transport/kind"
	"github.com/conclave-vault/conclave/transport/vaultpb"
	"github.com/conclave-vault/conclave/vault/audit/usage"
	"github.com/conclave-vault/conclave/vault/control"
	"github.com/conclave-vault/conclave/vault/guard"
	"github.com/conclave-vault/conclave/vault/policy"
)

// heard is what a caller learns: nothing, or an error's kind, text and node.
type heard struct {
	kind       kind.Kind
	text, node string
}

func heardOf(err error) heard {
	if err == nil {
		return heard{}
	}
	return heard{kind.Of(err), kind.Received(err).Error(), kind.Metadata(err)[kind.MetaNode]}
}

// protocols are the ways through the door. Each has do answer a call of /m with the metadata in ctx.
var protocols = map[string]func(s *Pipeline, ctx context.Context, do func(context.Context) error) heard{
	"unary": func(s *Pipeline, ctx context.Context, do func(context.Context) error) heard {
		reply, err := s.unary(ctx, &vaultpb.SignRequest{}, &grpc.UnaryServerInfo{FullMethod: "/m"}, func(ctx context.Context, _ any) (any, error) { return "half done", do(ctx) })
		if (reply == nil) != (err != nil) {
			panic("a reply beside an error, or neither")
		}
		return heardOf(err)
	},
	"stream": func(s *Pipeline, ctx context.Context, do func(context.Context) error) heard {
		return heardOf(s.stream(nil, admitted{ctx: ctx}, &grpc.StreamServerInfo{FullMethod: "/m"}, func(_ any, stream grpc.ServerStream) error { return do(stream.Context()) }))
	},
	"http": func(s *Pipeline, ctx context.Context, do func(context.Context) error) heard {
		r := httptest.NewRequestWithContext(ctx, http.MethodGet, "/m", nil)
		md, _ := metadata.FromIncomingContext(ctx)
		for key, values := range md {
			for _, v := range values {
				r.Header.Add(key, v)
			}
		}
		return heardOf(s.Page(r, do))
	},
}

// throughEveryDoor runs a test for each protocol. log is what the node writes.
func throughEveryDoor(t *testing.T, test func(t *testing.T, d *door, log *strings.Builder, call func(context.Context, func(context.Context) error) heard)) {
	t.Helper()
	for name, protocol := range protocols {
		t.Run(name, func(t *testing.T) {
			var log strings.Builder
			s := &Pipeline{rates: ample(), door: talking(&log)}
			test(t, s.door, &log, func(ctx context.Context, do func(context.Context) error) heard { return protocol(s, ctx, do) })
		})
	}
}

func TestErrorsThroughEveryDoor(t *testing.T) {
	gone, cancel := context.WithCancel(t.Context())
	cancel()
	const hidden = "node n7 failed; see its log for the cause"
	throughEveryDoor(t, func(t *testing.T, _ *door, _ *strings.Builder, call func(context.Context, func(context.Context) error) heard) {
		for name, c := range map[string]struct {
			ctx   context.Context
			reply error
			want  heard
		}{
			"none":                       {t.Context(), nil, heard{}},
			"a known error":              {t.Context(), guard.ErrKeyState, heard{kind.KeyState, guard.ErrKeyState.Error(), "n7"}},
			"an unknown error":           {t.Context(), errors.New("inner"), heard{kind.Internal, hidden, "n7"}},
			"no such method":             {t.Context(), status.Error(codes.Unimplemented, "unknown method"), heard{kind.Unsupported, "unknown method", ""}},
			"something here was stopped": {t.Context(), context.Canceled, heard{kind.Unavailable, control.ErrUnavailable.Error(), "n7"}},
			"the caller went away":       {gone, context.Canceled, heard{kind.Deadline, "context canceled", "n7"}},
		} {
			if got := call(c.ctx, func(context.Context) error { return c.reply }); got != c.want {
				t.Errorf("%s: a caller reads %+v, want %+v", name, got, c.want)
			}
		}
	})
}

func TestAPanicEndsOneCall(t *testing.T) {
	throughEveryDoor(t, func(t *testing.T, _ *door, log *strings.Builder, call func(context.Context, func(context.Context) error) heard) {
		got := call(t.Context(), func(context.Context) error { panic("index 7 out of range") })
		if want := (heard{kind.Internal, "node n7 failed; see its log for the cause", "n7"}); got != want {
			t.Errorf("a caller reads %+v, want %+v", got, want)
		}
		for _, part := range []string{"index 7 out of range", `"/m"`, "door_internal_test.go"} {
			if !strings.Contains(log.String(), part) {
				t.Errorf("the log does not say %q: %s", part, log)
			}
		}
	})
}

// ada is a connection of an administrator, with metadata.
func ada(ctx context.Context, pairs ...string) context.Context {
	v := &visitor{door: "test", address: "192.0.2.1:7", name: "ada", serial: "4711", who: policy.Principal{ID: fsm.ActorOf("c", fsm.RoleAdministrator, "ada")}, until: time.Now().Add(time.Hour), clock: func() (time.Time, bool) { return time.Now(), true }}
	return metadata.NewIncomingContext(peer.NewContext(ctx, &peer.Peer{AuthInfo: v}), metadata.Pairs(pairs...))
}

// TestACallKnowsItsCaller, and what the usage log will say of it.
func TestACallKnowsItsCaller(t *testing.T) {
	throughEveryDoor(t, func(t *testing.T, _ *door, _ *strings.Builder, call func(context.Context, func(context.Context) error) heard) {
		got := call(ada(t.Context(), requestIDKey, "r1"), func(ctx context.Context) error {
			who, err := Caller(ctx)
			if use := usage.CallOf(ctx); who.ID.Role() != fsm.RoleAdministrator || use != (usage.Call{Door: "test", Address: "192.0.2.1:7", RequestID: "r1", Refused: use.Refused}) {
				t.Errorf("%+v calls: %+v", who, use)
			}
			return err
		})
		if got != (heard{}) {
			t.Errorf("%+v", got)
		}
		ran := func(context.Context) error { t.Error("a call with two names ran"); return nil }
		if got := call(ada(t.Context(), requestIDKey, "r1", requestIDKey, "r2"), ran); got.kind != kind.InvalidArgument {
			t.Errorf("%+v", got)
		}
	})
}

// TestACallWaitsForTheIndexThatItDemands, unless a stranger makes it.
func TestACallWaitsForTheIndexThatItDemands(t *testing.T) {
	throughEveryDoor(t, func(t *testing.T, d *door, _ *strings.Builder, call func(context.Context, func(context.Context) error) heard) {
		var awaited uint64
		d.awaitIndex = func(_ context.Context, index uint64) error {
			awaited = index
			if index > 7 {
				return control.ErrBehind
			}
			return nil
		}
		ran := false
		do := func(context.Context) error { ran = true; return nil }
		if got := call(ada(t.Context(), minIndexKey, "7"), do); got != (heard{}) || !ran || awaited != 7 {
			t.Errorf("%+v, ran: %v, awaited: %d", got, ran, awaited)
		}
		ran = false
		if got := call(ada(t.Context(), minIndexKey, "8"), do); got.kind != kind.Unavailable || ran {
			t.Errorf("behind: %+v, ran: %v", got, ran)
		}
		awaited = 0
		stranger := metadata.NewIncomingContext(t.Context(), metadata.Pairs(minIndexKey, "7"))
		if got := call(stranger, do); got.kind != kind.Unauthenticated || ran || awaited != 0 {
			t.Errorf("a stranger: %+v, ran: %v, awaited: %d", got, ran, awaited)
		}
	})
}

func TestADenialIsALine(t *testing.T) {
	throughEveryDoor(t, func(t *testing.T, _ *door, log *strings.Builder, call func(context.Context, func(context.Context) error) heard) {
		call(ada(t.Context()), func(context.Context) error { return control.ErrInvalid })
		if log.Len() != 0 {
			t.Errorf("a mistake is logged: %s", log)
		}
		call(ada(t.Context()), func(context.Context) error { return policy.ErrDenied })
		if want := `"msg":"request refused","port":"api","method":"/m","subject":"","caller":"ada","serial":"4711"`; strings.Count(log.String(), want) != 1 {
			t.Errorf("the log says %s", log)
		}
	})
}

// TestTheDoorAllocatesTwice: the call's context, and that of the usage log. It stands in the way of every use of a key.
func TestTheDoorAllocatesTwice(t *testing.T) {
	if testing.Short() {
		t.Skip("it counts allocations, and the quick run compiles without inlining")
	}
	s := &Pipeline{rates: ample(), door: talking(io.Discard)}
	ctx, info := ada(t.Context()), &grpc.UnaryServerInfo{FullMethod: "/m"}
	var message any = &vaultpb.SignRequest{Name: "payments/eu"}
	handle := func(ctx context.Context, m any) (any, error) {
		policy.Note(ctx, fsm.OpSign)
		_, err := Caller(ctx)
		return m, err
	}
	s.door.observer.calls.Add("/m", true)
	if got := testing.AllocsPerRun(100, func() {
		if _, err := s.unary(ctx, message, info, handle); err != nil {
			t.Fatal(err)
		}
	}); got > 2 {
		t.Errorf("%v allocations", got)
	}
}

// TestRequestNames: what stands in the usage log is one line of printable characters.
func TestRequestNames(t *testing.T) {
	long := strings.Repeat("x", 128)
	for _, good := range [][]string{nil, {""}, {"r1"}, {long}, {"~!/:"}} {
		got, err := requestName(good)
		if err != nil || got != strings.Join(good, "") {
			t.Errorf("%q: %q, %v", good, got, err)
		}
	}
	for _, bad := range [][]string{{"a", "b"}, {long + "x"}, {"a b"}, {"a\n"}, {"ü"}, {"\x00"}} {
		if got, err := requestName(bad); !errors.Is(err, control.ErrInvalid) {
			t.Errorf("%q is taken for %q, %v", bad, got, err)
		}
	}
}

// FuzzMinIndex: whatever a client puts into the metadata is a number or an error of the one kind.
func FuzzMinIndex(f *testing.F) {
	for _, text := range []string{"", "0", "7", "18446744073709551615", "18446744073709551616", "-1", "+1", "0x7", " 7", "7 ", "1e3", "٣", "\x00"} {
		f.Add(text, false)
	}
	f.Add("7", true)
	f.Fuzz(func(t *testing.T, text string, twice bool) {
		values := []string{text}
		if twice {
			values = append(values, text)
		}
		index, err := minIndex(values)
		switch {
		case err != nil && !errors.Is(err, control.ErrInvalid):
			t.Fatalf("%q: %v is not ErrInvalid", values, err)
		case err == nil && twice:
			t.Fatalf("%q is taken for %d", values, index)
		case err == nil && text == "":
			t.Fatal("nothing is taken for a number")
		}
		if want, e := strconv.ParseUint(text, 10, 64); e == nil && !twice && (err != nil || index != want) {
			t.Fatalf("%q is %d, %v", text, index, err)
		}
	})
}
