package vaultpb

import (
	"reflect"
	"testing"
)

// Code that was written against release f15aee9 implements the services with the earlier names of their replies.
func TestEarlierReplyNamesMatchTheMethods(t *testing.T) {
	for _, c := range []struct {
		service reflect.Type
		method  string
		reply   reflect.Type
	}{
		{reflect.TypeFor[ClassesServer](), "DeleteClass", reflect.TypeFor[*DeleteClassReply]()},
		{reflect.TypeFor[ClusterServer](), "RevokeCertificate", reflect.TypeFor[*RevokeCertificateReply]()},
		{reflect.TypeFor[ClusterServer](), "Seal", reflect.TypeFor[*SealReply]()},
	} {
		if m, _ := c.service.MethodByName(c.method); m.Type.Out(0) != c.reply {
			t.Errorf("%s returns %s, not %s", c.method, m.Type.Out(0), c.reply)
		}
	}
}
