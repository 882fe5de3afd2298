package server

import (
	"archive/tar"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"github.com/spf13/cobra"
	"golang.org/x/term"

	"github.com/conclave-vault/conclave/cmd/internal/cli"
)

// FilesCommand is `conclave files`.
func FilesCommand() *cobra.Command {
	var from, to string
	cmd := &cobra.Command{
		Use:   "files (--pack PATH | --unpack DIR)",
		Short: "Copy files out of or into a node's container",
		Long: `Write or read a tar archive. Use this command instead of kubectl cp, which needs a tar program that the image lacks.

  kubectl exec POD -- /conclave files --pack /var/tmp/recovery | tar -x
  tar -c alice.answer | kubectl exec -i POD -- /conclave files --unpack DIR

Only regular files are copied, and only their owner can read the copies. An unpacked file replaces one of the same name once it is
complete. See conclave help recover-pods.`,
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			switch {
			case (from == "") == (to == ""):
				return cli.BadArgument("give either --pack PATH or --unpack DIR", "")
			case to != "":
				return unpack(cmd.InOrStdin(), to)
			case isTerminal(cmd.OutOrStdout()):
				return cli.BadArgument("--pack writes an archive, and stdout is a terminal", "add: | tar -x   (and run kubectl exec without -t)")
			}
			return pack(cmd.OutOrStdout(), from)
		},
	}
	cmd.Flags().StringVar(&from, "pack", "", "write the file or directory at this `path` to standard output")
	cmd.Flags().StringVar(&to, "unpack", "", "extract standard input into this `directory`, which is created if it is missing")
	return cmd
}

func isTerminal(w io.Writer) bool {
	f, ok := w.(*os.File)
	return ok && term.IsTerminal(int(f.Fd()))
}

// pack writes an archive whose names begin with the last element of path.
func pack(w io.Writer, path string) error {
	path, err := filepath.Abs(path)
	if err == nil {
		_, err = os.Stat(path)
	}
	if err != nil {
		return err
	}
	archive, parent := tar.NewWriter(w), os.DirFS(filepath.Dir(path))
	err = fs.WalkDir(parent, filepath.Base(path), func(name string, entry fs.DirEntry, err error) error {
		if err == nil && entry.Type().IsRegular() {
			err = packFile(archive, parent, name)
		}
		if errors.Is(err, fs.ErrNotExist) { // a running node removes old backups and drafts
			return nil
		}
		return err
	})
	if err != nil {
		return fmt.Errorf("packing %s: %w", path, err)
	}
	return archive.Close()
}

func packFile(archive *tar.Writer, dir fs.FS, name string) error {
	f, err := dir.Open(name)
	if err != nil {
		return err
	}
	defer func() { _ = f.Close() }()
	info, err := f.Stat() // of the open file, because the node may have replaced the one that was listed
	if err != nil {
		return err
	}
	err = archive.WriteHeader(&tar.Header{Name: name, Mode: 0o600, Size: info.Size(), ModTime: info.ModTime().Truncate(time.Second)})
	if err == nil {
		_, err = io.CopyN(archive, f, info.Size())
	}
	return err
}

// unpack extracts an archive, and writes nothing outside dir.
func unpack(r io.Reader, dir string) error {
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return err
	}
	root, err := os.OpenRoot(dir)
	if err != nil {
		return err
	}
	defer func() { _ = root.Close() }()
	for archive, empty := tar.NewReader(r), true; ; empty = false {
		h, err := archive.Next()
		switch {
		case errors.Is(err, io.EOF) && empty:
			return cli.BadArgument("standard input has no files", "tar -c FILE | kubectl exec -i …")
		case errors.Is(err, io.EOF):
			_, err = io.Copy(io.Discard, r) // tar fails if nobody reads its padding
			return err
		case err != nil:
			return cli.BadArgument("standard input is not a complete, uncompressed tar archive: "+err.Error(), "")
		case h.Typeflag == tar.TypeDir:
		case h.Typeflag != tar.TypeReg || !filepath.IsLocal(h.Name):
			return cli.BadArgument(fmt.Sprintf("%q in the archive is not a regular file below %s", h.Name, dir), "")
		default:
			if err := unpackFile(root, filepath.Clean(h.Name), archive); err != nil {
				return fmt.Errorf("unpacking %q: %w", h.Name, err)
			}
		}
	}
}

func unpackFile(root *os.Root, name string, content io.Reader) error {
	if err := root.MkdirAll(filepath.Dir(name), 0o700); err != nil {
		return err
	}
	draft := filepath.Join(filepath.Dir(name), "."+rand.Text())
	f, err := root.OpenFile(draft, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return err
	}
	_, err = io.Copy(f, content)
	if err = errors.Join(err, f.Sync(), f.Close()); err == nil {
		err = root.Rename(draft, name)
	}
	if err != nil {
		return errors.Join(err, root.Remove(draft))
	}
	return nil
}
