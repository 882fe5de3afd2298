package config_test

import (
	"strings"
	"testing"

	"github.com/conclave-vault/conclave/cmd/internal/node/config"
)

func TestANegativeCacheSizeIsRefused(t *testing.T) {
	_, err := config.Parse([]byte(with("hsm:\n  pin: {file: token.pin}\n  cache_keys: -1\n")))
	if err == nil || !strings.Contains(err.Error(), "hsm.cache_keys: -1") {
		t.Error(err)
	}
}
