// Command openapi is a plugin of buf: it makes the description of the REST API that nodes serve. The work is that of grpc-gateway's generator, whose command line its arguments
// are; what that cannot know of this API is put in before and after it.
package main

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"strings"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/descriptorpb"
	"google.golang.org/protobuf/types/pluginpb"
)

func main() {
	if err := run(); err != nil {
		fmt.Fprintln(os.Stderr, "openapi:", err)
		os.Exit(1)
	}
}

func run() error {
	in, err := io.ReadAll(os.Stdin)
	if err != nil {
		return err
	}
	var request pluginpb.CodeGeneratorRequest
	if err := proto.Unmarshal(in, &request); err != nil {
		return err
	}
	for _, f := range request.GetProtoFile() {
		describeFields(f)
		for _, m := range f.GetMessageType() {
			plainNames(m)
		}
	}
	if in, err = proto.Marshal(&request); err != nil {
		return err
	}
	generator := exec.Command(os.Args[1], os.Args[2:]...)
	generator.Stdin, generator.Stderr = bytes.NewReader(in), os.Stderr
	out, err := generator.Output()
	if err != nil {
		return fmt.Errorf("%s: %w", strings.Join(os.Args[1:], " "), err)
	}
	var response pluginpb.CodeGeneratorResponse
	if err := proto.Unmarshal(out, &response); err != nil {
		return err
	}
	for _, f := range response.GetFile() {
		text, err := finish([]byte(f.GetContent()))
		if err != nil {
			return fmt.Errorf("%s: %w", f.GetName(), err)
		}
		f.Name, f.Content = proto.String("transport/rest/openapi.json"), proto.String(string(text))
	}
	if out, err = proto.Marshal(&response); err != nil {
		return err
	}
	_, err = os.Stdout.Write(out)
	return err
}

// plainNames has the fields called as in the .proto file, as the nodes call them.
func plainNames(m *descriptorpb.DescriptorProto) {
	for _, f := range m.GetField() {
		f.JsonName = nil
	}
	for _, n := range m.GetNestedType() {
		plainNames(n)
	}
}

// The document is edited as untyped JSON, so that whatever the generator writes is kept.
type (
	object = map[string]any
	array  = []any
)

// finish adds what is said nowhere in the .proto file: the title, who may call, how errors look and the headers.
func finish(text []byte) ([]byte, error) {
	var doc object
	if err := json.Unmarshal(text, &doc); err != nil {
		return nil, err
	}
	doc["info"] = object{
		"title": "Conclave", "version": "v1",
		"description": "Every node answers. Bytes are base64, and integers of 64 bits are strings. The index of a reply, given as Conclave-Min-Index, makes another node answer from a state that is at least as new.",
	}
	components := doc["components"].(object)
	components["securitySchemes"] = object{
		"certificate": object{"type": "mutualTLS",
			"description": "a client certificate that the cluster issued (conclave client-cert issue) or trusts"},
		"token": object{"type": "http", "scheme": "bearer", "description": "an API token (conclave token create)"},
	}
	doc["security"] = []any{object{"certificate": []any{}}, object{"token": []any{}}}
	components["schemas"].(object)["Error"] = object{
		"type": "object", "required": []any{"error", "kind"}, "additionalProperties": object{"type": "string"},
		"properties": object{
			"error": object{"type": "string", "description": "what went wrong, and why"},
			"kind":  object{"type": "string", "description": "for programs, such as NOT_FOUND or KEY_STATE"},
			"try":   object{"type": "string", "description": "what to do next"},
			"node":  object{"type": "string", "description": "that refused"},
		},
	}
	components["responses"] = object{"Error": object{
		"description": "refused", "content": object{"application/json": object{"schema": object{"$ref": "#/components/schemas/Error"}}},
	}}
	components["parameters"] = object{
		"RequestId": object{"name": "Conclave-Request-Id", "in": "header", "schema": object{"type": "string", "format": "uuid"},
			"description": "UUIDv7 that names the request; a repeat with the same one is done once. The reply has it, also if none was sent."},
		"MinIndex": object{"name": "Conclave-Min-Index", "in": "header", "schema": object{"type": "string", "pattern": "^[0-9]+$"},
			"description": "index of an earlier reply that this one must reflect"},
	}
	describeJWKS(child(doc, "paths"))
	for path, item := range doc["paths"].(object) {
		for verb, operation := range item.(object) {
			operation := operation.(object)
			_, id, _ := strings.Cut(operation["operationId"].(string), "_")
			operation["operationId"] = operationID(id, path)
			operation["responses"].(object)["default"] = object{"$ref": "#/components/responses/Error"}
			parameters, _ := operation["parameters"].([]any)
			parameters = append(parameters, object{"$ref": "#/components/parameters/MinIndex"})
			if verb != "get" {
				parameters = append(parameters, object{"$ref": "#/components/parameters/RequestId"})
			}
			operation["parameters"] = parameters
			withoutAction(operation)
		}
	}
	if err := errors.Join(mergePaths(child(doc, "paths")), describeKeys(child(doc, "paths"))); err != nil {
		return nil, err
	}
	out, err := json.MarshalIndent(doc, "", " ")
	return append(bytes.ReplaceAll(out, []byte("conclave.vault.v1."), nil), '\n'), err // generated clients call types so
}

// operationID is the method's name, which generated clients use. ChangeKey and ChangeNode have a path for each action.
func operationID(method, path string) string {
	method, _, _ = strings.Cut(method, "_")
	if object, ok := strings.CutPrefix(method, "Change"); ok && strings.Contains(path, ":") {
		verb := ""
		for word := range strings.SplitSeq(path[strings.LastIndex(path, ":")+1:], "-") {
			verb += strings.ToUpper(word[:1]) + word[1:]
		}
		method = verb + object
	}
	return strings.ToLower(method[:1]) + method[1:]
}

// withoutAction takes the action out of a body: the path says it.
func withoutAction(operation object) {
	body, _ := operation["requestBody"].(object)
	content, _ := body["content"].(object)
	for _, media := range content {
		schema, _ := media.(object)["schema"].(object)
		if properties, ok := schema["properties"].(object); ok {
			delete(properties, "action")
		}
	}
}
