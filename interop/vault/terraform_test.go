package vault_test

import (
	"fmt"
	"reflect"
	"strings"
	"testing"

	"github.com/hashicorp/vault/api"

	"github.com/conclave-vault/conclave/cmd/manual/manualtest"
	"github.com/conclave-vault/conclave/interop/rig"
)

// TestTerraformReadsBackWhatItWrote makes the calls of the resources vault_mount and vault_transit_secret_backend_key with the library
// that the provider uses. A plan is empty if every attribute reads back as it was written.
func TestTerraformReadsBackWhatItWrote(t *testing.T) {
	t.Parallel()
	c := rig.Start(t)
	c.Run(t, "conclave "+strings.Join(manualtest.Says(t, "vault-api.md", "class create"), " "))
	actions := "key.create,key.update,key.suspend,key.resume,key.destroy"
	client := connect(t, c.Balancer(t), api.TLSConfig{CACert: c.CACert}, token(t, c, "terraform", actions))
	list := []string{"a", "b"}
	given := &api.MountInput{
		Type: "transit", Description: "cards", Local: true, SealWrap: true, ExternalEntropyAccess: true,
		Options: map[string]string{"exportable": "true", "class": "manual", "strict_encryption_context": "true"},
		Config: api.MountConfigInput{
			DefaultLeaseTTL: "60s", MaxLeaseTTL: "0s", ForceNoCache: true, ListingVisibility: "hidden", PluginVersion: "v1.0.0",
			AuditNonHMACRequestKeys: list, AuditNonHMACResponseKeys: list, PassthroughRequestHeaders: list, AllowedResponseHeaders: list,
			AllowedManagedKeys: list, DelegatedAuthAccessors: list,
		},
	}
	want := &api.MountOutput{
		Type: "transit", Description: "cards", Local: true, SealWrap: true, ExternalEntropyAccess: true, Accessor: "transit_shop",
		Options: given.Options, PluginVersion: "v1.0.0",
		Config: api.MountConfigOutput{
			DefaultLeaseTTL: 60, ForceNoCache: true, ListingVisibility: "hidden",
			AuditNonHMACRequestKeys: list, AuditNonHMACResponseKeys: list, PassthroughRequestHeaders: list, AllowedResponseHeaders: list,
			AllowedManagedKeys: list, DelegatedAuthAccessors: list,
		},
	}
	must(0, client.Sys().Mount("shop", given))(t)
	//nolint:staticcheck // Terraform's provider makes this call
	must(0, client.Sys().TuneMount("shop", api.MountConfigInput{DefaultLeaseTTL: "60s", MaxLeaseTTL: "0s", Options: given.Options}))(t)
	for _, got := range []*api.MountOutput{must(client.Sys().GetMount("shop"))(t), must(client.Sys().ListMounts())(t)["shop/"]} {
		if !reflect.DeepEqual(got, want) {
			t.Errorf("the mount reads as %+v", got)
		}
	}

	for _, exportable := range []bool{true, false} {
		path := fmt.Sprint("shop/keys/", exportable)
		key := fields{"convergent_encryption": false, "derived": false, "type": "aes256-gcm96", "auto_rotate_period": 0, "key_size": 0}
		config := fields{
			"min_decryption_version": 1, "deletion_allowed": true, "exportable": exportable,
			"allow_plaintext_backup": false, "auto_rotate_period": 0,
		}
		write(t, client, path, key)
		write(t, client, path+"/config", config)
		read := must(client.Logical().Read(path))(t).Data
		for name, value := range config {
			if fmt.Sprint(read[name]) != fmt.Sprint(value) {
				t.Errorf("%s of %s reads as %v", name, path, read[name])
			}
		}
		must(client.Logical().Delete(path))(t)
	}
	must(0, client.Sys().Unmount("shop"))(t)

	// What the guide says about recreating them.
	must(0, client.Sys().Mount("shop", given))(t)
	_, err := client.Logical().Write("shop/keys/true", nil)
	says(t, fmt.Sprint(err), "names are never reused")
	c.Run(t, "conclave key cancel-destroy shop/true; conclave key resume shop/true --reason undo")
	says(t, fmt.Sprint(write(t, client, "shop/keys/true", nil)["keys"]), "1:")
}
