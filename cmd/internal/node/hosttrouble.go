package node

import (
	"fmt"
	"os"
	"slices"
	"strings"

	"github.com/conclave-vault/conclave/cluster"
	"github.com/conclave-vault/conclave/vault/health/alert"
)

// hostTrouble returns nodesocket.HealthReport.Host. program is the path of the executable at the start.
// The node has to look itself, because its entries in /proc are closed to other processes of its user.
func (n *node) hostTrouble(program string) string {
	var all []string
	if n.cluster.MemberFitness()[cluster.NodeID(n.cfg.Node)].DeviceFails {
		all = append(all, "its HSM fails, or comes and goes (alert "+alert.HSMFailing+")")
	}
	if files := replacedCode("/proc/self", program); len(files) > 0 {
		all = append(all, fmt.Sprintf("it runs code that has been replaced on disk (%.400s), and needs a restart: "+
			"conclave help maintenance", strings.Join(files, ", ")))
	}
	return strings.Join(all, "; ")
}

// replacedCode lists the program and the libraries of a process that are no longer the installed files.
func replacedCode(proc, program string) (files []string) {
	if running, err := os.Stat(proc + "/exe"); err == nil {
		if installed, err := os.Stat(program); err == nil && !os.SameFile(running, installed) {
			files = append(files, program) // the old file may have been renamed, and so is not deleted
		}
	}
	mappings, _ := os.ReadFile(proc + "/maps") // without /proc, nothing is known
	for line := range strings.Lines(string(mappings)) {
		columns, name, _ := strings.Cut(line, "/")
		name, deleted := strings.CutSuffix(name, " (deleted)\n")
		if deleted && strings.Contains(columns, " r-xp ") && !strings.HasPrefix(name, "memfd:") {
			files = append(files, "/"+name)
		}
	}
	slices.Sort(files)
	return slices.Compact(files)
}
