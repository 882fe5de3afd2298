package transport_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/google/uuid"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/transport/incident"
	"github.com/conclave-vault/conclave/transport/transporttest"
	"github.com/conclave-vault/conclave/transport/vaultpb"
	"github.com/conclave-vault/conclave/vault/audit/usage"
)

// BenchmarkReplayOfManyKeys has an auditor ask about 100,000 keys, each with one archived use.
func BenchmarkReplayOfManyKeys(b *testing.B) {
	const keys = 100_000
	c := transporttest.Start(b, "n1")
	auditor := incident.New(clientAs(c, fsm.RoleAuditor, "audrey"), time.Now())
	for i := range keys {
		if i == keys/2 { // each identity's writes are limited
			c.Admin = c.Cluster.Client(fsm.RoleAdministrator, "second")
		}
		e := usage.Entry{
			Time: time.Now(), KeyID: uuid.NewString(), Key: fmt.Sprintf("team-%d/%d", i%100, i), Version: 1,
			Action: string(fsm.OpEncrypt), Principal: string(c.Admin.ID), Outcome: usage.Done,
		}
		c.Propose(fsm.CreateKey{
			ID: fsm.KeyID(e.KeyID), Name: fsm.KeyName(e.Key), Algorithm: "aes-256-gcm", Class: fsm.ClassStandard,
			Material: fsm.Material{Generation: 1, Blob: make([]byte, 40), MAC: make([]byte, 32)},
		})
		if _, err := c.Node("n1").Uses.Log().Append(b.Context(), &e); err != nil {
			b.Fatal(err)
		}
	}
	c.ArchiveUses()
	for b.Loop() {
		all, err := auditor.Uses(b.Context(), &vaultpb.ReplayUsesRequest{}, func() {})
		if err != nil || len(all.GetItems()) != keys {
			b.Fatalf("%d lines: %v", len(all.GetItems()), err)
		}
	}
}
