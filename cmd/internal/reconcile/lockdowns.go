package reconcile

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/conclave-vault/conclave/cmd/internal/document"
	"github.com/conclave-vault/conclave/cmd/internal/lookup"
	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/transport/client"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

// readLockdowns returns none to a caller who may not list them, such as a team's officer. lockdownsLeft then
// assumes the worst.
func readLockdowns(ctx context.Context, c *client.Client, visible *visibility) ([]*vaultpb.Lockdown, error) {
	reply, err := c.ListLockdowns(ctx, &vaultpb.ListLockdownsRequest{})
	return reply.GetItems(), visible.tolerate(err, "the lockdowns")
}

// selects reports whether a lockdown covers the key by its class or a label. A description has no owner, and so cannot change it.
func (s *Spec) selects(l *vaultpb.Lockdown) bool {
	flag, selector, _ := strings.Cut(l.GetKeys(), " ")
	switch name, value, _ := strings.Cut(selector, "="); {
	case flag == "--class":
		return *s.Class == selector
	case flag != "--label":
		return false
	case name == fsm.UsersLabel:
		return slices.ContainsFunc(s.Users, func(user string) bool { return fsm.ShortName(user).Alike(fsm.Who(value)) })
	default:
		has, is := s.Labels[name]
		return is && has == value
	}
}

// lockdownsLeft names the lockdowns that cover a key now, and would not cover it with the class, labels and users of want.
// If all is empty, the caller may not list lockdowns, and any change of those fields may end the one that the key reports.
func lockdownsLeft(k *vaultpb.Key, want Spec, all []*vaultpb.Lockdown) (left []string) {
	if k.GetLockdown() == "" {
		return nil
	}
	have, next := SpecOf(k), SpecOf(k)
	if want.Class != nil {
		next.Class = want.Class
	}
	if want.Labels != nil {
		next.Labels = want.Labels
	}
	if want.Users != nil {
		next.Users = lookup.ShortNames(want.Users)
	}
	for _, l := range all {
		if have.selects(l) && !next.selects(l) {
			left = append(left, fmt.Sprintf("%s (reason %q)", l.GetKeys(), l.GetReason()))
		}
	}
	loses := *have.Class != *next.Class || len(lookup.Except(have.Users, next.Users)) > 0
	for name, value := range have.Labels {
		now, has := next.Labels[name]
		loses = loses || !has || now != value
	}
	if len(all) == 0 && loses {
		return []string{fmt.Sprintf("%q, if it selects the key by what changes", k.GetLockdown())}
	}
	return left
}

// planLockdowns adds a line for the lockdowns that a step ends for its key. The cluster demands the approval of lift for that, so a
// change that does it is not among the restrictions that come first.
func (p *Plan) planLockdowns(s *step, k *vaultpb.Key) error {
	if k.GetLockdown() == "" {
		return nil
	}
	all, err := p.has.lockdowns()
	s.widening("lockdown", "leave", lockdownsLeft(k, s.want, all))
	if s.first == nil || len(all) == 0 {
		return err
	}
	if len(lockdownsLeft(k, Spec{Class: s.first.Class}, all)) > 0 {
		s.first = s.restrictions(false)
	}
	if s.first == nil || s.first.Users == nil {
		return nil
	}
	for _, user := range lookup.Except(s.have.Users, s.first.Users) {
		if len(lockdownsLeft(k, Spec{Users: lookup.Except(s.have.Users, []string{user})}, all)) > 0 {
			s.first.Users = append(s.first.Users, user)
		}
	}
	return nil
}

// noteLockdowns lists the lockdowns in force. They are not part of a file, so they are no difference from it.
func (p *Plan) noteLockdowns() error {
	all, err := p.has.lockdowns()
	for _, l := range all {
		p.Say("note: the lockdown %s is in force (reason %q)", document.OneLine(l.GetKeys()), l.GetReason())
	}
	return err
}

// LockdownsLeftByMove is for the dry run of a move to another class.
func LockdownsLeftByMove(ctx context.Context, c *client.Client, name, class string) ([]string, error) {
	reply, err := c.GetKey(ctx, &vaultpb.GetKeyRequest{Name: name})
	if err != nil || reply.GetKey().GetLockdown() == "" {
		return nil, err
	}
	all, err := readLockdowns(ctx, c, newVisibility(ctx, c))
	return lockdownsLeft(reply.GetKey(), Spec{Class: &class}, all), err
}
