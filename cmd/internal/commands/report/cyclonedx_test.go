package report_test

import (
	"context"
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	cdx "github.com/CycloneDX/cyclonedx-go"
	"github.com/google/go-cmp/cmp"
	"github.com/santhosh-tekuri/jsonschema/v6"
	"google.golang.org/grpc"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/hsm"
	"github.com/conclave-vault/conclave/transport/transporttest"
	"github.com/conclave-vault/conclave/transport/vaultpb"
	"github.com/conclave-vault/conclave/vault/vaulttest"
)

// cycloneDXSchema compiles the schema that CycloneDX ships in its Go module, at the version that go.mod pins.
func cycloneDXSchema(t *testing.T) *jsonschema.Schema {
	t.Helper()
	dir, err := exec.CommandContext(t.Context(), "go", "list", "-m", "-f", "{{.Dir}}", "github.com/CycloneDX/cyclonedx-go").Output()
	must(t, err)
	const base = "http://cyclonedx.org/schema/"
	compiler := jsonschema.NewCompiler() // it fetches nothing from the network
	compiler.AssertFormat()
	for _, name := range []string{"bom-1.6", "spdx", "jsf-0.82"} {
		files, err := filepath.Glob(filepath.Join(strings.TrimSpace(string(dir)), "schema", name+".schema*.json"))
		if err != nil || len(files) != 1 {
			t.Fatalf("the schema %s: %v, %v", name, files, err)
		}
		text, err := os.ReadFile(files[0])
		must(t, err)
		document, err := jsonschema.UnmarshalJSON(strings.NewReader(string(text)))
		must(t, err)
		must(t, compiler.AddResource(base+name+".schema.json", document))
	}
	schema, err := compiler.Compile(base + "bom-1.6.schema.json")
	must(t, err)
	return schema
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func validate(schema *jsonschema.Schema, text string) error {
	document, err := jsonschema.UnmarshalJSON(strings.NewReader(text))
	if err != nil {
		return err
	}
	return schema.Validate(document)
}

// bom runs the report, validates it, and returns its components by NAME@VERSION, as CycloneDX's own library reads them.
func (w *world) bom(who, flags string) map[string]cdx.Component {
	w.Helper()
	text, schema := w.do(who, "report inventory --cyclonedx "+flags), cycloneDXSchema(w.T)
	must(w.T, validate(schema, text))
	if validate(schema, strings.Replace(text, `"assetType":"algorithm"`, `"assetType":"cipher"`, 1)) == nil {
		w.Fatal("the schema accepts a wrong asset type")
	}
	var bom cdx.BOM
	must(w.T, cdx.NewBOMDecoder(strings.NewReader(text), cdx.BOMFileFormatJSON).Decode(&bom))
	all, refs := map[string]cdx.Component{}, map[string]int{"": 1}
	for _, c := range *bom.Components {
		all[strings.TrimSuffix(c.Name+"@"+c.Version, "@")] = c
		refs[c.BOMRef]++
	}
	for _, c := range all { // a schema cannot check references
		wanted := []string{c.BOMRef}
		if m := c.CryptoProperties.RelatedCryptoMaterialProperties; m != nil {
			if wanted = append(wanted, string(m.AlgorithmRef)); m.SecuredBy != nil {
				wanted = append(wanted, string(m.SecuredBy.AlgorithmRef))
			}
		}
		if slices.ContainsFunc(wanted, func(ref string) bool { return refs[ref] != 1 }) {
			w.Errorf("%s: one of %q is missing or not unique", c.Name, wanted)
		}
	}
	return all
}

// marked is "true" and the reasons, or "false".
func marked(c cdx.Component) string {
	var values []string
	if c.Properties != nil {
		for _, p := range *c.Properties {
			if strings.HasPrefix(p.Name, "conclave:quantum-") {
				values = append(values, p.Value)
			}
		}
	}
	return strings.Join(values, " ")
}

func (w *world) marks(bom map[string]cdx.Component, want map[string]string) {
	w.Helper()
	got := map[string]string{}
	for name := range want {
		got[name] = marked(bom[name])
	}
	if diff := cmp.Diff(want, got); diff != "" {
		w.Error(diff)
	}
}

func TestTheBillOfMaterialsDescribesEveryAlgorithm(t *testing.T) {
	w := newWorld(t, "bob", "n1")
	for _, a := range hsm.Algorithms() {
		// Large RSA keys take seconds to generate. The internal test covers their rows.
		if !strings.HasPrefix(string(a), "rsa-3") && !strings.HasPrefix(string(a), "rsa-4") && a != hsm.BIP32Secp256k1 {
			w.do("", "key create "+string(a)+" --algorithm "+string(a)+` --purpose "<\>`)
		}
	}
	w.do("", "key rotate ed25519\nkey deactivate hmac-sha256 --reason old")
	bom := w.bom("audrey", "")
	w.marks(bom, map[string]string{
		"master key@1": "false", "aes-256-gcm@1": "false", "hmac-sha512@1": "false", "ml-dsa-65@1": "false", "ml-kem-768@1": "false",
		"rsa-2048@1": "true algorithm", "ecdh-x25519@1": "true algorithm", "ed25519@1": "true algorithm", "ed25519@2": "true algorithm",
		"RSA-2048": "true", "ML-KEM-768": "false",
	})
	rsa, kem := bom["rsa-2048-oaep@1"], bom["ML-KEM-768"].CryptoProperties.AlgorithmProperties
	m := rsa.CryptoProperties.RelatedCryptoMaterialProperties
	if m.Type != cdx.RelatedCryptoMaterialTypePrivateKey || *m.Size != 2048 || m.State != cdx.CryptoKeyStateActive ||
		rsa.Description != `"<\>` {
		t.Errorf("%+v, %+v", rsa, m)
	}
	if *kem.NistQuantumSecurityLevel != 3 || *bom["RSA-2048"].CryptoProperties.AlgorithmProperties.NistQuantumSecurityLevel != 0 {
		t.Errorf("%+v", kem)
	}
	if state := bom["hmac-sha256@1"].CryptoProperties.RelatedCryptoMaterialProperties.State; state != cdx.CryptoKeyStateDeactivated {
		t.Error(state)
	}
	w.marks(w.bom("audrey", "--algorithm rsa -o json"), map[string]string{"rsa-2048@1": "true algorithm", "ed25519@1": "", "ED25519": ""})
	w.marks(w.bom("bob", ""), map[string]string{"master key@1": "false", "rsa-2048@1": ""})
	for _, other := range []string{"--csv", "-o yaml", "--field items"} {
		if out, errs, code := w.try("", "report inventory --cyclonedx "+other); code != 2 || out != "" || !strings.Contains(errs, "--cyclonedx") {
			t.Errorf("%s: exit code %d: %s%s", other, code, out, errs)
		}
	}
}

func TestKeysWhoseProtectionWasClassicalAreMarked(t *testing.T) {
	w := newWorld(t, "", "n1")
	recipient, err := x509.MarshalPKIXPublicKey(vaulttest.NewKey(t).Public())
	must(t, err)
	w.file("public.pem", string(pem.EncodeToMemory(&pem.Block{Type: "PUBLIC KEY", Bytes: recipient})))
	w.file("secret", "0123456789abcdefghijklmnopqrstu\xff")
	w.do("", `key create old --algorithm aes-256-gcm
		key import partner --algorithm ecdsa-p256 --public-file ~/public.pem
		key rotate old
		key create new --algorithm ml-kem-768
		key import came --algorithm aes-256-gcm --plain-file ~/secret
		key create left --algorithm aes-256-gcm --exportable
		key create stayed --algorithm aes-256-gcm --exportable`)
	api := w.Client(nil)
	_, err = api.ExportKey(t.Context(), &vaultpb.ExportKeyRequest{Name: "left", Version: 1, Recipient: recipient})
	must(t, err)
	_, err = api.CreateObject(t.Context(), &vaultpb.CreateObjectRequest{
		Folder: "kmip/db", Content: &vaultpb.ObjectContent{Type: 2, Format: 1, Algorithm: 3, Bits: 128, UsageMask: 12},
	})
	must(t, err)
	object := w.report("", "inventory --prefix kmip/").Items[0].Name + "@1"
	bom := w.bom("", "")
	w.marks(bom, map[string]string{
		"old@1": "false", "came@1": "true imported", "left@1": "true exported", "stayed@1": "false", "partner@1": "true algorithm",
		object: "true handed-out",
	})
	if m := bom[object].CryptoProperties.RelatedCryptoMaterialProperties; *m.Size != 128 || m.AlgorithmRef != "algorithm/aes" {
		t.Errorf("the object is described by its protection: %+v", m)
	}

	// The same keys, as if the master key had become post-quantum when the second version was created.
	old, err := api.GetKey(t.Context(), &vaultpb.GetKeyRequest{Name: "old"})
	must(t, err)
	w.Server("n1").Intercept(func(ctx context.Context, req any, _ *grpc.UnaryServerInfo, handle grpc.UnaryHandler) (any, error) {
		reply, err := handle(ctx, req)
		since := old.GetKey().GetVersions()[1].GetCreatedAt()
		switch r := reply.(type) {
		case *vaultpb.StatusReply:
			r.MasterPostQuantumSince = since
		case *vaultpb.ListKeysReply:
			for _, k := range r.GetItems() {
				if k.GetName() == "old" || k.GetName() == "partner" {
					k.Versions[0].CreatedAt = timestamppb.New(since.AsTime().Add(-time.Millisecond))
				}
			}
		}
		return reply, err
	})
	w.marks(w.bom("", ""), map[string]string{
		"master key@1": "false", "old@1": "true former-master", "old@2": "false", "new@1": "false", "partner@1": "true algorithm",
	})
	if got := w.do("", "report inventory --prefix old --field items.0.quantum_exposure.0"); got != "former-master\n" {
		t.Errorf("the key is rated by its primary version only: %q", got)
	}
	if out, errs, _ := w.try("", "report inventory"); !strings.Contains(out+errs, "exposed by a backup or a transfer: 4 ") {
		t.Errorf("the totals are not explained: %s%s", out, errs)
	}
}

func TestAClassicalMasterExposesEveryKey(t *testing.T) {
	w := worldOf(t, "", transporttest.Serve(t, vaulttest.StartAtLevel(t, fsm.PostQuantumLevel-1, "n1")))
	for level := uint32(fsm.PostQuantumLevel); level <= fsm.FeatureLevel; level++ {
		w.do("", fmt.Sprint("level raise ", level))
	}
	w.do("", "key create data --algorithm aes-256-gcm\nkey create sign --algorithm ed25519")
	w.marks(w.bom("", ""), map[string]string{"master key@1": "true master", "data@1": "true master", "sign@1": "true algorithm master"})
	const hint = "not post-quantum; run: conclave ceremony rotate-master"
	for _, command := range []string{"status", "report inventory", "report inventory --cyclonedx", "report inventory -o json"} {
		if out, errs, code := w.try("", command); code != 0 || !strings.Contains(out+errs, hint) {
			t.Errorf("%s: exit code %d: %s%s", command, code, out, errs)
		}
	}
	got := w.do("", "status --field master_post_quantum") + w.do("", "report inventory --field master.post_quantum")
	if got != "false\nfalse\n" {
		t.Error(got)
	}
}
