package tpm

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"time"

	"github.com/google/go-tpm/tpm2"
	"github.com/google/go-tpm/tpm2/transport"
)

const (
	// socketTimeout limits how long one Seal or Unseal may take when the TPM is reached through a socket. A character device needs no such
	// limit, because the kernel's driver times its commands out.
	socketTimeout = time.Minute
	// maxSocketPath is the longest path that fits into Linux's sockaddr_un.
	maxSocketPath = 107
	// maxLoaded is how many handles flushAll asks the TPM to list. It is more objects or sessions than a TPM can hold at once.
	maxLoaded = 64
)

// withConnection runs f with a connection to the TPM.
func (d Device) withConnection(f func(transport.TPM) error) error {
	conn, err := d.connect()
	if errors.Is(err, fs.ErrPermission) {
		return fmt.Errorf("TPM %s: %w; add the node's user to the group that owns it (usually tss)", d.Path, err)
	}
	if err != nil {
		return fmt.Errorf("TPM %s: %w", d.Path, err)
	}
	defer func() { _ = conn.Close() }() // no writes are buffered, so a failed Close loses no data
	t := transport.FromReadWriter(conn)
	err = f(t)
	// Behind a socket there is no resource manager to clean up after a killed process, so its objects and sessions may still occupy the
	// TPM's few slots. If the TPM is out of memory, free all slots and try again.
	if _, socket := conn.(net.Conn); socket && (errors.Is(err, tpm2.TPMRCObjectMemory) || errors.Is(err, tpm2.TPMRCSessionMemory)) {
		if err = errors.Join(flushAll(t, tpm2.TPMHTTransient), flushAll(t, tpm2.TPMHTHMACSession)); err == nil {
			err = f(t)
		}
	}
	if err != nil {
		return fmt.Errorf("TPM %s: %w", d.Path, err)
	}
	return nil
}

// Ping reports whether a TPM 2.0 answers at the path.
func (d Device) Ping() error {
	return d.withConnection(func(t transport.TPM) error {
		_, err := describe(t)
		return err
	})
}

func (d Device) connect() (io.ReadWriteCloser, error) {
	info, err := os.Stat(d.Path)
	switch {
	case err != nil:
		return nil, err
	case info.Mode()&fs.ModeCharDevice != 0:
		return os.OpenFile(d.Path, os.O_RDWR, 0)
	case info.Mode()&fs.ModeSocket != 0:
		return dial(d.Path)
	}
	// Any other kind of file is refused, because writing a TPM command to a regular file or a disk would damage it.
	return nil, errors.New("it is neither a character device nor a socket")
}

func dial(path string) (net.Conn, error) {
	if len(path) > maxSocketPath {
		dir, err := os.Open(filepath.Dir(path))
		if err != nil {
			return nil, err
		}
		defer func() { _ = dir.Close() }()
		path = fmt.Sprintf("/proc/self/fd/%d/%s", dir.Fd(), filepath.Base(path))
	}
	conn, err := net.DialTimeout("unix", path, socketTimeout)
	if err != nil {
		return nil, err
	}
	if err := conn.SetDeadline(time.Now().Add(socketTimeout)); err != nil {
		return nil, errors.Join(err, conn.Close())
	}
	return conn, nil
}

// flush unloads an object or a session from the TPM, to free its slot. Errors are ignored, because the kernel's resource manager or a later
// flushAll then frees the slot.
func flush(t transport.TPM, handle tpm2.TPMHandle) {
	_, _ = tpm2.FlushContext{FlushHandle: handle}.Execute(t)
}

func flushAll(t transport.TPM, kind tpm2.TPMHT) error {
	reply, err := tpm2.GetCapability{Capability: tpm2.TPMCapHandles, Property: uint32(kind) << 24, PropertyCount: maxLoaded}.Execute(t)
	if err != nil {
		return err
	}
	loaded, err := reply.CapabilityData.Data.Handles()
	if err != nil {
		return err
	}
	for _, handle := range loaded.Handle {
		flush(t, handle)
	}
	return nil
}
