package client

import (
	"slices"
	"testing"

	"github.com/conclave-vault/conclave/transport/vaultpb"
)

func TestTheJWKSLooksBeyondAVersionsState(t *testing.T) {
	for name, test := range map[string]struct {
		change func(*vaultpb.KeyReply)
		want   []uint32
	}{
		"a scheduled rotation":    {change: func(*vaultpb.KeyReply) {}, want: []uint32{1, 2}},
		"a compromised duplicate": {change: func(r *vaultpb.KeyReply) { r.StolenTwins = []uint32{1} }, want: []uint32{2}},
		"an unknown state":        {change: func(r *vaultpb.KeyReply) { r.Key.Versions[1].State = "new" }, want: []uint32{1}},
		"a hold":                  {change: func(r *vaultpb.KeyReply) { r.Key.Held = true }},
		"a lockdown":              {change: func(r *vaultpb.KeyReply) { r.Key.Lockdown = "drill" }},
		"a suspended key":         {change: func(r *vaultpb.KeyReply) { r.Key.Versions[0].SuspendedIndex = 7 }},
	} {
		reply := &vaultpb.KeyReply{Key: &vaultpb.Key{
			PrimaryVersion: 1, Versions: []*vaultpb.KeyVersion{{Version: 1, State: "deactivated"}, {Version: 2, State: "pre-active"}},
		}}
		test.change(reply)
		if got := trustedVersions(reply); !slices.Equal(got, test.want) {
			t.Errorf("%s: got %v, want %v", name, got, test.want)
		}
	}
}
