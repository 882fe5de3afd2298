package p11

import (
	"context"
	"io"
	"log/slog"
	"net"
	"path/filepath"
	"sync"
	"testing"
)

func TestAProgramOutlastsRestartsThroughARelay(t *testing.T) {
	w := start(t, nil)
	w.create("first", "ecdsa-p256", "")
	w.create("second", "ecdsa-p256", "")
	socket := filepath.Join(filepath.Dir(w.socket), "restarted")
	serve := func(keys ...string) (stop func()) {
		cfg := w.token.cfg
		cfg.Keys = keys
		l, err := net.Listen("unix", socket)
		must(t, err)
		ctx, cancel := context.WithCancel(context.Background())
		ended := make(chan error)
		go func() { ended <- New(cfg).Serve(ctx, l) }()
		stop = sync.OnceFunc(func() { cancel(); must(t, <-ended) })
		t.Cleanup(stop)
		return stop
	}
	stop := serve()
	near, far := net.Pipe()
	ended := make(chan error, 1)
	go func() {
		ended <- (&Relay{Socket: socket, Logger: slog.New(slog.NewTextHandler(w, nil))}).Run(t.Context(), far, far)
	}()
	version := []byte{1}
	_, err := near.Write(version)
	must(t, err)
	_, err = io.ReadFull(near, version)
	must(t, err)
	p := &program{t: t, conn: near}
	p.send(greeting)
	p.receive(ckrOK)
	p.session = p.call(ckrOK, "C_OpenSession", slot, ckfSerialSession)[0].(uint64)
	p.call(ckrOK, "C_Login", p.session, ckuUser, array(nil))
	second, first, digest := p.one(ckoPrivateKey, "second@1"), p.one(ckoPrivateKey, "first@1"), make([]byte, 32)
	p.call(ckrOK, "C_SignInit", p.session, ecdsaSHA256, first)
	p.call(ckrOK, "C_SignUpdate", p.session, array([]byte("half")))

	stop()
	stop = serve("second")
	p.call(ckrOperationNotInitialized, "C_SignFinal", p.session, uint32(512))
	p.call(ckrUserAlreadyLoggedIn, "C_Login", p.session, ckuUser, array(nil))
	p.sign(ckrOK, ecdsaRaw, second, digest)
	w.says("signed", "second@1")
	p.call(ckrKeyHandleInvalid, "C_SignInit", p.session, ecdsaRaw, first)
	if another := p.call(ckrOK, "C_OpenSession", slot, ckfSerialSession)[0].(uint64); another == p.session {
		t.Error("a session's handle is given twice")
	}

	stop()
	p.call(ckrDeviceError, "C_SignInit", p.session, ecdsaRaw, second)
	w.says("does not answer", socket)
	stop = serve()
	p.sign(ckrOK, ecdsaRaw, first, digest)
	w.says("signed", "first@1")

	p.call(ckrOK, "C_SignInit", p.session, ecdsaSHA256, first)
	p.call(ckrDeviceMemory, "C_SignUpdate", p.session, array(make([]byte, maxMessage)))
	p.call(ckrOperationNotInitialized, "C_SignFinal", p.session, uint32(512))

	p.call(ckrOK, "C_Finalize")
	stop()
	serve()
	p.call(ckrCryptokiNotInitialized, "C_GetSessionInfo", p.session)
	must(t, near.Close())
	must(t, <-ended)
}
