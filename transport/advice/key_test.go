package advice_test

import (
	"context"
	"strings"
	"testing"

	"google.golang.org/grpc"

	"github.com/conclave-vault/conclave/transport/advice"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

type oneKey struct {
	vaultpb.KeysClient
	key *vaultpb.Key
}

func (o oneKey) GetKey(context.Context, *vaultpb.GetKeyRequest, ...grpc.CallOption) (*vaultpb.KeyReply, error) {
	return &vaultpb.KeyReply{Key: o.key}, nil
}

// TestAReportAfterTheDestructionReachesNoCopy, and whoever makes it is told so.
func TestAReportAfterTheDestructionReachesNoCopy(t *testing.T) {
	for _, test := range []struct{ algorithm, states, gone string }{
		{"ed25519", "destroyed", "1"},
		{"ed25519", "destroyed destroying active", "1"},
		{"aes-256-gcm", "destroyed destroying active", "1, 2"},
		{"aes-256-gcm", "destroyed-compromised active", ""},
	} {
		k := &vaultpb.Key{Name: "k", Algorithm: test.algorithm}
		for n, state := range strings.Fields(test.states) {
			k.Versions = append(k.Versions, &vaultpb.KeyVersion{Version: uint32(n + 1), State: state})
		}
		said, err := advice.WhatStops(t.Context(), oneKey{key: k}, &vaultpb.ChangeKeyRequest{Name: "k", Action: vaultpb.KeyAction_KEY_ACTION_COMPROMISE})
		_, gone, _ := strings.Cut(said, "nothing is left of version ")
		if gone, _, _ = strings.Cut(gone, " of k "); err != nil || gone != test.gone {
			t.Errorf("%+v: %q, %v", test, said, err)
		}
	}
}
