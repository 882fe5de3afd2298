package advice

import (
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/conclave-vault/conclave/internal/keydates"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

// LastUse returns the latest use of any version that the catalog knows of, or nil.
func LastUse(k *vaultpb.Key) (last *timestamppb.Timestamp) {
	for _, v := range k.GetVersions() {
		last = later(last, v.GetLastUsedAt())
	}
	return last
}

// KeyDates returns the coming dates of a key, the earliest first.
func KeyDates(k *vaultpb.Key) []keydates.Date {
	var versions []keydates.Version
	for _, v := range k.GetVersions() {
		versions = append(versions, keydates.Version{
			Number: v.GetVersion(), State: v.GetState(), Activation: timeOf(v.GetActivateAt()),
			EndOfUse: timeOf(v.GetFate().GetStopsAt()), Destruction: timeOf(v.GetFate().GetDestroyAt()),
			OriginatorEnd: timeOf(v.GetOriginatorPeriodEndsAt()), RecipientEnd: timeOf(v.GetRecipientPeriodEndsAt()),
			ProcessingEnded: v.GetProcessingEndedAt() != nil,
		})
	}
	return keydates.Coming(timeOf(k.GetNextRotationAt()), versions)
}
