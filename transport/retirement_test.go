package transport_test

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/google/uuid"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/transport/kind"
	"github.com/conclave-vault/conclave/transport/vaultpb"
	"github.com/conclave-vault/conclave/vault/vaulttest"
)

// retireFolder creates keys with two versions and no material of their own. It returns a request that retires their folder, pay.
func (w watched) retireFolder(algorithm string, names ...string) *vaultpb.RetireVersionsRequest {
	material := fsm.Material{Generation: 1, Blob: []byte("wrapped"), MAC: make([]byte, 32)}
	for _, name := range names {
		id := fsm.KeyID(uuid.NewString())
		w.c.Propose(fsm.CreateKey{ID: id, Name: fsm.KeyName(name), Algorithm: algorithm, Class: fsm.ClassStandard, Material: material})
		w.c.Propose(fsm.RotateKey{ID: id, Name: fsm.KeyName(name), Version: 2, Material: material})
	}
	vaulttest.AwaitTick()
	now := time.Now().Truncate(time.Second)
	return &vaultpb.RetireVersionsRequest{
		Folder: "pay", ReplacedBefore: timestamppb.New(now), DestroyFrom: timestamppb.New(now.Add(30 * 24 * time.Hour)),
	}
}

func skippedKeys(r *vaultpb.RetirementReply) (names []string) {
	for _, v := range r.GetReport().GetSkipped() {
		names = append(names, v.GetKey())
	}
	return names
}

func TestARetirementTakesAndNamesOnlyWhatItsCallerMay(t *testing.T) {
	w := newWatched(t, "n1", "n2")
	kim, eve := clientAs(w.c, fsm.RoleUser, "kim"), clientAs(w.c, fsm.RoleUser, "eve")
	order := w.retireFolder("aes-256-gcm", "pay/a", "pay/elsewhere", "pay/here", "pay/hidden", "pay/unsigned")
	destroy := []string{string(fsm.ActionDestroy)}
	for _, rule := range []fsm.Rule{
		{Scope: "pay", Actions: destroy},
		{Scope: "pay/elsewhere", Actions: destroy, Deny: true, From: []string{"10.0.0.0/8"}},
		{Scope: "pay/here", Actions: destroy, Deny: true, From: []string{"127.0.0.0/8"}},
		{Scope: "pay/hidden", Actions: []string{string(fsm.ActionDestroy), string(fsm.ReadKey)}, Deny: true},
		{Scope: "pay/unsigned", Actions: []string{string(fsm.ActionSignOff)}, Deny: true},
	} {
		rule.Who = "kim"
		w.c.Propose(fsm.ChangeGrants{Add: []fsm.Grant{{Rule: rule}}})
	}
	if _, err := eve.RetireVersions(t.Context(), order); kind.Of(err) != kind.Denied {
		t.Errorf("a caller without a right: %v", err)
	}
	begun, err := kim.RetireVersions(t.Context(), order)
	must(t, err)
	byID := &vaultpb.GetRetirementRequest{Id: begun.GetId()}
	result, err := kim.AwaitRetirement(t.Context(), byID)
	must(t, err)
	denied := []string{"pay/here", "pay/unsigned"}
	counted := result.GetReport().GetSkips()[0].GetVersions()
	if result.GetChangedVersions() != 2 || !slices.Equal(skippedKeys(result), denied) || counted != 2 {
		t.Errorf("the result: %v", result)
	}
	for _, name := range append(denied, "pay/hidden") {
		if w.c.Node("n1").Replica.State().KeyRecord(fsm.KeyName(name)).Versions[0].SignedOff() {
			t.Errorf("%s is signed off", name)
		}
	}
	if _, err := eve.GetRetirement(t.Context(), byID); kind.Of(err) != kind.NotFound {
		t.Errorf("another user reads the result: %v", err)
	}
	if audited, err := w.auditor.GetRetirement(t.Context(), byID); err != nil || len(skippedKeys(audited)) != 3 {
		t.Errorf("an auditor reads: %v, %v", audited, err)
	}
}

func TestTheSkippedVersionsOfARetirementComeInPages(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	w := newWatched(t, "n1")
	names := make([]string, 2100)
	for i := range names {
		names[i] = fmt.Sprintf("pay/%04d", i)
	}
	order := w.retireFolder("hmac-sha256", names...)
	order.DryRun = true
	first, err := w.admin.RetireVersions(t.Context(), order)
	must(t, err)
	order.PageToken = first.GetNextPageToken()
	second, err := w.admin.RetireVersions(t.Context(), order)
	must(t, err)
	if got := append(skippedKeys(first), skippedKeys(second)...); !slices.Equal(got, names) || second.GetNextPageToken() != "" {
		t.Errorf("two pages have %d versions, and are followed by %q", len(got), second.GetNextPageToken())
	}
}
