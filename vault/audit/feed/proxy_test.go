package feed_test

import (
	"encoding/base64"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
)

// tunnel is a proxy for the user ada. It refuses other passwords with a status line that repeats them.
func tunnel(t *testing.T) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		if r.Method != http.MethodConnect || r.Header.Get("Authorization") != "" {
			t.Errorf("the proxy sees %s %s %v", r.Method, r.URL, r.Header)
		}
		client, _, err := http.NewResponseController(w).Hijack()
		if err != nil {
			t.Error(err)
			return
		}
		defer func() { _ = client.Close() }()
		login, _ := base64.StdEncoding.DecodeString(strings.TrimPrefix(r.Header.Get("Proxy-Authorization"), "Basic "))
		if string(login) != "ada:secret-a/b" {
			_, _ = io.WriteString(client, "HTTP/1.1 407 not "+string(login)+"\r\n\r\n")
			return
		}
		receiver, err := net.Dial("tcp", r.Host)
		if err != nil {
			t.Error(err)
			return
		}
		_, _ = io.WriteString(client, "HTTP/1.1 200 OK\r\n\r\n")
		var answers sync.WaitGroup
		answers.Go(func() { _, _ = io.Copy(client, receiver) })
		_, _ = io.Copy(receiver, client)
		_ = receiver.Close()
		answers.Wait()
	}
}

func TestAWebhookUsesItsProxy(t *testing.T) {
	proxy := httptest.NewServer(tunnel(t))
	defer proxy.Close()
	address := proxy.Listener.Addr().String()
	s := hook(t, func(_ http.ResponseWriter, r *http.Request) {
		if r.Header.Get("Proxy-Authorization") != "" {
			t.Error("the receiver sees the proxy's password")
		}
	})
	fails := func(want string) {
		t.Helper()
		err := s.Deliver(t.Context(), batch(1))
		if err == nil || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "secret-") {
			t.Errorf("want %q and no secret: %v", want, err)
		}
	}
	s.Proxy = proxy.URL
	fails("password in proxy_file; the webhook's setting proxy sends it through " + address)

	s.Proxy = ""
	s.ProxyFile = filepath.Join(t.TempDir(), "ada:secret-a@"+address) // the proxy itself, where its file belongs
	fails("proxy_file: the file that it names cannot be opened")
	s.ProxyFile = filepath.Join(t.TempDir(), "proxy")
	fails("proxy_file: ")
	for text, want := range map[string]string{
		"":                                 "http://HOST:PORT",
		"http://ada:secret-a/b@" + address: "percent-encoded",
		"http://ada:secret-old@" + address: "the proxy answered 407",
	} {
		must(t, os.WriteFile(s.ProxyFile, []byte(text), 0o600))
		fails(want)
	}
	must(t, os.WriteFile(s.ProxyFile, []byte("http://ada:secret-a%2Fb@"+address+"\n"), 0o600))
	must(t, s.Deliver(t.Context(), batch(1)))

	s.Close()
	s.CA = ""
	fails("unknown authority")
	s.ProxyFile = ""
	fails("set the webhook's proxy")
}
