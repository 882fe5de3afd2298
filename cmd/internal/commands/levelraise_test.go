package commands_test

import (
	"context"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/fsm/warrant"
	"github.com/conclave-vault/conclave/hsm"
	"github.com/conclave-vault/conclave/transport/kind"
	"github.com/conclave-vault/conclave/transport/transporttest"
	"github.com/conclave-vault/conclave/transport/vaultpb"
	"github.com/conclave-vault/conclave/vault"
	"github.com/conclave-vault/conclave/vault/vaulttest"
)

// order gives commands to a node directly, as an earlier release would have accepted them at the cluster's level.
func order(t *testing.T, c *transporttest.Cluster, commands ...fsm.Command) {
	t.Helper()
	for _, command := range commands {
		if _, err := c.Node("n1").Control.OrderOnce(t.Context(), c.Admin, command); err != nil {
			t.Fatal(err)
		}
	}
}

// createVersions creates an encryption key with a number of versions, at any feature level.
func createVersions(t *testing.T, c *transporttest.Cluster, key fsm.KeyName, versions int) {
	t.Helper()
	keys := c.Node("n1").Keys
	_, _, err := keys.Create(t.Context(), c.Admin, vaulttest.Request(), vault.NewKey{Name: key, Algorithm: hsm.AES256GCM})
	for ; err == nil && versions > 1; versions-- {
		_, _, err = keys.Rotate(t.Context(), c.Admin, vaulttest.Request(), key, time.Time{}, false)
	}
	if err != nil {
		t.Fatal(err)
	}
}

// signOffAgain leaves a key whose first version has a sign-off that replaces a withdrawal.
func signOffAgain(t *testing.T, c *transporttest.Cluster, key fsm.KeyName) {
	t.Helper()
	createVersions(t, c, key, 3)
	order(t, c, fsm.SignOff{Name: key, Below: 3}, fsm.WithdrawSignOff{Name: key, Version: 1}, fsm.SignOff{Name: key, Below: 3})
}

func TestARaiseWithABadRequestIDChangesNothing(t *testing.T) {
	c, run := atLevel(t, fsm.KeptLevel-1)
	signOffAgain(t, c, "orders")
	used := warrant.NewRequestID(time.Now())
	run("key suspend orders --version 3 --reason test --request-id "+used, 0, "")
	for id, says := range map[string]string{
		used: "was used for another request", warrant.NewRequestID(time.Now().Add(-2 * fsm.RequestHorizon)): "is older than",
	} {
		_, err := c.Client(nil).RaiseFeatureLevel(t.Context(), &vaultpb.RaiseFeatureLevelRequest{RequestId: id, Level: fsm.KeptLevel})
		if err == nil || !strings.Contains(err.Error(), says) {
			t.Errorf("want a refusal that says %q: %v", says, err)
		}
		run("key show orders --field versions.0.finish.finished", 0, "true")
	}
}

func TestTheRaiseNamesTheVersionsThatItKeeps(t *testing.T) {
	c, run := atLevel(t, fsm.KeptLevel-1)
	signOffAgain(t, c, "orders")
	signOffAgain(t, c, "cards")
	// This version is kept too, but a person has really decided that.
	run("key sign-off cards --withdraw --version 2", 0, "")
	const both = "  orders version 1\n  cards version 1\n"
	for _, line := range []string{"level raise", "level raise", "level raise 6"} {
		if out := run(line, 0, both); strings.Contains(out, "version 2") {
			t.Errorf("%s names a version whose sign-off it has not withdrawn: %s", line, out)
		}
	}
	run("level raise -o json", 0, `"kept_versions":[{"name":"orders","version":1},{"name":"cards","version":1}]`)
	run("level raise --field kept_versions.1.name", 0, "\ncards\n")
	// The upgrade page has this command.
	if out := run("log list --action key.withdraw-sign-off --csv", 0, ""); strings.Count(out, "needed before that sign-off") != 2 {
		t.Errorf("the log has these withdrawals: %s", out)
	}

	run("key sign-off orders --version 1", 0, "")
	if out := run("level raise", 0, "cards version 1"); strings.Contains(out, "orders") {
		t.Errorf("after a decision about orders: %s", out)
	}
	run("key sign-off cards --version 1", 0, "")
	if out := run("level raise", 0, ""); strings.Contains(out, "kept") {
		t.Errorf("after the last decision: %s", out)
	}
}

func TestARaiseNamesWhatAnInterruptedOneHasWithdrawn(t *testing.T) {
	c, run := atLevel(t, fsm.KeptLevel-1)
	signOffAgain(t, c, "orders")
	withdrawal := fsm.WithdrawSignOff{Name: "orders", Version: 1, Reason: fsm.NeededBefore}
	if _, err := c.Node("n1").Control.Report(t.Context(), withdrawal); err != nil {
		t.Fatal(err)
	}
	run("level raise", 0, "orders version 1")
}

func TestARaiseSaysIfItCannotNameTheVersions(t *testing.T) {
	c, run := atLevel(t, fsm.KeptLevel-1)
	signOffAgain(t, c, "orders")
	token := filepath.Join(t.TempDir(), "token")
	run("token create --name olga --out "+token, 0, "")
	run("grant olga operator *", 0, "")
	const advice = "have an administrator run: conclave level raise 6"
	if out := run("level raise -o json --token-file "+token, 0, advice); strings.Contains(out, "kept_versions") {
		t.Errorf("an unknown list is printed as a known one: %s", out)
	}

	// A key that cannot be read may still be kept. The function uses any because gRPC's signature does.
	c.Server("n1").Intercept(func(ctx context.Context, req any, _ *grpc.UnaryServerInfo, handle grpc.UnaryHandler) (any, error) {
		if _, reads := req.(*vaultpb.GetKeyRequest); reads {
			return nil, kind.New(kind.Denied, "not permitted", nil)
		}
		return handle(ctx, req)
	})
	run("level raise 6", 0, "orders version 1")
}

func TestTheRaiseNamesTheHMACKeysThatHaveRotated(t *testing.T) {
	_, run := atLevel(t, fsm.FeatureLevel)
	const copiedPeriod = "rotates HMAC keys every"
	run("class create copied", 0, copiedPeriod)
	for _, line := range []string{"chosen --rotate-every 90d", "ciphers --algorithm aes-256-gcm", "plain --from low"} {
		if out := run("class create "+line, 0, ""); strings.Contains(out, copiedPeriod) {
			t.Errorf("class create %s: %s", line, out)
		}
	}
	run("key create whole --algorithm hmac-sha256", 0, "")
	for name, flags := range map[string]string{
		"index": "hmac-sha256", "cookies": "hmac-sha256 --rotate-every 90d", "tokens": "hmac-sha256 --class chosen", "cipher": "aes-256-gcm",
	} {
		run("key create "+name+" --algorithm "+flags, 0, "")
		run("key rotate "+name, 0, "")
	}
	run("level raise", 0, "conclave help stable-macs")
	run("level raise -o json", 0, `"rotated_mac_keys":["index"],"rotated_mac_key_count":1`)
}
