package transporttest

import (
	"testing"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/conclave-vault/conclave/transport/metrics"
)

// checkActions fails the test if a method of the API has succeeded without naming its action.
func checkActions(t testing.TB, registry prometheus.Gatherer) {
	families, err := registry.Gather()
	if err != nil {
		t.Error(err)
	}
	for _, family := range families {
		for _, series := range family.GetMetric() {
			labels := map[string]string{}
			for _, l := range series.GetLabel() {
				labels[l.GetName()] = l.GetValue()
			}
			carries := labels["method"] == "Batch" || labels["method"] == "Stream" // their items are counted as calls
			if labels["action"] == metrics.NoAction && labels["outcome"] == "OK" && labels["method"] != "other" && !carries {
				t.Errorf("%s succeeded without an action for metrics; authorize it by control.Plane, or call policy.Note", labels["method"])
			}
		}
	}
}
