package transport_test

import (
	"net/http"
	"testing"

	"github.com/conclave-vault/conclave/transport/transporttest"
	"github.com/conclave-vault/conclave/transport/vaultpb"
	"github.com/conclave-vault/conclave/vault"
	"github.com/conclave-vault/conclave/vault/health/alert"
	"github.com/conclave-vault/conclave/vault/vaulttest"
)

func TestEveryClientGetsNoticesApartFromAlerts(t *testing.T) {
	t.Parallel()
	raised := func() []alert.Alert {
		return []alert.Alert{{Name: "versions-ended", What: "a version was deactivated"}, {Name: "disk-slow", What: "the disk is slow"}}
	}
	nodes := vaulttest.FoundWith(t, func(cfg *vault.Config) { cfg.Alerts = raised }, "n1")
	nodes.Genesis()
	nodes.Unseal()
	c := transporttest.Serve(t, nodes)

	status, err := c.Client(nil).Status(t.Context(), &vaultpb.StatusRequest{})
	must(t, err)
	web := restOf(t, c, c.AdminCertificate).ok(http.MethodGet, "/api/v1/status", "")
	for _, field := range []struct {
		name, want string
		overGRPC   []*vaultpb.Alert
	}{{"alerts", "disk-slow", status.GetAlerts()}, {"notices", "versions-ended", status.GetNotices()}} {
		if got := field.overGRPC; len(got) != 1 || got[0].GetName() != field.want {
			t.Errorf("%s over gRPC: %v, want only %s", field.name, got, field.want)
		}
		got, _ := web[field.name].([]any) // any: decoded JSON
		if len(got) != 1 || got[0].(map[string]any)["name"] != field.want {
			t.Errorf("%s over REST: %v, want only %s", field.name, got, field.want)
		}
	}
}
