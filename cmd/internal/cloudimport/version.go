package cloudimport

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/hsm"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

// Version chooses the version to export, and returns a warning if the user must know more. asked and version are 0 for the primary one.
// An AWS key is bound to the material that it first received, so a repeated export sends that again. The other clouds make a new key
// version at each import.
func (p Plan) Version(k *vaultpb.Key, asked uint32) (version uint32, warning string) {
	var sent []uint32
	for _, c := range k.GetCopies() {
		if p.Cloud == fsm.CloudAWS && c.GetCloud() == string(p.Cloud) && withoutARN(c.GetDestination()) == withoutARN(p.Destination) {
			sent = append(sent, c.GetVersion())
		}
	}
	if len(sent) == 0 {
		return asked, ""
	}
	sent = slices.Compact(slices.Sorted(slices.Values(sent)))
	version = cmp.Or(asked, sent[len(sent)-1])
	other := "AWS accepts no other material for it, so another version needs a new AWS key"
	if hsm.Algorithm(k.GetAlgorithm()) == hsm.AES256GCM {
		other = "a version that is new to it needs --import-type NEW_KEY_MATERIAL in the import command, and then aws kms rotate-key-on-demand"
	}
	if len(sent) > 1 || version != sent[0] || asked == 0 && version != k.GetPrimaryVersion() {
		warning = fmt.Sprintf("this AWS key was sent version %s before, and now gets version %d (choose with --version); %s",
			strings.ReplaceAll(strings.Trim(fmt.Sprint(sent), "[]"), " ", " and "), version, other)
	}
	if version == k.GetPrimaryVersion() { // the request stays the same, so that a retry with --request-id works
		return asked, warning
	}
	return version, warning
}

// withoutARN is the same for a key's ID and its ARN, and for all replicas of a multi-Region key, which share their material.
func withoutARN(destination string) string {
	return destination[strings.LastIndexByte(destination, '/')+1:]
}
