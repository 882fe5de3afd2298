package transit_test

import (
	"context"
	"crypto/tls"
	"encoding/hex"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"google.golang.org/grpc"
	"google.golang.org/grpc/health"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/transport/api"
	"github.com/conclave-vault/conclave/transport/kind"
	"github.com/conclave-vault/conclave/transport/kmip/ttlv"
	"github.com/conclave-vault/conclave/transport/pipeline"
	"github.com/conclave-vault/conclave/transport/transit"
	"github.com/conclave-vault/conclave/transport/transit/numbered"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

// startKV has key 1 in the folder kmip/db, from which the caller db may fetch.
func startKV(t *testing.T) (*world, *vaultpb.Key) {
	w := start(t)
	w.callers["db"] = []tls.Certificate{w.Issue(fsm.RoleUser, "db", time.Hour, 0)}
	w.must(w.admin.ChangeGrants(t.Context(), &vaultpb.ChangeGrantsRequest{Add: []*vaultpb.Grant{
		{Who: "db", Actions: []string{"kmip-get"}, Path: "kmip/db"}, {Who: "user", Actions: []string{"key.get"}, Path: "kmip/db"},
	}}))
	return w, w.object("kmip/db", "1")
}

func (w *world) object(folder, name string) *vaultpb.Key {
	reply, err := w.admin.CreateObject(w.t.Context(), &vaultpb.CreateObjectRequest{
		Folder: folder, Content: &vaultpb.ObjectContent{Type: ttlv.ObjectSymmetricKey, Algorithm: ttlv.AlgorithmAES, Bits: 256},
		Attributes: []*vaultpb.ObjectAttribute{{Name: fsm.AttributeName, Type: uint32(ttlv.TypeText), Value: []byte(name)}},
	})
	w.must(nil, err)
	return reply.GetKey()
}

func (w *world) reads(path string, k *vaultpb.Key, version int) {
	w.t.Helper()
	fetched, err := w.admin.FetchObject(w.t.Context(), &vaultpb.ObjectRequest{Key: k.GetId()})
	w.must(nil, err)
	data := w.expect(200, fmt.Sprintf(`"version":%d}`, version), "db", "GET", path, "")
	if got := fmt.Sprint(data["data"]); got != "map[data:"+hex.EncodeToString(fetched.GetSecret())+"]" {
		w.t.Errorf("%s has other bytes than object %s", path, k.GetId())
	}
}

func (w *world) change(k *vaultpb.Key, action vaultpb.KeyAction) {
	w.t.Helper()
	w.must(w.admin.ChangeKey(w.t.Context(), &vaultpb.ChangeKeyRequest{Name: k.GetName(), Action: action, Reason: "a test"}))
}

func TestKVIsAViewOfObjects(t *testing.T) {
	t.Parallel()
	w, first := startKV(t)
	w.object("kmip/db/inner", "1")
	w.object("kmip/db", "photos")
	w.object("kmip/other", "1")
	folder, err := numbered.Read(t.Context(), w.admin, "kmip/db")
	w.must(nil, err)
	latest, err := folder.Latest("1")
	w.must(nil, err)
	second, err := w.admin.CreateObject(t.Context(), latest.Next())
	w.must(nil, err)
	if _, err := w.admin.CreateObject(t.Context(), latest.Next()); kind.Of(err) != kind.Conflict {
		t.Errorf("a second rotation of version 1: %v", err)
	}
	w.reads("kmip/db/data/1", second.GetKey(), 2)
	w.reads("kmip/db/data/1?version=0", second.GetKey(), 2)
	w.reads("kmip/db/data/1?version=1", first, 1)
	w.expect(404, "no version 3", "db", "GET", "kmip/db/data/1?version=3", "")
	w.expect(400, "whole number", "db", "GET", "kmip/db/data/1?version=-1", "")
	w.expect(404, "no object named 2", "db", "GET", "kmip/db/data/2", "")
	w.expect(404, "unsupported path", "db", "GET", "kmip/db/data/photos", "")
	w.expect(404, "no object named 1", "db", "GET", "kmip/other/data/1", "")
	w.expect(403, "permission denied", "user", "GET", "kmip/db/data/1", "")
	w.expect(403, "invalid token", "nobody", "GET", "kmip/db/data/1", "")
	w.expect(400, "no KV", "owner", "POST", "kmip/db/data/1", `{"data": {"data": "00"}}`)
	w.expect(400, "no KV", "owner", "DELETE", "kmip/db/data/1", "")

	w.expect(200, `"options":{"version":"2"}`, "db", "GET", "sys/mounts/kmip/db/tune", "")
	for _, other := range []string{"kmip/other", "kmip", "transit"} {
		if tuning := w.expect(200, "", "db", "GET", "sys/mounts/"+other+"/tune", ""); tuning["options"] != nil {
			t.Errorf("%s has the tuning %v", other, tuning)
		}
	}

	w.change(second.GetKey(), vaultpb.KeyAction_KEY_ACTION_SUSPEND)
	w.expect(400, "suspended", "db", "GET", "kmip/db/data/1", "")
	w.reads("kmip/db/data/1?version=1", first, 1)
	w.must(w.admin.DestroyObject(t.Context(), &vaultpb.ChangeObjectRequest{Key: first.GetId()}))
	w.expect(400, "kmip restore", "db", "GET", "kmip/db/data/1?version=1", "")
	w.expect(204, "", "owner", "DELETE", "sys/mounts/kmip/db", "")
	w.expect(404, "disabled", "db", "GET", "kmip/db/data/1", "")
}

func TestAKVReadIsInTheUsageLog(t *testing.T) {
	t.Parallel()
	w, k := startKV(t)
	w.expect(200, "", "db", "GET", "kmip/db/data/1", "")
	fetch := func(u *vaultpb.Use) bool {
		return u.GetAction() == string(fsm.OpFetch) && strings.HasSuffix(u.GetPrincipal(), "db")
	}
	for end := time.Now().Add(time.Minute); time.Now().Before(end); <-time.After(50 * time.Millisecond) {
		uses, err := w.admin.ListUses(t.Context(), &vaultpb.ListUsesRequest{Key: k.GetName()})
		if w.must(nil, err); slices.ContainsFunc(uses.GetItems(), fetch) {
			return
		}
	}
	t.Error("the usage log lacks the fetch")
}

// hooked is a connection whose calls of one method pass through a function.
type hooked struct {
	grpc.ClientConnInterface
	method string
	around func(invoke func() error) error
}

// Invoke implements grpc.ClientConnInterface, whose signature needs any.
func (h hooked) Invoke(ctx context.Context, method string, args, reply any, _ ...grpc.CallOption) error {
	invoke := func() error { return h.ClientConnInterface.Invoke(ctx, method, args, reply) }
	if method != h.method {
		return invoke()
	}
	return h.around(invoke)
}

// serveHooked serves Vault's API for n1 at another address, with a hook between that API and the pipeline.
func (w *world) serveHooked(method string, around func(invoke func() error) error) string {
	l, err := new(net.ListenConfig).Listen(w.t.Context(), "tcp", "127.0.0.1:0")
	w.must(nil, err)
	n := w.Node("n1")
	p := pipeline.New(pipeline.Config{
		Node: "n1", Vault: n.Vault, Listener: l, Certificate: func() *tls.Certificate { return &n.Certificate },
		Logger: slog.New(slog.DiscardHandler), Metrics: prometheus.NewRegistry(),
	}, api.New("n1", n.Vault), health.NewServer())
	handler := transit.New(hooked{p.Client(), method, around}, nil, nil)
	p.Accept(p.HTTP(pipeline.Route{Prefix: "/", Handler: handler, Refuse: transit.Refuse, Fragile: transit.Fragile}))
	ended := make(chan error, 1)
	go func() { ended <- p.Serve(w.t.Context()) }()
	w.t.Cleanup(func() { w.must(nil, <-ended) })
	return l.Addr().String()
}

// gets requires a status for the caller db; 0 is a connection that ends without an answer.
func (w *world) gets(want int, address, path string) {
	w.t.Helper()
	req, err := http.NewRequestWithContext(w.t.Context(), "GET", "https://"+address+transit.Prefix+path, nil)
	w.must(nil, err)
	got, config := 0, &tls.Config{InsecureSkipVerify: true, Certificates: w.callers["db"]}
	resp, err := (&http.Transport{DisableKeepAlives: true, TLSClientConfig: config}).RoundTrip(req)
	if err == nil {
		got = resp.StatusCode
		_ = resp.Body.Close()
	}
	if got != want {
		w.t.Errorf("%s gets the status %d, want %d: %v", path, got, want, err)
	}
}

func TestAKVReadWaitsForAnElection(t *testing.T) {
	t.Parallel()
	w, _ := startKV(t)
	for _, test := range [][2]string{
		{"kmip/db/data/1", vaultpb.Objects_FetchObject_FullMethodName}, {"kmip/db/data/1", vaultpb.Keys_ListKeys_FullMethodName},
		{"sys/mounts/kmip/db/tune", vaultpb.Keys_GetMount_FullMethodName},
	} {
		var calls atomic.Int32
		w.gets(200, w.serveHooked(test[1], func(invoke func() error) error {
			if calls.Add(1) <= 2 {
				return kind.New(kind.Unavailable, "an election", nil)
			}
			return invoke()
		}), test[0])
		if calls.Load() != 3 {
			t.Errorf("%s took %d calls of %s", test[0], calls.Load(), test[1])
		}
	}
}

func TestAKVReadNeverGetsAStatusOfAnOutage(t *testing.T) {
	t.Parallel()
	w, _ := startKV(t)
	for _, k := range []kind.Kind{kind.Deadline, kind.Internal, kind.Limit} {
		fail := func(func() error) error { return kind.New(k, "an outage", map[string]string{kind.MetaRetryAfter: "1"}) }
		w.gets(0, w.serveHooked(vaultpb.Keys_ListKeys_FullMethodName, fail), "kmip/db/data/1")
		w.gets(k.HTTP(), w.serveHooked(vaultpb.Keys_ListKeyNames_FullMethodName, fail), "transit/keys?list=true")
	}
	w.gets(200, w.Addresses()[0], "kmip/db/data/1")
	w.must(w.admin.Seal(t.Context(), &vaultpb.SealRequest{Reason: "drill"}))
	w.gets(0, w.Addresses()[0], "kmip/db/data/1")
}

func TestAKVReadIsCheckedAgainBeforeItLeaves(t *testing.T) {
	t.Parallel()
	w, k := startKV(t)
	address := w.serveHooked(vaultpb.Objects_FetchObject_FullMethodName, func(invoke func() error) error {
		defer w.change(k, vaultpb.KeyAction_KEY_ACTION_SUSPEND)
		return invoke()
	})
	w.gets(0, address, "kmip/db/data/1")
	w.gets(400, w.Addresses()[0], "kmip/db/data/1")
}

func TestKVMount(t *testing.T) {
	for folder, want := range map[string]string{
		"kmip/db": "kmip/db", "kmip/data": "kmip/data", "kmip/transit": "kmip/transit/transit", "sys/db": "", "kmip/sign": "",
	} {
		if got, served := transit.KVMount(folder); served != (want != "") || served && got != want {
			t.Errorf("%s is served at %s: %t", folder, got, served)
		}
	}
}
