package credentials

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/conclave-vault/conclave/cmd/internal/cli"
	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/internal/suggest"
	"github.com/conclave-vault/conclave/internal/wholefile"
	"github.com/conclave-vault/conclave/transport/advice/plain"
	"github.com/conclave-vault/conclave/transport/client"
	"github.com/conclave-vault/conclave/transport/incident"
	"github.com/conclave-vault/conclave/transport/kind"
	"github.com/conclave-vault/conclave/transport/vaultpb"
	"github.com/conclave-vault/conclave/vault/identity/pki"
)

// maxSweeps ends a race with someone who renews a copy as fast as it is revoked. Without such a race, two sweeps are enough.
const maxSweeps = 50

// takeover moves an issued credential to a key that only its holder has.
//
// It keeps no record of its progress. The holder's directory is named after the issued certificate, so a later run finds the new pair
// there, and no run for another certificate can overwrite it. Nothing that the holder needs is revoked before that pair and its context
// are on disk.
type takeover struct {
	env    *cli.Env
	cmd    *cobra.Command
	cfg    client.Config // with the issued pair
	holder pki.ID
	issued *x509.Certificate
	own    Files
}

func takeOver(e *cli.Env, cmd *cobra.Command, name, folder string, replace bool) error {
	t, err := newTakeover(e, cmd, folder)
	if err != nil {
		return err
	}
	saved := cli.Context{Name: name, Addresses: t.cfg.Addresses, CACert: t.own.CA, Cert: t.own.Certificate, Key: t.own.Key}
	save := func(all *cli.Contexts) error {
		if was, err := all.Get(name); err == nil && was.Key != saved.Key && !replace {
			return contextExists(name)
		}
		all.Current = cmp.Or(all.Current, name)
		return all.Put(saved)
	}
	trial, err := cli.LoadContexts(e.Getenv)
	if err == nil {
		err = save(&trial) // a context that cannot be saved must be refused before the cluster changes
	}
	if err != nil {
		return err
	}
	pair, err := t.ownPair()
	if err != nil {
		return err
	}
	if err := cli.UpdateContexts(e.Getenv, save); err != nil {
		return err
	}
	if err := with(t.cfg, pair, func(c *client.Client) error { return t.finish(c, pair) }); err != nil {
		return fmt.Errorf("context %s has your new key, but copies of the folder may still work; run this command again: %w", name, err)
	}
	return showContexts(e)
}

func newTakeover(e *cli.Env, cmd *cobra.Command, folder string) (*takeover, error) {
	if cmp.Or(e.Flags.CaCert, e.Flags.Cert, e.Flags.Key, e.Flags.TokenFile) != "" {
		return nil, cli.BadArgument("--take-over reads its files from the folder", "leave out --cacert, --cert, --key and --token-file")
	}
	files, err := issuedFiles(folder)
	if err != nil {
		return nil, err
	}
	t := &takeover{env: e, cmd: cmd, cfg: e.ConfigAt(e.GivenAddresses())}
	if len(t.cfg.Addresses) == 0 {
		if t.cfg.Addresses, err = files.readAddresses(); err != nil {
			return nil, err
		}
	}
	// The configuration names no files, so that a refused client does not go on with another pair that it finds in them.
	if t.cfg.CACert, err = openCA.ReadPEM(files.CA); err != nil {
		return nil, cli.BadArgument("--take-over: "+err.Error(), "")
	}
	if t.cfg.Certificate, err = openStored.ReadKeyPair(files.Certificate, files.Key, ""); err == nil {
		t.issued, err = cli.LeafOf(t.cfg.Certificate)
	}
	if err == nil {
		t.holder, err = pki.ParseID(t.issued)
	}
	if err == nil {
		err = fsm.ValidPersonName(t.holder.Name) // it becomes a part of a path
	}
	if err != nil {
		return nil, cli.BadArgument("--take-over: "+files.Certificate+": "+err.Error(), "")
	}
	dir, err := cli.CredentialsDir(e.Getenv)
	t.own = filesAt(filepath.Join(dir, t.holder.Name+"-"+pki.Serial(t.issued), t.holder.Name))
	return t, err
}

// ownPair returns the holder's own pair, and gets it first unless an earlier run has.
func (t *takeover) ownPair() (tls.Certificate, error) {
	var none tls.Certificate
	if ca, err := openCA.ReadPEM(t.own.CA); err == nil { // renewals keep this file current, and not the folder's
		t.cfg.CACert = ca
	} else if err := t.checkIssued(); err != nil { // a first run that cannot succeed leaves no directory
		return none, err
	}
	if err := wholefile.MkdirAll(filepath.Dir(t.own.Key), 0o700); err != nil {
		return none, cli.NotWritten(t.own.Key, err)
	}
	unlock, err := t.own.lock(t.cmd.Context())
	if err != nil {
		return none, err
	}
	defer unlock()
	if err := t.own.takeUp(); err != nil {
		return none, err
	}
	switch pair, err := openStored.ReadKeyPair(t.own.Certificate, t.own.Key, ""); {
	case err == nil:
		// Only a refusal shows that the pair is useless, as it is after a restore from an earlier backup.
		if err := t.tryListing(pair); kind.Of(err) != kind.Unauthenticated {
			return pair, err
		}
	case !errors.Is(err, fs.ErrNotExist):
		return none, cli.BadArgument(fmt.Sprintf("%s is from an earlier run, and cannot be used: %v", t.own.Key, err), "")
	}
	if err := t.checkIssued(); err != nil {
		return none, err
	}
	return t.replaceKey()
}

// tryListing shows that the cluster accepts a pair, and that the node can list a holder's credentials.
func (t *takeover) tryListing(pair tls.Certificate) error {
	return with(t.cfg, pair, func(c *client.Client) error {
		_, err := c.ListOwnCredentials(t.cmd.Context(), &vaultpb.ListOwnCredentialsRequest{PageSize: 1})
		return err
	})
}

func (t *takeover) checkIssued() error {
	err := t.tryListing(t.cfg.Certificate)
	if kind.Of(err) != kind.Unauthenticated {
		return err
	}
	return kind.New(kind.Unauthenticated, "the folder's certificate does not work: "+err.Error(), map[string]string{
		kind.MetaTry: "ask an administrator for a new folder; if this certificate was revoked and you did not take it over yourself, " +
			"someone else may have, so first have them run: " + t.revokeHolder(),
	})
}

func (t *takeover) revokeHolder() string {
	return revokeHolderCommand(&vaultpb.RevokeCertificateRequest{Role: t.holder.Role, Name: t.holder.Name})
}

// replaceKey renews the issued certificate into the holder's directory.
func (t *takeover) replaceKey() (tls.Certificate, error) {
	drafts := t.own.drafts()
	request := func() (*vaultpb.IssueCertificateReply, tls.Certificate, error) {
		return renewInto(t.cmd, t.cfg, drafts, &vaultpb.IssueCertificateRequest{Chained: pki.Chained(t.issued)}, "")
	}
	reply, pair, err := request()
	if kind.Of(err) == kind.Limit { // copies of the folder may have used up its renewals
		serial := pki.Serial(t.issued)
		err = with(t.cfg, t.cfg.Certificate, func(c *client.Client) error {
			_, err := t.sweep(c, func(_ lineage, other string) bool { return other == serial })
			return err
		})
		if err == nil {
			reply, pair, err = request()
		}
	}
	if err != nil {
		return pair, err
	}
	if err := cli.KeepCA(t.own.CA, CertificatePEM(reply.GetCa())); err != nil {
		return pair, err
	}
	for _, refused := range []string{t.own.Key, t.own.Certificate} { // another restore may make the cluster accept them again
		if _, err := wholefile.SetAside(refused); ignoreAbsent(err) != nil {
			return pair, err
		}
	}
	if err := wholefile.Rename(drafts.Key, t.own.Key); err != nil { // the key goes first, as takeUp expects
		return pair, err
	}
	return pair, wholefile.Rename(drafts.Certificate, t.own.Certificate)
}

// finish revokes the issued certificate and its copies, and says what else is valid. c calls with the holder's own pair.
func (t *takeover) finish(c *client.Client, pair tls.Certificate) error {
	leaf, err := cli.LeafOf(pair)
	if err != nil {
		return err
	}
	all, err := readLineage(t.cmd.Context(), c)
	if err != nil {
		return err
	}
	// The holder may have renewed since an earlier run, and given copies of the new pair to other machines.
	branch, found := all.branchOf(pki.Serial(leaf), pki.Serial(t.issued))
	if !found {
		return kind.New(kind.Conflict, "the cluster does not record that "+t.own.Certificate+" descends from the folder's certificate",
			map[string]string{kind.MetaTry: "conclave client-cert renew --revoke-others"})
	}
	isOwn := func(l lineage, serial string) bool { return l.descends(serial, branch) }
	if all, err = t.sweep(c, isOwn); err != nil {
		return err
	}
	t.env.Say("%s %s now has a key of their own, in %s", t.holder.Role, t.holder.Name, filepath.Dir(t.own.Key))
	t.env.Say("the folder's certificate is revoked, so you can delete the folder; yours expires on %s", plain.Day(leaf.NotAfter))
	others := all.selected(func(o ownCredential) bool { return !o.revoked && o.end.After(time.Now()) && !isOwn(all, o.serial) })
	t.warnOfOthers(others)
	if t.holder.Role == string(fsm.RoleAdministrator) {
		t.warnOfCreations(t.cmd.Context(), c, all, branch)
	}
	return nil
}

// sweep revokes the issued certificate and its descendants, except those that stay. It returns the last list that it read.
//
// A copy can be renewed while a list is being read. That copy is then in the list itself, valid or revoked. So the sweep is complete only
// when a list has no descendant that the earlier lists lacked.
func (t *takeover) sweep(c *client.Client, stays func(l lineage, serial string) bool) (lineage, error) {
	ctx, issued, ended := t.cmd.Context(), pki.Serial(t.issued), map[string]bool{}
	for range maxSweeps {
		all, err := readLineage(ctx, c)
		if err != nil {
			return nil, err
		}
		found := all.selected(func(o ownCredential) bool {
			return !ended[o.serial] && all.descends(o.serial, issued) && !stays(all, o.serial)
		})
		if len(found) == 0 {
			return all, nil
		}
		for _, o := range found {
			ended[o.serial] = true
			if o.revoked {
				continue
			}
			_, err := c.RevokeCertificate(ctx, &vaultpb.RevokeCertificateRequest{
				Role: t.holder.Role, Name: t.holder.Name, Serial: &o.serial, Reason: "taken over",
			})
			if err != nil && kind.Of(err) != kind.NotFound { // the cluster does not accept a credential that it has forgotten
				return nil, err
			}
			if o.serial != issued {
				t.env.Say("revoked %s %s, which was made with the folder's certificate", o.kind, o.serial)
			}
		}
	}
	return nil, kind.New(kind.Conflict, "someone keeps renewing a copy of the folder's certificate",
		map[string]string{kind.MetaTry: "have an administrator run: " + t.revokeHolder()})
}

func (t *takeover) warnOfOthers(others []ownCredential) {
	if len(others) == 0 {
		return
	}
	t.env.Say("warning: these other credentials of %s %s stay valid; revoke any that you do not know:", t.holder.Role, t.holder.Name)
	for _, o := range others {
		t.env.Say("  %s   (a %s, until %s)", suggest.Command("conclave client-cert revoke --role %s --name %s --serial %s",
			t.holder.Role, t.holder.Name, o.serial), o.kind, plain.Day(o.end))
	}
}

// warnOfCreations names what an administrator's issued certificate has created for others. Revoking that could lock them out.
func (t *takeover) warnOfCreations(ctx context.Context, c *client.Client, own lineage, branch string) {
	madeWith := func(serial string) ([]*vaultpb.Remnant, error) {
		left, err := incident.New(c, time.Now()).Dismissal(ctx, &vaultpb.AnalyseDismissalRequest{Serial: serial})
		return left.GetItems(), err
	}
	all, errAll := madeWith(pki.Serial(t.issued))
	byHolder, errByHolder := madeWith(branch)
	if err := cmp.Or(errAll, errByHolder); err != nil {
		t.env.Say("warning: could not check what the folder's certificate has created for others: %v", err)
		return
	}
	for _, made := range all {
		isHolders := len(made.GetIds()) == 1 && own.descends(made.GetIds()[0], branch)
		if !isHolders && !slices.ContainsFunc(byHolder, func(r *vaultpb.Remnant) bool { return r.GetDescription() == made.GetDescription() }) {
			t.env.Say("warning: this was created with the folder's certificate, and is still valid: %s", made.GetDescription())
		}
	}
}
