package rest

import (
	"encoding/base64"
	"encoding/json"
	"testing"

	"github.com/conclave-vault/conclave/internal/vaulttext"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

var batchRequest = (&vaultpb.BatchRequest{}).ProtoReflect().Descriptor()

func FuzzCheckedJSONStaysValid(f *testing.F) {
	f.Add(`{"items": [{"id": "\\\"}{\\", "decrypt": {"ciphertext" : "vault:v1:\/w==", "context": {"ciphertext": "vault:v"}}}]}`)
	f.Add(`["", {"": {"": [{}]}}]`)
	f.Fuzz(func(t *testing.T, text string) {
		if !json.Valid([]byte(text)) {
			return
		}
		checked, changed, err := checkBytes([]byte(text), batchRequest)
		if err == nil && (!json.Valid(checked) || changed == (string(checked) == text)) {
			t.Errorf("%s becomes %s", text, checked)
		}
	})
}

func FuzzPlaintextsAreJudgedAsByAStrictDecoder(f *testing.F) {
	for _, last := range "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/-_" {
		f.Add("A" + string(last))
		f.Add("A\r\nA" + string(last) + "=\n")
	}
	f.Fuzz(func(t *testing.T, value string) {
		quoted, _ := json.Marshal(value) // a string always encodes
		_, _, got := checkBytes([]byte(`{"items": [{"mac": {"d\u0061ta": `+string(quoted)+`}}]}`), batchRequest)
		for _, encoding := range []*base64.Encoding{base64.StdEncoding, base64.RawStdEncoding, base64.URLEncoding, base64.RawURLEncoding} {
			_, lax := encoding.DecodeString(value)
			if _, strict := encoding.Strict().DecodeString(value); lax == nil && (got == nil) != (strict == nil) {
				t.Errorf("%q: got %v, want %v", value, got, strict)
			}
		}
	})
}

func FuzzARewrapAnswersInVaultsForm(f *testing.F) {
	f.Add([]byte("\ufeffvault:v0:aG\nk=\r\n"))
	f.Add([]byte(`vault:v1:"`))
	f.Fuzz(func(t *testing.T, ciphertext []byte) {
		want := base64.StdEncoding.EncodeToString(ciphertext)
		if version, body, ok := vaulttext.Parse(ciphertext); ok {
			want = string(vaulttext.Format(version, body))
		}
		var got struct{ Ciphertext string }
		text, err := new(compact).Marshal(vaultTextReply{&vaultpb.RewrapReply{Ciphertext: ciphertext}})
		if err != nil || json.Unmarshal(text, &got) != nil || got.Ciphertext != want {
			t.Errorf("%q is written as %s (%v)", ciphertext, text, err)
		}
	})
}
