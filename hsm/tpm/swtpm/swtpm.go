// Package swtpm runs swtpm, a software TPM, for development clusters and tests. It gives no protection, because the
// TPM's state is a plain file.
package swtpm

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"time"

	"github.com/conclave-vault/conclave/hsm/tpm"
	"github.com/conclave-vault/conclave/internal/system"
)

const (
	socketName = "tpm.sock"
	pollEvery  = 10 * time.Millisecond
)

// Socket returns the path at which the TPM in dir takes commands.
func Socket(dir string) string { return filepath.Join(dir, socketName) }

// checkInstalled returns an error that says how to install swtpm, if swtpm is not on the PATH.
func checkInstalled() error {
	if _, err := exec.LookPath("swtpm"); err != nil {
		return errors.New("swtpm is not installed; on Debian, run: apt-get install swtpm")
	}
	return nil
}

// Start runs a software TPM, and waits until it answers or ctx is done. The TPM keeps its state in dir, which Start creates if necessary,
// and listens only on Unix sockets there. The returned function kills the TPM as a power cut would, and may be called repeatedly. The TPM
// is also killed when this process exits.
func Start(ctx context.Context, dir string) (stop func(), err error) {
	if err := errors.Join(checkInstalled(), os.MkdirAll(dir, 0o700)); err != nil {
		return nil, err
	}
	life, kill := context.WithCancel(context.WithoutCancel(ctx))
	// The paths are relative, because dir may be too long for a socket address, or may contain a comma, which separates swtpm's options.
	// The .ctrl socket is created because the TPM Software Stack (TSS) libraries expect it.
	cmd := exec.CommandContext(life, "swtpm", "socket", "--tpm2", "--tpmstate", "dir=.,mode=0600", "--flags", "not-need-init,startup-clear",
		"--server", "type=unixio,mode=0600,path="+socketName, "--ctrl", "type=unixio,mode=0600,path="+socketName+".ctrl")
	var output bytes.Buffer
	cmd.Dir, cmd.Stderr = dir, &output
	system.OwnGroup(cmd)
	system.DieWithThread(cmd)
	exited := make(chan error, 1)
	go func() {
		runtime.LockOSThread() // DieWithThread kills swtpm when this thread exits, so keep the thread
		defer runtime.UnlockOSThread()
		exited <- cmd.Run()
		close(exited)
	}()
	stop = func() {
		kill()
		<-exited //nolint:errcheck // it reports the kill
	}
	for device := (tpm.Device{Path: Socket(dir)}); device.Ping() != nil; {
		select {
		case err := <-exited:
			stop()
			return nil, fmt.Errorf("swtpm in %s exited (%v): %s", dir, err, bytes.TrimSpace(output.Bytes()))
		case <-ctx.Done():
			stop()
			return nil, fmt.Errorf("waiting for swtpm in %s: %w", dir, ctx.Err())
		case <-time.After(pollEvery):
		}
	}
	return stop, nil
}
