// Package move moves transit mounts from Vault into a cluster, and back. The other side is a real OpenBao server if bao is on the PATH,
// and otherwise a small server on Vault's own key library.
package move
