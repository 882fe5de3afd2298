package advice

import (
	"fmt"
	"slices"
	"strings"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

// AWSDurability is why the original of a key in AWS KMS must be kept.
const AWSDurability = "AWS does not guarantee the durability of imported key material: if it is lost or expires there, " +
	"only importing the same material again restores the AWS key and the data under it"

// placesNamed bounds a warning. The key's page has the rest.
const placesNamed = 5

// Place says where a copy went.
func Place(c *vaultpb.KeyCopy) string {
	if title := fsm.Cloud(c.GetCloud()).Title(); title != "" {
		return title + ", " + c.GetDestination()
	}
	return "the holder of the public key sha256:" + c.GetRecipientSha256()
}

// Copies warns that a restriction does not reach what was exported. It is empty for other changes, and if nothing was exported.
// Version 0 means the whole key.
func Copies(k *vaultpb.Key, version uint32, action vaultpb.KeyAction) (warnings []string) {
	change := map[vaultpb.KeyAction]string{
		vaultpb.KeyAction_KEY_ACTION_SUSPEND: "suspension", vaultpb.KeyAction_KEY_ACTION_DEACTIVATE: "deactivation",
		vaultpb.KeyAction_KEY_ACTION_REVOKE: "revocation", vaultpb.KeyAction_KEY_ACTION_COMPROMISE: "revocation",
		vaultpb.KeyAction_KEY_ACTION_DESTROY: "destruction",
	}[action]
	var places []string
	inAWS := false
	for _, v := range k.GetVersions() {
		if version != 0 && v.GetVersion() != version {
			continue
		}
		before := len(places)
		for _, c := range k.GetCopies() {
			if c.GetVersion() == v.GetVersion() {
				places = append(places, fmt.Sprintf("version %d went to %s", v.GetVersion(), Place(c)))
				inAWS = inAWS || fsm.Cloud(c.GetCloud()) == fsm.CloudAWS
			}
		}
		if len(places) == before && v.GetExportedAt() != nil {
			places = append(places, fmt.Sprintf("version %d went to a recipient that conclave key history shows", v.GetVersion()))
		}
	}
	if change == "" || len(places) == 0 {
		return nil
	}
	if more := len(places) - placesNamed; more > 0 {
		places = slices.Concat(places[:placesNamed], []string{fmt.Sprintf("conclave key show shows %d more", more)})
	}
	warnings = []string{fmt.Sprintf("warning: %s does not reach the exported copies of %s, which work until they are disabled "+
		"or deleted where they are: %s", change, k.GetName(), strings.Join(places, "; "))}
	if inAWS && action == vaultpb.KeyAction_KEY_ACTION_DESTROY {
		warnings = append(warnings, "warning: "+AWSDurability+". After the destruction, this cluster cannot export it again")
	}
	return warnings
}
