package harden

import (
	"os"
	"slices"
	"strings"
)

// HybridTLS turns the post-quantum key exchanges of crypto/tls back on if GODEBUG has turned them off, and reports whether it did.
// Whatever connects to a cluster port needs them. A tls.Config cannot override the setting, so this changes it for the whole process.
func HybridTLS() bool {
	settings := strings.Split(os.Getenv("GODEBUG"), ",")
	kept := slices.DeleteFunc(slices.Clone(settings), func(s string) bool { return strings.HasPrefix(s, "tlsmlkem=0") })
	// The runtime reads the variable again. Setenv fails only for a NUL byte, which the environment cannot hold.
	return len(kept) < len(settings) && os.Setenv("GODEBUG", strings.Join(kept, ",")) == nil
}
