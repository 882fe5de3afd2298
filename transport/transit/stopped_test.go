package transit_test

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/transport/transit"
	"github.com/conclave-vault/conclave/transport/vaultpb"
	"github.com/conclave-vault/conclave/vault"
)

// requester sends a request without a body to Vault's API.
type requester func(path string) (status int, body string)

// startSPIRE makes the requests with which SPIRE's key manager starts, and returns the keys that it loads. It lists the mount, and
// gives up at the first key that lacks its latest version.
func startSPIRE(t *testing.T, get requester, mount string) (loaded []string) {
	t.Helper()
	status, body := get(mount + "/keys?list=true")
	if status == http.StatusNotFound && !strings.Contains(body, `"warnings"`) { // with a warning, Vault's client returns a reply without keys
		return nil
	}
	names, _ := dataOf(body)["keys"].([]any)
	if len(names) == 0 {
		t.Fatalf("the list is %d %s", status, body)
	}
	for _, name := range names {
		status, body := get(fmt.Sprint(mount, "/keys/", name))
		key := dataOf(body)
		if versions, _ := key["keys"].(map[string]any); versions[fmt.Sprint(key["latest_version"])] == nil {
			t.Errorf("%s is listed, and reads as %d %s", name, status, body)
		}
		loaded = append(loaded, fmt.Sprint(name))
	}
	return loaded
}

// refreshTerraform reads a key as Terraform's provider does, and returns its versions. The provider creates a key again after 404, and
// crashes if one of the numbers is missing.
func refreshTerraform(t *testing.T, get requester, path string) (versions map[string]json.RawMessage, exists bool) {
	t.Helper()
	status, body := get(path)
	if status == http.StatusNotFound {
		return nil, false
	}
	var key struct {
		Data struct {
			Keys       map[string]json.RawMessage
			Latest     *int `json:"latest_version"`
			Available  *int `json:"min_available_version"`
			Decryption *int `json:"min_decryption_version"`
			Encryption *int `json:"min_encryption_version"`
		}
	}
	err := json.Unmarshal([]byte(body), &key)
	if d := key.Data; err != nil || slices.Contains([]*int{d.Latest, d.Available, d.Decryption, d.Encryption}, nil) {
		t.Errorf("%s reads as %d %s", path, status, body)
	}
	return key.Data.Keys, true
}

func (w *world) getter(who string) requester {
	return func(path string) (int, string) { return w.call(who, "GET", path, "") }
}

func TestAStoppedKeyStopsNoOtherKeysClient(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	t.Parallel()
	w := start(t)
	tomorrow := timestamppb.New(time.Now().Add(24 * time.Hour))
	type step func(name string)
	var create step = func(name string) {
		w.expect(200, "", "owner", "PUT", "spire/keys/"+name, `{"type": "ecdsa-p256", "exportable": "false"}`)
	}
	change := func(version uint32, action vaultpb.KeyAction, reason string) step {
		return func(name string) {
			request := &vaultpb.ChangeKeyRequest{Name: "spire/" + name, Version: version, Action: action, Reason: reason}
			w.must(w.admin.ChangeKey(t.Context(), request))
		}
	}
	rotate := func(at *timestamppb.Timestamp) step {
		return func(name string) {
			w.must(w.admin.RotateKey(t.Context(), &vaultpb.RotateKeyRequest{Name: "spire/" + name, ActivateAt: at}))
		}
	}
	createAs := func(k *vaultpb.CreateKeyRequest) step {
		return func(name string) {
			k.Name, k.Algorithm = "spire/"+name, "ecdsa-p256"
			w.must(w.admin.CreateKey(t.Context(), k))
		}
	}
	lockDown := func(string) {
		w.must(w.admin.StartLockdown(t.Context(), &vaultpb.LockdownRequest{Label: "site=b", Reason: "intrusion"}))
	}
	softDelete := func(name string) { w.expect(200, "", "owner", "DELETE", "spire/keys/"+name+"/soft-delete", "") }
	compromise := func(v uint32) step { return change(v, vaultpb.KeyAction_KEY_ACTION_COMPROMISE, "leaked") }
	deactivate := func(v uint32) step { return change(v, vaultpb.KeyAction_KEY_ACTION_DEACTIVATE, "retired") }
	destroy := func(v uint32) step { return change(v, vaultpb.KeyAction_KEY_ACTION_DESTROY, "retired") }
	suspend := change(0, vaultpb.KeyAction_KEY_ACTION_SUSPEND, "audit")

	var want []string
	for _, c := range []struct {
		name            string
		steps           []step
		listed, deleted bool
		versions        int
	}{
		{name: "compromised", steps: []step{create, compromise(0)}},
		{name: "deactivated", steps: []step{create, deactivate(0)}, listed: true, versions: 1}, // it still verifies
		{name: "healthy", steps: []step{create}, listed: true, versions: 1},
		{name: "latest-compromised", steps: []step{create, rotate(nil), compromise(2)}, versions: 1},
		{name: "latest-scheduled", steps: []step{create, rotate(nil), deactivate(2), destroy(2)}, versions: 1},
		{name: "locked-down", steps: []step{createAs(&vaultpb.CreateKeyRequest{Labels: []*vaultpb.Label{{Name: "site", Value: "b"}}}), lockDown}},
		{name: "old-compromised", steps: []step{create, rotate(nil), compromise(1)}, listed: true, versions: 1},
		{name: "old-scheduled", steps: []step{create, rotate(nil), deactivate(1), destroy(1)}, listed: true, versions: 1},
		{name: "pre-active", steps: []step{createAs(&vaultpb.CreateKeyRequest{ActivateAt: tomorrow})}},
		{name: "published", steps: []step{create, rotate(tomorrow)}, listed: true, versions: 1},
		{name: "published-after-compromised", steps: []step{create, rotate(tomorrow), compromise(1)}},
		{name: "replaced", steps: []step{create, compromise(0), rotate(nil)}, listed: true, versions: 1},
		{name: "resumed", steps: []step{create, suspend, change(0, vaultpb.KeyAction_KEY_ACTION_RESUME, "done")}, listed: true, versions: 1},
		{name: "revoked", steps: []step{create, change(0, vaultpb.KeyAction_KEY_ACTION_REVOKE, "key-compromise")}},
		{name: "scheduled", steps: []step{create, deactivate(0), destroy(0)}, deleted: true},
		{name: "soft-deleted", steps: []step{create, softDelete}},
		{name: "suspended", steps: []step{create, suspend}},
	} {
		for _, do := range c.steps {
			do(c.name)
		}
		if c.listed {
			want = append(want, c.name)
		}
		if versions, exists := refreshTerraform(t, w.getter("owner"), "spire/keys/"+c.name); exists == c.deleted || len(versions) != c.versions {
			t.Errorf("%s: exists is %t, with %d versions", c.name, exists, len(versions))
		}
	}
	if got := startSPIRE(t, w.getter("owner"), "spire"); !slices.Equal(got, want) {
		t.Errorf("SPIRE loads %s, want %s", got, want)
	}
	w.expect(200, "leaves out 9 stopped", "owner", "LIST", "spire/keys", "")
	w.expect(200, `"keys":["old-compromised"]`, "owner", "LIST", "spire/keys?after=healthy&limit=1", "")

	// This caller sees only a stopped key. Terraform must still find its mount.
	grant := func(path string) {
		add := []*vaultpb.Grant{{Who: "user", Actions: []string{"sign"}, Path: path}}
		w.must(w.admin.ChangeGrants(t.Context(), &vaultpb.ChangeGrantsRequest{Add: add}))
	}
	grant("spire/revoked")
	if got := startSPIRE(t, w.getter("user"), "spire"); got != nil {
		t.Errorf("with a right to a revoked key, SPIRE loads %s", got)
	}
	w.expect(200, `"spire/"`, "user", "GET", "sys/mounts", "")
	grant("spire/healthy")
	if got := startSPIRE(t, w.getter("user"), "spire"); !slices.Equal(got, []string{"healthy"}) {
		t.Errorf("with a right to one healthy key, SPIRE loads %s", got)
	}
	w.expect(200, "leaves out 1 stopped", "user", "LIST", "spire/keys", "")
}

func TestAKeyThatIsNamedLikeARouteIsListedAndRead(t *testing.T) {
	t.Parallel()
	w := start(t)
	names := []string{"ca", "ca_chain", "config", "crl", "issuers", "keys", "public_key", "roles", "rotate", "wrapping_key"}
	for _, name := range names {
		w.must(w.admin.CreateKey(t.Context(), &vaultpb.CreateKeyRequest{Name: "spire/" + name, Algorithm: "ecdsa-p256"}))
	}
	if got := startSPIRE(t, w.getter("owner"), "spire"); !slices.Equal(got, names) {
		t.Errorf("SPIRE loads %s", got)
	}
}

// oneKey is an API that has a single key. It can show states that a cluster reaches only after days, or after a restore.
type oneKey struct {
	grpc.ClientConnInterface
	key *vaultpb.Key
}

func (o oneKey) Invoke(_ context.Context, _ string, _, reply any, _ ...grpc.CallOption) error {
	switch reply := reply.(type) {
	case *vaultpb.ListKeyNamesReply:
		stored := fsm.Key{Name: fsm.KeyName(o.key.GetName()), Primary: fsm.Version(o.key.GetPrimaryVersion())}
		for _, v := range o.key.GetVersions() {
			version := fsm.KeyVersion{Version: fsm.Version(v.GetVersion()), State: fsm.StateNamed(v.GetState())}
			if v.GetSuspendedFor() != "" {
				version.Suspension = &fsm.Suspension{Reason: v.GetSuspendedFor()}
			}
			stored.Versions = append(stored.Versions, version)
		}
		if exists, usable := vault.ListsKey(&stored); exists && usable && !o.key.GetHeld() && o.key.GetLockdown() == "" {
			reply.Names = []string{o.key.GetName()}
		}
	case *vaultpb.KeyReply:
		reply.Key, reply.Checked = o.key, new(true)
	}
	return nil
}

func TestTheListAndTheReadAgreeInEveryState(t *testing.T) {
	t.Parallel()
	var states []*vaultpb.KeyVersion
	for s := fsm.StateUnknown + 1; fsm.StateNamed(s.String()) == s; s++ {
		states = append(states, &vaultpb.KeyVersion{State: s.String()}, &vaultpb.KeyVersion{State: s.String(), SuspendedFor: "audit"})
	}
	if len(states) < 16 {
		t.Fatalf("the states are only %v", states)
	}
	k := &vaultpb.Key{Name: "k", Algorithm: "aes-256-gcm", Kind: "ordinary"}
	handler := transit.New(oneKey{key: k}, nil, nil)
	get := func(path string) (int, string) {
		w := httptest.NewRecorder()
		handler.ServeHTTP(w, httptest.NewRequestWithContext(t.Context(), "GET", transit.Prefix+path, nil))
		return w.Code, w.Body.String()
	}
	check := func() {
		listed := startSPIRE(t, get, "transit") != nil
		versions, exists := refreshTerraform(t, get, "transit/keys/k")
		doomed := true
		for _, v := range k.Versions {
			state := fsm.StateNamed(v.State)
			doomed = doomed && state.Doomed()
			if versions[fmt.Sprint(v.Version)] != nil && (state == fsm.StateCompromised || k.Held || k.Lockdown != "") {
				t.Errorf("version %d is shown", v.Version)
			}
		}
		if t.Failed() || exists == doomed || listed != (versions[fmt.Sprint(k.PrimaryVersion)] != nil) {
			t.Fatalf("listed is %t and exists is %t for %v", listed, exists, k)
		}
	}
	for _, first := range states {
		for _, second := range states {
			k.Versions = []*vaultpb.KeyVersion{
				{Version: 1, State: first.State, SuspendedFor: first.SuspendedFor},
				{Version: 2, State: second.State, SuspendedFor: second.SuspendedFor},
			}
			for _, primary := range k.Versions {
				k.PrimaryVersion, k.State = primary.Version, primary.State
				for _, stop := range []*vaultpb.Key{{}, {Held: true}, {Lockdown: "intrusion"}} {
					k.Held, k.Lockdown = stop.Held, stop.Lockdown
					check()
				}
			}
		}
	}
}
