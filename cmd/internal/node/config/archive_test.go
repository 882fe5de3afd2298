package config_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/conclave-vault/conclave/cmd/internal/node/config"
)

func TestArchive(t *testing.T) {
	for settings, want := range map[string]string{
		`{directory: a, keep: 48h}`:                     "<nil>",
		`{write: [put, "{name}"], read: [a, "{name}"]}`: "<nil>",
		`{keep: 48h}`:                           "give either",
		`{directory: a, read: [get, "{name}"]}`: "give either",
		`{write: [put, "{name}"]}`:              "give both",
		`{write: [put], read: [get, "{name}"]}`: "give both",
		`{directory: a, every: 25h}`:            "archive.every",
		`{directory: a, keep_events: -1h}`:      "archive.keep_events",
		`{keep_events: 48h}`:                    "give either",
		`{directory: a, keep: -1h}`:             "archive.keep",
	} {
		_, err := config.Parse([]byte("node: n1\ndata_dir: d\napi: {bind: 10.0.0.1:1}\ncluster: {bind: 10.0.0.1:2}\nhsm: {pin: {file: p}}\narchive: " + settings))
		if !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("%s: %v", settings, err)
		}
	}
}
