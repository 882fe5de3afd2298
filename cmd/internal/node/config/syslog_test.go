package config_test

import (
	"strings"
	"testing"

	"github.com/conclave-vault/conclave/cmd/internal/node/config"
)

func TestSyslogReceivers(t *testing.T) {
	const node = "node: n1\ndata_dir: d\napi: {bind: 'h:1'}\ncluster: {bind: 'h:2'}\nhsm: {pin: {file: p}}\nsyslog:\n- {name: a, address: 'h:3', ca: c}\n"
	c, err := config.Parse([]byte(node + "- {name: b, address: 'h:4', ca: c, uses: []}"))
	if err != nil || c.Syslog[0].Uses != nil || c.Syslog[1].Uses == nil {
		t.Errorf("all classes and none are not told apart: %+v, %v", c.Syslog, err)
	}
	_, err = config.Parse([]byte(node + "- {name: a, address: h, cert: c, settle: 1ms}\n- {name: ../b}"))
	for _, want := range []string{"[1].name", "[1].address", "[1].ca", "cert and key", "[1].settle", "[2].name"} {
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("no complaint about %s: %v", want, err)
		}
	}
}
