package rest

import (
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/conclave-vault/conclave/transport/vaultpb"
)

func TestADecodingErrorNamesThePlaceButNoValue(t *testing.T) {
	encrypt := new(vaultpb.EncryptRequest)
	for _, row := range []struct {
		into       proto.Message
		body, want string // a tilde stands for a secret
	}{
		{encrypt, `{"plaintext": "~"}`, "(line 1:15): invalid value for bytes field plaintext"},
		{encrypt, `{"version": "~"}`, "field version"},
		{encrypt, `{"plaintext": ~}`, "not valid JSON near byte 15"},
		{encrypt, `{"plaintext": "~`, "cut off"},
		{encrypt, `{"name": "\ud800~~~~~~"}`, "(line 1:"},
		{encrypt, `"~"`, "(line 1:1)"},
		{encrypt, `{"context": "(line 1:1): unknown field \"~\""}`, "(line 1:13)"},
		{encrypt, `{"plantext": "~"}`, `unknown field "plantext"`},
		{encrypt, `{"name": "~", "name": "~"}`, `duplicate field "name"`},
		{encrypt, `{"context": {"a": "~", "a": "~"}}`, `duplicate map key "a"`},
		{new(vaultpb.ImportObjectRequest), `{"secret": "~"}`, "field secret"},
		{new(vaultpb.ImportObjectRequest), `{"activate_at": "~"}`, "invalid google.protobuf.Timestamp value"},
		{new(vaultpb.Mount), `{"max_lease": "999999999999s"}`, "out of range"},
		{new(vaultpb.Item), `{"mac": {}, "sign": {}}`, "is already set"},
	} {
		err := new(compact).NewDecoder(strings.NewReader(row.body)).Decode(row.into)
		if err == nil || !strings.Contains(err.Error(), row.want) || strings.Contains(err.Error(), "~") {
			t.Errorf("%s: got %v, want %q", row.body, err, row.want)
		}
	}
}
