package proof

import (
	"bytes"
	"crypto/x509"
	"slices"

	"github.com/conclave-vault/conclave/fsm"
)

// namedKeys are those of the nodes that a log says were certified, in that order, and at most maxKeys. Whoever believes the log believes them.
type namedKeys []namedKey

type namedKey struct {
	Key
	stolen bool
}

func (n *namedKeys) take(cluster string, e fsm.Event) {
	if node, ok := e.StolenNode(); ok {
		name := KeyName(cluster, string(node))
		for i := len(*n) - 1; i >= 0; i-- {
			if (*n)[i].Name == name { // the latest of that name
				(*n)[i].stolen = true
				return
			}
		}
	}
	node, spki, ok := e.CertifiedKey()
	if !ok || slices.ContainsFunc(*n, func(k namedKey) bool { return k.Name == KeyName(cluster, string(node)) && bytes.Equal(k.spki, spki) }) {
		return
	}
	public, err := x509.ParsePKIXPublicKey(spki)
	if err != nil {
		return
	}
	if k, err := NewKey(KeyName(cluster, string(node)), public); err == nil {
		*n = append(*n, namedKey{Key: k})
		*n = (*n)[max(0, len(*n)-maxKeys):]
	}
}

// keys leaves out those of stolen machines, if not told otherwise: a thief can sign with them what never was.
func (n namedKeys) keys(stolen bool) (all Keys) {
	for _, k := range n {
		if stolen || !k.stolen {
			all = append(all, k.Key)
		}
	}
	return all
}
