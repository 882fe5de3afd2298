package commands_test

import (
	"context"
	"encoding/json"
	"os"
	"path"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/conclave-vault/conclave/transport/kind"
	"github.com/conclave-vault/conclave/transport/transporttest"
)

// handover is a cluster whose administrator has issued a folder for ben.
type handover struct {
	t          *testing.T
	node       *transporttest.Server
	admin, ben variables
	role       string
	folder     string
}

func newHandover(t *testing.T, role string) *handover {
	t.Helper()
	if testing.Short() {
		t.Skip("slow")
	}
	c := transporttest.Start(t)
	h := &handover{t: t, node: c.Server("n1"), admin: environment(t, c), role: role}
	h.reissue()
	return h
}

// reissue gives ben a new folder and an empty home.
func (h *handover) reissue() {
	h.ben, h.folder = variables{"HOME": h.t.TempDir()}, h.issue(h.admin, "ben")
}

func (h *handover) issue(by variables, name string) (folder string) {
	folder = h.t.TempDir()
	succeeds(h.t, by, "client-cert", "issue", "--role", h.role, "--name", name, "--ttl", "1y", "--out", folder)
	return folder
}

func (h *handover) with(folder, name string) variables {
	return variables{
		"CONCLAVE_ADDR": h.admin["CONCLAVE_ADDR"], "CONCLAVE_CACERT": h.admin["CONCLAVE_CACERT"],
		"CONCLAVE_CERT": filepath.Join(folder, name+".crt"), "CONCLAVE_KEY": filepath.Join(folder, name+".key"),
	}
}

// renewedCopy returns the holder of a renewal of a caller's certificate.
func (h *handover) renewedCopy(of variables) variables {
	folder := h.t.TempDir()
	if got := run(of, nil, "client-cert", "renew", "--out", folder); got.code != 0 {
		h.t.Errorf("renewing a copy: %+v", got)
	}
	return h.with(folder, "ben")
}

func (h *handover) takeOver(more ...string) outcome {
	return run(h.ben, nil, append([]string{"context", "add", "prod", "--take-over", h.folder}, more...)...)
}

func (h *handover) wantTakenOver(more ...string) outcome {
	h.t.Helper()
	got := h.takeOver(more...)
	if got.code != 0 {
		h.t.Fatalf("taking over: %+v", got)
	}
	h.wantAccess(true, h.ben)
	h.wantAccess(false, h.with(h.folder, "ben"))
	return got
}

func (h *handover) wantAccess(want bool, callers ...variables) {
	h.t.Helper()
	for i, caller := range callers {
		if got := run(caller, nil, "key", "list"); (got.code == 0) != want || (!want && !strings.Contains(got.stderr, "revoked")) {
			h.t.Errorf("caller %d, want access %t: %+v", i, want, got)
		}
	}
}

func (h *handover) validSerials() (serials []string) {
	var list struct{ Items []struct{ Serial string } }
	listed := succeeds(h.t, h.admin, "client-cert", "list", "--name", "ben", "--valid", "-o", "json")
	if err := json.Unmarshal([]byte(listed), &list); err != nil {
		h.t.Fatal(err)
	}
	for _, c := range list.Items {
		serials = append(serials, c.Serial)
	}
	return serials
}

// intercept calls before for each call of the node, and fails the call with its error.
func (h *handover) intercept(before func(method string) error) {
	h.node.Intercept(func(ctx context.Context, req any, info *grpc.UnaryServerInfo, handle grpc.UnaryHandler) (any, error) { // any: gRPC's
		if err := before(path.Base(info.FullMethod)); err != nil {
			return nil, err
		}
		return handle(ctx, req)
	})
}

func TestATakeoverRevokesTheCopiesAndNothingElse(t *testing.T) {
	h := newHandover(t, "administrator")
	kept := h.with(h.folder, "ben")
	child := h.renewedCopy(kept)
	grandchild := h.renewedCopy(child)
	token := filepath.Join(t.TempDir(), "token")
	succeeds(t, grandchild, "token", "create", "--role", "administrator", "--name", "ben", "--out", token)
	colleague := h.with(h.issue(kept, "cora"), "cora")
	laptop := h.with(h.issue(h.admin, "ben"), "ben")

	said := h.wantTakenOver().stderr
	h.wantAccess(false, child, grandchild, variables{
		"CONCLAVE_ADDR": h.admin["CONCLAVE_ADDR"], "CONCLAVE_CACERT": h.admin["CONCLAVE_CACERT"], "CONCLAVE_TOKEN_FILE": token,
	})
	h.wantAccess(true, laptop, colleague, h.admin)
	if strings.Count(said, "revoke --role administrator --name ben --serial") != 1 || strings.Count(said, "is still valid") != 1 ||
		!strings.Contains(said, "administrator cora") {
		t.Errorf("want only the laptop's certificate and cora's named:\n%s", said)
	}

	// A later run spares what the holder has made since, also with a certificate that a renewal has replaced.
	machine := h.renewedCopy(h.ben)
	succeeds(t, h.ben, "client-cert", "renew")
	before := len(h.validSerials())
	h.wantTakenOver()
	if h.wantAccess(true, machine); len(h.validSerials()) != before {
		t.Errorf("a second run changed the %d valid certificates to %v", before, h.validSerials())
	}
}

func TestATakeoverCatchesACopyThatIsRenewedMeanwhile(t *testing.T) {
	h := newHandover(t, "user")
	kept := h.with(h.folder, "ben")
	var late atomic.Pointer[variables]
	var raced atomic.Bool
	h.intercept(func(method string) error {
		if method == "RevokeCertificate" && !raced.Swap(true) {
			late.Store(new(h.renewedCopy(kept)))
		}
		return nil
	})
	h.wantTakenOver()
	h.wantAccess(false, *late.Load())
}

func TestASecondRunFinishesATakeoverThatStoppedAtAnyCall(t *testing.T) {
	h := newHandover(t, "user")
	stops := 0
	for ; ; stops++ {
		before := len(h.validSerials())
		child := h.renewedCopy(h.with(h.folder, "ben"))
		var calls atomic.Int32
		h.intercept(func(string) error {
			if int(calls.Add(1)) > stops {
				return kind.New(kind.Denied, "stopped by the test", nil)
			}
			return nil
		})
		first := h.takeOver()
		h.node.Intercept(nil)
		h.wantTakenOver()
		if h.wantAccess(false, child); len(h.validSerials()) != before {
			t.Errorf("after a stop at call %d, want %d valid certificates: %v", stops, before, h.validSerials())
		}
		if first.code == 0 {
			break
		}
		h.reissue()
	}
	if stops < 6 {
		t.Errorf("a takeover made only %d calls", stops)
	}
}

func TestATakeoverFinishesAfterACrashBetweenItsTwoFiles(t *testing.T) {
	h := newHandover(t, "user")
	h.intercept(func(method string) error {
		if method == "RevokeCertificate" {
			return kind.New(kind.Denied, "stopped by the test", nil)
		}
		return nil
	})
	if got := h.takeOver(); got.code == 0 || !strings.Contains(got.stderr, "run this command again") {
		t.Fatalf("%+v", got)
	}
	h.node.Intercept(nil)
	certificate := succeeds(t, h.ben, "context", "list", "--field", "items.0.cert")
	was, errRead := os.ReadFile(certificate)
	if err := os.Rename(certificate, certificate+".new"); err != nil || errRead != nil {
		t.Fatal(err, errRead)
	}
	h.wantTakenOver()
	if is, err := os.ReadFile(certificate); err != nil || string(is) != string(was) {
		t.Errorf("a pair that the cluster accepts was replaced: %v", err)
	}
}

func TestARefusedTakeoverChangesNothing(t *testing.T) {
	h := newHandover(t, "user")
	wantRefused := func(code int, says string, more ...string) {
		t.Helper()
		before := h.validSerials()
		got := h.takeOver(more...)
		_, absent := os.Stat(filepath.Join(h.ben["HOME"], ".config", "conclave", "credentials"))
		if got.code != code || !strings.Contains(got.stderr, says) || absent == nil || len(h.validSerials()) != len(before) {
			t.Errorf("want exit code %d and %q, and no change: %+v", code, says, got)
		}
	}
	h.intercept(func(method string) error {
		if method == "ListOwnCredentials" {
			return status.Error(codes.Unimplemented, "unknown method")
		}
		return nil
	})
	wantRefused(2, "upgrade nodes before clients")
	h.node.Intercept(nil)
	wantRefused(2, "leave out", "--cert", "other.crt")

	address := h.admin["CONCLAVE_ADDR"]
	succeeds(t, h.ben, "context", "add", "prod", "--addr", address, "--cacert", h.admin["CONCLAVE_CACERT"])
	wantRefused(10, "--replace")
	if err := os.Remove(filepath.Join(h.folder, "ben.addr")); err != nil {
		t.Fatal(err)
	}
	wantRefused(2, "add --addr")
	succeeds(t, h.admin, "client-cert", "issue", "--role", "user", "--name", "cora", "--out", h.folder)
	wantRefused(2, "has 2 certificates")

	h.folder = filepath.Join(h.folder, "ben.crt")
	succeeds(t, variables{"HOME": t.TempDir()}, "context", "add", "thief", "--take-over", h.folder, "--addr", address)
	wantRefused(4, "someone else may have", "--addr", address, "--replace")
}

func TestIssuePrintsTheCommandThatTakesOver(t *testing.T) {
	h := newHandover(t, "user")
	shared := t.TempDir()
	for _, name := range []string{"cora", "dan"} { // the second certificate makes the folder ambiguous
		said := run(h.admin, nil, "client-cert", "issue", "--role", "user", "--name", name, "--out", shared).stderr
		_, command, _ := strings.Cut(said, "  conclave context add")
		command, _, _ = strings.Cut(command, "\n")
		holder := variables{"HOME": t.TempDir()}
		succeeds(t, holder, strings.Fields("context add"+command)...)
		if who := succeeds(t, holder, "whoami"); !strings.Contains(who, name) {
			t.Errorf("%s is %s", name, who)
		}
	}
}
