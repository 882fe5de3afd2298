package node

import (
	"encoding/json"
	"encoding/pem"
	"maps"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/conclave-vault/conclave/cmd/internal/node/config"
	"github.com/conclave-vault/conclave/fsm"
)

// alertChat is a webhook's receiver. It runs outside the bubble, on a loopback port.
type alertChat struct {
	server *httptest.Server

	mu     sync.Mutex
	raised map[fsm.NodeID]map[string]chatMessage // and not cleared since, by the alert's name
	unread []chatMessage
}

type chatMessage struct{ severity, alert, what string }

// otherWarnings have causes that the test does not model: the custodians hold no drills, the officer confirms grants
// only when told to, and an approval takes a moment.
var otherWarnings = []string{"drills-overdue", "reviews-overdue", "approvals-waiting", "approval-requested"}

func (m chatMessage) warns() bool {
	return m.severity != "notice" && !slices.Contains(otherWarnings, m.alert)
}

func (m chatMessage) names(name string) bool {
	return slices.Contains(strings.FieldsFunc(m.what, func(r rune) bool { return strings.ContainsRune(" ,;()/", r) }), name)
}

var chatHeading = regexp.MustCompile(`(?m)^([A-Z]+): (\S+), from node (\S+) .*(?:\nWhat: (.*))?`)

func newAlertChat(t *testing.T) *alertChat {
	chat := &alertChat{raised: map[fsm.NodeID]map[string]chatMessage{}}
	chat.server = httptest.NewTLSServer(http.HandlerFunc(func(reply http.ResponseWriter, r *http.Request) {
		reply.Header().Set("Connection", "close") // an open socket would stop the bubble's clock
		var post struct{ Text string }
		if json.NewDecoder(r.Body).Decode(&post) != nil {
			reply.WriteHeader(http.StatusBadRequest)
		}
		for _, m := range chatHeading.FindAllStringSubmatch(post.Text, -1) {
			chat.receive(fsm.NodeID(m[3]), chatMessage{strings.ToLower(m[1]), m[2], m[4]})
		}
	}))
	t.Cleanup(chat.server.Close)
	return chat
}

// webhooks returns the settings of the first nodes.
func (chat *alertChat) webhooks(w *world, nodes int) map[fsm.NodeID][]config.Webhook {
	ca := filepath.Join(w.dir, "chat.crt")
	w.must(os.WriteFile(ca, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: chat.server.Certificate().Raw}), 0o600))
	all := map[fsm.NodeID][]config.Webhook{}
	for i := range nodes {
		all[nthNode(i+1)] = []config.Webhook{{Name: "chat", Format: config.FormatChat, URL: chat.server.URL, CA: ca}}
	}
	return all
}

func (chat *alertChat) receive(from fsm.NodeID, m chatMessage) {
	chat.mu.Lock()
	defer chat.mu.Unlock()
	if m.severity == "cleared" {
		delete(chat.raised[from], m.alert)
		return
	}
	if chat.raised[from] == nil {
		chat.raised[from] = map[string]chatMessage{}
	}
	chat.raised[from][m.alert] = m
	chat.unread = append(chat.unread, m)
}

func (chat *alertChat) standing(from fsm.NodeID) map[string]chatMessage {
	chat.mu.Lock()
	defer chat.mu.Unlock()
	return maps.Clone(chat.raised[from])
}

// read returns the alerts that were raised since its last call.
func (chat *alertChat) read() []chatMessage {
	chat.mu.Lock()
	defer chat.mu.Unlock()
	all := chat.unread
	chat.unread = nil
	return all
}
