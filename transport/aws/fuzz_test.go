package aws

import (
	"encoding/json"
	"errors"
	"net/http"
	"net/url"
	"strings"
	"testing"

	"github.com/conclave-vault/conclave/fsm"
)

func FuzzASignatureIsMalformedOrForItsService(f *testing.F) {
	f.Add(sigAlgorithm+" Credential=A/20260131/r/kms/aws4_request, SignedHeaders=a;host;x-amz-date;x-amz-target, Signature="+
		strings.Repeat("0", 64), "20260131T235959Z", " a  b ")
	f.Fuzz(func(t *testing.T, authorization, date, value string) {
		r := &http.Request{Method: "POST", URL: &url.URL{Path: "/"}, Header: http.Header{
			"Authorization": {authorization}, dateHeader: {date}, "A": {value, value},
		}}
		sig := parseSignature(r, nil, ServiceKMS)
		if sig.Malformed == nil && (len(sig.Value) != 32 || !strings.HasSuffix(sig.Scope, "/kms/aws4_request") ||
			strings.Count(sig.Scope, "/") != 3) {
			t.Errorf("%q is read as %+v", authorization, sig)
		}
	})
}

func FuzzXKSRequestsFitTheLogAndErrorsTheSpecification(f *testing.F) {
	f.Add(XKSPath+"/keys/k/encrypt",
		[]byte(`{"requestMetadata":{"kmsRequestId":"1","kmsOperation":"é","awsPrincipalArn":"a"},"plaintext":"AA=="}`))
	long, _ := json.Marshal(strings.Repeat("a", 2048))
	f.Add("/"+XKSPath+"/health", []byte(strings.ReplaceAll(`{"requestMetadata":{"kmsOperation":L,"awsPrincipalArn":L,"kmsKeyArn":L,`+
		`"kmsViaService":L,"awsSourceVpc":L,"awsSourceVpce":L}}`, "L", string(long))))
	f.Fuzz(func(t *testing.T, path string, body []byte) {
		_, id, err := parseXKSPath(path)
		if err == nil {
			var q *xksRequest
			q, err = parseXKSRequest(body, id)
			if note := q.note(); note != printable(note, 512) {
				t.Errorf("the note is %q", note)
			}
			q.version()
		}
		if e, named := errors.AsType[*exception](err); err != nil && (!named || xksStatus[e.name] == 0 || !json.Valid(xksError(e))) {
			t.Errorf("the error is %v", err)
		}
	})
}

func FuzzKMSRequestsDecodeOrGetANamedError(f *testing.F) {
	f.Add([]byte(`{"CiphertextBlob":"AQ==","SourceKeyId":"alias/k","DestinationKeyId":"arn:aws:kms:r:1:key/x","Recipient":null} `))
	f.Fuzz(func(t *testing.T, body []byte) {
		q, err := decodeKMS[reEncryptRequest](body)
		if _, named := errors.AsType[*exception](err); err != nil {
			if !named {
				t.Errorf("the error is %v", err)
			}
			return
		}
		for _, ref := range []reference{parseKeyID(q.SourceKeyID), parseKeyID(q.DestinationKeyID), parseKeyID(keyOf(q.CiphertextBlob))} {
			if ref.name != "" && (ref.id != "" || fsm.ValidKeyName(ref.name) != nil) || ref.id != "" && len(ref.id) != 36 {
				t.Errorf("%s names %+v", body, ref)
			}
		}
	})
}
