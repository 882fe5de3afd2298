package members

import (
	"encoding/hex"
	"time"
)

// digestWait is how long a status waits for the digest of a large catalog. The computation continues, so a caller who asks again gets
// the digest if the state is still the same.
const digestWait = time.Second

// digester computes one digest at a time; its capacity is 1. A large state can change and be asked for faster than it is hashed, and
// every computation that was left waiting would keep its state in memory.
type digester chan struct{}

// digestible is a state.
type digestible interface {
	Digest() [32]byte
	Applied() uint64
}

// of returns the digest of s in hex, with its index. Both are zero if the digest is not ready in time.
func (d digester) of(s digestible) (digest string, index uint64) {
	late := time.After(digestWait)
	select {
	case d <- struct{}{}:
	case <-late:
		return "", 0
	}
	done := make(chan [32]byte, 1)
	go func() { // it only computes, so it ends by itself, and nothing waits for it when the process ends
		done <- s.Digest()
		<-d
	}()
	select {
	case sum := <-done:
		return hex.EncodeToString(sum[:]), s.Applied()
	case <-late:
		return "", 0
	}
}
