package pipeline

import (
	"testing"

	"github.com/conclave-vault/conclave/transport/vaultpb"
)

func TestOnlyRequestsWithoutDatesSkipTheirCheck(t *testing.T) {
	for method, want := range map[string]bool{
		vaultpb.Crypto_Encrypt_FullMethodName: true,
		vaultpb.Crypto_Batch_FullMethodName:   true,
		vaultpb.Keys_CreateKey_FullMethodName: false,
		vaultpb.Keys_ImportKey_FullMethodName: false, // in a nested message
		"/unknown.Service/Method":             false,
	} {
		if requestHasNoDate(method) != want {
			t.Errorf("undated(%s) is %v", method, !want)
		}
	}
}
