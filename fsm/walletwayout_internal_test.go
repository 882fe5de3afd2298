package fsm

import (
	"fmt"
	"math/big"
	"slices"
	"testing"
)

// FillWalletTable makes a wallet's "spends", "withdrawals" or "allowances" count as full, without a million entries.
func (m *Machine) FillWalletTable(wallet KeyName, table string) {
	m.work.windows.add(walletRecordID(wallet, table), big.NewInt(MaxSpends))
	m.Publish()
}

// FillRequestIDs makes the cluster's table of request ids count as full.
func (m *Machine) FillRequestIDs() {
	m.work.requests.ordinary = fullRequests{m.work.requests.ordinary}
	m.Publish()
}

type fullRequests struct{ requestTable }

func (fullRequests) Len() int             { return MaxAllRequests }
func (f fullRequests) copy() requestTable { return fullRequests{f.requestTable.copy()} }

func TestWaysOutHaveTheirOwnRoomAmongRequests(t *testing.T) {
	request := func(role Role, name string, wayOut bool) *ChangeRequest {
		r := &ChangeRequest{By: ActorOf("c", role, name), WayOut: wayOut}
		r.Expires = 2
		return r
	}
	flood := func(wayOut bool) (all []*ChangeRequest) {
		for i := range maxChangeRequests {
			all = append(all, request(RoleUser, fmt.Sprint("app", i/MaxOpenRequests), wayOut))
		}
		return all
	}
	ordinary, both := flood(false), slices.Concat(flood(false), flood(true))
	for name, c := range map[string]struct {
		r    *ChangeRequest
		open []*ChangeRequest
		fits bool
	}{
		"another transfer":                 {request(RoleUser, "ops", false), ordinary, false},
		"the flooding identity's rescue":   {request(RoleUser, "app0", true), ordinary, true},
		"a foreign identity's rescue":      {request(RoleForeign, "corp/ops", true), ordinary, true},
		"a rescue in a flood of rescues":   {request(RoleUser, "ops", true), both, true},
		"one identity's 65th rescue":       {request(RoleUser, "app0", true), both, false},
		"foreign identities have a bound":  {request(RoleForeign, "corp/ops", true), both, false},
		"a transfer in a flood of rescues": {request(RoleUser, "app0", false), flood(true), true},
	} {
		if err := c.r.room(c.open, 1); (err == nil) != c.fits {
			t.Errorf("%s: %v", name, err)
		}
	}
}
