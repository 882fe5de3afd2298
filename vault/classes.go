package vault

import (
	"context"
	"errors"
	"fmt"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/hsm"
	"github.com/conclave-vault/conclave/vault/control"
	"github.com/conclave-vault/conclave/vault/guard"
	"github.com/conclave-vault/conclave/vault/policy"
)

// Classes are the rules that keys are under.
type Classes struct{ plane *control.Plane }

// Class is a class with how many keys are of it.
type Class struct {
	fsm.Class
	Keys uint64
}

func classIn(s *fsm.State, name string) (Class, error) {
	c, found := s.Classes().Get(name)
	if !found {
		return Class{}, &control.NoClassError{Name: name}
	}
	return Class{Class: c, Keys: keysOf(s, name)}, nil
}

// Get returns a class. Whoever has a certificate may read what the rules are.
func (cs *Classes) Get(ctx context.Context, c policy.Principal, name string) (Class, uint64, error) {
	s, err := cs.plane.CurrentFor(ctx, c, fsm.ReadClasses, fsm.Resource{})
	if err != nil {
		return Class{}, 0, err
	}
	class, err := classIn(s, name)
	return class, s.Applied(), err
}

// List lists the built-in classes, strictest first, then the custom ones by name. There are few: no pages.
func (cs *Classes) List(ctx context.Context, c policy.Principal) ([]Class, uint64, error) {
	s, err := cs.plane.CurrentFor(ctx, c, fsm.ReadClasses, fsm.Resource{})
	if err != nil {
		return nil, 0, err
	}
	var all []Class
	for _, class := range s.Classes().All() {
		all = append(all, Class{Class: class, Keys: keysOf(s, class.Name)})
	}
	return all, s.Applied(), nil
}

// checkAlgorithms refuses names that no device will ever have: a misspelt one would allow less than its author thinks.
func checkAlgorithms(c fsm.Class) error {
	for _, a := range c.Algorithms {
		if !hsm.Algorithm(a).Known() {
			return fmt.Errorf("%w: unknown algorithm %q; known are %v", control.ErrInvalid, a, hsm.Algorithms())
		}
	}
	return nil
}

// Create makes a custom class.
func (cs *Classes) Create(ctx context.Context, c policy.Principal, id fsm.RequestID, class fsm.Class) (Class, uint64, error) {
	return cs.write(ctx, c, id, class, fsm.CreateClass{Class: class})
}

// Update replaces a custom class. What raises a control is a restriction, and answered when no node goes by the old one.
func (cs *Classes) Update(ctx context.Context, c policy.Principal, id fsm.RequestID, class fsm.Class, revision uint64, reason string) (Class, uint64, error) {
	return cs.write(ctx, c, id, class, fsm.UpdateClass{Class: class, Revision: revision, Reason: reason})
}

func (cs *Classes) write(ctx context.Context, c policy.Principal, id fsm.RequestID, class fsm.Class, cmd fsm.Command) (Class, uint64, error) {
	if err := checkAlgorithms(class); err != nil {
		return Class{}, 0, err
	}
	if _, err := cs.plane.Order(ctx, c, id, cmd); err != nil {
		return Class{}, 0, err
	}
	s := cs.plane.State()
	is, err := classIn(s, class.Name)
	return is, s.Applied(), err
}

// Delete removes a custom class that no key is of.
func (cs *Classes) Delete(ctx context.Context, c policy.Principal, id fsm.RequestID, name string) (uint64, error) {
	if _, err := cs.plane.Order(ctx, c, id, fsm.DeleteClass{Name: name}); err != nil {
		return 0, err
	}
	return cs.plane.State().Applied(), nil
}

// maxEffects bounds what a check of a class lists.
const maxEffects = 1000

// Check says what UpdateClass, or SetKeyClass of the named key, would do now. It changes nothing, and promises nothing: by the time of
// the change keys may have been made.
func (cs *Classes) Check(ctx context.Context, c policy.Principal, class fsm.Class, key fsm.KeyName) (fsm.ClassCheck, uint64, error) {
	s, err := cs.plane.CurrentFor(ctx, c, fsm.CheckClass, fsm.Resource{})
	if errors.Is(err, policy.ErrDenied) && key != "" { // a caller who may move the key must see what that does
		if policy.Authorize(s, c, fsm.ActionOf(fsm.SetKeyClass{}), s.OfKey(key)) == nil {
			err = nil
		}
	}
	if err != nil {
		return fsm.ClassCheck{}, 0, err
	}
	class = s.NormalClass(class)
	name := class.Name
	if key != "" {
		k, found := s.Key(key)
		if !found {
			return fsm.ClassCheck{}, 0, fmt.Errorf("%w: there is no key %q", guard.ErrNotFound, key)
		}
		if k.Destroyed() {
			return fsm.ClassCheck{}, 0, fmt.Errorf("%w: key %q is destroyed, so its class can no longer change", guard.ErrKeyState, key)
		}
		to, err := classIn(s, class.Name)
		if err != nil {
			return fsm.ClassCheck{}, 0, err
		}
		class, name = to.Class, k.Class
	} else if err := fsm.ValidClass(class); err != nil {
		return fsm.ClassCheck{}, 0, fmt.Errorf("%w: %w", control.ErrInvalid, err)
	}
	was, err := classIn(s, name)
	if err != nil {
		return fsm.ClassCheck{}, 0, err
	}
	return class.Check(s, was.Class, key, cs.plane.Clock.Stamp(ctx), maxEffects), s.Applied(), checkAlgorithms(class)
}

// keysOf is how many keys of a class people have: those of the cluster itself are not listed either.
func keysOf(s *fsm.State, class string) uint64 {
	n := s.Classes().Count(class)
	for _, own := range s.Keys(fsm.OwnKeys, "", control.MaxPage) {
		if own.Class == class {
			n--
		}
	}
	return uint64(n)
}
