package node

import (
	"fmt"
	"net"

	"github.com/conclave-vault/conclave/transport/pipeline"
)

func (n *node) loadHostCertificates() (all pipeline.HostCertificates, _ error) {
	for _, h := range n.cfg.HostCertificates {
		loaded, err := pipeline.LoadHostCertificate(h.Host, h.Cert, h.Key, n.log)
		if err != nil {
			return nil, fmt.Errorf("host_certificates: %w", err)
		}
		all = append(all, loaded)
	}
	return all, nil
}

// listenForTang returns nil if the node has no port for Tang.
func (n *node) listenForTang() (net.Listener, error) {
	if n.cfg.Tang.Bind == "" {
		return nil, nil
	}
	l, err := n.cluster.Listen(n.cfg.Tang.Bind)
	if err != nil {
		return nil, fmt.Errorf("the port for Tang: %w", err)
	}
	return l, nil
}
