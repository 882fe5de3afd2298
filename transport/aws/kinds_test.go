package aws_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

func TestKMSShowsOnlyTheKindsThatItCanUse(t *testing.T) {
	f := start(t)
	content := &vaultpb.ObjectContent{Type: uint32(fsm.SymmetricKey), Bits: 256}
	keys := []*vaultpb.Key{must(f.admin.CreateObject(t.Context(), &vaultpb.CreateObjectRequest{Folder: "db", Content: content})).GetKey()}
	for _, q := range []*vaultpb.CreateKeyRequest{
		{Name: "plain", Algorithm: "aes-256-gcm"},
		{Name: "derived", Algorithm: "aes-256-gcm", Derived: true},
		{Name: "ca", Algorithm: "ecdsa-p256", Issues: "x509"},
		{Name: "tang/db/advertisement", Algorithm: "ecdsa-p256", TangNetworks: []string{"10.0.0.0/8"}},
	} {
		keys = append(keys, must(f.admin.CreateKey(t.Context(), q)).GetKey())
	}
	f.grant(&vaultpb.Grant{Who: "shop", Actions: []string{"user"}, Path: "*"})
	listed := fmt.Sprint(f.kms("ListKeys", object{}, ""))
	for _, k := range keys {
		shown := fsm.KindNamed(k.GetKind()).IsVisibleTo(fsm.ProtocolAWS)
		if strings.Contains(listed, k.GetId()) != shown {
			t.Errorf("a key of the kind %s is listed: %t", k.GetKind(), !shown)
		}
		f.kms("DescribeKey", object{"KeyId": k.GetId()}, map[bool]string{false: "InvalidKeyUsageException"}[shown])
	}
}
