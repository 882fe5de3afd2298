package bench

import (
	"bytes"
	"context"
	"crypto/tls"
	"encoding/base64"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"

	"github.com/conclave-vault/conclave/internal/textfile"
)

// vaultEncrypt is the row of a single small encryption by Vault's API.
const vaultEncrypt = "encrypt by Vault's API"

// vaultLoads encrypt with the key of the unary row, over HTTP/1.1.
func (m *measurement) vaultLoads(ctx context.Context, unary []*load) ([]*load, error) {
	web, err := m.web(ctx, "bench-vault")
	if err != nil {
		return nil, err
	}
	url := "https://" + m.serves.GetAddr() + "/v1/bench/transit/encrypt/" + string(uses[0])
	item := func(n int) string {
		return `{"plaintext":"` + base64.StdEncoding.EncodeToString(make([]byte, n)) + `"}`
	}
	row := func(name, body string, compare comparison) *load {
		sent := []byte(body)
		return &load{name: name, processes: unary[1].processes, compare: compare, call: func(ctx context.Context, _ int) error {
			r, err := http.NewRequestWithContext(ctx, http.MethodPost, url, bytes.NewReader(sent))
			if err != nil {
				return err
			}
			return succeeds(web.Do(r))
		}}
	}
	batch := `{"batch_input":[` + strings.Repeat(item(size)+",", 99) + item(size) + `]}`
	return []*load{
		row(vaultEncrypt, item(size), cpuBeside(unary[1].name)),
		row(vaultEncrypt+", batch of 100", batch, cpuBeside(vaultEncrypt)),
		row(vaultEncrypt+", 64 KiB", item(64<<10), cpuBeside(vaultEncrypt)),
	}, nil
}

// web is an HTTP client of a new administrator. It keeps a connection for each caller.
func (m *measurement) web(ctx context.Context, name string) (*http.Client, error) {
	cfg, err := m.cluster.AdministratorConfig(ctx, name)
	if err != nil {
		return nil, err
	}
	roots, err := textfile.Pool(cfg.CACert)
	web := &http.Client{Transport: &http.Transport{
		TLSClientConfig:     &tls.Config{RootCAs: roots, Certificates: []tls.Certificate{cfg.Certificate}, MinVersion: tls.VersionTLS13},
		MaxIdleConnsPerHost: m.connections,
	}}
	m.closers = append(m.closers, web.CloseIdleConnections)
	return web, err
}

// succeeds reads a response to its end.
func succeeds(r *http.Response, err error) error {
	if err != nil {
		return err
	}
	if r.StatusCode != http.StatusOK {
		text, err := io.ReadAll(io.LimitReader(r.Body, 1<<10))
		return errors.Join(fmt.Errorf("%s: %s", r.Status, text), err, r.Body.Close())
	}
	_, err = io.Copy(io.Discard, r.Body)
	return errors.Join(err, r.Body.Close())
}
