package p11

import (
	"context"
	"log/slog"
	"maps"
	"slices"
)

const (
	slot        = 1
	maxSessions = 256 // of one program; Java opens one for each thread that signs
)

// call is a function of PKCS #11 as p11-kit numbers it. Arguments and results are the signatures that its messages carry.
type call struct {
	name, arguments, results string
	run                      func(a *application, ctx context.Context, in *decoder, out *encoder) error
	refusal                  error // instead of run
}

const callInitialize = 1

var (
	errReadOnly  = ckrTokenWriteProtected.because("the token is read-only; make and change keys with `conclave key`, and put certificates into the folder of --certificates")
	errOnlySigns = ckrFunctionNotSupported.because("the token only signs; verify with the public key, and use `conclave encrypt` and `conclave decrypt` for other keys")
)

// calls has what the token answers, and what it refuses with a reason. Every other call is CKR_FUNCTION_NOT_SUPPORTED.
var calls = map[uint32]call{
	callInitialize: {"C_Initialize", "ayyay", "", (*application).initialize, nil},

	2:  {"C_Finalize", "", "", (*application).finalize, nil},
	3:  {"C_GetInfo", "", "vsusv", (*application).info, nil},
	4:  {"C_GetSlotList", "yfu", "au", (*application).slotList, nil},
	5:  {"C_GetSlotInfo", "u", "ssuvv", (*application).slotInfo, nil},
	6:  {"C_GetTokenInfo", "u", "ssssuuuuuuuuuuuvvs", (*application).tokenInfo, nil},
	7:  {"C_GetMechanismList", "ufu", "au", (*application).mechanismList, nil},
	8:  {"C_GetMechanismInfo", "uu", "uuu", (*application).mechanismInfo, nil},
	10: {"C_OpenSession", "uu", "u", (*application).openSession, nil},
	11: {"C_CloseSession", "u", "", (*application).closeSession, nil},
	12: {"C_CloseAllSessions", "u", "", (*application).closeAllSessions, nil},
	13: {"C_GetSessionInfo", "u", "uuuu", (*application).sessionInfo, nil},
	16: {"C_GetOperationState", "ufy", "ay", (*application).operationState, nil},
	17: {"C_SetOperationState", "uayuu", "", (*application).setOperationState, nil},
	18: {"C_Login", "uuay", "", (*application).login, nil},
	19: {"C_Logout", "u", "", (*application).logout, nil},
	24: {"C_GetAttributeValue", "uufA", "aAu", (*application).attributeValue, nil},
	26: {"C_FindObjectsInit", "uaA", "", (*application).findInit, nil},
	27: {"C_FindObjects", "ufu", "au", (*application).find, nil},
	28: {"C_FindObjectsFinal", "u", "", (*application).findFinal, nil},
	37: {"C_DigestInit", "uM", "", (*application).digestInit, nil},
	38: {"C_Digest", "uayfy", "ay", (*application).digest, nil},
	39: {"C_DigestUpdate", "uay", "", (*application).digestUpdate, nil},
	41: {"C_DigestFinal", "ufy", "ay", (*application).digestFinal, nil},
	42: {"C_SignInit", "uMu", "", (*application).signInit, nil},
	43: {"C_Sign", "uayfy", "ay", (*application).sign, nil},
	44: {"C_SignUpdate", "uay", "", (*application).signUpdate, nil},
	45: {"C_SignFinal", "ufy", "ay", (*application).signFinal, nil},

	callSaveHandles:    {"SaveHandles", "", "ay", (*application).saveHandles, nil},
	callRestoreHandles: {"RestoreHandles", "ay", "", (*application).restoreHandles, nil},

	9:  {name: "C_InitToken", refusal: errReadOnly},
	14: {name: "C_InitPIN", refusal: errReadOnly},
	15: {name: "C_SetPIN", refusal: errReadOnly},
	20: {name: "C_CreateObject", refusal: errReadOnly},
	21: {name: "C_CopyObject", refusal: errReadOnly},
	22: {name: "C_DestroyObject", refusal: errReadOnly},
	25: {name: "C_SetAttributeValue", refusal: errReadOnly},
	58: {name: "C_GenerateKey", refusal: errReadOnly},
	59: {name: "C_GenerateKeyPair", refusal: errReadOnly},
	61: {name: "C_UnwrapKey", refusal: errReadOnly},
	29: {name: "C_EncryptInit", refusal: errOnlySigns},
	33: {name: "C_DecryptInit", refusal: errOnlySigns},
	48: {name: "C_VerifyInit", refusal: errOnlySigns},
	60: {name: "C_WrapKey", refusal: errOnlySigns},
	62: {name: "C_DeriveKey", refusal: errOnlySigns},
	63: {name: "C_SeedRandom", refusal: ckrRandomNoRNG},
	64: {name: "C_GenerateRandom", refusal: ckrRandomNoRNG},
}

// application is what PKCS #11 calls a program that uses the token: one connection.
type application struct {
	token       *Token
	log         *slog.Logger
	initialized bool
	loggedIn    bool
	sessions    map[uint64]*session
	lastSession uint64
	objects     []*object           // the handle is the index plus one; none is given twice
	handles     map[identity]uint64 // of those objects
	unapproved  unapproved
}

// session has at most one search, one signature and one digest under way.
type session struct {
	flags     uint64
	searching bool
	found     []uint64 // handles that the program has not fetched yet
	signing   *signing
	digesting *digesting
}

func newApplication(t *Token, log *slog.Logger) *application {
	return &application{token: t, log: log, sessions: map[uint64]*session{}, handles: map[identity]uint64{}}
}

// answer carries out a call. Whatever the bytes are, there is an answer.
func (a *application) answer(ctx context.Context, f frame) frame {
	in, out := &decoder{rest: f.body}, encoder{}
	number, arguments := in.uint32(), string(in.bytes())
	c, known := calls[number]
	out.uint32(number)
	out.bytes([]byte(c.results))
	var err error
	switch {
	case f.tooLarge:
		for _, s := range a.sessions { // it may have been a part of a message, and nothing must be signed without it
			s.signing, s.digesting = nil, nil
		}
		err = ckrDeviceMemory.because("a call is larger than %d bytes; have the program sign in parts, or sign a digest", maxMessage)
	case in.bad, c.run != nil && arguments != c.arguments:
		err = errMalformed
	case !a.initialized && number != callInitialize && number != callRestoreHandles:
		err = ckrCryptokiNotInitialized
	case !known:
		err = ckrFunctionNotSupported
	case c.run == nil:
		err = c.refusal
	default:
		err = c.run(a, ctx, in, &out)
	}
	if err != nil {
		rv, err := coded(err)
		if err != error(rv) && ctx.Err() == nil {
			a.log.Warn("refused", "call", c.name, "err", err)
		}
		out = failure(rv)
	}
	return frame{serial: f.serial, body: out}
}

// session ends the reading of a call's arguments, and finds its session.
func (a *application) session(in *decoder, handle uint64) (*session, error) {
	if err := in.end(); err != nil {
		return nil, err
	}
	if s, open := a.sessions[handle]; open {
		return s, nil
	}
	return nil, ckrSessionHandleInvalid
}

// ofSlot ends the reading of a call's arguments, and checks its slot.
func ofSlot(in *decoder, id uint64) error {
	if err := in.end(); err != nil || id == slot {
		return err
	}
	return ckrSlotIDInvalid
}

func (a *application) initialize(_ context.Context, in *decoder, _ *encoder) error {
	greeting, _, _ := in.array(), in.bool(), in.array() // the rest is pReserved, which means nothing here
	if in.end() != nil || string(greeting) != handshake {
		return errMalformed
	}
	a.initialized = true
	return nil
}

func (a *application) finalize(_ context.Context, in *decoder, _ *encoder) error {
	if err := in.end(); err != nil {
		return err
	}
	*a = *newApplication(a.token, a.log)
	return nil
}

func (a *application) info(_ context.Context, in *decoder, out *encoder) error {
	out.raw(2, 40) // of PKCS #11
	out.padded("Conclave", 32)
	out.ulong(0)
	out.padded("conclave p11", 32)
	out.raw(1, 0)
	return in.end()
}

func (a *application) slotList(_ context.Context, in *decoder, out *encoder) error {
	in.bool() // only slots with a token: it has one
	out.ulongs([]uint64{slot}, in.room())
	return in.end()
}

func (a *application) slotInfo(_ context.Context, in *decoder, out *encoder) error {
	out.padded("Conclave", 64)
	out.padded("Conclave", 32)
	out.ulong(ckfTokenPresent)
	out.raw(1, 0, 1, 0) // versions of hardware and firmware
	return ofSlot(in, in.ulong())
}

func (a *application) tokenInfo(_ context.Context, in *decoder, out *encoder) error {
	out.padded("conclave", 32) // the label
	out.padded("Conclave", 32)
	out.padded("p11", 16)
	out.padded("1", 16) // the serial number
	out.ulong(ckfTokenInitialized | ckfUserPINInitialized | ckfWriteProtected)
	out.ulong(maxSessions, uint64(len(a.sessions)), maxSessions, unavailableInformation)                      // sessions: limit and count, of all and of those that write
	out.ulong(255, 0)                                                                                         // the lengths of a PIN
	out.ulong(unavailableInformation, unavailableInformation, unavailableInformation, unavailableInformation) // memory
	out.raw(1, 0, 1, 0)
	out.padded("", 16) // it has no clock
	return ofSlot(in, in.ulong())
}

func (a *application) mechanismList(_ context.Context, in *decoder, out *encoder) error {
	id, room := in.ulong(), in.room()
	all := slices.Collect(maps.Keys(mechanisms))
	for _, h := range hashes {
		all = append(all, h.mechanism)
	}
	slices.Sort(all)
	out.ulongs(all, room)
	return ofSlot(in, id)
}

func (a *application) mechanismInfo(_ context.Context, in *decoder, out *encoder) error {
	id, number := in.ulong(), in.ulong()
	if err := ofSlot(in, id); err != nil {
		return err
	}
	switch m, known := mechanisms[number]; {
	case hashOfDigest(number) != 0:
		out.ulong(0, 0, ckfDigest)
	case !known:
		return ckrMechanismInvalid
	case m.keyType == ckkRSA:
		out.ulong(2048, 4096, ckfSign)
	default:
		out.ulong(256, 521, ckfSign|ckfECPrimeField|ckfECNamedCurve|ckfECUncompressed)
	}
	return nil
}

// openSession also opens a session for writing, which PKCS #11 would have a read-only token refuse: OpenSSH asks for no other kind. It writes nothing all the same.
func (a *application) openSession(_ context.Context, in *decoder, out *encoder) error {
	id, flags := in.ulong(), in.ulong()
	switch err := ofSlot(in, id); {
	case err != nil:
		return err
	case flags&ckfSerialSession == 0:
		return ckrSessionParallelNotSupported
	case len(a.sessions) >= maxSessions:
		return ckrSessionCount.because("the program has %d sessions, which is the limit; it must close some", maxSessions)
	}
	a.lastSession++
	a.sessions[a.lastSession] = &session{flags: flags & (ckfSerialSession | ckfRWSession)}
	out.ulong(a.lastSession)
	return nil
}

func (a *application) closeSession(_ context.Context, in *decoder, _ *encoder) error {
	handle := in.ulong()
	if _, err := a.session(in, handle); err != nil {
		return err
	}
	delete(a.sessions, handle)
	a.loggedIn = a.loggedIn && len(a.sessions) != 0
	return nil
}

func (a *application) closeAllSessions(_ context.Context, in *decoder, _ *encoder) error {
	if err := ofSlot(in, in.ulong()); err != nil {
		return err
	}
	clear(a.sessions)
	a.loggedIn = false
	return nil
}

func (a *application) sessionInfo(_ context.Context, in *decoder, out *encoder) error {
	s, err := a.session(in, in.ulong())
	if err != nil {
		return err
	}
	var state uint64
	if a.loggedIn {
		state += cksUser
	}
	if s.flags&ckfRWSession != 0 {
		state += cksReadWrite
	}
	out.ulong(slot, state, s.flags, 0)
	return nil
}

// login takes any PIN and gives nothing: the token says that it needs none, but some programs log in all the same.
func (a *application) login(_ context.Context, in *decoder, _ *encoder) error {
	handle, user := in.ulong(), in.ulong()
	clear(in.array()) // it may be the PIN of another token
	switch _, err := a.session(in, handle); {
	case err != nil:
		return err
	case user != ckuUser:
		return ckrUserTypeInvalid
	case a.loggedIn:
		return ckrUserAlreadyLoggedIn
	}
	a.loggedIn = true
	return nil
}

func (a *application) logout(_ context.Context, in *decoder, _ *encoder) error {
	if _, err := a.session(in, in.ulong()); err != nil {
		return err
	}
	if !a.loggedIn {
		return ckrUserNotLoggedIn
	}
	a.loggedIn = false
	return nil
}
