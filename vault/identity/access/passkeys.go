package access

import (
	"cmp"
	"context"
	"net/url"
	"slices"
	"strings"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/vault/policy"
)

// Passkeys is what a caller may know of them.
type Passkeys struct {
	Items   []*fsm.Passkey // by holder and date
	Address string
	Groups  []string // for which a new passkey of the caller would count
	Index   uint64
}

// Passkeys lists the caller's, or all for a caller who may list groups. With a request, it lists those with which the caller can decide it.
func (k *Keeper) Passkeys(ctx context.Context, c policy.Principal, request string) (Passkeys, error) {
	s, err := k.plane.CurrentFor(ctx, c, fsm.ReadApprovals, fsm.Resource{})
	if err != nil {
		return Passkeys{}, err
	}
	found := Passkeys{Address: s.Cluster().PasskeyAddress, Index: s.Applied()}
	if found.Address == "" {
		return found, nil
	}
	_, found.Groups = s.Passkeys().Seats(c.ID, c.Credential)
	switch r := s.Approvals().Request(request); {
	case r != nil:
		found.Items = s.Approvals().EligiblePasskeys(r, c.ID)
	case request != "": // the caller cannot tell it from a request that is hidden from them
	case policy.Authorize(s, c, fsm.ReadGroups, fsm.Resource{}) == nil:
		found.Items = s.Passkeys().All()
	default:
		found.Items = s.Passkeys().Of(fsm.WhoOf(c.ID))
	}
	slices.SortStableFunc(found.Items, func(a, b *fsm.Passkey) int {
		return cmp.Or(cmp.Compare(a.Holder.Who, b.Holder.Who), cmp.Compare(a.At, b.At))
	})
	return found, nil
}

// RevokePasskeys revokes one passkey of a person, or all of theirs if passkey is empty.
func (k *Keeper) RevokePasskeys(ctx context.Context, c policy.Principal, id fsm.RequestID, who, passkey, reason string) (uint64, error) {
	s, err := k.plane.CurrentFor(ctx, c, fsm.ReadApprovals, fsm.Resource{})
	if err != nil {
		return 0, err
	}
	holder, err := s.ReadWho(who)
	if c.ID.Role() == fsm.RoleAdministrator { // the error of a name that fits several people lists them
		holder, err = resolve(s, who)
	}
	if err != nil {
		return 0, invalid(err)
	}
	done, err := k.plane.Order(ctx, c, id, fsm.RevokePasskeys{Who: holder, ID: passkey, Reason: reason})
	return done.Index, err
}

// Origin writes the address of a console as browsers write its origin. It leaves anything else for the state machine to refuse.
func Origin(address string) string {
	u, err := url.Parse(address)
	if err != nil || u.Scheme != "https" || u.User != nil || !slices.Contains([]string{"/", "/console", "/console/"}, u.RequestURI()) {
		return address
	}
	return "https://" + strings.TrimSuffix(strings.ToLower(u.Host), ":443")
}
