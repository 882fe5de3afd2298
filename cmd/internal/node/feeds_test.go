package node

import (
	"slices"
	"strings"
	"testing"

	"github.com/conclave-vault/conclave/cmd/internal/node/config"
	"github.com/conclave-vault/conclave/vault/audit/feed"
	"github.com/conclave-vault/conclave/vault/health/alert"
)

func TestEveryKindOfReceiverTakesALeastSeverity(t *testing.T) {
	const node = "node: n1\ndata_dir: d\napi: {bind: 'h:1'}\ncluster: {bind: 'h:2'}\nhsm: {pin: {file: p}}\n"
	for kind, settings := range map[string]string{
		"syslog": "address: 'h:3', ca: c", "webhooks": "url_file: u", "files": "directory: d",
	} {
		parse := func(severity string) (config.Config, error) {
			return config.Parse([]byte(node + kind + ": [{name: a, " + settings + ", min_severity: " + severity + "}]"))
		}
		if cfg, err := parse("warning"); err != nil || receivers(cfg)[0].MinSeverity != "warning" {
			t.Errorf("%s: the setting does not reach the feed: %v", kind, err)
		}
		if _, err := parse("high"); err == nil || !strings.Contains(err.Error(), kind+"[0].min_severity") {
			t.Errorf("%s with an unknown severity: %v", kind, err)
		}
	}
	for _, rule := range alert.Rules {
		if !slices.Contains(feed.Severities, rule.Severity) {
			t.Errorf("receivers do not know the severity %q of %s", rule.Severity, rule.Name)
		}
	}
}
