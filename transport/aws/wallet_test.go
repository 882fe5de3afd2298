package aws_test

import (
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/conclave-vault/conclave/transport/vaultpb"
)

// Ethereum's libraries sign digests through KMS, which would pass by a wallet's rules.
func TestKMSSignsNothingWithAWallet(t *testing.T) {
	f := start(t)
	must(f.admin.CreateWallet(t.Context(), &vaultpb.CreateWalletRequest{Name: "hot", Chain: "ethereum", Rules: &vaultpb.WalletRules{
		Period: durationpb.New(time.Hour),
		Chains: []*vaultpb.ChainRules{{ChainId: 1, Fees: &vaultpb.FeeRules{PerTransaction: "1", PerPeriod: "1"}}},
	}}))
	f.grant(&vaultpb.Grant{Who: "shop", Actions: []string{"user"}, Path: "hot"})
	request := object{"Message": make([]byte, 32), "MessageType": "DIGEST", "SigningAlgorithm": "ECDSA_SHA_256"}
	f.kms("Sign", request.with(object{"KeyId": f.key("plain", "ecdsa-secp256k1", "user")}), "")
	f.kms("Sign", request.with(object{"KeyId": "alias/hot"}), "DisabledException") // like every refusal for the state of a key
}
