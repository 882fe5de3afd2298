package cli

import (
	"context"
	"io"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

// TestCtrlCIsNoEndOfInput: Ctrl-C ends the program that fills the pipe too, and the pipe's end may be seen before the signal.
func TestCtrlCIsNoEndOfInput(t *testing.T) {
	for name, read := range map[string]func(*Env) ([]byte, error){
		"whole": func(e *Env) ([]byte, error) { return e.ReadInput(StandardStream, MaxMessage, "") },
		"stream": func(e *Env) ([]byte, error) {
			in, err := OpenInput(e.Ctx, e, StandardStream)
			if err != nil {
				return nil, err
			}
			defer in.Close()
			return io.ReadAll(in)
		},
	} {
		synctest.Test(t, func(t *testing.T) {
			ctx, interrupt := context.WithCancel(t.Context())
			defer interrupt()
			began := time.Now()
			if got, err := read(&Env{Ctx: ctx, Deps: Deps{Stdin: strings.NewReader("all")}}); err != nil || string(got) != "all" || time.Since(began) != 0 {
				t.Errorf("%s: an input that is there at once: %q, %v, after %v", name, got, err, time.Since(began))
			}
			pipe, filler := io.Pipe()
			time.AfterFunc(time.Minute, func() { filler.Close() })
			time.AfterFunc(time.Minute+100*time.Millisecond, interrupt)
			if _, err := read(&Env{Ctx: ctx, Deps: Deps{Stdin: pipe}}); err == nil {
				t.Errorf("%s: half an input passes for the whole", name)
			}
		})
	}
}
