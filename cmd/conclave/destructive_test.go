package main

import (
	"bytes"
	"context"
	"errors"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/spf13/cobra"
	"google.golang.org/grpc"

	"github.com/conclave-vault/conclave/cmd/internal/cli"
	"github.com/conclave-vault/conclave/transport/kind"
	"github.com/conclave-vault/conclave/transport/transporttest"
)

// destructivePaths lists the destructive commands below c, without those that act on local files.
func destructivePaths(c *cobra.Command) (paths []string) {
	if c.GroupID == "On a node's machine" || c.Name() == "context" {
		return nil
	}
	if c.Runnable() && cli.Destructive(c) && c.Annotations["topic"] == "" { // rotate-master is also a topic
		paths = append(paths, strings.TrimPrefix(c.CommandPath(), "conclave "))
	}
	for _, sub := range c.Commands() {
		paths = append(paths, destructivePaths(sub)...)
	}
	return paths
}

// TestDestructiveCommandsNameTheirCluster runs each of them against a node that refuses every call.
func TestDestructiveCommandsNameTheirCluster(t *testing.T) {
	t.Chdir(t.TempDir())
	c := transporttest.Start(t)
	c.Server("n1").Intercept(func(context.Context, any, *grpc.UnaryServerInfo, grpc.UnaryHandler) (any, error) {
		return nil, kind.New(kind.Denied, "refused by the test", nil)
	})
	transporttest.Files(t, c.AdminCertificate, "admin.crt", "admin.key")
	if err := errors.Join(os.WriteFile("ca.crt", c.CA(), 0o600), c.Custodians[0].Create("alice", nil)); err != nil {
		t.Fatal(err)
	}
	env := map[string]string{
		"CONCLAVE_ADDR": c.Addresses()[0], "CONCLAVE_CACERT": "ca.crt", "CONCLAVE_CERT": "admin.crt", "CONCLAVE_KEY": "admin.key",
	}
	// flags are what a command checks before it connects.
	flags := map[string]string{
		"ceremony abort":             "--identity alice --reason test",
		"client-cert trust":          "--ca ca.crt",
		"ceremony change-custodians": "--identity alice",
		"ceremony rotate-master":     "--identity alice",
	}

	paths := destructivePaths(cli.Root(deps()))
	for _, path := range []string{"key destroy", "key suspend", "class delete", "grant remove", "level raise", "node remove", "seal"} {
		if !slices.Contains(paths, path) {
			t.Errorf("%s does not count as destructive", path)
		}
	}
	for _, path := range paths {
		var stdout, stderr bytes.Buffer
		d := deps()
		d.Stdin, d.Stdout, d.Stderr, d.Getenv = strings.NewReader(""), &stdout, &stderr, func(name string) string { return env[name] }
		cmd, _, err := cli.Root(d).Find(strings.Fields(path))
		if err := errors.Join(err, cmd.ParseFlags(strings.Fields(flags[path]))); err != nil {
			t.Fatal(err)
		}
		cmd.SetContext(t.Context())
		err = cmd.RunE(cmd, []string{"a", "b", "c"})
		if strings.Count(stderr.String(), "target: cluster "+c.ID+" at "+c.Addresses()[0]+"\n") != 1 || stdout.Len() > 0 {
			t.Errorf("%s does not name its cluster once, on stderr: stdout %q, stderr %q, error %v", path, &stdout, &stderr, err)
		}
	}
}
