package aws_test

import (
	"slices"
	"strings"
	"testing"

	"github.com/conclave-vault/conclave/transport/vaultpb"
)

// TestARefusalNamesItsKeyAndAction: nobody has used these keys at this node before, as after a restart.
func TestARefusalNamesItsKeyAndAction(t *testing.T) {
	f := start(t)
	ids := map[string]string{}
	for _, name := range []string{"xks-encrypt", "xks-metadata", "kms-id", "kms-alias", "kms-describe"} {
		ids[name] = f.key(name, "aes-256-gcm")
	}
	f.key("last", "aes-256-gcm", "key.get")
	f.kms("DescribeKey", object{"KeyId": "alias/last"}, "") // so the follower has all of them
	f.xks(keyPath(ids["xks-encrypt"], "encrypt"), sealing, 404, "KeyNotFoundException")
	f.xks(keyPath(ids["xks-metadata"], "metadata"), metadata, 404, "KeyNotFoundException")
	f.kms("Encrypt", hello.with(object{"KeyId": ids["kms-id"]}), "NotFoundException")
	f.kms("GenerateDataKey", object{"KeyId": "alias/kms-alias", "KeySpec": "AES_256"}, "NotFoundException")
	f.kms("DescribeKey", object{"KeyId": ids["kms-describe"]}, "NotFoundException")
	f.kms("DescribeKey", object{"KeyId": "alias/end"}, "NotFoundException")
	all := f.uses("", func(u *vaultpb.Use) bool { return u.GetKey() == "end" })
	for name, action := range map[string]string{
		"xks-encrypt": "key.encrypt", "xks-metadata": "key.get", "kms-id": "key.encrypt", "kms-alias": "key.datakey", "kms-describe": "key.get",
	} {
		if !slices.ContainsFunc(all, func(u *vaultpb.Use) bool {
			return u.GetKey() == name && u.GetAction() == action && u.GetOutcome() == "refused" && strings.HasSuffix(u.GetPrincipal(), "/shop")
		}) {
			t.Errorf("the usage log lacks the refusal of %s with key %s", action, name)
		}
	}
}

func TestAnEncryptionAfterARotationIsOneUse(t *testing.T) {
	f := start(t)
	id := f.key("k", "aes-256-gcm", "user")
	f.xks(keyPath(id, "encrypt"), sealing, 200, "")
	f.rotate("k")
	f.key("last", "aes-256-gcm", "user")
	f.kms("DescribeKey", object{"KeyId": "alias/last"}, "") // so the follower has the rotation
	c := f.xks(keyPath(id, "encrypt"), sealing, 200, "")
	f.xks(keyPath(id, "decrypt"), opening(sealing, c), 200, "")
	all := f.uses("k", func(u *vaultpb.Use) bool { return u.GetAction() == "key.decrypt" })
	done := slices.DeleteFunc(all, func(u *vaultpb.Use) bool {
		return u.GetAction() != "key.encrypt" || u.GetVersion() != 2 || u.GetOutcome() != "done"
	})
	if len(done) != 1 {
		t.Errorf("the usage log has %v", done)
	}
}
