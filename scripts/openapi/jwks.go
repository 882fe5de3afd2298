package main

// describeJWKS adds the route of transport/rest/jwks.go, which vault.proto lacks because it has no RPC.
func describeJWKS(paths object) {
	text := object{"type": "string"}
	key := object{
		"type": "object", "required": array{"kty", "kid", "use"}, "additionalProperties": text,
		"properties": object{"kty": text, "use": text, "kid": object{"type": "string", "description": "NAME:VERSION"}},
	}
	set := object{"type": "object", "required": array{"keys"}, "properties": object{"keys": object{"type": "array", "items": key}}}
	paths["/api/v1/keys/{name}:jwks"] = object{"get": object{
		"operationId": "Keys_GetJWKS",
		"tags":        array{"Keys"},
		"summary":     "GetJWKS returns the public keys of a signing key as a JSON Web Key Set (RFC 7517).",
		"description": "The set includes a published version that does not sign yet. It omits versions that are finished, compromised, " +
			"suspended or being destroyed, and is empty while the key is suspended, held or locked down.",
		"parameters": array{object{"name": "name", "in": "path", "required": true, "schema": text}},
		"responses": object{"200": object{
			"description": "A successful response.", "content": object{"application/json": object{"schema": set}},
		}},
	}}
}
