package config_test

import (
	"strings"
	"testing"

	"github.com/conclave-vault/conclave/cmd/internal/node/config"
)

func TestWebhooksAndFiles(t *testing.T) {
	const node = "node: n1\ndata_dir: d\napi: {bind: 'h:1'}\ncluster: {bind: 'h:2'}\nhsm: {pin: {file: p}}\nsyslog: [{name: a, address: 'h:3', ca: c}]\n"
	for settings, want := range map[string]string{
		"webhooks: [{name: a, url: 'https://h/'}]":                           "webhooks[0].name",
		"webhooks: [{name: b}]":                                              "either url or url_file",
		"webhooks: [{name: b, url: 'http://h/hunter2'}]":                     "https URL",
		"webhooks: [{name: b, url: 'https://h/?token=hunter2'}]":             "no secret",
		"webhooks: [{name: b, url_file: u, format: syslog}]":                 "webhooks[0].format",
		"webhooks: [{name: b, url_file: u, cert: c}]":                        "cert and key",
		"webhooks: [{name: b, url_file: u, format: chat, uses: [critical]}]": "only alerts",
		"webhooks: [{name: b, url_file: u, proxy: 'h:3128'}]":                "http://HOST:PORT",
		"webhooks: [{name: b, url_file: u, proxy: 'http://a:1/hunter2@h'}]":  "http://HOST:PORT",
		"webhooks: [{name: b, url_file: u, proxy: 'http://a:hunter2@h'}]":    "use proxy_file",
		"webhooks: [{name: b, proxy_file: 'http://a:hunter2@h'}]":            "takes a file",
		"webhooks: [{name: b, proxy: 'http://h', proxy_file: p}]":            "either proxy or proxy_file",
		"files: [{name: ../b, directory: d}]":                                "files[0].name",
		"files: [{name: b}]":                                                 "files[0].directory",
		"files: [{name: b, directory: d, format: chat}]":                     "files[0].format",
		"files: [{name: b, directory: d, keep: 1}]":                          "files[0].keep",
		"files: [{name: b, directory: d, max_mib: -1}]":                      "files[0].max_mib",
		"files: [" + strings.Repeat("{name: b, directory: d},", 8) + "]":     "the limit is 8",
	} {
		if _, err := config.Parse([]byte(node + settings)); err == nil || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "hunter2") {
			t.Errorf("%s: %v", settings, err)
		}
	}
}
