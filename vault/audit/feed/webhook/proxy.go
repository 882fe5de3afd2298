package webhook

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"strings"
)

// ParseProxy reads the URL of an HTTP proxy. Its error does not repeat the text, which may have a password.
func ParseProxy(text string) (*url.URL, error) {
	u, err := url.Parse(text)
	// An unescaped /, ? or # in a password ends the host early. Errors name the host, so nothing may follow it.
	if err != nil || u.Scheme != "http" || u.Hostname() == "" || strings.Trim(u.Path, "/")+u.RawQuery+u.Fragment != "" {
		return nil, errors.New("write the proxy as http://HOST:PORT")
	}
	return u, nil
}

// readProxy returns nil for a direct connection. It ignores the environment, where HTTPS_PROXY may be set only for logins.
func (s *Sink) readProxy(ctx context.Context) (*url.URL, error) {
	if s.Proxy != "" {
		return ParseProxy(s.Proxy)
	}
	if s.ProxyFile == "" {
		return nil, nil
	}
	text, err := readLine(ctx, s.ProxyFile)
	if err != nil {
		return nil, fmt.Errorf("proxy_file: %w", err)
	}
	proxy, err := ParseProxy(text)
	if err != nil {
		return nil, fmt.Errorf("proxy_file: %w or http://USER:PASSWORD@HOST:PORT, with the password percent-encoded", err)
	}
	return proxy, nil
}

// checkTunnel reports a refused CONNECT by its status code. net/http would quote the proxy's words, which may repeat the password.
func checkTunnel(_ context.Context, _ *url.URL, _ *http.Request, answer *http.Response) error {
	if answer.StatusCode == http.StatusOK {
		return nil
	}
	text := fmt.Sprintf("the proxy answered %d %s", answer.StatusCode, http.StatusText(answer.StatusCode))
	if answer.StatusCode == http.StatusProxyAuthRequired {
		text += ", so give it a user and password in proxy_file"
	}
	return errors.New(text)
}

// withRoute adds to the error of an unanswered request which way the request went, and the setting that changes it.
func (s *Sink) withRoute(err error) error {
	if s.via == nil {
		return fmt.Errorf("%w; if this network needs a proxy, set the webhook's proxy (HTTPS_PROXY is ignored)", err)
	}
	setting := "proxy"
	if s.ProxyFile != "" {
		setting = "proxy_file"
	}
	return fmt.Errorf("%w; the webhook's setting %s sends it through %s", err, setting, s.via.Host)
}
