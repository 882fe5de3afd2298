package fsm

import (
	"encoding/hex"
	"strconv"
)

// validUUID accepts the canonical text form of RFC 9562 only: one spelling for one id, so that "never reused" can be checked
// by comparing text.
func validUUID(what, s string) error {
	if !isUUID(s) {
		return invalid("%s %q is not a UUID in canonical lower-case form", what, clip(s))
	}
	return nil
}

func isUUID(s string) bool {
	if len(s) != 36 || s[8] != '-' || s[13] != '-' || s[18] != '-' || s[23] != '-' {
		return false
	}
	return isLowerHex(s[0:8]) && isLowerHex(s[9:13]) && isLowerHex(s[14:18]) && isLowerHex(s[19:23]) && isLowerHex(s[24:])
}

// binaryUUID sorts as its canonical text does.
type binaryUUID [16]byte

// packUUID takes a text that isUUID accepts.
func packUUID(s string) (id binaryUUID) {
	must(hex.Decode(id[:], []byte(s[0:8]+s[9:13]+s[14:18]+s[19:23]+s[24:])))
	return id
}

func (id binaryUUID) String() string {
	s := hex.EncodeToString(id[:])
	return s[0:8] + "-" + s[8:12] + "-" + s[12:16] + "-" + s[16:20] + "-" + s[20:]
}

// Second is the one in which the request was made, by its client's clock; zero if the id is no UUIDv7. A certificate that was asked for counts from there: X.509 has no
// fractions.
func (id RequestID) Second() Time {
	at, _ := uuidTime(string(id))
	return at - at%1000
}

// uuidTime is the time in a UUIDv7 (RFC 9562 §5.7): its first 48 bits are Unix milliseconds.
func uuidTime(s string) (Time, bool) {
	if !isUUID(s) || s[14] != '7' || s[19] != '8' && s[19] != '9' && s[19] != 'a' && s[19] != 'b' {
		return 0, false
	}
	ms, err := strconv.ParseInt(s[0:8]+s[9:13], 16, 64)
	if err != nil {
		return 0, false
	}
	return Time(ms), true
}
