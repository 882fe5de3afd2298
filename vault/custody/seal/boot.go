package seal

import (
	"crypto/rand"
	"crypto/sha256"
	"fmt"
	"log/slog"

	"github.com/google/uuid"

	"github.com/conclave-vault/conclave/hsm"
)

// Boot is what tells a process from a copy of its node. Its ID is in the log, for all to read. Only the process has what the ID is the hash of, and it shows that to
// nobody but the nodes that it trusts with its restart key.
type Boot [32]byte

// NewBoot draws one.
func NewBoot() (b Boot) {
	_, _ = rand.Read(b[:]) // never fails (crypto/rand)
	return b
}

// ID is the process's name in the cluster.
func (b Boot) ID() string { return uuid.NewHash(sha256.New(), uuid.Nil, b[:], 8).String() }

// Format keeps it out of messages.
func (Boot) Format(s fmt.State, v rune) { hsm.Redacted{}.Format(s, v) }

// LogValue keeps it out of logs.
func (Boot) LogValue() slog.Value { return hsm.Redacted{}.LogValue() }
