// Package rejoin holds the advice for a node that cannot continue with its data directory.
package rejoin

// Advice ends every message that suggests giving up a node's data. The node that prints it does not know whether other nodes hold the
// keys: it may be the only one, or all of them may have the same problem. So the advice checks first and never deletes anything.
const Advice = "keep the node's data directory, which may hold the only copy of the keys. " +
	"If conclave status on another node shows that the cluster serves without this one, " +
	"move the directory aside and let the node join again (conclave help machine-replaced). " +
	"Otherwise recover or restore the cluster (conclave help quorum-lost)"

// HistoryDiffers replaces Advice when nodes disagree about what was committed. The node that is left out may be the one that is right.
const HistoryDiffers = "keep every node's data directory, and follow: conclave help history-differs"
