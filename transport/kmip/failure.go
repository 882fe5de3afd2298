package kmip

import (
	"cmp"
	"errors"
	"fmt"
	"strings"

	"github.com/conclave-vault/conclave/transport/kind"
	"github.com/conclave-vault/conclave/transport/kmip/ttlv"
)

// failure is an error as KMIP reports it.
type failure struct {
	reason  ttlv.Reason
	message string
}

func (f *failure) Error() string { return f.message }

func fail(reason ttlv.Reason, format string, args ...any) error { // any: as fmt takes them
	return &failure{reason, fmt.Sprintf(format, args...)}
}

// reasons has the kinds of error that are the client's doing. All others are a General Failure, and above all never Item Not Found:
// a node that cannot answer must not look as if a key did not exist.
var reasons = map[kind.Kind]ttlv.Reason{
	kind.NotFound:        ttlv.ItemNotFound,
	kind.InvalidArgument: ttlv.InvalidField,
	kind.AlreadyExists:   ttlv.InvalidField, // a name in a folder that demands unique ones
	kind.Unauthenticated: ttlv.AuthenticationNotSuccessful,
	kind.Denied:          ttlv.PermissionDenied,
	kind.NeedsApproval:   ttlv.PermissionDenied,
	kind.KeyState:        ttlv.PermissionDenied,
	kind.Budget:          ttlv.PermissionDenied,
	kind.NotVerified:     ttlv.CryptographicFailure,
	kind.Unsupported:     ttlv.FeatureNotSupported,
}

func failureOf(err error) *failure {
	if f, ok := errors.AsType[*failure](err); ok {
		return f
	}
	return &failure{cmp.Or(reasons[kind.Of(err)], ttlv.GeneralFailure), kind.Received(err).Error()}
}

// result answers a batch item with the failure. The message is ASCII, because PyKMIP decodes text byte by byte.
func (f *failure) result(asked ttlv.Item) ttlv.Item {
	message := strings.Map(func(r rune) rune {
		if r < ' ' || r > '~' {
			return '?'
		}
		return r
	}, f.message)
	return result(asked, ttlv.StatusFailed, ttlv.Enumeration(ttlv.TagResultReason, f.reason), ttlv.Text(ttlv.TagResultMessage, message))
}
