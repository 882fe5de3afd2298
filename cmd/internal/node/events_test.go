package node

import (
	"encoding/pem"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/conclave-vault/conclave/cmd/internal/node/config"
	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/hsm"
	"github.com/conclave-vault/conclave/transport/vaultpb"
	"github.com/conclave-vault/conclave/vault/health/misuse"
	"github.com/conclave-vault/conclave/vault/policy"
)

// chatRoom keeps what a node's webhook has posted.
type chatRoom struct {
	*httptest.Server
	mu   sync.Mutex
	said strings.Builder
}

func newChatRoom(t *testing.T) *chatRoom {
	room := &chatRoom{}
	room.Server = httptest.NewTLSServer(http.HandlerFunc(func(reply http.ResponseWriter, r *http.Request) {
		room.mu.Lock()
		defer room.mu.Unlock()
		if _, err := io.Copy(&room.said, r.Body); err != nil {
			t.Error(err)
		}
		reply.Header().Set("Connection", "close") // an open socket would stop the bubble's clock
	}))
	t.Cleanup(room.Close)
	return room
}

func (room *chatRoom) count(text string) int {
	room.mu.Lock()
	defer room.mu.Unlock()
	return strings.Count(room.said.String(), text)
}

// withDecoys starts three nodes, of which n1 posts to the room, and makes the decoys bait-0 and so on.
func (w *world) withDecoys(room *chatRoom, decoys int) {
	ca := filepath.Join(w.dir, "chat.crt")
	w.must(os.WriteFile(ca, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: room.Certificate().Raw}), 0o600))
	w.webhooks = map[fsm.NodeID][]config.Webhook{"n1": {{Name: "chat", Format: config.FormatChat, URL: room.URL, CA: ca}}}
	first := w.unsealed(3)
	for i := range decoys {
		name := fsm.KeyName(fmt.Sprint("bait-", i))
		w.create(first, name, hsm.Ed25519)
		_, err := first.vault.Control.Order(w.ctx(), w.admin, request(), fsm.SetDecoy{Name: name, Decoy: true})
		w.must(err)
	}
}

func touch(p *process, who policy.Principal, decoy int) {
	p.vault.Misuse.Observe(misuse.Call{Caller: who, Action: fsm.OpSign, Key: fsm.KeyName(fmt.Sprint("bait-", decoy)), Err: policy.ErrDenied})
}

func openEvents(p *process) []*fsm.Misuse {
	return slices.Collect(p.replica.State().Misuses().Open(""))
}

func TestAnEventOutlivesPartitionsAndRestarts(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	t.Parallel()
	const raised, cleared = "CRITICAL: decoy-touched", "CLEARED: decoy-touched"
	room := newChatRoom(t)
	inWorld(t, func(w *world) {
		w.withDecoys(room, 2)
		eve, auditor := w.employ(w.node("n1"), fsm.RoleUser, "eve"), w.employ(w.node("n1"), fsm.RoleAuditor, "audra")
		touch(w.node("n2"), eve, 0)
		w.within(10*time.Second, "the chat is told", func() bool { return room.count(raised) == 1 })

		// The leader is cut off, and a real request arrives there.
		alone := w.leader()
		w.isolate(alone.id)
		conn := w.dial(alone)
		_, _ = vaultpb.NewCryptoClient(conn).Sign(w.ctx(), &vaultpb.SignRequest{Name: "bait-1", Data: []byte("m")})
		w.must(conn.Close())
		w.never(30*time.Second, "a second message without a quorum", func() bool { return room.count(raised) > 1 })
		w.heal()
		w.within(20*time.Second, "the chat is told again", func() bool { return room.count(raised) == 2 })

		touch(w.node("n3"), eve, 0) // it waits in memory when the node stops
		touch(w.node("n3"), eve, 1)
		for _, id := range []fsm.NodeID{"n3", "n2", "n1"} {
			w.stop(id)
		}
		for _, id := range []fsm.NodeID{"n1", "n2", "n3"} {
			w.start(id)
		}
		w.within(20*time.Second, "the chat is told of the last one", func() bool { return room.count(raised) == 3 })
		w.never(20*time.Second, "a restart repeats or clears", func() bool { return room.count(raised) > 3 || room.count(cleared) > 0 })
		for _, p := range w.live() {
			if all := p.vault.Misuse.Open(w.ctx(), auditor, 0); len(all) != 3 || all[0].Count != 2 {
				t.Errorf("%s shows %+v", p.id, all)
			}
		}
		first := w.node("n2").vault.Misuse.Open(w.ctx(), w.admin, 0)[0]
		_, err := w.node("n2").vault.Misuse.Acknowledge(w.ctx(), w.admin, request(), first.ID) // in a sealed cluster
		w.must(err)
		w.within(10*time.Second, "the chat is told of the acknowledgement", func() bool { return room.count(cleared) == 1 })
		if room.count("eve ")+room.count("bait") > 0 || room.count(first.ID) != 1 {
			t.Errorf("the chat has a name, or lacks the id: %s", room.said.String())
		}
	})
}

func TestAFloodOfMisuseCausesFewWritesAndMessages(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	t.Parallel()
	const decoys, attempts = 40, 12_000
	room := newChatRoom(t)
	inWorld(t, func(w *world) {
		w.withDecoys(room, decoys)
		var callers []policy.Principal
		for i := range 11 {
			callers = append(callers, w.employ(w.node("n1"), fsm.RoleUser, fmt.Sprint("u", i)))
		}
		late := w.employ(w.node("n1"), fsm.RoleUser, "late")
		before := w.node("n1").replica.Applied()
		for i := range attempts { // two minutes
			touch(w.live()[i%3], callers[i%len(callers)], i%decoys)
			time.Sleep(10 * time.Millisecond) // of the bubble's clock
		}
		writes, messages := w.node("n1").replica.Applied()-before, room.count("CRITICAL: decoy-touched")
		t.Logf("%d attempts: %d entries, %d messages, %d events", attempts, writes, messages, len(openEvents(w.node("n1"))))
		if writes > 40 || messages > 10 {
			t.Errorf("%d entries and %d messages", writes, messages)
		}
		touch(w.node("n2"), late, 0)
		w.within(10*time.Second, "another identity has a message", func() bool { return room.count("CRITICAL: decoy-touched") > messages })
		w.within(5*time.Minute, "every attempt is counted", func() bool {
			time.Sleep(time.Second) // of the bubble's clock
			counted := uint64(0)
			for _, m := range openEvents(w.node("n1")) {
				counted += m.Count
			}
			return counted == attempts+1
		})
	})
}
