package client_test

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/go-cmp/cmp"
	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/transport/client"
	"github.com/conclave-vault/conclave/transport/kind"
	"github.com/conclave-vault/conclave/transport/transporttest"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

func TestVerifyReturnsAnErrorForAnInvalidSignature(t *testing.T) {
	c := transporttest.Start(t).Client(nil)
	for name, algorithm := range map[string]string{"k": "ed25519", "m": "hmac-sha256"} {
		if _, err := c.CreateKey(t.Context(), &vaultpb.CreateKeyRequest{Name: name, Algorithm: algorithm}); err != nil {
			t.Fatal(err)
		}
	}
	signed, err := c.Sign(t.Context(), &vaultpb.SignRequest{Name: "k", Data: []byte("yes")})
	if err != nil {
		t.Fatal(err)
	}
	if _, err := c.Verify(t.Context(), &vaultpb.VerifyRequest{Name: "k", Data: []byte("yes"), Signature: signed.GetSignature()}); err != nil {
		t.Errorf("Verify: %v", err)
	}
	reply, err := c.Verify(t.Context(), &vaultpb.VerifyRequest{Name: "k", Data: []byte("no"), Signature: signed.GetSignature()})
	if !errors.Is(err, client.ErrNotVerified) || kind.Of(err) != kind.NotVerified || reply.GetNode() != "n1" {
		t.Errorf("Verify: %v, %v", reply, err)
	}
	if _, err := c.VerifyMac(t.Context(), &vaultpb.VerifyMacRequest{Name: "m", Data: []byte("no"), Mac: make([]byte, 32)}); !errors.Is(err, client.ErrNotVerified) {
		t.Errorf("VerifyMac: %v", err)
	}
}

func TestGeneratedClientsRunOverIt(t *testing.T) {
	home := found(t)
	n1 := serve(t, home, says(&vaultpb.CeremonyReply{Index: 5}, nil))
	c := connect(home, nil, n1.Addr)
	reply, err := vaultpb.NewCeremoniesClient(c).StartGenesis(t.Context(), &vaultpb.StartGenesisRequest{Threshold: 2})
	if err != nil || reply.GetIndex() != 5 {
		t.Fatalf("StartGenesis: %v, %v", reply, err)
	}
	if n1.received()[0].(*vaultpb.StartGenesisRequest).GetRequestId() == "" {
		t.Error("no request id was filled in")
	}
	if _, err := c.NewStream(t.Context(), &grpc.StreamDesc{}, "/x/y"); kind.Of(err) != kind.Unsupported {
		t.Errorf("NewStream: %v", err)
	}
}

func TestPages(t *testing.T) {
	home := found(t)
	n1 := serve(t, home, func(_ context.Context, req proto.Message) (proto.Message, error) {
		switch token := req.(*vaultpb.ListKeysRequest).GetPageToken(); token {
		case "":
			return &vaultpb.ListKeysReply{Items: []*vaultpb.Key{{Name: "a"}}, NextPageToken: "2"}, nil
		case "2":
			return &vaultpb.ListKeysReply{Items: []*vaultpb.Key{{Name: "b"}}}, nil
		case "loop":
			return &vaultpb.ListKeysReply{NextPageToken: "loop"}, nil
		}
		return nil, kind.New(kind.InvalidArgument, "no such page", nil)
	})
	c := connect(home, nil, n1.Addr)
	list := func(token string) (names []string, failed error) {
		set := func(q *vaultpb.ListKeysRequest, token string) { q.PageToken = token }
		for page, err := range client.Pages(t.Context(), c.ListKeys, &vaultpb.ListKeysRequest{PageToken: token}, set) {
			for _, k := range page.GetItems() {
				names = append(names, k.GetName())
			}
			failed = err
		}
		return names, failed
	}
	if names, err := list(""); err != nil || !cmp.Equal(names, []string{"a", "b"}) {
		t.Errorf("all pages: %v, %v", names, err)
	}
	if _, err := list("nowhere"); kind.Of(err) != kind.InvalidArgument {
		t.Errorf("a bad token: %v", err)
	}
	if _, err := list("loop"); err == nil {
		t.Error("a node that repeats a page was followed for ever")
	}
}

func TestConfigIsChecked(t *testing.T) {
	home := found(t)
	for name, cfg := range map[string]client.Config{
		"no address":        {CACert: home.CA()},
		"no port":           {CACert: home.CA(), Addresses: []string{"localhost"}},
		"no CA":             {Addresses: []string{"localhost:1"}},
		"negative timeout":  {CACert: home.CA(), Addresses: []string{"localhost:1"}, Timeout: -1},
		"too many nodes":    {CACert: home.CA(), Addresses: make([]string, 65)},
		"CA that is no PEM": {CACert: []byte("x"), Addresses: []string{"localhost:1"}},
	} {
		if _, err := client.New(cfg); !errors.Is(err, client.ErrConfig) {
			t.Errorf("%s: %v", name, err)
		}
	}
}

func TestLoadFiles(t *testing.T) {
	home, dir := found(t), t.TempDir()
	at := func(name string) string { return filepath.Join(dir, name) }
	transporttest.Files(t, home.AdminCertificate, at("crt"), at("key"))
	if err := os.WriteFile(at("ca"), home.CA(), 0o600); err != nil {
		t.Fatal(err)
	}
	cfg := client.Config{Addresses: []string{"localhost:1"}}
	if err := cfg.LoadFiles(at("ca"), at("crt"), at("key")); err != nil || len(cfg.Certificate.Certificate) != 1 {
		t.Errorf("LoadFiles: %v", err)
	}
	for _, text := range []string{fmt.Sprint(cfg), fmt.Sprintf("%#v", cfg), fmt.Sprintf("%+v", cfg), cfg.LogValue().String()} {
		if strings.Contains(text, "PrivateKey") || !strings.Contains(text, "localhost:1") {
			t.Errorf("a configuration prints itself as %q", text)
		}
	}
	for _, missing := range [][3]string{{at("no"), at("crt"), at("key")}, {at("ca"), at("no"), at("key")}, {at("ca"), at("crt"), ""}} {
		if err := new(client.Config).LoadFiles(missing[0], missing[1], missing[2]); !errors.Is(err, client.ErrConfig) {
			t.Errorf("%v: %v", missing, err)
		}
	}
}

func TestAClosedClientRefuses(t *testing.T) {
	home := found(t)
	c := connect(home, nil, closed)
	if err := c.Close(); err != nil {
		t.Fatal(err)
	}
	if _, err := c.Status(t.Context(), &vaultpb.StatusRequest{}); !errors.Is(err, client.ErrClosed) {
		t.Errorf("Status after Close: %v", err)
	}
}

// TestRequestIDsFollowAClockThatIsSetBack: the cluster refuses ids of the future, so a clock that was ahead once must leave no trace.
func TestRequestIDsFollowAClockThatIsSetBack(t *testing.T) {
	client.NewRequestID()
	synctest.Test(t, func(t *testing.T) { // in the year 2000
		id := client.NewRequestID()
		if got := fsm.RequestID(id).Second(); got != fsm.TimeOf(time.Now()) {
			t.Errorf("at %v the id %s is of %v", time.Now(), id, got.Time())
		}
	})
}
