package api

import (
	"slices"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

// stepsToPB counts the versions that wait in the same way, so that a key with many versions stays small.
func stepsToPB(steps []fsm.KeyStep) (all []*vaultpb.KeyStep) {
	for _, s := range steps {
		alike := func(pb *vaultpb.KeyStep) bool {
			return pb.GetStep() == s.Kind.String() && pb.GetWaitsFor() == string(s.WaitsFor)
		}
		switch i := slices.IndexFunc(all, alike); {
		case i < 0:
			all = append(all, &vaultpb.KeyStep{
				Step: s.Kind.String(), Version: uint32(s.Version), WaitsFor: string(s.WaitsFor), Until: stamp(s.Until), Stuck: s.Stuck, Versions: 1,
			})
		case all[i].GetVersion() != uint32(s.Version):
			all[i].Versions++
		}
	}
	return all
}
