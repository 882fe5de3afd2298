package legacy

import (
	"errors"
	"time"

	"golang.org/x/crypto/cryptobyte"

	"github.com/conclave-vault/conclave/vault/audit/segment"
	"github.com/conclave-vault/conclave/vault/audit/usage"
)

const (
	usageMagic   = "conclave usage 1\n"
	maxUsageText = 512 // bytes
)

var errUsageEntry = errors.New("its bytes are not an entry")

// UsageLayout returns the release's layout if it wrote the usage log whose segments are in dir, and nil otherwise.
// Such a log is not encrypted and has no anchors.
func UsageLayout(dir string) *usage.Layout {
	if !hasMagic(dir, usageMagic) {
		return nil
	}
	return &usage.Layout{Magic: usageMagic, Decode: decodeUsageEntry}
}

// decodeUsageEntry reads: u8 kind ‖ u64 time in Unix nanoseconds ‖ the kind's fields. Integers are big-endian, and a text has a u16 length.
// Kinds and outcomes have today's numbers.
func decodeUsageEntry(data []byte) (e usage.Entry, previous segment.Hash, err error) {
	s := cryptobyte.String(data)
	var nanos uint64
	ok := s.ReadUint8((*uint8)(&e.Kind)) && s.ReadUint64(&nanos)
	e.Time = time.Unix(0, int64(nanos)).UTC()
	switch e.Kind {
	case usage.KindUse:
		ok = ok && readUse(&s, &e)
	case usage.KindStart:
		ok = ok && s.ReadUint64(&e.Cut) && readUsageTexts(&s, &e.Node, &e.Boot)
	case usage.KindSegment:
		ok = ok && s.CopyBytes(previous[:]) && readUsageTexts(&s, &e.Boot)
	case usage.KindGap:
		ok = ok && s.ReadUint64(&e.Missing)
	default:
		ok = false
	}
	if !ok || !s.Empty() {
		return usage.Entry{}, segment.Hash{}, errUsageEntry
	}
	return e, previous, nil
}

// readUse gives the operation and the caller today's names. A record does not name its cluster, so the principal is ROLE/NAME.
func readUse(s *cryptobyte.String, e *usage.Entry) bool {
	var operation, role, name string
	ok := s.ReadUint64(&e.Index) && s.ReadUint32(&e.Version) && s.ReadUint64(&e.Bytes) && s.ReadUint8((*uint8)(&e.Outcome)) &&
		s.ReadUint64(&e.Of) && readUsageTexts(s, &e.KeyID, &operation, &role, &name, &e.Credential, &e.RequestID)
	e.Action, e.Principal = "key."+operation, role+"/"+name
	return ok && usage.Done <= e.Outcome && e.Outcome <= usage.Withheld
}

func readUsageTexts(s *cryptobyte.String, into ...*string) bool {
	for _, to := range into {
		var b cryptobyte.String
		if !s.ReadUint16LengthPrefixed(&b) || len(b) > maxUsageText {
			return false
		}
		*to = string(b)
	}
	return true
}
