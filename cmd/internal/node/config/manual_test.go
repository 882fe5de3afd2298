package config_test

import (
	"os"
	"regexp"
	"testing"

	"github.com/conclave-vault/conclave/cmd/internal/node/config"
)

func TestTheManualsExamplesAreValid(t *testing.T) {
	page, err := os.ReadFile("../../../../docs/reference/settings.md")
	if err != nil {
		t.Fatal(err)
	}
	blocks := regexp.MustCompile("(?s)```yaml\n(.*?)```").FindAllSubmatch(page, -1)
	if len(blocks) != 2 {
		t.Fatalf("%d examples", len(blocks))
	}
	device := "node: n1\ndata_dir: d\napi: {bind: 10.0.0.1:1}\ncluster: {bind: 10.0.0.1:2}\n" + string(blocks[1][1])
	for _, text := range []string{string(blocks[0][1]), device} {
		if _, err := config.Parse([]byte(text)); err != nil {
			t.Error(err)
		}
	}
}
