package transit

import (
	"encoding/json"
	"slices"
	"strings"
)

const (
	keySettings = "type derived convergent_encryption exportable allow_plaintext_backup key_size parameter_set auto_rotate_period class "
	bindings    = "context associated_data nonce padding_scheme "
	batch       = "batch_input reference partial_failure_response_code "
	materials   = "ciphertext hash_function public_key "
	signatures  = "input hash_algorithm algorithm context prehashed signature_algorithm marshaling_algorithm salt_length signature_context "
)

// parameters are those that each write of the transit engine knows, by the route's pattern.
var parameters = map[string]string{
	"keys/*": keySettings + "context",
	"keys/*/config": "min_decryption_version min_encryption_version deletion_allowed exportable " +
		"allow_plaintext_backup auto_rotate_period",
	"keys/*/rotate":         "",
	"keys/*/trim":           "min_available_version",
	"keys/*/import":         keySettings + materials + "allow_rotation context",
	"keys/*/import_version": materials + "version class exportable",

	"keys/*/soft-delete-restore": "",

	"config/keys": "disable_upsert",
	"encrypt/*":   keySettings + bindings + batch + "plaintext key_version",
	"decrypt/*":   bindings + batch + "ciphertext",
	"rewrap/*":    bindings + batch + "ciphertext key_version",
	"datakey/?/*": bindings + "bits key_version",
	"sign/*":      signatures + batch + "key_version",
	"sign/*/?":    signatures + batch + "key_version",
	"verify/*":    signatures + batch + "signature hmac",
	"verify/*/?":  signatures + batch + "signature hmac",
	"hmac/*":      batch + "input algorithm hash_algorithm key_version",
	"hmac/*/?":    batch + "input algorithm hash_algorithm key_version",
	"random":      "bytes format source",
	"random/?":    "bytes format source",
	"random/?/?":  "bytes format source",
	"hash":        "input algorithm hash_algorithm format",
	"hash/?":      "input algorithm hash_algorithm format",
}

// unset reports whether a value is how clients send a parameter that their user has not set.
func (p *params) unset(name string) bool {
	value := p.values[name]
	if f := p.field(name); f != nil {
		value = f.value()
	}
	switch v := value.(type) {
	case []any:
		return len(v) == 0
	case map[string]any:
		return len(v) == 0
	default:
		return v == nil || v == "" || v == false || v == json.Number("0")
	}
}

// checkEngine refuses a write that was meant for another engine. Every path is a mount here, so a KV write to secret/keys/db would
// otherwise report success, drop its value and create a key.
//
// Vault only warns about an unknown parameter. So does Conclave, if the request also has a known one, unless it would create a key
// in a mount that nobody has declared to be a transit engine.
func (r *request) checkEngine(pattern string) error {
	names, checked := parameters[pattern]
	if !checked {
		return nil
	}
	var unknown, empty []string
	_, kv2 := r.values["data"].(map[string]any)
	known, takes := false, strings.Fields(names)
	for name, value := range r.values {
		switch {
		case slices.Contains(takes, name):
			known = true
		case name == "name" && value == r.name: // some clients repeat the key's name in the body
		case r.unset(name) && (name != "data" || !kv2):
			empty = append(empty, name)
		default:
			unknown = append(unknown, name)
		}
	}
	declared := r.mount != nil || strings.HasSuffix("/"+r.mountPath, "/transit")
	doubtful := pattern == "keys/*" && !declared
	if doubtful && !known && r.values["name"] != r.name { // false, 0 and "" are also values that a KV write stores
		unknown = append(unknown, empty...)
	}
	if kv2 || len(unknown) > 0 && (!known || doubtful) {
		name := slices.Min(unknown)
		if value, _ := r.values[name].(string); value != "" && strings.Trim(value, "=\r\n") == "" {
			// A body of bare base64 parses as a form, in which the plaintext is the parameter's name.
			return invalid("the body must be a JSON object or a form with this path's parameters, so nothing was done")
		}
		return invalid("this path belongs to the transit engine, which has no parameter %.60q here, so nothing was done. "+
			"Conclave has no KV engine and stores no values: see conclave help vault-api", name)
	}
	return nil
}
