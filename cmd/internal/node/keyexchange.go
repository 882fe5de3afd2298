package node

import (
	"context"

	"github.com/conclave-vault/conclave/cmd/internal/node/datadir"
	"github.com/conclave-vault/conclave/cmd/internal/process/harden"
	"github.com/conclave-vault/conclave/fsm"
)

// enableHybridTLS runs at every feature level: a node that joins, or that lags behind, does not know the level that its peers enforce.
func (n *node) enableHybridTLS(context.Context) error {
	if harden.HybridTLS() {
		n.log.Warn("GODEBUG=tlsmlkem=0 is ignored, because connections between nodes need a post-quantum key exchange")
	}
	return nil
}

// hybridOnly returns cluster.Config.HybridOnly. After a restart, the state is empty or old until Raft has replayed the log, which needs
// connections. The level that the data directory has recorded covers that time.
func (n *node) hybridOnly() func() bool {
	recorded := datadir.RecordedLevel(n.cfg.DataDir)
	return func() bool { return max(recorded, n.replica.State().FeatureLevel()) >= fsm.HybridLevel }
}
