package aws_test

import (
	"bytes"
	"crypto/ecdsa"
	"crypto/sha256"
	"crypto/x509"
	"fmt"
	"strings"
	"testing"

	"github.com/conclave-vault/conclave/transport/aws"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

const arn = "arn:aws:kms:conclave:000000000000:key/"

func TestKMSEncryptsAndDecrypts(t *testing.T) {
	f := start(t)
	id := f.key("k", "aes-256-gcm", "user")
	f.key("other", "aes-256-gcm", "user")
	bound := object{"EncryptionContext": object{"table": "orders"}}
	var blob object
	for _, name := range []string{id, arn + id, "alias/k", "arn:aws:kms:eu-west-1:111122223333:alias/k"} {
		c := f.kms("Encrypt", hello.with(bound).with(object{"KeyId": name, "DryRun": false, "GrantTokens": []string{}}), "")
		blob = bound.with(object{"CiphertextBlob": c["CiphertextBlob"]})
		for _, request := range []object{blob, blob.with(object{"KeyId": name})} {
			if o := f.kms("Decrypt", request, ""); string(o.bytes("Plaintext")) != "hello" || o.text("KeyId") != arn+id || c["KeyId"] != o["KeyId"] {
				t.Errorf("%s: %v, %v", name, c, o)
			}
		}
	}
	for _, name := range []string{"k", "alias/", "alias/absent", "key/" + id, arn + "k", "arn:aws:s3:::alias/k", strings.Replace(id,
		"-7", "-4", 1) + "0"} {
		f.kms("Encrypt", hello.with(object{"KeyId": name}), "NotFoundException")
	}
	f.kms("Decrypt", blob.with(object{"EncryptionContext": nil}), "InvalidCiphertextException")
	f.kms("Decrypt", object{"CiphertextBlob": bytes.Repeat([]byte{1}, 100)}, "InvalidCiphertextException")
	f.kms("Decrypt", blob.with(object{"KeyId": "alias/other"}), "IncorrectKeyException")
	stranger := f.as(&vaultpb.CreateTokenRequest{Name: "stranger"})
	stranger.kms("Decrypt", blob, "AccessDeniedException")
	stranger.kms("Decrypt", blob.with(object{"KeyId": "alias/other"}), "NotFoundException")
	f.grant(&vaultpb.Grant{Who: "stranger", Actions: []string{"decrypt"}, Path: "k", Context: []*vaultpb.Label{{Name: "table",
		Value: "orders"}}})
	stranger.kms("Decrypt", blob.with(object{"KeyId": "arn:aws:kms:x:1:key/" + strings.ToUpper(id)}), "")
	stranger.kms("Encrypt", hello.with(bound), "AccessDeniedException")
}

func TestKMSDataKeys(t *testing.T) {
	f := start(t)
	f.key("k", "aes-256-gcm", "user")
	key := object{"KeyId": "alias/k"}
	for size, how := range map[int]object{16: {"KeySpec": "AES_128"}, 32: {"KeySpec": "AES_256"}, 1: {"NumberOfBytes": 1},
		1024: {"NumberOfBytes": 1024}} {
		made, without := f.kms("GenerateDataKey", key.with(how), ""), f.kms("GenerateDataKeyWithoutPlaintext", key.with(how), "")
		opened := f.kms("Decrypt", object{"CiphertextBlob": made["CiphertextBlob"]}, "").bytes("Plaintext")
		hidden := f.kms("Decrypt", object{"CiphertextBlob": without["CiphertextBlob"]}, "").bytes("Plaintext")
		if len(opened) != size || !bytes.Equal(opened, made.bytes("Plaintext")) || len(hidden) != size || without["Plaintext"] != nil {
			t.Errorf("%v: %v, %v", how, made, without)
		}
	}
	for _, how := range []object{{}, {"KeySpec": "AES_512"}, {"NumberOfBytes": 0}, {"NumberOfBytes": 1025}, {"KeySpec": "AES_128",
		"NumberOfBytes": 16}} {
		f.kms("GenerateDataKey", key.with(how), "ValidationException")
	}
}

func TestKMSReEncryptRevealsNothingToARewrapper(t *testing.T) {
	f := start(t)
	source, own := f.key("k", "aes-256-gcm", "encrypt", "rewrap"), f.key("own", "aes-256-gcm", "user")
	blob := object{"CiphertextBlob": f.kms("Encrypt", hello, "")["CiphertextBlob"]}
	f.rotate("k")
	moved := f.kms("ReEncrypt", blob.with(object{"DestinationKeyId": "alias/k"}), "")
	if o := must(f.admin.Decrypt(t.Context(), &vaultpb.DecryptRequest{Name: "k",
		Ciphertext: moved.bytes("CiphertextBlob")})); o.GetVersion() != 2 {
		t.Errorf("it was moved to version %d", o.GetVersion())
	}
	elsewhere := blob.with(object{"DestinationKeyId": own, "DestinationEncryptionContext": object{"a": "b"}})
	f.kms("ReEncrypt", elsewhere, "AccessDeniedException")
	f.kms("ReEncrypt", elsewhere.with(object{"DestinationKeyId": source}), "AccessDeniedException")
	f.grant(&vaultpb.Grant{Who: "shop", Actions: []string{"decrypt"}, Path: "k"})
	moved = f.kms("ReEncrypt", elsewhere, "")
	o := f.kms("Decrypt", object{"CiphertextBlob": moved["CiphertextBlob"], "EncryptionContext": object{"a": "b"}}, "")
	if string(o.bytes("Plaintext")) != "hello" || moved.text("SourceKeyId") != arn+source || moved.text("KeyId") != arn+own {
		t.Errorf("%v, %v", moved, o)
	}
}

func TestKMSSignsWithEveryAlgorithmThatItLists(t *testing.T) {
	f := start(t)
	algorithms := []string{"ecdsa-p256", "ecdsa-p384", "ecdsa-p521", "ecdsa-secp256k1", "ed25519", "ml-dsa-44", "ml-dsa-65", "ml-dsa-87",
		"rsa-2048"}
	for _, name := range algorithms {
		key := object{"KeyId": f.key(name, name, "user")}
		for _, algorithm := range f.kms("GetPublicKey", key, "")["SigningAlgorithms"].([]any) {
			request := key.with(object{"Message": []byte("m"), "SigningAlgorithm": algorithm})
			request["Signature"] = f.kms("Sign", request, "")["Signature"]
			if o := f.kms("Verify", request, ""); o["SignatureValid"] != true {
				t.Errorf("%s: %v", algorithm, o)
			}
			f.kms("Verify", request.with(object{"Message": []byte("n")}), "KMSInvalidSignatureException")
		}
	}
	key, digest := object{"KeyId": "alias/ecdsa-p256"}, sha256.Sum256([]byte("m"))
	request := key.with(object{"Message": digest[:], "MessageType": "DIGEST", "SigningAlgorithm": "ECDSA_SHA_256"})
	signature := f.kms("Sign", request, "").bytes("Signature")
	if public := must(x509.ParsePKIXPublicKey(f.kms("GetPublicKey", key,
		"").bytes("PublicKey"))); !ecdsa.VerifyASN1(public.(*ecdsa.PublicKey), digest[:], signature) {
		t.Error("the signature of a digest does not verify")
	}
	f.kms("Sign", request.with(object{"Message": digest[1:]}), "ValidationException")
	f.kms("Sign", request.with(object{"SigningAlgorithm": "ECDSA_SHA_384"}), "InvalidKeyUsageException")
	f.kms("Encrypt", hello.with(key), "InvalidKeyUsageException")
	f.change("ecdsa-p256", vaultpb.KeyAction_KEY_ACTION_COMPROMISE)
	f.kms("Verify", request.with(object{"Signature": signature}), "DisabledException")
	f.kms("GetPublicKey", key, "DisabledException")

	must(f.admin.CreateKey(t.Context(), &vaultpb.CreateKeyRequest{Name: "ca", Algorithm: "ecdsa-p256", Issues: "ssh"}))
	f.grant(&vaultpb.Grant{Who: "shop", Actions: []string{"user"}, Path: "ca"})
	f.kms("Sign", request.with(object{"KeyId": "alias/ca"}), "InvalidKeyUsageException")
}

func TestKMSMACsAndRSA(t *testing.T) {
	f := start(t)
	request := object{"KeyId": f.key("mac", "hmac-sha384", "user"), "Message": []byte("m"), "MacAlgorithm": "HMAC_SHA_384"}
	f.kms("GenerateMac", request.with(object{"MacAlgorithm": "HMAC_SHA_256"}), "InvalidKeyUsageException")
	f.kms("GetPublicKey", object{"KeyId": "alias/mac"}, "UnsupportedOperationException")
	request["Mac"] = f.kms("GenerateMac", request, "")["Mac"]
	if o := f.kms("VerifyMac", request, ""); o["MacValid"] != true {
		t.Error(o)
	}
	f.kms("VerifyMac", request.with(object{"Message": []byte("n")}), "KMSInvalidMacException")

	oaep := object{"KeyId": f.key("k", "rsa-2048-oaep", "user"), "EncryptionAlgorithm": "RSAES_OAEP_SHA_256"}
	blob := oaep.with(object{"CiphertextBlob": f.kms("Encrypt", hello.with(oaep), "")["CiphertextBlob"]})
	if o := f.kms("Decrypt", blob, ""); string(o.bytes("Plaintext")) != "hello" {
		t.Error(o)
	}
	f.kms("Decrypt", blob.with(object{"KeyId": nil}), "ValidationException")
	f.kms("Encrypt", hello, "InvalidKeyUsageException")
	f.kms("GenerateDataKey", object{"KeyId": "alias/k", "KeySpec": "AES_256"}, "InvalidKeyUsageException")
}

func TestKMSShowsStates(t *testing.T) {
	f := start(t)
	f.key("k", "aes-256-gcm", "user")
	for _, step := range []struct {
		action       vaultpb.KeyAction
		state, fails string
	}{
		{vaultpb.KeyAction_KEY_ACTION_SUSPEND, "Disabled", "DisabledException"},
		{vaultpb.KeyAction_KEY_ACTION_RESUME, "Enabled", ""},
		{vaultpb.KeyAction_KEY_ACTION_DEACTIVATE, "Disabled", "DisabledException"},
		{vaultpb.KeyAction_KEY_ACTION_DESTROY, "PendingDeletion", "KMSInvalidStateException"},
	} {
		f.change("k", step.action)
		f.kms("Encrypt", hello, step.fails)
		m := object(f.kms("DescribeKey", object{"KeyId": "alias/k"}, "")["KeyMetadata"].(map[string]any))
		if m.text("KeyState") != step.state || m["Enabled"] != (step.fails == "") ||
			(m["DeletionDate"] != nil) != (step.state == "PendingDeletion") {
			t.Errorf("after %s: %v", step.action, m)
		}
	}
	f.cluster.Down("n2")
	f.kms("Encrypt", hello, "KMSInternalException")
	f.cluster.Up("n2")
}

func TestKMSListsWhatTheCallerMaySee(t *testing.T) {
	f := start(t)
	first, second := f.key("a", "aes-256-gcm", "user"), f.key("b/c", "ed25519", "user")
	f.key("hidden", "aes-256-gcm")
	f.key("unnamed", "ml-kem-768", "user")
	page := f.kms("ListKeys", object{"Limit": 1}, "")
	rest := f.kms("ListKeys", object{"Marker": page["NextMarker"]}, "")
	want := fmt.Sprintf("[map[KeyArn:%s KeyId:%s]] true [map[KeyArn:%s KeyId:%s]] false", arn+first, first, arn+second, second)
	if got := fmt.Sprint(page["Keys"], page["Truncated"], rest["Keys"], rest["Truncated"]); got != want {
		t.Error(got)
	}
	all, one := fmt.Sprint(f.kms("ListAliases", object{}, "")), fmt.Sprint(f.kms("ListAliases", object{"KeyId": second}, ""))
	if strings.Count(all, "AliasName") != 2 || strings.Count(one, "AliasName") != 1 || !strings.Contains(one, "AliasName:alias/b/c ") {
		t.Errorf("%s\n%s", all, one)
	}
	f.kms("ListKeys", object{"Marker": "x"}, "InvalidMarkerException")
	f.kms("ListKeys", object{"Limit": 0}, "ValidationException")
}

func TestKMSRefusesByName(t *testing.T) {
	f := start(t)
	f.key("k", "aes-256-gcm", "user")
	for _, test := range []struct {
		operation   string
		more        object
		fails, says string
	}{
		{"CreateKey", nil, "UnsupportedOperationException", "CreateKey"},
		{"Encrypt", object{"DryRun": true}, "UnsupportedOperationException", "DryRun"},
		{"Encrypt", object{"GrantTokens": []string{"t"}}, "UnsupportedOperationException", "GrantTokens"},
		{"Encrypt", object{"Recipient": object{}}, "UnsupportedOperationException", "Recipient"},
		{"Encrypt", object{"Policy": "{}"}, "ValidationException", "Policy"},
		{"Encrypt", object{"KeyId": nil}, "ValidationException", "id is missing"},
		{"Encrypt", object{"Plaintext": 1}, "ValidationException", "Plaintext"},
		{"Encrypt", object{"Plaintext": []byte{}}, "ValidationException", "1 to 4096"},
		{"Encrypt", object{"Plaintext": make([]byte, 4097)}, "ValidationException", "1 to 4096"},
		{"Encrypt", object{"Plaintext": make([]byte, aws.MaxBody)}, "ValidationException", "65536"},
	} {
		if o := f.kms(test.operation, hello.with(test.more), test.fails); !strings.Contains(o.text("message"), test.says) {
			t.Errorf("%v does not say %q", o, test.says)
		}
	}
	for _, body := range []string{"{", "{} {}", "\xff"} {
		if status, o := f.post(aws.ServiceKMS, "/", "Encrypt", []byte(body)); status != 400 || o.text("__type") != "SerializationException" {
			t.Errorf("%q: %d, %v", body, status, o)
		}
	}
	f.kms("GenerateDataKey", object{"KeyId": "alias/k", "KeySpec": "AES_128"}, "")
	if uses := f.uses("k", func(u *vaultpb.Use) bool { return u.GetAction() == "key.datakey" }); len(uses) != 1 {
		t.Errorf("the key was used: %v", uses)
	}
}

// Amazon's SDKs take LimitExceededException for throttling, and would slow their calls to other keys.
func TestASpentUsageLimitIsNoThrottling(t *testing.T) {
	f := start(t)
	f.key("k", "aes-256-gcm", "user")
	must(f.admin.SetBudget(f.Context(), &vaultpb.SetBudgetRequest{Name: "k", Limit: &vaultpb.UseLimit{Operations: 1, Exact: true}}))
	f.kms("Encrypt", hello, "")
	if got := f.kms("Encrypt", hello, "KMSInvalidStateException").text("message"); !strings.Contains(got, "limit") {
		t.Errorf("the message does not name the cause: %s", got)
	}
}
