package server

import (
	"archive/tar"
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"time"

	"github.com/spf13/cobra"

	"github.com/conclave-vault/conclave/cmd/internal/node"
	"github.com/conclave-vault/conclave/cmd/internal/node/config"
	"github.com/conclave-vault/conclave/cmd/internal/node/datadir"
	"github.com/conclave-vault/conclave/cmd/internal/node/token"
	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/internal/stall"
	"github.com/conclave-vault/conclave/transport/advice/plain"
	"github.com/conclave-vault/conclave/transport/kind"
)

// In a pod, a command can only be run beside a process that stays, and an image without tar lets no file out. So the server can wait for its cluster,
// and init can write to its standard output. No node founds a cluster by itself: one that has lost its disk would found a second.

// lookEvery is how often a waiting server looks for its cluster.
const lookEvery = 500 * time.Millisecond

// pauseVariable names a file that keeps the node from starting, so that recover and restore can run beside a container's
// first process. It is not a flag, because the chart must also run the images of earlier releases.
const pauseVariable = "CONCLAVE_PAUSE_FILE"

// awaitResume waits while the pause file exists. It reports false if ctx ends first.
func awaitResume(ctx context.Context, log *slog.Logger) bool {
	file := os.Getenv(pauseVariable)
	for first := true; ; first = false {
		if _, err := os.Stat(file); err != nil {
			return true
		}
		if first {
			log.Warn("this node is paused, and starts when the file is removed: conclave help recover-pods", "file", file)
		}
		select {
		case <-time.After(lookEvery):
		case <-ctx.Done():
			return false
		}
	}
}

// undoFSGroup makes the data directory private again. Some storage drivers open it to the pod's group at every mount,
// and the node would then refuse its restart file.
func undoFSGroup(dir string, log *slog.Logger) {
	changed, err := datadir.RemoveGroupAccess(dir)
	if changed > 0 {
		log.Warn("removed the group's permissions from files in the data directory; fsGroup may have added them", "dir", dir, "files", changed)
	}
	if err != nil {
		log.Warn("cannot remove the group's permissions from all files in the data directory", "dir", dir, "err", err)
	}
}

// awaitCluster waits until the node has a cluster, or a token to join one. It reports false if ctx ends first.
func awaitCluster(ctx context.Context, cfg config.Config, log *slog.Logger) bool {
	may := func() bool {
		_, member := datadir.LoadMembership(cfg.DataDir) // Run explains any other error
		if !errors.Is(member, datadir.ErrNoCluster) {
			return true
		}
		_, absent := stall.Read(ctx, cfg.Join.TokenFile, os.Stat)
		return ctx.Err() == nil && !errors.Is(absent, os.ErrNotExist)
	}
	if may() {
		return true
	}
	log.Info("this node belongs to no cluster yet; it waits for conclave init, or for its join token", "node", cfg.Node, "file", cfg.Join.TokenFile)
	node.ReportWaiting()
	tick := time.NewTicker(lookEvery)
	defer tick.Stop()
	for seen := false; ; seen = may() { // one tick more: init has yet to close the token, or the file may be half written
		select {
		case <-tick.C:
		case <-ctx.Done():
			return false
		}
		if seen {
			return true
		}
	}
}

// initToStream is `conclave init --out -`. The administrator's key touches no disk of the node.
func initToStream(cmd *cobra.Command, cfg config.Config, dev, again bool, admin string, life time.Duration) error {
	if isTerminal(cmd.OutOrStdout()) {
		return kind.New(kind.InvalidArgument, "--out - writes a private key, and stdout is a terminal", map[string]string{kind.MetaTry: "add: " +
			"| tar -x -C DIR   (and run kubectl exec without -t)"})
	}
	if err := fsm.ValidPersonName(admin); err != nil { // it becomes a file's name
		return err
	}
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return err
	}
	var until time.Time
	deliver := func(cert *x509.Certificate, ca []byte) error {
		until = cert.NotAfter
		return writeArchive(cmd.OutOrStdout(), admin, key, cert.Raw, ca)
	}
	if again {
		err = node.Reissue(cfg, admin, key.Public(), life, deliver)
	} else if err = node.MayFound(cfg); err == nil {
		var made bool
		if made, err = token.MakePIN(cfg); made {
			fmt.Fprintln(cmd.ErrOrStderr(), token.MadePIN(cfg))
		}
		if err == nil {
			err = node.Init(cfg, dev, admin, key.Public(), life, deliver)
		}
	}
	if err == nil {
		_, _ = fmt.Fprintf(cmd.ErrOrStderr(),
			"The archive has ca.crt, %[1]s.crt and %[1]s.key. The certificate expires on %[2]s; renew it before then with: "+
				"conclave client-cert renew\n", admin, plain.Stamp(until))
	}
	return err
}

// writeArchive writes the files that Found makes in a folder.
func writeArchive(w io.Writer, admin string, key *ecdsa.PrivateKey, cert, ca []byte) error {
	der, err := x509.MarshalPKCS8PrivateKey(key)
	if err != nil {
		return err
	}
	defer clear(der)
	archive := tar.NewWriter(w)
	add := func(name, kind string, der []byte, mode int64) error {
		text := pem.EncodeToMemory(&pem.Block{Type: kind, Bytes: der})
		defer clear(text)
		err := archive.WriteHeader(&tar.Header{Name: name, Mode: mode, Size: int64(len(text)), ModTime: time.Now().Truncate(time.Second)})
		if err == nil {
			_, err = archive.Write(text)
		}
		return err
	}
	err = errors.Join(add("ca.crt", "CERTIFICATE", ca, 0o644), add(admin+".crt", "CERTIFICATE", cert, 0o644), add(admin+".key", "PRIVATE KEY", der, 0o600), archive.Close())
	if err != nil {
		return fmt.Errorf("writing the administrator's files: %w", err)
	}
	return nil
}
