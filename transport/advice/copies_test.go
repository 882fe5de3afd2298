package advice_test

import (
	"strings"
	"testing"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/conclave-vault/conclave/transport/advice"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

func TestARestrictionNamesTheCopiesOfItsVersions(t *testing.T) {
	at := timestamppb.Now()
	k := &vaultpb.Key{
		Name:     "k",
		Versions: []*vaultpb.KeyVersion{{Version: 1, ExportedAt: at}, {Version: 2, ExportedAt: at}, {Version: 3, ExportedAt: at}, {Version: 4}},
		Copies:   []*vaultpb.KeyCopy{{Version: 2, Cloud: "aws", Destination: "id"}},
	}
	for range 5 {
		k.Copies = append(k.Copies, &vaultpb.KeyCopy{Version: 3, RecipientSha256: "ab"})
	}
	const suspend, revoke = vaultpb.KeyAction_KEY_ACTION_SUSPEND, vaultpb.KeyAction_KEY_ACTION_REVOKE
	for _, c := range []struct {
		version  uint32
		action   vaultpb.KeyAction
		warnings int
		want     string
	}{
		{1, suspend, 1, "version 1 went to a recipient that conclave key history shows"},
		{2, revoke, 1, "version 2 went to AWS KMS, id"},
		{3, suspend, 1, "sha256:ab"},
		{0, suspend, 1, "shows 2 more"},
		{4, suspend, 0, ""},
		{0, vaultpb.KeyAction_KEY_ACTION_RESUME, 0, ""},
	} {
		if got := advice.Copies(k, c.version, c.action); len(got) != c.warnings || !strings.Contains(strings.Join(got, "\n"), c.want) {
			t.Errorf("%s of version %d: %q", c.action, c.version, got)
		}
	}
}
