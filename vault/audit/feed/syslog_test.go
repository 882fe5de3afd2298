package feed_test

import (
	"bytes"
	"context"
	"crypto/ed25519"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"encoding/pem"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"
	"unicode/utf8"

	"github.com/conclave-vault/conclave/vault/audit/feed"
	"github.com/conclave-vault/conclave/vault/audit/feed/syslog"
)

func FuzzNoTextLeavesItsField(f *testing.F) {
	for _, text := range []string{"", "a\n99 <13>1 - - - - - - forged\r\x00", `","actor":"eve`, "\x1b[2J\x7f\u0085\u202e\U0001F511", "\xff\\", strings.Repeat("é<", 3000)} {
		f.Add(text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		r := feed.Record{Type: feed.Refusal, Time: time.Unix(1, 0).UTC(), Node: "n1", Actor: "ada", Action: text, Subject: text, Reason: text}
		m, err := syslog.Append(nil, r)
		must(t, err)
		body, ok := bytes.CutPrefix(m, []byte("<108>1 1970-01-01T00:00:01.000000Z n1 conclave - refusal - "))
		if !ok || len(m) > syslog.MaxMessage || bytes.ContainsFunc(body, func(c rune) bool { return c < ' ' || c > '~' || c == '<' }) {
			t.Fatalf("%q", m)
		}
		var back feed.Record
		must(t, json.Unmarshal(body, &back))
		if back.Actor != "ada" || utf8.ValidString(text) && !back.Truncated && back != r {
			t.Errorf("%+v", back)
		}
	})
}

// receiver serves each connection after its handshake, and then closes it without a close_notify.
func receiver(t testing.TB, serve func(nth int, c *tls.Conn)) *syslog.Sink {
	public, key, err := ed25519.GenerateKey(nil)
	must(t, err)
	template := &x509.Certificate{DNSNames: []string{"siem"}, NotAfter: time.Now().Add(time.Hour)}
	der, err := x509.CreateCertificate(rand.Reader, template, template, public, key)
	must(t, err)
	l, err := tls.Listen("tcp", "127.0.0.1:0", &tls.Config{Certificates: []tls.Certificate{{Certificate: [][]byte{der}, PrivateKey: key}}})
	must(t, err)
	s := &syslog.Sink{Address: l.Addr().String(), ServerName: "siem", CA: filepath.Join(t.TempDir(), "ca")}
	must(t, os.WriteFile(s.CA, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der}), 0o600))
	var all sync.WaitGroup
	all.Go(func() {
		for nth := 0; ; nth++ {
			conn, err := l.Accept()
			if err != nil {
				return
			}
			all.Go(func() {
				c := conn.(*tls.Conn)
				defer c.NetConn().Close()
				if c.Handshake() == nil {
					serve(nth, c)
				}
			})
		}
	})
	t.Cleanup(func() { s.Close(); l.Close(); all.Wait() })
	return s
}

func readAll(_ int, c *tls.Conn) { _, _ = io.Copy(io.Discard, c) }

func batch(n int) []feed.Record {
	return slices.Repeat([]feed.Record{{Type: feed.Use, Node: "n1", Reason: strings.Repeat("x", 400)}}, n)
}

func TestOnlyAnOrderlyEndIsAReceipt(t *testing.T) {
	s := receiver(t, readAll)
	must(t, s.Deliver(t.Context(), batch(1)))
	if s.ServerName = "other"; s.Deliver(t.Context(), nil) == nil {
		t.Error("a certificate with another name was accepted")
	}

	s = receiver(t, func(_ int, c *tls.Conn) { _, _ = c.Read(make([]byte, 1)) })
	if s.Deliver(t.Context(), batch(100)) == nil {
		t.Error("a receiver that ended before it had read all")
	}

	ctx, giveUp := context.WithCancel(t.Context())
	defer giveUp()
	s = receiver(t, func(_ int, c *tls.Conn) { readAll(0, c); giveUp(); <-t.Context().Done() })
	if s.Deliver(ctx, batch(1)) == nil {
		t.Error("a receiver that hangs")
	}

	restarted := make(chan error, 1)
	s = receiver(t, func(nth int, c *tls.Conn) {
		if nth == 1 {
			restarted <- c.NetConn().Close()
		}
		readAll(nth, c)
	})
	must(t, s.Deliver(t.Context(), batch(1)))
	if <-restarted; s.Deliver(t.Context(), batch(1)) == nil {
		t.Error("a receiver that restarted between two deliveries")
	}
}

// BenchmarkDeliver sets what a receipt costs beside a full batch with its receipt.
func BenchmarkDeliver(b *testing.B) {
	for name, records := range map[string][]feed.Record{"receipt": nil, "4096": batch(4096)} {
		b.Run(name, func(b *testing.B) {
			s := receiver(b, readAll)
			for b.Loop() {
				must(b, s.Deliver(b.Context(), records))
			}
		})
	}
}
