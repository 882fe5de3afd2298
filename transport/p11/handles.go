package p11

import (
	"context"
	"maps"
	"slices"
)

// These calls are the relay's, and not p11-kit's. They carry a program's sessions and handles from one token process to the next.
const (
	callSaveHandles    = 0x436f0001
	callRestoreHandles = 0x436f0002
)

// saveHandles leaves out the operations under way, so that no signature can cover only a part of its message.
func (a *application) saveHandles(_ context.Context, in *decoder, out *encoder) error {
	var saved encoder
	saved.raw(boolean(a.loggedIn)...)
	saved.ulong(a.lastSession)
	saved.uint32(uint32(len(a.sessions)))
	for _, handle := range slices.Sorted(maps.Keys(a.sessions)) {
		saved.ulong(handle, a.sessions[handle].flags)
	}
	identities := make([]identity, len(a.objects))
	for id, handle := range a.handles {
		identities[handle-1] = id
	}
	for _, id := range identities {
		saved.raw(id[:]...)
	}
	out.array(saved)
	return in.end()
}

// restoreHandles takes the place of C_Initialize. It gives the program nothing that it could not get by a search: a handle leads
// only to an object that this token offers, and stays invalid while there is none.
func (a *application) restoreHandles(ctx context.Context, in *decoder, _ *encoder) error {
	saved, next := decoder{rest: in.array()}, newApplication(a.token, a.log)
	next.initialized, next.loggedIn, next.lastSession = true, saved.bool(), saved.ulong()
	for range min(saved.uint32(), maxSessions) {
		handle, flags := saved.ulong(), saved.ulong()
		next.sessions[handle] = &session{flags: flags & (ckfSerialSession | ckfRWSession)}
	}
	const size = len(identity{})
	if in.end() != nil || saved.bad || len(saved.rest)%size != 0 || len(saved.rest)/size > maxHandles {
		return errMalformed
	}
	next.objects = make([]*object, len(saved.rest)/size)
	for i := range next.objects {
		next.handles[identity(saved.take(uint32(size)))] = uint64(i + 1)
	}
	if len(next.objects) > 0 {
		offered, err := a.token.catalog.objects(ctx)
		if err != nil {
			return err
		}
		for _, o := range offered {
			if handle := next.handles[o.identity]; handle != 0 {
				next.objects[handle-1] = o
			}
		}
	}
	*a = *next
	return nil
}
