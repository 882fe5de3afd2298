package archive

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"time"

	"github.com/conclave-vault/conclave/internal/stall"
	"github.com/conclave-vault/conclave/internal/system"
	"github.com/conclave-vault/conclave/internal/wholefile"
	"github.com/conclave-vault/conclave/vault/audit/segment"
)

// Store is where an archive is. Names are paths with slashes. Calls end when their context does.
type Store interface {
	Put(ctx context.Context, name string, content []byte) error
	Get(ctx context.Context, name string) ([]byte, error)
}

// maxFile bounds what is read. A segment has 8 MiB and one more batch, but one of the usage log can grow by some batches more.
const maxFile = 64 << 20

var errLarge = fmt.Errorf("it has more than %d MiB, which no file of a log has", maxFile>>20)

func readFile(path string) ([]byte, error) {
	f, err := wholefile.OpenStored(path)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	_ = system.DropCache(f) // read the disk, and not what the kernel remembers; only a hint
	info, err := f.Stat()
	if err != nil {
		return nil, err
	}
	b := bytes.NewBuffer(make([]byte, 0, min(info.Size(), maxFile)+bytes.MinRead)) // one allocation, and no copy
	if _, err = b.ReadFrom(io.LimitReader(f, maxFile+1)); b.Len() > maxFile {
		return nil, fmt.Errorf("%s: %w", path, errLarge)
	}
	return b.Bytes(), err
}

type directory struct{ root string }

// Directory is a store in a folder. The folder must exist: if the node made it, an absent mount would look like an archive.
func Directory(root string) Store { return &directory{root} }

// Put implements Store.
func (d *directory) Put(ctx context.Context, name string, content []byte) error {
	return stall.Write(ctx, d.root, func(p *stall.Progress) error {
		if _, err := os.Stat(d.root); err != nil {
			return fmt.Errorf("%w; make or mount archive.directory", err)
		}
		at := d.root
		for folder := range strings.SplitSeq(filepath.Dir(name), "/") {
			if err := os.Mkdir(filepath.Join(at, folder), 0o700); err != nil && !errors.Is(err, os.ErrExist) {
				return err
			}
			if err := segment.SyncDir(at); err != nil {
				return err
			}
			at = filepath.Join(at, folder)
		}
		p.Transfer(len(content))
		return wholefile.Place(filepath.Join(d.root, name), func(w io.Writer) error {
			_, err := w.Write(content)
			return err
		})
	})
}

// Get implements Store. It makes the file's name durable too: a Put may have been killed just before that.
func (d *directory) Get(ctx context.Context, name string) ([]byte, error) {
	var content []byte
	err := stall.Write(ctx, d.root, func(p *stall.Progress) error {
		path := filepath.Join(d.root, name)
		info, err := os.Stat(path)
		if err != nil {
			return err
		}
		p.Transfer(int(min(info.Size(), maxFile)))
		if content, err = readFile(path); err != nil {
			return err
		}
		return segment.SyncDir(filepath.Dir(path))
	})
	if err != nil {
		return nil, err
	}
	return content, nil
}

// NameMark stands for a file's name in the arguments of a Program.
const NameMark = "{name}"

// Program is a store behind two commands. Write gets a file on its standard input, and Read prints one.
type Program struct{ Write, Read []string }

// environment is what the node was started with. Settings of its HSM's module come in later, and are nobody else's.
var environment = os.Environ()

// Put implements Store. The input is a file in memory and no pipe: if the node is killed, the program must not take half a file for a whole one.
func (p Program) Put(ctx context.Context, name string, content []byte) error {
	in, err := system.MemoryFile("archive")
	if err != nil {
		return fmt.Errorf("making the input of archive.write: %w", err)
	}
	defer in.Close()
	if _, err := in.WriteAt(content, 0); err != nil {
		return fmt.Errorf("making the input of archive.write: %w", err)
	}
	return stall.Program(ctx, p.Write[0], func() error { return run(ctx, "archive.write", p.Write, name, in, nil) })
}

// Get implements Store.
func (p Program) Get(ctx context.Context, name string) ([]byte, error) {
	var out bounded
	err := stall.Program(ctx, p.Read[0], func() error { return run(ctx, "archive.read", p.Read, name, nil, &out) })
	if err != nil {
		return nil, err
	}
	return out.b, nil
}

// programError keeps what a program said out of its text. That may have an address with a credential, and every client sees the status.
type programError struct {
	error
	said string
}

func run(ctx context.Context, setting string, command []string, name string, in io.Reader, out io.Writer) error {
	args := make([]string, len(command))
	for i, a := range command {
		args[i] = strings.ReplaceAll(a, NameMark, name)
	}
	var said tail
	p := exec.CommandContext(ctx, args[0], args[1:]...)
	p.Env, p.Stdin, p.Stdout, p.Stderr = environment, in, out, &said
	system.OwnGroup(p) // all that it starts ends with it
	p.Cancel = func() error { return system.Kill(-p.Process.Pid) }
	p.WaitDelay = time.Second
	err := p.Run()
	if err == nil {
		return nil
	}
	if ctx.Err() != nil {
		err = context.Cause(ctx)
	}
	return &programError{fmt.Errorf("%s: %w", setting, err), string(bytes.TrimSpace(said.b))}
}

// bounded takes a file, and refuses more.
type bounded struct{ b []byte }

// Write implements io.Writer.
func (w *bounded) Write(b []byte) (int, error) {
	if len(w.b)+len(b) > maxFile {
		return 0, errLarge
	}
	w.b = append(w.b, b...)
	return len(b), nil
}

// tail keeps the end of what a program said.
type tail struct{ b []byte }

const maxTail = 1000

// Write implements io.Writer.
func (w *tail) Write(b []byte) (int, error) {
	w.b = append(w.b, b...)
	w.b = w.b[max(0, len(w.b)-maxTail):]
	return len(b), nil
}
