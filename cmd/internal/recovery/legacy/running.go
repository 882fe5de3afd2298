package legacy

import (
	"bytes"
	"context"
	"crypto/tls"
	"errors"
	"sync"
	"time"

	"github.com/conclave-vault/conclave/fsm"
)

// probeTime bounds the wait for a machine that is switched off.
const probeTime = 5 * time.Second

// Running lists the nodes that answer at their client address with their own key. A node that this machine cannot reach is not listed,
// so an empty list proves nothing: the custodians confirm that all are stopped.
func Running(ctx context.Context, nodes []fsm.Node) (running []string) {
	ctx, cancel := context.WithTimeout(ctx, probeTime)
	defer cancel()
	answers := make([]bool, len(nodes))
	var all sync.WaitGroup
	for i, n := range nodes {
		all.Go(func() {
			// The handshake is broken off as soon as the server has shown its certificate, so nothing is sent to it or believed of it.
			dialer := tls.Dialer{Config: &tls.Config{
				InsecureSkipVerify: true, NextProtos: []string{"h2"},
				VerifyConnection: func(s tls.ConnectionState) error {
					answers[i] = bytes.Equal(s.PeerCertificates[0].RawSubjectPublicKeyInfo, n.IdentityKey)
					return errors.ErrUnsupported
				},
			}}
			_, _ = dialer.DialContext(ctx, "tcp", n.APIAddr)
		})
	}
	all.Wait()
	for i, n := range nodes {
		if answers[i] {
			running = append(running, string(n.ID))
		}
	}
	return running
}
