package aws_test

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"

	"github.com/conclave-vault/conclave/transport/aws"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

func TestEveryProtocolVerifiesAMessageWithTrailingBits(t *testing.T) {
	f := start(t)
	f.key("mac", "hmac-sha256", "user")
	f.key("ec", "ecdsa-p256", "user")
	post := f.poster()
	// Vault's API has another decoder for long messages.
	for _, text := range []string{"aGl=", "YR==", strings.Repeat("A", 400) + "aGl="} {
		data := object{"data": text}.bytes("data")
		mac := must(f.admin.Mac(t.Context(), &vaultpb.MacRequest{Name: "mac", Data: data})).GetMac()
		signature := must(f.admin.Sign(t.Context(), &vaultpb.SignRequest{Name: "ec", Data: data})).GetSignature()
		restMAC := object{"name": "mac", "data": text, "mac": mac}
		restSignature := object{"name": "ec", "data": text, "signature": signature}
		vaultMAC := object{"input": text, "hmac": "vault:v1:" + b64(mac)}
		vaultSignature := object{"input": text, "signature": "vault:v1:" + b64(signature)}
		for _, call := range []struct {
			path    string
			request object
		}{
			{"/api/v1/keys/mac:verify-mac", restMAC},
			{"/api/v1/keys/ec:verify", restSignature},
			{"/api/v1/batch", object{"items": []object{{"verify_mac": restMAC}}}},
			{"/api/v1/batch", object{"items": []object{{"verify": restSignature}}}},
			{"/v1/transit/verify/mac", vaultMAC},
			{"/v1/transit/verify/ec/sha2-256", vaultSignature},
			{"/v1/transit/verify/mac", object{"batch_input": []object{vaultMAC}}},
			{"/v1/transit/verify/ec", object{"batch_input": []object{vaultSignature}}},
		} {
			if reply, err := post(call.path, call.request); !strings.Contains(fmt.Sprint(reply), "valid:true") {
				t.Errorf("%s with %.10q: %v, %v", call.path, text, reply, err)
			}
		}
		kmsMAC := object{"KeyId": "alias/mac", "Message": text, "MacAlgorithm": "HMAC_SHA_256"}
		kmsSignature := object{"KeyId": "alias/ec", "Message": text, "SigningAlgorithm": "ECDSA_SHA_256"}
		f.kms("VerifyMac", kmsMAC.with(object{"Mac": mac}), "")
		f.kms("Verify", kmsSignature.with(object{"Signature": signature}), "")

		f.kms("Sign", kmsSignature, "ValidationException")
		mixed := []object{{"verify_mac": restMAC}, {"mac": restMAC.with(object{"mac": nil})}}
		if _, err := post("/api/v1/batch", object{"items": mixed}); !strings.Contains(fmt.Sprint(err), "trailing bits") {
			t.Errorf("a MAC after a verification in one batch: %v", err)
		}
	}
}

func TestNoProtocolRepeatsAMalformedValue(t *testing.T) {
	const secret = "41111111"
	f := start(t)
	xksPath := "/kms/xks/v1/keys/" + f.key("k", "aes-256-gcm", "user") + "/encrypt"
	post := f.poster()
	for _, form := range []string{`"%s !"`, `%s1`, `[%s]`, `["%s"]`, `{"card": "%s"}`} {
		value := json.RawMessage(fmt.Sprintf(form, secret))
		for path, request := range map[string]object{
			"/api/v1/keys/k:encrypt": {"plaintext": value},
			"/api/v1/keys/k:verify":  {"data": value},
			"/api/v1/keys/k:decrypt": {"bare": value},
			"/api/v1/batch":          {"items": []object{{"encrypt": object{"plaintext": value}}}},
			"/v1/transit/encrypt/k":  {"batch_input": []object{{"plaintext": value}}},
			"/v1/transit/hash":       {"input": value},
		} {
			if _, err := post(path, request); err == nil || strings.Contains(err.Error(), secret) {
				t.Errorf("%s with %s: %v", path, value, err)
			}
		}
		for _, reply := range []object{
			f.kms("Encrypt", object{"Plaintext": value}, "ValidationException"),
			f.kms("Verify", object{"Message": value}, "ValidationException"),
			f.kms("Decrypt", object{"CiphertextBlob": value}, "ValidationException"),
			f.xks(xksPath, object{"plaintext": value}, 400, "ValidationException"),
		} {
			if strings.Contains(fmt.Sprint(reply), secret) {
				t.Errorf("AWS with %s: %v", value, reply)
			}
		}
	}
	if _, reply := f.post(aws.ServiceXKS, xksPath, "", []byte(`{"plaintext": ~}`)); strings.Contains(fmt.Sprint(reply), "~") {
		t.Errorf("a syntax error quotes the body: %v", reply)
	}
	reply := f.kms("Encrypt", object{"Plaintext": 1}, "ValidationException")
	if !strings.Contains(reply.text("message"), "Plaintext must be base64") {
		t.Errorf("the error does not say what the field needs: %v", reply)
	}
}
