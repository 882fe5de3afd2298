package tron

import (
	"bytes"
	"encoding/hex"
	"encoding/json"
	"slices"
	"strconv"
	"strings"

	"google.golang.org/protobuf/encoding/protowire"
)

// object is a protobuf message in the JSON of a node or a library.
type object map[string]json.RawMessage

// disagreements names the fields whose values in the JSON's raw_data are not those of the transaction. Someone who edits raw_data
// believes that the edit is signed.
func (t *transaction) disagreements(rawData json.RawMessage) []string {
	if scalar(rawData) == "" {
		return nil
	}
	var header, parameter, value object
	var list []object
	if json.Unmarshal([]byte(scalar(rawData)), &header) != nil || json.Unmarshal(header["contract"], &list) != nil || len(list) != 1 {
		return []string{"contract"}
	}
	all := slices.Concat(rawSchema.compare(t.header, header, "contract"), contractSchema.compare(message{}, list[0], "type", "parameter"))
	kind := scalar(list[0]["type"])
	switch {
	case kind != t.body.name && kind != strconv.FormatUint(t.contract, 10):
		return append(all, "type")
	case json.Unmarshal(list[0]["parameter"], &parameter) != nil, json.Unmarshal(parameter["value"], &value) != nil:
		return append(all, "parameter")
	}
	if url := scalar(parameter["type_url"]); url != "" && url != typeURL+t.body.name {
		all = append(all, "type_url")
	}
	for _, name := range t.schema.compare(t.body, value) {
		all = append(all, "the contract's "+name)
	}
	return all
}

// compare returns the names of the fields that differ, sorted. It leaves the nested ones to its caller.
func (s schema) compare(m message, o object, nested ...string) (names []string) {
	for _, f := range s.fields {
		if !slices.Contains(nested, f.name) && !f.agrees(m, scalar(o[f.name])) {
			names = append(names, f.name)
		}
	}
	slices.Sort(names)
	return names
}

// agrees accepts each spelling that nodes and libraries use, with and without their option "visible".
func (f field) agrees(m message, text string) bool {
	n, b := m.numbers[f.name], m.blobs[f.name]
	switch {
	case f.refuse != "": // the transaction does not have it
		return slices.Contains([]string{"", "0", "false", "[]"}, text)
	case text == "":
		return n == 0 && len(b) == 0
	case f.wire == protowire.VarintType:
		return text == strconv.FormatUint(n, 10) || f.name == "resource" && text == resources[n]
	}
	if a, is := prefixed(b); is && text == a.String() {
		return true
	}
	decoded, err := hex.DecodeString(strings.TrimPrefix(text, "0x"))
	return err == nil && bytes.Equal(decoded, b) || text == string(b)
}

// scalar returns the content of a JSON string, nothing for null, and any other value as it is written.
func scalar(v json.RawMessage) (text string) {
	if json.Unmarshal(v, &text) != nil {
		return string(v)
	}
	return text
}
