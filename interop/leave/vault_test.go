package leave_test

import (
	"bytes"
	"crypto/hmac"
	"crypto/rand"
	"crypto/sha256"
	"encoding/base64"
	"encoding/json"
	"encoding/pem"
	"fmt"
	"strconv"
	"strings"

	"github.com/hashicorp/vault/sdk/helper/keysutil"
	"github.com/hashicorp/vault/sdk/logical"
)

// importIntoVault gives all versions of an extracted key to Vault's key library, as its routes import and import_version do.
func importIntoVault(m machine, name string) (key *keysutil.Policy) {
	types := map[string]keysutil.KeyType{
		"aes-128-gcm": keysutil.KeyType_AES128_GCM96, "aes-256-gcm": keysutil.KeyType_AES256_GCM96,
		"rsa-2048-oaep": keysutil.KeyType_RSA2048, "hmac-sha256": keysutil.KeyType_HMAC,
	}
	ctx, storage, manager := m.t.Context(), new(logical.InmemStorage), checked(keysutil.NewLockManager(true, 0))
	for _, k := range m.index() {
		if k.Name != name {
			continue
		}
		material := m.read("keys/" + k.File)
		if strings.HasSuffix(k.File, ".pem") {
			block, _ := pem.Decode(material)
			material = block.Bytes
		}
		if key != nil {
			checked(0, key.Import(ctx, storage, material, rand.Reader))
			continue
		}
		request := keysutil.PolicyRequest{Storage: storage, Name: name, KeyType: types[k.Algorithm], IsPrivateKey: true}
		request.Derived = k.Kind == "derived" || k.Kind == "convergent"
		checked(0, manager.ImportPolicy(ctx, request, material, rand.Reader))
		var err error
		key, _, err = manager.GetPolicy(ctx, request, rand.Reader)
		checked(0, err)
	}
	return key
}

type associated []byte

func (a associated) GetAssociatedData() ([]byte, error) { return a, nil }

func vaultText(version uint32, body []byte) string {
	return fmt.Sprintf("vault:v%d:%s", version, base64.StdEncoding.EncodeToString(body))
}

// convertForVault runs the reference page's script.
func convertForVault(m machine, key string, s sample) (string, associated) {
	_, line := splitSample(s)
	m.write("line", []byte(line))
	var item struct {
		Ciphertext     string
		AssociatedData []byte `json:"associated_data"`
	}
	checked(0, json.Unmarshal([]byte(m.Run(m.t, python+" -I convert.py keys "+key+" <line")), &item))
	return item.Ciphertext, item.AssociatedData
}

// checkVaultReads tests each "yes" and "after a conversion" in the reference page's table.
func checkVaultReads(m machine, samples []sample) {
	read := map[string]int{}
	for _, s := range samples {
		words, pairs := strings.Fields(s.Arguments), map[string]string{}
		for _, word := range words {
			if name, value, found := strings.Cut(word, "="); found {
				pairs[name] = value
			}
		}
		opens := func(key, text string, context []byte, data associated) bool {
			got, err := importIntoVault(m, key).DecryptWithFactory(context, nil, text, data)
			return err == nil && bytes.Equal(fromBase64(got), s.Output)
		}
		opensConverted := func(key string) bool {
			text, data := convertForVault(m, key, s)
			return opens(key, text, nil, data)
		}
		var ok bool
		switch words[0] {
		case "conclave":
			ok = opensConverted("orders")
		case "bare":
			ok = opens(words[1], vaultText(uint32(checked(strconv.Atoi(words[2]))), s.Input), nil, fromBase64(pairs["associated_data"]))
		case "mac":
			mac := hmac.New(sha256.New, checked(importIntoVault(m, words[1]).HMACKey(checked(strconv.Atoi(words[2])))))
			mac.Write(s.Input)
			ok = bytes.Equal(mac.Sum(nil), s.Output)
		case "vault":
			ok = opens(words[1], string(s.Input), fromBase64(pairs["context"]), fromBase64(pairs["associated_data"]))
			if isOrdinary := words[1] == "orders" || words[1] == "tenants"; isOrdinary && pairs["context"] != "" {
				ok = !ok && opensConverted(words[1])
			}
		default:
			continue
		}
		if read[words[0]]++; !ok {
			m.t.Errorf("%s: Vault's library does not treat it as the page says", s.Label)
		}
	}
	if len(read) != 4 {
		m.t.Errorf("Vault's library got only %v", read)
	}
}
