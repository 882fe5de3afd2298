package keys

import (
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/conclave-vault/conclave/transport/vaultpb"
)

func TestAnIncidentClaimsOnlyWhatItsRecordCovers(t *testing.T) {
	day := func(n int) *timestamppb.Timestamp {
		return timestamppb.New(time.Date(2026, 1, n, 0, 0, 0, 0, time.UTC))
	}
	k := &vaultpb.Key{Versions: []*vaultpb.KeyVersion{{Version: 1, LastUsedAt: day(1)}, {Version: 2, LastUsedAt: day(9)}}}
	const gap = `"unanswered": [{"node": "n1"}]`
	for _, tc := range []struct {
		version     uint32
		reply, want string
	}{
		{1, "", "No recorded use since"},
		{1, gap, "is incomplete"},
		{0, gap, "missing from the record"},
		{2, gap + `, "items": [{"last": "2026-01-07T00:00:00Z"}]`, "missing from the record"},
		{2, gap + `, "items": [{"last": "2026-01-08T23:59:59Z"}]`, ""},
	} {
		uses := &vaultpb.ReplayUsesReply{}
		if err := protojson.Unmarshal([]byte("{"+tc.reply+"}"), uses); err != nil {
			t.Fatal(err)
		}
		got, _ := coverage(k, &vaultpb.ReplayUsesRequest{Version: tc.version, Since: day(5)}, uses)
		if !strings.Contains(got, tc.want) || tc.want == "" && got != "" {
			t.Errorf("%+v: %q", tc, got)
		}
	}
}
