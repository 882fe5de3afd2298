package impact

import (
	"slices"
	"testing"

	"github.com/conclave-vault/conclave/transport/vaultpb"
)

func TestOnlyAKeptVersionIsNamedAsReleased(t *testing.T) {
	kept := &vaultpb.VersionFinish{KeptFor: "read"}
	k := &vaultpb.Key{Name: "k", Versions: []*vaultpb.KeyVersion{{Version: 1, Finish: kept}, {Version: 2}, {Version: 3, Finish: kept}}}
	check := &vaultpb.CheckClassReply{Follows: []*vaultpb.ClassEffect{
		{Key: "k", Version: 1, Control: "data_lifetime"}, {Key: "k", Version: 2, Control: "data_lifetime"},
		{Key: "k", Version: 3, Control: "recipient_period"},
	}}
	if got := releasedVersions(check, func(string) *vaultpb.Key { return k }); !slices.Equal(got, []string{"k version 1"}) {
		t.Errorf("it names %q", got)
	}
}
