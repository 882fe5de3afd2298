package feed_test

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/conclave-vault/conclave/vault/audit/feed"
	"github.com/conclave-vault/conclave/vault/audit/feed/webhook"
)

// collector stands in for a vendor's product. Each test gives it the rules of that vendor's documentation.
type collector struct {
	*webhook.Sink
	mu     sync.Mutex
	stored []string
}

type collected struct {
	Time      int64
	Timestamp time.Time `json:"@timestamp"`
	Metadata  struct{ UID string }
}

// collect starts a collector. serve returns the events that it stores.
func collect(t *testing.T, format string, serve func(http.ResponseWriter, http.Header, []byte) []collected) *collector {
	c := &collector{}
	c.Sink = hook(t, func(w http.ResponseWriter, r *http.Request) {
		c.mu.Lock()
		defer c.mu.Unlock()
		body, _ := io.ReadAll(r.Body)
		for _, e := range serve(w, r.Header, body) {
			c.stored = append(c.stored, e.Metadata.UID)
		}
	})
	c.Format = webhook.Formats[format]
	return c
}

func (c *collector) hasEachOnce(t *testing.T, records []feed.Record) {
	t.Helper()
	c.mu.Lock()
	defer c.mu.Unlock()
	if slices.Sort(c.stored); !slices.EqualFunc(c.stored, records, func(id string, r feed.Record) bool { return id == r.ID }) {
		t.Errorf("the collector has %d records, want each of %d once", len(c.stored), len(records))
	}
}

// numbered returns records that are a minute apart, the newest first.
func numbered(n int) (records []feed.Record) {
	for i := range n {
		at := time.Now().Add(-time.Duration(i) * time.Minute)
		records = append(records, feed.Record{Type: feed.Use, ID: fmt.Sprintf("b/%04d", i), Node: "n1", Action: "key.sign", Time: at})
	}
	return records
}

func answering(t *testing.T, format string, status int, body string, header http.Header) *collector {
	return collect(t, format, func(w http.ResponseWriter, _ http.Header, _ []byte) []collected {
		for name, values := range header {
			w.Header()[name] = values
		}
		w.WriteHeader(status)
		_, _ = io.WriteString(w, body)
		return nil
	})
}

func (c *collector) refuses(t *testing.T, records []feed.Record, want string) *feed.Backoff {
	t.Helper()
	err := c.Deliver(t.Context(), records)
	backoff, ok := errors.AsType[*feed.Backoff](err)
	if !ok || !strings.Contains(err.Error(), want) {
		t.Fatalf("want a backoff that says %q: %v", want, err)
	}
	c.Close() // as the feed does
	return backoff
}

func TestSplunk(t *testing.T) {
	c := collect(t, "splunk", func(w http.ResponseWriter, h http.Header, body []byte) (stored []collected) {
		if h.Get("Authorization") != "Splunk secret-token" || len(body) > 1_000_000 {
			t.Errorf("%d bytes with %v", len(body), h)
		}
		for events := json.NewDecoder(bytes.NewReader(body)); events.More(); {
			var e struct {
				Time  float64
				Host  string
				Event collected
			}
			if err := events.Decode(&e); err != nil || e.Time != float64(e.Event.Time)/1000 || e.Host != "n1" {
				t.Errorf("%+v: %v", e, err)
				break
			}
			stored = append(stored, e.Event)
		}
		_, _ = io.WriteString(w, `{"text":"Success","code":0}`)
		return stored
	})
	records := numbered(1800)
	must(t, c.Deliver(t.Context(), records))
	c.hasEachOnce(t, records)
}

func TestASplunkCapacityWarningIsAReceipt(t *testing.T) {
	for _, body := range []string{`{"code":24}`, `{"code":25}`} {
		must(t, answering(t, "splunk", 200, body, nil).Deliver(t.Context(), numbered(1)))
	}
}

func TestElasticsearchRejectsSingleItems(t *testing.T) {
	index, busy := map[string]bool{}, true
	c := collect(t, "elasticsearch", func(w http.ResponseWriter, h http.Header, body []byte) (stored []collected) {
		lines, terminated := bytes.CutSuffix(body, []byte("\n"))
		if !terminated || h.Get("Authorization") != "ApiKey secret-token" || h.Get("Content-Type") != "application/x-ndjson" {
			t.Errorf("final newline: %t, %v", terminated, h)
		}
		var items []string
		for pair := range slices.Chunk(bytes.Split(lines, []byte("\n")), 2) {
			var action map[string]map[string]string
			var e collected
			if err := errors.Join(json.Unmarshal(pair[0], &action), json.Unmarshal(pair[1], &e)); err != nil || e.Timestamp.UnixMilli() != e.Time {
				t.Errorf("%s: %v", pair, err)
			}
			id, result := action["create"]["_id"], "201"
			switch {
			case index[id]:
				result = `409,"error":{"type":"version_conflict_engine_exception"}`
			case busy && e.Metadata.UID == "b/0007":
				busy, result = false, `429,"error":{"type":"es_rejected_execution_exception","reason":"the queue is full"}`
			default:
				index[id], stored = true, append(stored, e)
			}
			items = append(items, fmt.Sprintf(`{"create":{"_index":".ds-logs-conclave-default-000001","_id":%q,"status":%s}}`, id, result))
		}
		_, _ = fmt.Fprintf(w, `{"errors":%t,"items":[%s]}`, len(stored) < len(items), strings.Join(items, ","))
		return stored
	})
	records := numbered(1100)
	_ = c.refuses(t, records, "the queue is full; it rejected 1 of 1000 records")
	must(t, c.Deliver(t.Context(), records))
	c.hasEachOnce(t, records)
	must(t, c.Deliver(t.Context(), records[:10])) // as after a crash
	c.hasEachOnce(t, records)
}

func TestDatadogGetsOldRecords(t *testing.T) {
	c := collect(t, "datadog", func(w http.ResponseWriter, h http.Header, body []byte) (stored []collected) {
		var entries []struct {
			Timestamp       int64
			Message, DDTags string
			OCSF            collected
		}
		if err := json.Unmarshal(body, &entries); err != nil || len(entries) > 1000 || h.Get("DD-API-KEY") != "secret-token" {
			t.Errorf("%d entries with %v: %v", len(entries), h, err)
		}
		for _, e := range entries {
			if e.Message != "key.sign" || (e.Timestamp == e.OCSF.Time) == (e.DDTags == "dated_on_arrival:true") {
				t.Errorf("%+v", e)
			}
			if e.Timestamp == 0 || time.Since(time.UnixMilli(e.Timestamp)) < 18*time.Hour {
				stored = append(stored, e.OCSF)
			}
		}
		w.WriteHeader(http.StatusAccepted)
		return stored
	})
	records := numbered(1200)
	must(t, c.Deliver(t.Context(), records))
	c.hasEachOnce(t, records)
}

// TestATooLargeBatchIsSplit also has a rate limit interrupt the parts.
func TestATooLargeBatchIsSplit(t *testing.T) {
	requests := 0
	c := collect(t, "ocsf", func(w http.ResponseWriter, _ http.Header, body []byte) (stored []collected) {
		if len(body) > 5000 {
			w.WriteHeader(http.StatusRequestEntityTooLarge)
		} else if requests++; requests == 4 || requests == 6 {
			w.WriteHeader(http.StatusTooManyRequests)
		} else if err := json.Unmarshal(body, &stored); err != nil {
			t.Error(err)
		}
		return stored
	})
	records := numbered(100)
	for range 2 {
		if wait := c.refuses(t, records, "429").Wait; wait != time.Second {
			t.Errorf("it waits %s although it made progress", wait)
		}
	}
	for part := range slices.Chunk(records, 10) {
		must(t, c.Deliver(t.Context(), part))
	}
	c.hasEachOnce(t, records)
	records[0].Reason = strings.Repeat("x", 5000)
	_ = c.refuses(t, records, "413")
	c.hasEachOnce(t, records)
}

func TestTheReceiversReason(t *testing.T) {
	for _, test := range []struct {
		format     string
		status     int
		body, want string
	}{
		{"splunk", 400, `{"text":"Data channel is missing","code":10}`, "Data channel is missing"},
		{"splunk", 200, `{"text":"HEC is healthy","code":17}`, "no acknowledgement"},
		{"splunk", 200, `<html>`, "no acknowledgement"},
		{"elasticsearch", 200, `{"errors":false,"items":[]}`, "no result for each record"},
		{"elasticsearch", 200, `{"items":[{"create":{"status":409,"error":{"type":"other"}}}]}`, "rejected 1 of 1"},
		{"elasticsearch", 200, `{"items":[{"create":{"error":{"reason":"bad date. Preview of field's value: 'k'"}}}]}`, "bad date; it"},
		{"datadog", 403, "bad key\n\ndXNlcjpodW50...", "bad key [redacted]..."},
		{"ocsf", 401, `hunter2 at \/secret-path`, `[redacted] at \/[redacted];`},
		{"ocsf", 500, strings.Repeat("y", 9000), " " + strings.Repeat("y", 200) + " ("},
	} {
		c := answering(t, test.format, test.status, test.body, nil)
		must(t, os.WriteFile(c.TokenFile, []byte("dXNlcjpodW50ZXIy"), 0o600)) // user:hunter2
		_ = c.refuses(t, numbered(1), test.want)
	}
}

func TestRefusalsBackOff(t *testing.T) {
	c := answering(t, "ocsf", 400, "", nil)
	for _, want := range []string{"1s", "2s", "4s", "8s", "16s", "30s", "30s"} {
		must(t, c.Deliver(t.Context(), nil))
		_ = c.refuses(t, numbered(1), "retrying after "+want)
	}
	for value, want := range map[string]time.Duration{
		"45": 45 * time.Second, "Mon, 01 Jan 2001 00:02:00 GMT": 2 * time.Minute, "99999999999999999999": time.Hour,
		"0": time.Second, "-5": time.Second, "soon": time.Second, "Sat, 01 Jan 2000 00:00:00 GMT": time.Second,
	} {
		c := answering(t, "ocsf", 429, "", http.Header{"Retry-After": {value}, "Date": {"Mon, 01 Jan 2001 00:00:00 GMT"}})
		if got := c.refuses(t, numbered(1), "429"); got.Wait != want || got.Requested != (want > time.Second) {
			t.Errorf("Retry-After: %s gave %v", value, got)
		}
	}
}

func TestTheFeedWaitsAsAsked(t *testing.T) {
	play(t, func(n *node) {
		refuse := func() {
			n.after(2 * settle)
			n.locked(func() { n.refusal = &feed.Backoff{Err: errors.New("busy"), Wait: time.Minute, Requested: true} })
			n.use("dear", "waits")
			if got := n.after(59 * time.Second); len(got) > 0 || n.feeds.Status()[0].Err == nil {
				n.Errorf("during the delay: %v, %v", got, n.feeds.Status())
			}
		}
		refuse()
		n.want("waits")
		refuse()
		if n.stop(); len(n.after(0)) > 0 {
			n.Error("a stopping node ignored the delay")
		}
	})
}
