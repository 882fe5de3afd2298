package advice

import (
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/conclave-vault/conclave/transport/vaultpb"
	"github.com/conclave-vault/conclave/vault/keydates"
)

// KeyDates returns the coming dates of a key, the earliest first.
func KeyDates(k *vaultpb.Key) []keydates.Date {
	at := func(t *timestamppb.Timestamp) time.Time {
		if t == nil {
			return time.Time{}
		}
		return t.AsTime()
	}
	var versions []keydates.Version
	for _, v := range k.GetVersions() {
		versions = append(versions, keydates.Version{
			Number: v.GetVersion(), State: v.GetState(), Activation: at(v.GetActivateAt()), Destruction: at(v.GetDestroyAt()),
			OriginatorEnd: at(v.GetOriginatorPeriodEndsAt()), RecipientEnd: at(v.GetRecipientPeriodEndsAt()),
			ProcessingEnded: v.GetProcessingEndedAt() != nil,
		})
	}
	return keydates.Coming(at(k.GetNextRotationAt()), versions)
}
