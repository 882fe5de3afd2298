package transport_test

import (
	"encoding/json"
	"maps"
	"net/http"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/conclave-vault/conclave/hsm"
	"github.com/conclave-vault/conclave/transport/transporttest"
)

type describedOperation struct {
	path        string
	OperationID string
	Parameters  []struct{ Name, In string }
	RequestBody struct {
		Content map[string]struct {
			Example map[string]json.RawMessage
			Schema  struct {
				Required   []string
				Properties map[string]struct {
					Description string
					Enum        []hsm.Algorithm
				}
			}
		}
	}
}

// describedOperations reads a node's OpenAPI document, and checks that its paths and operation IDs are unambiguous.
func describedOperations(t *testing.T, r rest) map[string]describedOperation {
	t.Helper()
	var paths map[string]map[string]describedOperation
	text, err := json.Marshal(r.ok("GET", "/api/openapi.json", "")["paths"])
	must(t, err)
	must(t, json.Unmarshal(text, &paths))
	parameter, identifier := regexp.MustCompile(`\{.*?\}`), regexp.MustCompile(`^[a-z]\w+$`)
	shapes, all := map[string]string{}, map[string]describedOperation{}
	for path, item := range paths {
		shape := parameter.ReplaceAllString(path, "{}")
		if shapes[shape] != "" {
			t.Errorf("%s collides with %s", path, shapes[shape])
		}
		shapes[shape] = path
		for _, o := range item {
			if _, taken := all[o.OperationID]; taken || !identifier.MatchString(o.OperationID) {
				t.Errorf("the operation ID %q is not a unique identifier", o.OperationID)
			}
			for _, p := range o.Parameters {
				if p.In == "path" && !strings.Contains(path, "{"+p.Name+"}") {
					t.Errorf("%s has no parameter %s", path, p.Name)
				}
			}
			o.path = path
			all[o.OperationID] = o
		}
	}
	return all
}

// TestOpenAPIExamples creates and uses a key of each family with the paths, examples and operations that the document gives.
func TestOpenAPIExamples(t *testing.T) {
	c := transporttest.Start(t, "n1")
	r := restOf(t, c, c.AdminCertificate)
	all, sent := describedOperations(t, r), map[string]bool{}
	algorithm := all["createKey"].RequestBody.Content["application/json"].Schema.Properties["algorithm"]
	if !slices.Equal(algorithm.Enum, hsm.Algorithms()) {
		t.Fatalf("the document lists the algorithms %v; run make generate", algorithm.Enum)
	}
	encode := func(body map[string]json.RawMessage) string {
		text, err := json.Marshal(body)
		must(t, err)
		return string(text)
	}
	for _, name := range []string{"ed25519", "aes-256-gcm", "hmac-sha256", "rsa-2048-oaep", "ecdh-x25519", "ml-kem-768"} {
		uses := regexp.MustCompile(name + ": (.*)").FindStringSubmatch(algorithm.Description)[1]
		if name == "ed25519" {
			uses += ", rotateKey, suspendKey, resumeKey, deactivateKey, destroyKey"
		}
		known := map[string]string{"name": "examples/" + name, "algorithm": name}
		for id := range strings.SplitSeq("createKey, "+uses, ", ") {
			media := all[id].RequestBody.Content["application/json"]
			path, body := strings.Replace(all[id].path, "{name}", "examples%2F"+name, 1), maps.Clone(media.Example)
			for field := range body {
				if known[field] != "" {
					body[field] = json.RawMessage(`"` + known[field] + `"`)
				}
			}
			for _, field := range media.Schema.Required {
				partial := maps.Clone(body)
				delete(partial, field)
				if code, _, reply := r.call("POST", path, encode(partial)); code == http.StatusOK && reply["valid"] != false {
					t.Errorf("%s works without the required field %s", id, field)
				}
			}
			reply := r.ok("POST", path, encode(body))
			if reply["valid"] == false || (id == "decrypt" && reply["plaintext"] != "aGVsbG8=") {
				t.Errorf("%s with %s: %v", id, name, reply)
			}
			for _, field := range []string{"signature", "mac", "ciphertext"} {
				if value, ok := reply[field].(string); ok {
					known[field] = value
				}
			}
			sent[id] = true
		}
	}
	for id, o := range all {
		if o.RequestBody.Content["application/json"].Example != nil && !sent[id] {
			t.Errorf("the example of %s was not sent", id)
		}
	}
}
