package console

import (
	"cmp"
	"context"
	"slices"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/transport/advice"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

// classChoice is a class in the form for a new key.
type classChoice struct {
	*vaultpb.Class
	Refused bool // the class is for hardware only, and the cluster has none
}

// Remark says what speaks against the class; it is empty if nothing does.
func (c classChoice) Remark() string {
	switch {
	case c.Refused:
		return "It needs a hardware HSM, which no node has."
	case advice.EndsVersions(c.Class):
		return ""
	case advice.MayPin(c.Class):
		return "In production, it is only for signing keys that others have pinned."
	}
	return "It is not for production, because old versions never expire."
}

// rank puts the classes for production first, and those that the cluster refuses last. A class that destroys versions is never the first
// of several, which a hurried user would take.
func (c classChoice) rank() int {
	return slices.Index([]bool{
		!c.Refused && advice.EndsVersions(c.Class) && c.GetAutoDestroy().AsDuration() == 0,
		!c.Refused && !c.GetBuiltIn(),
		!c.Refused && !c.GetHardwareOnly(),
		!c.Refused,
		true,
	}, true)
}

func (v *visit) classChoices() (all []classChoice, _ error) {
	classes, err := v.ListClasses(v.ctx(), &vaultpb.ListClassesRequest{})
	if err != nil {
		return nil, err
	}
	withoutHardware := v.lacksHardware()
	for _, class := range classes.GetItems() {
		all = append(all, classChoice{class, class.GetHardwareOnly() && withoutHardware})
	}
	slices.SortStableFunc(all, func(a, b classChoice) int { return cmp.Compare(a.rank(), b.rank()) })
	return all, nil
}

// lacksHardware reports whether the cluster is known to refuse every key of a hardware-only class.
func (v *visit) lacksHardware() bool {
	nodes, err := v.ListNodes(v.ctx(), &vaultpb.ListNodesRequest{})
	if err != nil || slices.ContainsFunc(nodes.GetItems(), (*vaultpb.Node).GetHardwareSafe) {
		return false
	}
	ctx, cancel := context.WithTimeout(v.ctx(), glance)
	defer cancel()
	status, err := v.Status(ctx, &vaultpb.StatusRequest{SkipDigests: true})
	return err == nil && !status.GetDev()
}

// preselectedClass returns the default class only while the cluster has none for production. Among those the user must choose: a class
// that suits stored data would end a signing key, and another might destroy data.
func preselectedClass(all []classChoice) string {
	if slices.ContainsFunc(all, func(c classChoice) bool { return !c.Refused && advice.EndsVersions(c.Class) }) {
		return ""
	}
	return fsm.ClassStandard
}
