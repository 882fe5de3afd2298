package cli

import (
	"cmp"
	"context"
	"errors"
	"os"
	"os/exec"
	"strings"

	"golang.org/x/term"

	"github.com/conclave-vault/conclave/internal/system"
)

// paged has a pager show what run writes, so that its beginning does not leave the screen. Like git it takes $PAGER, or less, which ends at once if
// all fits. Where nobody looks, or there is no pager, run writes as always.
func (e *Env) paged(run func() error) error {
	out, ok := e.Deps.Stdout.(*os.File)
	if !ok || e.Flags.noPager || !term.IsTerminal(int(out.Fd())) {
		return run()
	}
	program := cmp.Or(strings.TrimSpace(e.Deps.Getenv("PAGER")), "less")
	if _, err := exec.LookPath(strings.Fields(program)[0]); err != nil {
		return run()
	}
	e.Look()                                             // at the terminal, before a pipe takes its place
	pager := system.Shell(context.Background(), program) // Ctrl-C is for the pager
	pager.Stdout, pager.Stderr = out, os.Stderr
	if e.Deps.Getenv("LESS") == "" {
		pager.Env = append(os.Environ(), "LESS=FRX")
	}
	in, err := pager.StdinPipe()
	if err != nil {
		return err
	}
	if err := pager.Start(); err != nil {
		return errors.Join(err, in.Close())
	}
	deps := e.Deps
	e.Deps.Stdout = in
	if f, ok := e.Deps.Stderr.(*os.File); ok && term.IsTerminal(int(f.Fd())) {
		e.Deps.Stderr = in
	}
	err = run()
	e.Deps = deps
	_ = in.Close()                            // the pager may have gone
	_ = pager.Wait()                          // and its exit code says nothing of the command
	if errors.Is(err, system.ErrBrokenPipe) { // the person has seen enough
		return nil
	}
	return err
}
