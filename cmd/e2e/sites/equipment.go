package main

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
)

// equipment is what a cluster needs so that a row can take it away.
type equipment struct {
	names  bool // the cluster ports have host names
	device bool // the first node uses SoftHSM
}

const (
	softHSM = "/usr/lib/softhsm/libsofthsm2.so"
	// ownNames runs a command with the cluster's files for name resolution. It needs a mount namespace of its own.
	ownNames = `mount --bind hosts /etc/hosts && mount --bind resolv.conf /etc/resolv.conf && exec "$0" "$@"`
)

func hostName(node int) string { return nodeName(node) + ".sites.test" }

// equip writes the files of the equipment. The name server has an address of the benchmark's network at which nothing answers.
func (c *cluster) equip(ctx context.Context) error {
	const pin = "benchmark-pin"
	tokens := filepath.Join(c.dir, "tokens")
	files := map[string]string{
		"resolv.conf": fmt.Sprintln("nameserver", address(c.layout.nodes)), "pin": pin,
		"softhsm2.conf": fmt.Sprintln("directories.tokendir =", tokens),
	}
	for node := range c.layout.nodes {
		files["hosts"] += fmt.Sprintln(address(node), hostName(node))
	}
	for name, text := range files {
		if err := os.WriteFile(filepath.Join(c.dir, name), []byte(text), 0o600); err != nil {
			return err
		}
	}
	if !c.device {
		return nil
	}
	if err := os.Mkdir(tokens, 0o700); err != nil {
		return err
	}
	_, err := c.shell().Output(ctx, "softhsm2-util", "--init-token", "--free", "--label", "sites", "--pin", pin, "--so-pin", pin)
	return err
}

// equipmentFlags are for the commands init and join.
func (c *cluster) equipmentFlags(node int) (flags []string) {
	if c.names {
		flags = append(flags, "--cluster", hostName(node))
	}
	if c.device && node == first {
		flags = append(flags, "--pkcs11-module", softHSM, "--pkcs11-token", "sites", "--seal", "peers",
			"--pin-file", filepath.Join(c.dir, "pin"))
	}
	return flags
}
