package soft

import (
	"strings"
	"testing"

	"github.com/conclave-vault/conclave/hsm"
)

// lazySigner changes its memory at its first use, as a library's key does that fills a cache then.
type lazySigner struct {
	signer
	cache []byte
}

func (s lazySigner) memory() memory { return append(s.signer.memory(), s.cache) }

func (s lazySigner) sign(in hsm.SignInput) ([]byte, error) {
	s.cache[0] = 1
	return s.signer.sign(in)
}

// It replaces a row of the table of algorithms, so it must not run in parallel.
func TestTheProbeFindsAKeyThatFailsItsChecksum(t *testing.T) {
	usual := algorithms[hsm.Ed25519]
	defer func() { algorithms[hsm.Ed25519] = usual }()
	lazy := usual
	lazy.open = func(alg hsm.Algorithm, secret, public []byte, r *region) (wiper, error) {
		key, err := usual.open(alg, secret, public, r)
		if err != nil {
			return nil, err
		}
		return lazySigner{key.(signer), make([]byte, 1)}, nil
	}
	algorithms[hsm.Ed25519] = lazy
	r := new(region)
	defer r.close()
	if row := probeAlgorithm(hsm.Ed25519, r); row.Can&hsm.CanSign != 0 || !strings.Contains(row.Missing, "changed in memory") {
		t.Errorf("the probe finds %+v", row)
	}
}
