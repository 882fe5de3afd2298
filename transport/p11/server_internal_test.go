package p11

import (
	"bytes"
	"io"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"testing"
)

func stacks() string {
	all := make([]byte, 8<<20)
	return string(all[:runtime.Stack(all, true)])
}

func TestNewerClientsAreToldVersionZero(t *testing.T) {
	w := start(t, nil)
	for _, version := range []byte{0, 1, 2, 255} {
		p, err := w.dial(version)
		must(t, err)
		p.call(ckrCryptokiNotInitialized, "C_GetInfo")
		p.send(greeting)
		p.receive(ckrOK)
		if got := p.call(ckrOK, "C_GetInfo")[0].([]byte); !bytes.Equal(got, []byte{2, 40}) {
			t.Errorf("it speaks PKCS #11 %v", got)
		}
		p.send(wire(uint32(67), counted([]byte("uu")), 1, 0)) // C_SessionCancel of 3.0
		p.receive(ckrFunctionNotSupported)
	}
}

func TestTheTokenIsReadOnly(t *testing.T) {
	w := start(t, nil)
	p := w.open()
	if flags := p.call(ckrOK, "C_GetTokenInfo", slot)[4].(uint64); flags != 0x40a {
		t.Errorf("its flags are %x", flags)
	}
	p.session = p.call(ckrOK, "C_OpenSession", slot, ckfSerialSession|ckfRWSession)[0].(uint64)
	for _, name := range strings.Fields("InitToken InitPIN SetPIN CreateObject CopyObject DestroyObject SetAttributeValue GenerateKey GenerateKeyPair UnwrapKey") {
		p.call(ckrTokenWriteProtected, "C_"+name, p.session)
		w.says("C_"+name, "CKR_TOKEN_WRITE_PROTECTED", "read-only")
	}
}

func TestSessions(t *testing.T) {
	w := start(t, nil)
	p, other := w.open(), w.open()
	state := func(p *program, want uint64) {
		t.Helper()
		if got := p.call(ckrOK, "C_GetSessionInfo", p.session)[1]; got != want {
			t.Errorf("the state is %v, want %d", got, want)
		}
	}
	pin := array([]byte("hunter2"))
	p.call(ckrUserNotLoggedIn, "C_Logout", p.session)
	p.call(ckrUserTypeInvalid, "C_Login", p.session, 0, pin)
	p.call(ckrOK, "C_Login", p.session, ckuUser, pin)
	p.call(ckrUserAlreadyLoggedIn, "C_Login", p.session, ckuUser, pin)
	state(p, 1)
	state(other, 0)
	p.call(ckrOK, "C_CloseSession", p.session)
	p.call(ckrSessionHandleInvalid, "C_GetSessionInfo", p.session)

	p.call(ckrSlotIDInvalid, "C_OpenSession", slot+1, ckfSerialSession)
	p.call(ckrSessionParallelNotSupported, "C_OpenSession", slot, 0)
	for range maxSessions {
		p.session = p.call(ckrOK, "C_OpenSession", slot, ckfSerialSession|ckfRWSession)[0].(uint64)
	}
	state(p, 2)
	p.call(ckrSessionCount, "C_OpenSession", slot, ckfSerialSession)
	other.call(ckrSessionHandleInvalid, "C_CloseSession", p.session)
	p.call(ckrOK, "C_CloseAllSessions", slot)
	p.call(ckrOK, "C_OpenSession", slot, ckfSerialSession)
	p.call(ckrOK, "C_Finalize")
	p.call(ckrCryptokiNotInitialized, "C_OpenSession", slot, ckfSerialSession)
	state(other, 0)
	if strings.Contains(w.logged(), "hunter2") {
		t.Error("the PIN is in the log")
	}
}

func TestLimitsOfConnections(t *testing.T) {
	w := start(t, nil)
	var all []*program
	for range maxConnections {
		all = append(all, w.open())
	}
	if _, err := w.dial(0); err == nil {
		t.Fatal("one too many is served")
	}
	w.says("turned away", "limit")

	p := all[0]
	p.call(ckrArgumentsBad, "C_GetAttributeValue", p.session, 1, uint32(maxAttributes+1), make([]byte, 8*(maxAttributes+1)))
	p.call(ckrArgumentsBad, "C_GetInfo", true)
	p.send(wire(numberOf("C_GetInfo"), counted([]byte("u"))))
	p.receive(ckrArgumentsBad)
	_, err := io.WriteString(p.conn, "GET / HTTP/1.1\r\n\r\n")
	must(t, err)
	eventually(t, "its place", func() bool { _, err := w.dial(0); return err == nil })
	w.says("connection ended", "does not speak")

	w.stop()
	if _, err := all[1].conn.Read(make([]byte, 1)); err != io.EOF {
		t.Errorf("after the token's end a program reads: %v", err)
	}
	eventually(t, "the token's goroutines to end", func() bool { return !strings.Contains(stacks(), "p11.(*Token)") })
}

func TestWhoIsLetIn(t *testing.T) {
	token := New(Config{Logger: slog.New(slog.DiscardHandler)})
	for uid, want := range map[int]bool{token.uid: true, 0: true, token.uid + 1: false} {
		if token.serves(uid) != want {
			t.Errorf("user %d: want %v", uid, want)
		}
	}
	if !New(Config{OtherUsers: true}).serves(token.uid + 1) {
		t.Error("a shared socket is not shared")
	}
	l, err := net.Listen("unix", filepath.Join(t.TempDir(), "s"))
	must(t, err)
	defer l.Close()
	conn, err := net.Dial("unix", l.Addr().String())
	must(t, err)
	defer conn.Close()
	if pid, uid, err := peer(conn); pid != os.Getpid() || uid != os.Geteuid() || err != nil {
		t.Errorf("the peer is process %d of user %d: %v", pid, uid, err)
	}
	pipe, _ := net.Pipe()
	if _, err := token.admit(pipe, 0); err == nil {
		t.Error("a connection without a known peer is let in")
	}
}

func FuzzFramesRoundTrip(f *testing.F) {
	f.Add(wire(uint32(1), uint32(2), uint32(3), []byte("aabbb")))
	f.Add(wire(uint32(1), uint32(0), uint32(absent)))
	f.Fuzz(func(t *testing.T, stream []byte) {
		first, err := readFrame(bytes.NewReader(stream))
		if err != nil {
			return
		}
		second, err := readFrame(bytes.NewReader(first.encode()))
		if err != nil || second.serial != first.serial || !bytes.Equal(second.body, first.body) || !bytes.Contains(stream, first.body) {
			t.Errorf("%+v became %+v: %v", first, second, err)
		}
	})
}

// FuzzEveryCallHasAWellFormedAnswer makes three calls as a program that has a session and the handles of real keys.
func FuzzEveryCallHasAWellFormedAnswer(f *testing.F) {
	w := start(f, nil)
	w.create("e", "ecdsa-p256", "")
	w.create("r", "rsa-2048", "")
	objects, err := w.token.catalog.objects(f.Context())
	must(f, err)
	for _, mechanism := range [][]byte{wire(ecdsaRaw, 1), wire(ecdsaSHA256, 1), wire(rsaPKCS, 3), wire(uint32(0xd), 0x250, 2, 32, 3)} {
		begin, digest := request("C_SignInit", 1, mechanism), array(make([]byte, 32))
		f.Add(begin, request("C_SignUpdate", 1, digest), request("C_SignFinal", 1, uint32(256)))
		f.Add(begin, request("C_Sign", 1, digest, uint32(0)), request("C_Sign", 1, digest, uint32(256)))
	}
	f.Add(request("C_FindObjectsInit", 1, uint32(2), class(ckoPrivateKey), has(ckaLabel, []byte("e@1"))), request("C_FindObjects", 1, uint32(9)), request("C_FindObjectsFinal", 1))
	f.Add(request("C_GetAttributeValue", 1, 3, uint32(3), ckaModulus, uint32(0), ckaSign, uint32(1), ckaValue, uint32(9)), request("C_Finalize"), greeting)
	f.Add(request("C_GetSlotList", true, uint32(1)), request("C_GetSlotInfo", slot), request("C_GetTokenInfo", slot))
	f.Add(request("C_GetMechanismList", slot, uint32(99)), request("C_GetMechanismInfo", slot, 1), request("C_GetMechanismInfo", slot, 0x1041))
	f.Add(request("C_Login", 1, ckuUser, array(nil)), request("C_GetSessionInfo", 1), request("C_Logout", 1))
	f.Add(request("C_DigestInit", 1, uint32(0x250), uint32(absent)), request("C_GetOperationState", 1, uint32(999)), request("SaveHandles"))
	f.Add(request("C_SetOperationState", 1, array(wire(0x250, true, []byte("sha\x03"), make([]byte, 104))), 0, 0),
		request("C_DigestFinal", 1, uint32(64)), request("RestoreHandles", array(wire(true, 1, uint32(1), 1, 4, make([]byte, 32)))))
	f.Fuzz(func(t *testing.T, first, second, third []byte) {
		a := newApplication(w.token, slog.New(slog.DiscardHandler))
		a.initialized, a.objects, a.sessions[1], a.lastSession = true, objects[:len(objects):len(objects)], &session{}, 1
		for _, body := range [][]byte{first, second, third} {
			parse(a.answer(t.Context(), frame{body: bytes.Clone(body)}).body)
		}
	})
}
