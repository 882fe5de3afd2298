package feed_test

import (
	"context"
	"encoding/json"
	"encoding/pem"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/conclave-vault/conclave/vault/audit/feed"
	"github.com/conclave-vault/conclave/vault/audit/feed/files"
	"github.com/conclave-vault/conclave/vault/audit/feed/webhook"
	"github.com/conclave-vault/conclave/vault/audit/usage"
)

func hook(t *testing.T, serve http.HandlerFunc) *webhook.Sink {
	server, dir := httptest.NewTLSServer(serve), t.TempDir()
	s := &webhook.Sink{URLFile: filepath.Join(dir, "url"), TokenFile: filepath.Join(dir, "token"), CA: filepath.Join(dir, "ca")}
	s.Format = webhook.Formats["ocsf"]
	must(t, os.WriteFile(s.URLFile, []byte(server.URL+"/secret-path\n"), 0o600))
	must(t, os.WriteFile(s.TokenFile, []byte("\ufeffsecret-token\r\n"), 0o600))
	must(t, os.WriteFile(s.CA, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: server.Certificate().Raw}), 0o600))
	t.Cleanup(func() { s.Close(); server.Close() })
	return s
}

func TestAWebhookGetsBoundedArrays(t *testing.T) {
	var events, requests atomic.Int64
	var token atomic.Value
	s := hook(t, func(w http.ResponseWriter, r *http.Request) {
		var all []json.RawMessage
		if err := json.NewDecoder(http.MaxBytesReader(w, r.Body, webhook.MaxBody)).Decode(&all); err != nil {
			t.Error(err)
		}
		token.Store(r.Header.Get("Authorization"))
		events.Add(int64(len(all)))
		requests.Add(1)
		w.WriteHeader(http.StatusAccepted)
	})
	must(t, s.Deliver(t.Context(), nil))
	must(t, s.Deliver(t.Context(), batch(1500)))
	if events.Load() != 1500 || requests.Load() != 2 || token.Load() != "Bearer secret-token" {
		t.Errorf("%d events in %d requests with %v", events.Load(), requests.Load(), token.Load())
	}
	must(t, os.WriteFile(s.TokenFile, []byte("Basic next"), 0o600))
	if must(t, s.Deliver(t.Context(), batch(1))); token.Load() != "Basic next" {
		t.Errorf("the new token came as %v", token.Load())
	}
}

// TestARateLimitLetsABatchEnd: a receiver that takes one request at a time gets each once.
func TestARateLimitLetsABatchEnd(t *testing.T) {
	var requests atomic.Int64
	s := hook(t, func(w http.ResponseWriter, _ *http.Request) {
		if requests.Add(1)%2 == 0 {
			w.WriteHeader(http.StatusTooManyRequests)
		}
	})
	s.Format = webhook.Formats["chat"]
	if s.Deliver(t.Context(), batch(6)) == nil {
		t.Fatal("the second message was refused")
	}
	s.Close()
	must(t, s.Deliver(t.Context(), nil))
	must(t, s.Deliver(t.Context(), batch(6)))
}

func TestOnly2xxIsAReceipt(t *testing.T) {
	refused := func(ctx context.Context, s *webhook.Sink, want string) {
		t.Helper()
		if err := s.Deliver(ctx, batch(1)); err == nil || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "secret-") {
			t.Errorf("want %q and no secret: %v", want, err)
		}
	}
	for _, code := range []int{302, 307, 400, 401, 413, 429, 503} {
		refused(t.Context(), hook(t, func(w http.ResponseWriter, r *http.Request) {
			if r.URL.Path != "/elsewhere" {
				w.Header().Set("Location", "/elsewhere")
				w.WriteHeader(code)
				fmt.Fprint(w, r.URL, r.Header)
			}
		}), fmt.Sprint("answered ", code))
	}
	refused(t.Context(), hook(t, func(w http.ResponseWriter, r *http.Request) {
		_, _ = io.Copy(io.Discard, r.Body)
		conn, _, _ := http.NewResponseController(w).Hijack()
		fmt.Fprintf(conn, "%s\r\n\r\n", r.URL)
		conn.Close()
	}), "malformed")
	ctx, giveUp := context.WithCancel(t.Context())
	defer giveUp()
	refused(ctx, hook(t, func(http.ResponseWriter, *http.Request) { giveUp(); <-t.Context().Done() }), "in time")

	for want, spoil := range map[string]func(*webhook.Sink) error{
		"unknown authority":    func(s *webhook.Sink) error { s.CA = ""; return nil },
		"must be an https URL": func(s *webhook.Sink) error { return os.WriteFile(s.URLFile, []byte("http://h/secret-path"), 0) },
		"contains no token":    func(s *webhook.Sink) error { return os.WriteFile(s.TokenFile, []byte("secret-a\nb"), 0) },
		"token_file":           func(s *webhook.Sink) error { return os.Chmod(s.TokenFile, 0o644) },
	} {
		s := hook(t, func(http.ResponseWriter, *http.Request) { t.Errorf("%s: it was called", want) })
		must(t, spoil(s))
		refused(t.Context(), s, want)
	}
}

func TestFilesAreBoundedAndSynced(t *testing.T) {
	dir := t.TempDir()
	var synced []string
	var broken error
	s := &files.Sink{
		Path: filepath.Join(dir, "f"), MaxBytes: 6, Keep: 3, Line: func(b []byte, r feed.Record) ([]byte, error) { return append(b, r.Action...), nil },
		Sync: func(f *os.File) error {
			content, _ := os.ReadFile(f.Name()) // a directory has none
			synced = append(synced, string(content))
			return broken
		},
	}
	deliver := func(actions string) error {
		var records []feed.Record
		for a := range strings.FieldsSeq(actions) {
			records = append(records, feed.Record{Action: a})
		}
		return s.Deliver(t.Context(), records)
	}
	has := func(want string) {
		t.Helper()
		got := ""
		entries, _ := os.ReadDir(dir)
		for _, e := range entries {
			content, _ := os.ReadFile(filepath.Join(dir, e.Name()))
			got += e.Name() + "=" + strings.ReplaceAll(string(content), "\n", ",") + " "
		}
		if got != want+" " {
			t.Errorf("got %s, want %s", got, want)
		}
	}
	must(t, deliver("a b c d"))
	has("f=d, f.1=a,b,c,")
	if want := []string{"", "a\nb\nc\n", "", "d\n"}; !slices.Equal(synced, want) {
		t.Errorf("synced %q, want %q", synced, want)
	}
	for _, name := range []string{"f.7", "f.gz"} {
		must(t, os.WriteFile(filepath.Join(dir, name), nil, 0o600))
	}
	must(t, deliver("e f g h i j"))
	has("f=j, f.1=g,h,i, f.2=d,e,f, f.gz=")

	must(t, os.WriteFile(s.Path, []byte("stu"), 0o600))
	must(t, os.Remove(s.Path+".1")) // as after a crash in a rotation
	must(t, deliver("k l"))
	has("f=l, f.1=stu,k, f.2=d,e,f, f.gz=")
	if deliver("too-long") == nil {
		t.Error("a line that is longer than a file")
	}
	if broken = errors.New("I/O error"); deliver("m") == nil {
		t.Error("a receipt without an fsync")
	}
	broken = nil
	must(t, os.Remove(s.Path))
	must(t, os.Symlink("f.gz", s.Path))
	if deliver("n") == nil {
		t.Error("a link was followed")
	}
}

// TestALargeDeliveryToFiles takes several writes, and fills a file to its last line.
func TestALargeDeliveryToFiles(t *testing.T) {
	line := func(b []byte, r feed.Record) ([]byte, error) { return append(b, r.Reason...), nil }
	s := &files.Sink{Path: filepath.Join(t.TempDir(), "f"), MaxBytes: 1000 * 401, Keep: 2, Line: line, Sync: func(*os.File) error { return nil }}
	must(t, s.Deliver(t.Context(), batch(1500)))
	for path, lines := range map[string]int{s.Path + ".1": 1000, s.Path: 500} {
		if b, err := os.ReadFile(path); err != nil || string(b) != strings.Repeat(batch(1)[0].Reason+"\n", lines) {
			t.Errorf("%s has %d bytes, want %d lines: %v", path, len(b), lines, err)
		}
	}
}

func TestARealReceiptMovesTheCursorAtOnce(t *testing.T) {
	play(t, func(n *node) {
		n.stop()
		n.cfg.Settle = 0
		n.start()
		n.after(3 * time.Second)
		must(t, n.feeds.Await(n.Context(), "dear", n.use("dear", "stored")))
		n.locked(func() { n.dead, n.got = true, nil })
		n.use("dear", "waits")
		n.after(3 * time.Second)
		n.locked(func() { n.dead = false })
		n.want("waits")
	})
}

func TestAChatGetsOnlyAlerts(t *testing.T) {
	play(t, func(n *node) {
		n.stop()
		n.after(0)
		n.cfg.OnlyAlerts = true
		n.start()
		n.event(0, "key.create")
		end := n.use("dear", "key.sign")
		<-n.cfg.Usage.AppendAlert(feed.Raised, "what", usage.Alert{Name: "name", Severity: "warning", ID: "id", Why: "why", Next: "next"})
		got := n.after(3 * time.Second)
		if len(got) != 1 || fmt.Sprintf("%s %s %s %s %s %s", got[0].Subject, got[0].Severity, got[0].SubjectID, got[0].Reason, got[0].Detail, got[0].Next) != "name warning id what why next" {
			t.Errorf("%+v", got)
		}
		if n.feeds.Await(n.Context(), "dear", end) == nil {
			t.Error("a chat counted as the receiver of a use")
		}
		if _, slowest := n.feeds.Sent(); slowest != "" {
			t.Error("a chat keeps records on the node")
		}
	})
}

func TestAChatKeepsAddressesButNoMentions(t *testing.T) {
	for text, want := range map[string]string{
		"conclave provider deny corp ada@example.com": "conclave provider deny corp ada@example.com",

		"a@b@1":               "a@b@1",
		"@channel, a@":        "(at)channel, a(at)",
		"a @here _@all a@@b":  "a (at)here _(at)all a(at)(at)b",
		"a\n@here <@U1> é@me": "a (at)here ((at)U1) é(at)me",
	} {
		body, _, err := webhook.Chat(nil, []feed.Record{{Next: text}})
		if err != nil || !strings.HasSuffix(string(body), "Next: "+want+`"}`) {
			t.Errorf("%q became %s: %v", text, body, err)
		}
	}
}
