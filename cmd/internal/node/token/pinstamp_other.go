//go:build !linux

package token

import "github.com/conclave-vault/conclave/cmd/internal/node/config"

// examine knows no versions of files on this system.
func examine(config.PIN) pinFile { return pinFile{} }
