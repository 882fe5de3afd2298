package objects

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/vault/control"
	"github.com/conclave-vault/conclave/vault/guard"
	"github.com/conclave-vault/conclave/vault/policy"
)

// Imported is an object as another server had it.
type Imported struct {
	Key fsm.KeyName // FOLDER/IDENTIFIER
	NewObject
	State     fsm.KeyState // pre-active, active, deactivated or compromised
	InitialAt fsm.Time     // zero: not known
}

// longAgo is the activation date of an object whose server recorded no date at all.
var longAgo = fsm.TimeOf(time.Unix(1, 0))

// Import stores an object under its existing identifier, and returns its key once it is committed.
func (o *Store) Import(ctx context.Context, c policy.Principal, id fsm.RequestID, in Imported) (fsm.Key, uint64, error) {
	s, err := o.current(ctx, c)
	if err != nil {
		return fsm.Key{}, 0, err
	}
	folder := in.Key.Folder()
	if folder == "" {
		if err := policy.Authorize(s, c, fsm.ActionImportObject, fsm.Resource{Name: in.Key}); err != nil {
			return fsm.Key{}, 0, err
		}
		return fsm.Key{}, 0, fmt.Errorf("%w: the key of an imported object is FOLDER/IDENTIFIER, not %.80q", control.ErrInvalid, in.Key)
	}
	identifier := string(in.Key[len(folder)+1:])
	command := fsm.ImportObject{New: fsm.CreateObject{ID: o.cfg.NewKeyID(), Folder: folder, Object: fsm.Object{Identifier: identifier}}}
	if err := o.cfg.Control.Authorize(ctx, c, fsm.ActionImportObject, s.Concerned(command)); err != nil { // before the HSM works
		return fsm.Key{}, 0, err
	}
	n, err := in.dated(o.Now())
	if err != nil {
		return fsm.Key{}, 0, err
	}
	if err := o.seal(ctx, &command.New, n); err != nil {
		return fsm.Key{}, 0, err
	}
	if command.New.Object.Identifier, command.New.Object.InitialAt = identifier, in.InitialAt; in.State.Ended() {
		command.Ended = in.State
	}
	r, err := o.cfg.Control.Write(ctx, c, id, in, command)
	if err != nil {
		return fsm.Key{}, 0, err
	}
	return o.cfg.Written(ctx, in.Key, r)
}

// dated returns the object with dates that give it its state. An active one whose dates say otherwise would stop its database.
func (in Imported) dated(now fsm.Time) (NewObject, error) {
	n := in.NewObject
	reached := func(t fsm.Time) bool { return !t.IsZero() && !t.After(now) }
	switch {
	case len(n.Secret) == 0:
		return n, fmt.Errorf("%w: an imported object needs its secret", control.ErrInvalid)
	case in.State == fsm.StateDeactivated || in.State == fsm.StateCompromised:
		if !reached(n.ActivateAt) {
			n.ActivateAt = 0
		}
	case in.State != fsm.StateActive && in.State != fsm.StatePreActive:
		return n, fmt.Errorf("%w: the state of an imported object is pre-active, active, deactivated or compromised", control.ErrInvalid)
	case !in.State.FitsDates(n.ActivateAt, n.DeactivateAt, now):
		return n, fmt.Errorf("%w: the object's activation and deactivation dates contradict the state %s", control.ErrInvalid, in.State)
	}
	if in.State == fsm.StateActive || in.State == fsm.StateDeactivated { // it was activated at some time
		if reached(in.InitialAt) {
			n.ActivateAt = cmp.Or(n.ActivateAt, in.InitialAt)
		}
		n.ActivateAt = cmp.Or(n.ActivateAt, longAgo)
	}
	return n, nil
}

// Rename gives the object of a ref one name in place of all that it has.
func (o *Store) Rename(ctx context.Context, c policy.Principal, id fsm.RequestID, ref, to, reason string) (fsm.Key, uint64, error) {
	k, _, err := o.Get(ctx, c, ref)
	if errors.Is(err, guard.ErrNotFound) {
		err = o.ifPermitted(ctx, c, fsm.ActionOf(fsm.RenameObject{}), ref, err)
	}
	if err != nil {
		return fsm.Key{}, 0, err
	}
	rename := fsm.RenameObject{Name: k.Name, To: to, Reason: reason}
	r, err := o.cfg.Control.Write(ctx, c, id, rename, rename)
	if err != nil {
		return fsm.Key{}, 0, err
	}
	return o.cfg.Written(ctx, k.Name, r)
}

// UniqueNamesIn returns the folder, at or above this one, that demands unique names, or "", with the index of the state.
func (o *Store) UniqueNamesIn(ctx context.Context, c policy.Principal, folder string) (string, uint64, error) {
	policy.Note(ctx, fsm.ReadKey)
	s, err := o.current(ctx, c)
	if err != nil {
		return "", 0, err
	}
	if err := fsm.ValidKeyName(folder); err != nil {
		return "", 0, fmt.Errorf("%w: %w", control.ErrInvalid, err)
	}
	if err := policy.Authorize(s, c, fsm.ReadKey, fsm.Resource{Name: fsm.KeyName(folder), Class: fsm.ClassStandard}); err != nil {
		return "", 0, err
	}
	return s.FolderRequiringUniqueNames(folder), s.Applied(), nil
}
