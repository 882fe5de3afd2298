package config_test

import (
	"strings"
	"testing"

	"github.com/conclave-vault/conclave/cmd/internal/node/config"
)

func TestMisreadSettingsWarnAndStillLoad(t *testing.T) {
	for text, want := range map[string]string{
		"":                              "",
		"usage_log: {max_mib: 100.000}": "read as 100",
		"usage_log: {max_mib: 0100}":    "read as 64",
		"usage_log: {max_mib: 0}":       "line 6: usage_log.max_mib: 0 selects the default",
		"seal:":                         "no value for seal",
		"seal: ~":                       "no value for seal",
		"archive:":                      "no value for archive",
		"capacity: 010":                 "read as 8",
		"capacity: 0.5":                 "",
		"capacity: 2":                   "",

		"backup: {every: 1d, directory: b, keep: 0}":   "backup.keep: 0 selects the default",
		"backup: {every: 30m, directory: ~/b}":         "not expanded",
		"backup: {every: 30m, directory: b, keep: 10}": "",
		"archive: {directory: $HOME/a}":                "not expanded",
		"archive: {directory: a, keep_events: 12m}":    "read as minutes",
		"archive: {directory: a, keep: 0s}":            "archive.keep: 0s selects the default",
		"archive: {directory: a, keep: 180d}":          "",
		"files: [{name: f, directory: d, keep: 0}]":    "files.keep: 0 selects the default",

		"webhooks: [{name: a, url_file: u, proxy_file: 'a:$ecret@h:3128'}]": `"…@h:3128"`,
	} {
		path := write(t, "node.yaml", minimal+text+"\n", 0o600)
		if got := strings.Join(config.Warnings(path), "\n"); !strings.Contains(got, want) || (got == "") != (want == "") {
			t.Errorf("%q: warnings %q, want %q", text, got, want)
		}
		if _, err := config.Load(path); err != nil {
			t.Errorf("%q: %v", text, err)
		}
	}
}
