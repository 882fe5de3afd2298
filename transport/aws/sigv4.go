package aws

import (
	"crypto/hmac"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"time"

	"github.com/conclave-vault/conclave/transport/pipeline"
)

// The services in a signature's scope. A signature for one is not accepted by the other.
const (
	ServiceKMS = "kms"
	ServiceXKS = "kms-xks-proxy"
)

const (
	sigAlgorithm = "AWS4-HMAC-SHA256"
	scopeEnd     = "aws4_request"
	timeLayout   = "20060102T150405Z"
	dateLength   = len("20060102")
	dateHeader   = "X-Amz-Date"
	targetHeader = "X-Amz-Target"
	// maxAuthorization is several times what any SDK sends.
	maxAuthorization = 2048
)

var errUnsigned = errors.New("the request has no Authorization header; sign it with an AWS credential (conclave aws credential create)")

// parseSignature reads the signature of a request, by AWS Signature Version 4, and computes what it must have signed.
// Errors quote nothing of the header, which may hold another kind of credential.
func parseSignature(r *http.Request, body []byte, service string) *pipeline.Signature {
	sig, err := readSignature(r, body, service)
	if err != nil {
		return &pipeline.Signature{Malformed: err}
	}
	return sig
}

func readSignature(r *http.Request, body []byte, service string) (*pipeline.Signature, error) {
	credential, signed, value, err := splitAuthorization(r.Header["Authorization"])
	if err != nil {
		return nil, err
	}
	sig := &pipeline.Signature{}
	if sig.Value, err = hex.DecodeString(value); err != nil || len(sig.Value) != sha256.Size {
		return nil, errors.New("the Signature must have 64 hex digits")
	}
	stamp := r.Header.Get(dateHeader)
	if sig.Time, err = time.Parse(timeLayout, stamp); err != nil || len(stamp) != len(timeLayout) {
		return nil, errors.New("the header X-Amz-Date must have the time of the signature, as in 20260131T235959Z")
	}
	sig.AccessKeyID, sig.Scope, _ = strings.Cut(credential, "/")
	date, rest, _ := strings.Cut(sig.Scope, "/")
	region, rest, _ := strings.Cut(rest, "/")
	if named, end, _ := strings.Cut(rest, "/"); date != stamp[:dateLength] || region == "" || named != service || end != scopeEnd {
		return nil, fmt.Errorf("the Credential must be ACCESS-KEY-ID/%s/REGION/%s/%s", stamp[:dateLength], service, scopeEnd)
	}
	if !lists(signed, "host") || !lists(signed, "x-amz-date") || service == ServiceKMS && !lists(signed, "x-amz-target") {
		return nil, errors.New("SignedHeaders must include host and x-amz-date, and x-amz-target for the KMS API")
	}
	if r.URL.RawQuery != "" {
		return nil, errors.New("the URL must not have a query")
	}
	sig.StringToSign, err = stringToSign(r, body, signed, sig.Scope)
	return sig, err
}

func splitAuthorization(headers []string) (credential, signed, signature string, err error) {
	if len(headers) == 0 {
		return "", "", "", errUnsigned
	}
	fields, ok := strings.CutPrefix(headers[0], sigAlgorithm+" ")
	if ok && len(headers) == 1 && len(fields) <= maxAuthorization && strings.Count(fields, ",") == 2 {
		for field := range strings.SplitSeq(fields, ",") {
			switch name, value, _ := strings.Cut(strings.TrimSpace(field), "="); name {
			case "Credential":
				credential = value
			case "SignedHeaders":
				signed = value
			case "Signature":
				signature = value
			}
		}
	}
	if credential == "" || signed == "" || signature == "" {
		return "", "", "", errors.New("send one header, Authorization: " + sigAlgorithm + " with Credential, SignedHeaders and Signature")
	}
	return credential, signed, signature, nil
}

func lists(signed, header string) bool {
	for name := range strings.SplitSeq(signed, ";") {
		if name == header {
			return true
		}
	}
	return false
}

// stringToSign hashes the canonical request. The body is hashed here, whatever a header says about it. The paths of both protocols
// have only characters that need no escaping, so the path counts as it was sent.
func stringToSign(r *http.Request, body []byte, signed, scope string) ([]byte, error) {
	var room [768]byte
	b := append(append(room[:0], r.Method...), '\n')
	b = append(append(b, r.URL.EscapedPath()...), "\n\n"...)
	previous := ""
	for name := range strings.SplitSeq(signed, ";") {
		if name <= previous { // a name that is repeated would also multiply the work
			return nil, errors.New("SignedHeaders must be sorted, and name each header once")
		}
		previous = name
		b = append(appendHeader(append(append(b, name...), ':'), r, name), '\n')
	}
	b = append(append(append(b, '\n'), signed...), '\n')
	payload := sha256.Sum256(body)
	canonical := sha256.Sum256(hex.AppendEncode(b, payload[:]))

	text := make([]byte, 0, len(sigAlgorithm)+len(timeLayout)+len(scope)+2*sha256.Size+3)
	for _, line := range [...]string{sigAlgorithm, r.Header.Get(dateHeader), scope} {
		text = append(append(text, line...), '\n')
	}
	return hex.AppendEncode(text, canonical[:]), nil
}

// appendHeader appends the values of a header with commas between them, and runs of blanks as one.
func appendHeader(b []byte, r *http.Request, name string) []byte {
	var values []string
	switch name { // net/http moves these out of the map
	case "host":
		return append(b, r.Host...)
	case "transfer-encoding":
		values = r.TransferEncoding
	default:
		values = r.Header.Values(name)
	}
	for i, value := range values {
		if i > 0 {
			b = append(b, ',')
		}
		start := len(b)
		for word := range strings.FieldsSeq(value) {
			if len(b) > start {
				b = append(b, ' ')
			}
			b = append(b, word...)
		}
	}
	return b
}

// Sign signs a request as Amazon's clients do, for benchmarks and tests. body is the request's.
func Sign(r *http.Request, body []byte, service, accessKeyID, secret string, now time.Time) {
	stamp, signed := now.UTC().Format(timeLayout), "content-type;host;x-amz-date"
	if service == ServiceKMS {
		signed += ";x-amz-target"
	}
	r.Header.Set(dateHeader, stamp)
	scope := strings.Join([]string{stamp[:dateLength], region, service, scopeEnd}, "/")
	text, _ := stringToSign(r, body, signed, scope) // the names above are sorted
	mac := []byte("AWS4" + secret)
	for _, part := range append(strings.Split(scope, "/"), string(text)) {
		h := hmac.New(sha256.New, mac)
		_, _ = h.Write([]byte(part)) // a hash takes everything
		mac = h.Sum(nil)
	}
	r.Header.Set("Authorization",
		fmt.Sprintf("%s Credential=%s/%s, SignedHeaders=%s, Signature=%x", sigAlgorithm, accessKeyID, scope, signed, mac))
}
