package config

import (
	"os"
	"path/filepath"
)

// credentialAdvice explains a systemd credential that a command cannot read.
const credentialAdvice = "a systemd credential exists only for a running unit that loads it; " +
	"run this command with systemd-run: conclave help pins"

// IsCredential reports whether a path names a credential of a systemd unit.
func IsCredential(path string) bool { return filepath.Dir(filepath.Dir(path)) == "/run/credentials" }

// ownCredential replaces the path of a unit's credential with this process's credential of the same name, if it has one.
// A command under systemd-run can thus use the node's settings while the service is stopped.
func ownCredential(path string) string {
	if dir := os.Getenv("CREDENTIALS_DIRECTORY"); dir != "" && IsCredential(path) {
		own := filepath.Join(dir, filepath.Base(path))
		if _, err := os.Stat(own); err == nil {
			return own
		}
	}
	return path
}
