package token_test

import (
	"os"
	"testing"

	"github.com/conclave-vault/conclave/internal/testgate"
)

func TestMain(m *testing.M) { os.Exit(testgate.Long(m).Run()) }
