package main

import (
	"errors"
	"fmt"
	"net/netip"
	"os"
	"runtime"

	"golang.org/x/sys/unix"
)

// namespace is a network namespace with loopback and one TUN device. It exists while its files are open, or a process is in it.
type namespace struct {
	handle *os.File
	device *os.File // each read and write is one IP packet
}

// onOwnThread runs f on a thread that ends with it, so that no other goroutine finds itself in the namespace that f has entered.
func onOwnThread(f func() error) error {
	done := make(chan error)
	go func() {
		runtime.LockOSThread()
		done <- f()
	}()
	return <-done
}

// newNamespace gives the device an address in a /24.
func newNamespace(addr netip.Addr) (n namespace, err error) {
	const name = "wan"
	err = onOwnThread(func() error {
		if err := unix.Unshare(unix.CLONE_NEWNET); err != nil {
			return fmt.Errorf("unshare: %w", err)
		}
		tun, err := unix.Open("/dev/net/tun", unix.O_RDWR|unix.O_CLOEXEC|unix.O_NONBLOCK, 0)
		if err != nil {
			return fmt.Errorf("opening /dev/net/tun: %w", err)
		}
		err = ioctl(tun, unix.TUNSETIFF, name, flags(unix.IFF_TUN|unix.IFF_NO_PI))
		n.device = os.NewFile(uintptr(tun), name) // only now can it be polled
		socket, noSocket := unix.Socket(unix.AF_INET, unix.SOCK_DGRAM|unix.SOCK_CLOEXEC, 0)
		if err := errors.Join(err, noSocket); err != nil {
			return err
		}
		n.handle, err = os.Open("/proc/thread-self/ns/net")
		return errors.Join(err,
			ioctl(socket, unix.SIOCSIFADDR, name, func(r *unix.Ifreq) error { return r.SetInet4Addr(addr.AsSlice()) }),
			ioctl(socket, unix.SIOCSIFNETMASK, name, func(r *unix.Ifreq) error { return r.SetInet4Addr([]byte{255, 255, 255, 0}) }),
			ioctl(socket, unix.SIOCSIFTXQLEN, name, func(r *unix.Ifreq) error { r.SetUint32(maxQueued); return nil }),
			ioctl(socket, unix.SIOCSIFFLAGS, name, flags(unix.IFF_UP)),
			ioctl(socket, unix.SIOCSIFFLAGS, "lo", flags(unix.IFF_UP)),
			unix.Close(socket))
	})
	return n, err
}

func flags(set uint16) func(*unix.Ifreq) error {
	return func(r *unix.Ifreq) error { r.SetUint16(set); return nil }
}

func ioctl(fd int, request uint, device string, fill func(*unix.Ifreq) error) error {
	r, err := unix.NewIfreq(device)
	if err == nil {
		err = fill(r)
	}
	if err == nil {
		err = unix.IoctlIfreq(fd, request, r)
	}
	if err != nil {
		return fmt.Errorf("ioctl %#x on %s: %w", request, device, err)
	}
	return nil
}

// enter runs f in the namespace. Sockets that f opens stay in it. Goroutines that f starts are outside.
func (n namespace) enter(f func() error) error {
	return onOwnThread(func() error {
		if err := unix.Setns(int(n.handle.Fd()), unix.CLONE_NEWNET); err != nil {
			return fmt.Errorf("setns: %w", err)
		}
		return f()
	})
}

// path names the namespace for other processes.
func (n namespace) path() string { return fmt.Sprintf("/proc/%d/fd/%d", os.Getpid(), n.handle.Fd()) }

func (n namespace) close() { _, _ = n.device.Close(), n.handle.Close() } // nothing is buffered
