package config_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/conclave-vault/conclave/cmd/internal/node/config"
)

func TestTraces(t *testing.T) {
	for section, want := range map[string]string{
		`endpoint: "http://c/v1/traces", sample: 1`: "<nil>",
		`sample: 1`:                                    "complete URL",
		`endpoint: "c:4317"`:                           "complete URL",
		`endpoint: "http://c:4318"`:                    "complete URL",
		`endpoint: "http://u:hunter2@c/v1/traces"`:     "no secret",
		`endpoint: "http://c/v1/traces", ca_file: f`:   "not https",
		`endpoint: "http://c/v1/traces", sample: .nan`: "0 to 1",
	} {
		_, err := config.Parse([]byte("node: n1\ndata_dir: d\napi: {bind: 10.0.0.1:1}\ncluster: {bind: 10.0.0.1:2}\nhsm: {pin: {file: p}}\ntraces: {" + section + "}"))
		if got := fmt.Sprint(err); !strings.Contains(got, want) || strings.Contains(got, "hunter2") {
			t.Errorf("%s: %v", section, err)
		}
	}
}
