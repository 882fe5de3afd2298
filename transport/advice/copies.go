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
		return strings.TrimSuffix(title+", "+c.GetDestination(), ", ")
	} else if c.GetRecipientSha256() == "" {
		return "a recipient that conclave key history shows"
	}
	return "the holder of the public key sha256:" + c.GetRecipientSha256()
}

// copiesOf includes an export whose recipient only the lifecycle log has.
func copiesOf(k *vaultpb.Key, v *vaultpb.KeyVersion) []*vaultpb.KeyCopy {
	all := slices.DeleteFunc(slices.Clone(k.GetCopies()), func(c *vaultpb.KeyCopy) bool { return c.GetVersion() != v.GetVersion() })
	if len(all) == 0 && v.GetExportedAt() != nil {
		return []*vaultpb.KeyCopy{{Version: v.GetVersion(), ExportedAt: v.GetExportedAt()}}
	}
	return all
}

// Copies warns that an urgent restriction, which cannot wait for Dependants, does not reach what was exported. It is empty for other
// changes, and if nothing was exported. Version 0 means the whole key.
func Copies(k *vaultpb.Key, version uint32, action vaultpb.KeyAction) (warnings []string) {
	change := map[vaultpb.KeyAction]string{
		vaultpb.KeyAction_KEY_ACTION_SUSPEND: "suspension",
		vaultpb.KeyAction_KEY_ACTION_REVOKE:  "revocation", vaultpb.KeyAction_KEY_ACTION_COMPROMISE: "revocation",
	}[action]
	var places []string
	for _, v := range k.GetVersions() {
		if version != 0 && v.GetVersion() != version {
			continue
		}
		for _, c := range copiesOf(k, v) {
			places = append(places, fmt.Sprintf("version %d went to %s", v.GetVersion(), Place(c)))
		}
	}
	if change == "" || len(places) == 0 {
		return nil
	}
	if more := len(places) - placesNamed; more > 0 {
		places = slices.Concat(places[:placesNamed], []string{fmt.Sprintf("conclave key show shows %d more", more)})
	}
	return []string{fmt.Sprintf("warning: %s does not reach the exported copies of %s, which work until they are disabled "+
		"or deleted where they are: %s", change, k.GetName(), strings.Join(places, "; "))}
}
