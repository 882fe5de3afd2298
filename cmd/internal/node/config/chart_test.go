package config_test

import (
	"encoding/json"
	"os"
	"reflect"
	"slices"
	"testing"

	"github.com/conclave-vault/conclave/cmd/internal/node/config"
)

func TestTheChartAcceptsEverySetting(t *testing.T) {
	text, err := os.ReadFile("../../../../scripts/package/helm/values.schema.json")
	if err != nil {
		t.Fatal(err)
	}
	var schema struct {
		Properties struct {
			Config struct{ Properties map[string]json.RawMessage }
		}
	}
	if err := json.Unmarshal(text, &schema); err != nil {
		t.Fatal(err)
	}
	setByChart := []string{"node", "data_dir", "join"}
	for field := range reflect.TypeFor[config.Config]().Fields() {
		name := field.Tag.Get("yaml")
		if name != "" && schema.Properties.Config.Properties[name] == nil && !slices.Contains(setByChart, name) {
			t.Errorf("the chart's values.schema.json lacks the setting %s", name)
		}
	}
}
