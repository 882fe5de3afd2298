package main

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"time"

	"github.com/conclave-vault/conclave/fsm/warrant"
)

// client calls one node as the administrator, from that node's namespace, over one HTTP/1.1 connection that it keeps. It never retries.
type client struct {
	cluster *cluster
	node    int
	http    *http.Client
}

// work is one kind of call.
type work func(*client, context.Context) error

// client returns a client whose calls give up after the timeout. The caller closes it.
func (c *cluster) client(node int, timeout time.Duration) *client {
	dial := func(ctx context.Context, network, addr string) (conn net.Conn, err error) {
		err = c.net.hosts[node].enter(func() (err error) {
			conn, err = new(net.Dialer).DialContext(ctx, network, addr) // with a literal address, it stays on this goroutine
			return err
		})
		return conn, err
	}
	return &client{c, node, &http.Client{Timeout: timeout, Transport: &http.Transport{DialContext: dial, TLSClientConfig: c.tls}}}
}

func (c *client) close() { c.http.CloseIdleConnections() }

func (c *client) call(ctx context.Context, method, path string, body []byte) ([]byte, error) {
	request, err := http.NewRequestWithContext(ctx, method, "https://"+apiAddress(c.node)+path, bytes.NewReader(body))
	if err != nil {
		return nil, err
	}
	request.Header.Set("Content-Type", "application/json")
	reply, err := c.http.Do(request)
	if err != nil {
		return nil, err
	}
	answer, err := io.ReadAll(reply.Body)
	if err = errors.Join(err, reply.Body.Close()); err == nil && reply.StatusCode != http.StatusOK {
		err = fmt.Errorf("%s: %.300s", reply.Status, answer)
	}
	return answer, err
}

func (c *client) post(ctx context.Context, path string, fields map[string]string) error {
	body, err := json.Marshal(fields)
	if err == nil {
		_, err = c.call(ctx, http.MethodPost, path, body)
	}
	return err
}

func (c *client) sign(ctx context.Context) error {
	return c.post(ctx, "/api/v1/keys/signer:sign", map[string]string{"data": "aGVsbG8="})
}

func (c *client) newKey(ctx context.Context, algorithm string) (name string, err error) {
	name = fmt.Sprint("key-", c.cluster.serial.Add(1))
	return name, c.post(ctx, "/api/v1/keys", map[string]string{"name": name, "algorithm": algorithm})
}

func creation(algorithm string) work {
	return func(c *client, ctx context.Context) error {
		_, err := c.newKey(ctx, algorithm)
		return err
	}
}

const smallKey = "aes-256-gcm"

// suspension creates a key, and returns the work of suspending it. Repeats of that work have one request id.
func (c *client) suspension(ctx context.Context) (work, error) {
	name, err := c.newKey(ctx, smallKey)
	fields := map[string]string{"reason": "benchmark", "request_id": warrant.NewRequestID(time.Now())}
	return func(c *client, ctx context.Context) error {
		return c.post(ctx, "/api/v1/keys/"+name+":suspend", fields)
	}, err
}

func (c *client) pay(ctx context.Context) error {
	const transfer = `{"chainId":1,"nonce":%d,"gas":21000,"maxFeePerGas":"30","maxPriorityFeePerGas":"1","to":"0x%s","value":"1"}`
	transaction := fmt.Sprintf(transfer, c.cluster.serial.Add(1), strings.Repeat("1", 40))
	return c.post(ctx, "/api/v1/wallets/wallet:sign", map[string]string{"transaction": transaction})
}

func (c *client) issue(ctx context.Context) error {
	return c.post(ctx, "/v1/pki/issue/web", map[string]string{"common_name": "www.example.com", "ttl": "1h"})
}
