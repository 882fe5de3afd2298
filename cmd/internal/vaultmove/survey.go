package vaultmove

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"path"
	"slices"
	"strings"

	"golang.org/x/sync/errgroup"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/hsm"
	"github.com/conclave-vault/conclave/internal/progress"
	"github.com/conclave-vault/conclave/transport/client"
	"github.com/conclave-vault/conclave/transport/kind"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

// Move is a plan for one mount.
type Move struct {
	Report Report

	source  *Source
	cluster *client.Client
	planner planner
}

// Survey plans the move of a mount, and changes nothing on either side. A key that cannot move is no error: the report says why.
func Survey(ctx context.Context, source *Source, cluster *client.Client, o Options) (*Move, error) {
	m := &Move{source: source, cluster: cluster}
	m.Report = Report{Source: source.String(), Folder: cmp.Or(strings.TrimSuffix(o.Folder, "/"), source.Folder()), DryRun: true}
	if err := m.prepare(ctx, o); err != nil {
		return nil, err
	}
	names := slices.DeleteFunc(slices.Clone(m.planner.names), func(name string) bool {
		return !m.selects(name) && !strings.HasPrefix(name, temporaryPrefix)
	})
	plans := make([]*KeyPlan, len(names))
	err := forEach(ctx, len(names), o.Parallel, "keys", func(ctx context.Context, i int) (err error) {
		if plans[i], err = m.surveyKey(ctx, names[i]); err != nil && !endsRun(err) {
			plans[i], err = &KeyPlan{Name: names[i], Result: Blocked, Problems: []string{err.Error()}}, nil
		}
		return err
	})
	if err != nil {
		return nil, err
	}
	for i, p := range plans {
		if p == nil {
			m.Report.Leftovers = append(m.Report.Leftovers, names[i])
		} else if m.selects(p.Name) {
			m.Report.Keys = append(m.Report.Keys, p)
		}
	}
	_ = m.Report.conclude() // a plan with work is not complete, and that is no error
	return m, nil
}

func (m *Move) selects(name string) bool {
	return len(m.planner.Only) == 0 || slices.Contains(m.planner.Only, name)
}

// forEach calls do for 0 to n-1, several at a time, until one fails or ctx ends.
func forEach(ctx context.Context, n, parallel int, unit string, do func(context.Context, int) error) error {
	meter := progress.Start(ctx, int64(n), unit)
	defer meter.End()
	g, running := errgroup.WithContext(ctx)
	g.SetLimit(parallel)
	for i := 0; i < n && running.Err() == nil; i++ {
		g.Go(func() error {
			defer meter.Add(1)
			return do(running, i)
		})
	}
	return cmp.Or(g.Wait(), ctx.Err())
}

// endsRun reports whether an error concerns a whole side, so that every other key would only wait for it too.
func endsRun(err error) bool {
	outages := []kind.Kind{kind.Unavailable, kind.Deadline, kind.Sealed, kind.Uninitialised, kind.Unauthenticated}
	return errors.Is(err, errTemporary) || slices.Contains(outages, kind.Of(err))
}

// prepare reads what the plans of all keys depend on.
func (m *Move) prepare(ctx context.Context, o Options) error {
	class, err := m.cluster.GetClass(ctx, &vaultpb.GetClassRequest{Name: cmp.Or(o.Template.GetClass(), string(fsm.ClassStandard))})
	if err != nil {
		return err
	}
	if o.Template.GetExportable() && !class.GetClass().GetExport() {
		return invalid("another --class, or no --exportable", "class %s does not allow exports", class.GetClass().GetName())
	}
	if period := class.GetClass().GetOriginatorPeriod().AsDuration(); period > 0 {
		return invalid("another --class, and conclave key set-class after the trial",
			"class %s deactivates versions by date, and a moved key cannot rotate until its trial ends", class.GetClass().GetName())
	}
	nodes, err := m.cluster.ListNodes(ctx, &vaultpb.ListNodesRequest{})
	if err != nil {
		return err
	}
	names, err := m.source.names(ctx)
	if err != nil {
		return err
	}
	if len(names) == 0 { // a wrong mount must not look like a complete move
		return kind.New(kind.NotFound, m.source.String()+" has no transit keys", map[string]string{kind.MetaTry: "vault secrets list"})
	}
	m.planner = planner{folder: m.Report.Folder, names: names, class: class.GetClass(), writeCommand: m.source.writeCommand}
	m.planner.nodes = slices.DeleteFunc(nodes.GetItems(), func(n *vaultpb.Node) bool { return n.GetStanding() != "serving" })
	m.planner.decisions, err = o.parse(names)
	return err
}

// surveyKey returns no plan for a temporary key.
func (m *Move) surveyKey(ctx context.Context, name string) (*KeyPlan, error) {
	k, err := m.source.readKey(ctx, name)
	if wasRemoved := kind.Of(err) == kind.NotFound && strings.HasPrefix(name, temporaryPrefix); wasRemoved || err == nil && k.isTemporary() {
		return nil, nil
	} else if err != nil {
		return nil, err
	}
	here := counterparts{}
	for _, suffix := range suffixesOf(k) {
		if err := m.findCounterpart(ctx, k, suffix, here); err != nil {
			return nil, err
		}
	}
	k.publicOnly = here[""].GetSource() != k.id && m.source.lacksPrivateKey(ctx, k)
	p := m.planner.plan(k, here)
	if p.Result == Planned {
		err = m.checkRights(ctx, p)
	}
	return p, err
}

func (m *Move) findCounterpart(ctx context.Context, k *vaultKey, suffix string, here counterparts) error {
	name := path.Join(m.planner.folder, k.name+suffix)
	if fsm.ValidKeyName(name) != nil {
		return nil
	}
	reply, err := m.cluster.GetKey(ctx, &vaultpb.GetKeyRequest{Name: name})
	if kind.Of(err) == kind.NotFound || kind.Of(err) == kind.Denied { // checkRights refuses a name that the caller may not see
		return nil
	} else if err != nil {
		return err
	}
	found := counterpart{Key: reply.GetKey()}
	if found.GetSource() == k.id {
		found.differing, err = m.source.differingVersions(ctx, k, found.Key)
	}
	here[suffix] = found
	return err
}

// secretUses has the permission that adding a version needs besides key.rotate, because the importer may know the material.
var secretUses = map[hsm.Family]string{
	hsm.FamilyCipher: "decrypt", hsm.FamilyDecrypt: "decrypt", hsm.FamilySign: "sign", hsm.FamilyMAC: "mac",
}

// checkRights blocks a key for which either side would refuse a step.
func (m *Move) checkRights(ctx context.Context, p *KeyPlan) error {
	k, inVault := p.key, map[string]string{}
	if p.SetsExportable {
		inVault[k.path("keys")+"/config"] = "update"
	}
	for _, t := range p.Targets {
		if ops := operationsOf(t.Algorithm); len(t.Import)+len(t.Prove) > 0 {
			inVault[k.path(ops.make)], inVault[k.path(ops.check)] = "update", "update"
		}
		if temporary := temporaryName(nil); len(t.Import) > 0 && t.Plaintext {
			inVault[fmt.Sprint(k.path(plaintextRoute), "/", k.Latest)] = "read"
		} else if len(t.Import) > 0 {
			inVault[fmt.Sprint(k.path("byok-export/"+temporary), "/", k.Latest)] = "read"
			inVault["keys/"+temporary+"/import"], inVault["keys/"+temporary+"/config"], inVault["keys/"+temporary] = "update", "update", "delete"
		}
		if t.exists { // the cluster's answer would depend on the key's state, and the key is exportable already
			continue
		}
		if missing, err := m.missingActions(ctx, k, t); err != nil {
			return err
		} else if len(missing) > 0 {
			p.block("you need a grant of %s on %s", strings.Join(missing, ","), t.Name)
		}
	}
	if missing := m.source.missingCapabilities(ctx, k, inVault); len(missing) > 0 {
		p.block("your token for Vault needs %s", strings.ReplaceAll(strings.Join(missing, ", "), temporaryName(nil), temporaryPrefix+"*"))
	}
	p.SetsExportable = p.SetsExportable && p.Result == Planned
	return nil
}

// missingActions returns the permissions that the caller lacks for a new key, both by its name and by its class.
func (m *Move) missingActions(ctx context.Context, k *vaultKey, t *Target) (missing []string, _ error) {
	actions := []string{"key.import"}
	if len(t.Import) > 1 {
		actions = append(actions, "key.rotate", secretUses[t.Algorithm.Family()])
	}
	if t.Minimums.Decryption > k.MinAvailable {
		actions = append(actions, "key.suspend")
	}
	if t.Minimums.Encryption > k.MinAvailable {
		actions = append(actions, "key.deactivate")
	}
	for _, action := range actions {
		may, err := m.cluster.Explain(ctx, &vaultpb.ExplainRequest{Action: action, Path: t.Name})
		// An import key is granted by the name alone.
		if err == nil && !may.GetAllowed() && action != "key.import" {
			may, err = m.cluster.Explain(ctx, &vaultpb.ExplainRequest{Action: action, Path: "class:" + m.planner.class.GetName()})
		}
		if kind.Of(err) == kind.Denied { // a token may be limited to the steps themselves, and each is checked in any case
			return nil, nil
		} else if err != nil {
			return nil, err
		} else if !may.GetAllowed() {
			missing = append(missing, action)
		}
	}
	return missing, nil
}
