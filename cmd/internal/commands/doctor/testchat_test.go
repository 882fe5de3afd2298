//go:build linux

package doctor

import (
	"encoding/pem"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/conclave-vault/conclave/cmd/internal/node/config"
)

func TestOnlyChatsGetATestMessage(t *testing.T) {
	messages := make(chan string, 3)
	service := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/gone" {
			w.WriteHeader(http.StatusNotFound)
			return
		}
		body, _ := io.ReadAll(r.Body) // a short one fails the comparison below
		messages <- string(body)
	}))
	defer service.Close()
	ca := filepath.Join(t.TempDir(), "ca")
	must(t, os.WriteFile(ca, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: service.Certificate().Raw}), 0o600))

	c := healthy(t)
	c.cfg.Webhooks = []config.Webhook{{Name: "siem", URL: service.URL, CA: ca}}
	is(t, c.testChats(t.Context())[0], Fail, "no webhook has the format chat")

	c.cfg.Webhooks = append(c.cfg.Webhooks,
		config.Webhook{Name: "old", Format: config.FormatChat, URL: service.URL + "/gone", CA: ca},
		config.Webhook{Name: "pager", Format: config.FormatChat, URL: service.URL, CA: ca, MinSeverity: "critical"})
	results := c.testChats(t.Context())
	if len(results) != 2 || len(messages) != 1 {
		t.Fatalf("%d messages, and the results %v", len(messages), results)
	}
	is(t, results[0], Fail, "404")
	if r := results[1]; r.Status != NotApplicable || !strings.HasPrefix(r.Advice, "confirm") {
		t.Errorf("nobody is asked to confirm: %v", r)
	}
	if got := <-messages; !strings.HasPrefix(got, `{"text":"TEST: node `+c.cfg.Node+" ") {
		t.Errorf("the chat got %s", got)
	}
}
