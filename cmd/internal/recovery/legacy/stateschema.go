package legacy

import (
	"github.com/conclave-vault/conclave/fsm"
)

// The messages that snapshots and log entries share, with the field numbers of the old release's fsm.proto. Times are Unix
// milliseconds and durations are nanoseconds, as they are today.

func nodeMessage(n *fsm.Node) field {
	return message(fields{
		1: text(&n.ID), 2: text(&n.Datacenter), 3: text(&n.ClusterAddr), 4: text(&n.APIAddr), 5: blob(&n.IdentityKey),
		6: blob(&n.ExchangeKey), 13: text(&n.UnsealedBoot),
	})
}

func certificateMessage(c *fsm.Certificate) field {
	return message(fields{
		1: text(&c.Serial), 2: text(&c.Role), 3: text(&c.Name), 4: number(&c.NotBefore), 5: number(&c.NotAfter),
		6: number(&c.IssuedAt), 7: number(&c.RevokedAt), 8: text(&c.Reason),
	})
}

func rosterMessage(r *fsm.Roster) field {
	custodian := func(c *fsm.Custodian) field {
		return message(fields{1: text(&c.Name), 2: text(&c.Recipient), 3: blob(&c.SigningKey)})
	}
	node := func(n *fsm.RosterNode) field { return message(fields{1: text(&n.ID), 2: blob(&n.ExchangeKey)}) }
	signature := func(s *fsm.RosterSignature) field {
		return message(fields{1: text(&s.Custodian), 2: blob(&s.Signature)})
	}
	return message(fields{
		1: number(&r.Version), 2: text(&r.ClusterID), 3: number(&r.Threshold), 4: repeated(&r.Custodians, custodian),
		5: repeated(&r.Nodes, node), 6: digest(&r.Previous), 7: repeated(&r.Signatures, signature),
	})
}

func dealMessage(d *fsm.Deal) field {
	return message(fields{1: number(&d.Generation), 2: repeated(&d.Commitments, blob), 4: repeated(&d.Check, blob)})
}

func masterMessage(m *fsm.Master) field {
	return message(fields{
		1: number(&m.Generation), 2: number(&m.Threshold), 3: repeated(&m.Commitments, blob), 4: repeated(&m.Check, blob),
		5: number(&m.Since), 6: text(&m.Ceremony),
	})
}

func classMessage(c *fsm.Class) field {
	approval := func(a *fsm.Approval) field {
		return message(fields{1: text(&a.Operation), 2: number(&a.Quorum), 3: repeated(&a.Groups, text[string])})
	}
	return message(fields{
		1: text(&c.Name), 2: text(&c.Description), 3: flag(&c.HardwareOnly), 4: repeated(&c.Algorithms, text[string]), 5: flag(&c.Export),
		6: number(&c.OriginatorPeriod), 7: number(&c.RecipientPeriod), 8: number(&c.RotateEvery), 9: number(&c.RotateUses),
		10: number(&c.Budget.Operations), 11: number(&c.Budget.Bytes), 12: number(&c.Budget.Period), 13: number(&c.MinDestroyWait),
		14: repeated(&c.Approvals, approval), 15: flag(&c.MFA), 16: text(&c.Lease), 17: number(&c.LeaseDuration), 18: text(&c.UsageLog),
		19: flag(&c.Exact), 20: flag(&c.DecryptWhileSuspended), 21: number(&c.CreatedAt), 22: number(&c.Revision),
	})
}

func labelMessage(l *fsm.Label) field { return message(fields{1: text(&l.Name), 2: text(&l.Value)}) }

func linkMessage(l *fsm.Link) field { return message(fields{1: text(&l.Kind), 2: text(&l.Target)}) }

func materialMessage(m *fsm.Material) field {
	return message(fields{
		1: number(&m.Generation), 2: flag(&m.Exportable), 3: flag(&m.HardwareSafe), 4: blob(&m.PublicKey), 5: blob(&m.Blob), 6: blob(&m.MAC),
	})
}

// keyMessage always gives the key its Metadata, and each version its Dates. See withoutEmptyParts.
func keyMessage(k *fsm.Key) field {
	k.Metadata = new(fsm.Metadata)
	return message(fields{
		1: text(&k.ID), 2: text(&k.Name), 3: text(&k.Algorithm), 4: text(&k.Class), 5: text(&k.Owner), 6: repeated(&k.Labels, labelMessage),
		7: number(&k.CreatedAt), 8: number(&k.Primary), 9: repeated(&k.Versions, versionMessage), 10: number(&k.Revision),
		11: message(fields{
			1: number(&k.Barrier.State), 2: number(&k.Barrier.Index), 3: repeated(&k.Barrier.Waited, text[fsm.NodeID]),
		}),
		12: text(&k.Metadata.Description), 13: text(&k.Metadata.Purpose), 14: repeated(&k.Metadata.Links, linkMessage),
		41: flag(&k.NeverExportable),
	})
}

func versionMessage(v *fsm.KeyVersion) field {
	v.Dates = new(fsm.Dates)
	receipt := func(r *fsm.Receipt) field {
		return message(fields{1: text(&r.Node), 2: text(&r.Boot), 3: text(&r.Erasure), 4: number(&r.Index), 5: number(&r.At)})
	}
	destruction := func(d *fsm.Destruction) field {
		return message(fields{1: number(&d.BegunAt), 2: number(&d.DoneAt), 3: repeated(&d.Receipts, receipt)})
	}
	return message(fields{
		1: number(&v.Version), 2: number(&v.State), 3: text(&v.Reason), 4: number(&v.CreatedAt), 5: number(&v.ActivatedAt),
		6: number(&v.ChangedAt), 7: number(&v.ChangedIndex), 8: number(&v.CompromisedAt), 9: number(&v.OccurredAt),
		10: number(&v.DestroyAt), 11: number(&v.Before), 12: number(&v.Generation), 13: flag(&v.Exportable), 14: blob(&v.PublicKey),
		15: blob(&v.Blob), 16: blob(&v.MAC), 17: flag(&v.MadeInSoftware), 18: number(&v.Dates.ActivateAt), 19: number(&v.Dates.DeactivateAt),
		20: number(&v.Dates.ProcessingEndedAt), 21: optional(&v.Destruction, destruction), 40: flag(&v.Imported),
		41: number(&v.Dates.ExportedAt),
	})
}

func amountMessage(a *fsm.Amount) field {
	return message(fields{1: number(&a.Operations), 2: number(&a.Bytes)})
}

func limitMessage(l *fsm.UseLimit) field {
	return message(fields{1: amountMessage(&l.Amount), 2: number(&l.Per), 3: flag(&l.Exact)})
}

func accountMessage(a *fsm.UseAccount) field {
	block := func(b *fsm.UseBlock) field {
		return message(fields{
			1: text(&b.Node), 2: text(&b.Boot), 3: number(&b.Opened), 4: number(&b.Seq), 5: amountMessage(&b.Reserved),
			6: amountMessage(&b.Settled), 7: number(&b.Void),
		})
	}
	return message(fields{1: amountMessage(&a.Spent), 2: repeated(&a.Blocks, block)})
}

func useMessage(u *fsm.Use) field {
	version := func(v *fsm.VersionUse) field {
		return message(fields{1: number(&v.Version), 2: number(&v.LastUsed), 3: accountMessage(&v.Protected)})
	}
	return message(fields{
		1: text(&u.Key), 2: limitMessage(&u.Limit), 3: number(&u.Window), 4: accountMessage(&u.Limited), 5: repeated(&u.Versions, version),
		6: number(&u.Class.Window), 7: amountMessage(&u.Class.Spent),
	})
}
