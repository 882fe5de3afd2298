package keys

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/conclave-vault/conclave/cmd/internal/cli"
	"github.com/conclave-vault/conclave/cmd/internal/commands/impact"
	"github.com/conclave-vault/conclave/cmd/internal/listflag"
	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/internal/suggest"
	"github.com/conclave-vault/conclave/transport/advice"
	"github.com/conclave-vault/conclave/transport/client"
	"github.com/conclave-vault/conclave/transport/kind"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

func keyUpdate(e *cli.Env) *cobra.Command {
	req := &vaultpb.UpdateKeyRequest{}
	plan := &planFlags{}
	var unlink []string
	var owner string
	var users userChange
	var decoy, moved bool
	var preview impact.Preview
	c := keyArg(e, "update", "Change a key's labels, description, purpose, links, owner and schedule", func(
		cmd *cobra.Command, c *client.Client, name string,
	) (err error) {
		if req.SetLabels, err = cli.SplitPairs("label", plan.labels); err != nil {
			return err
		}
		if req.RemoveLinks, err = splitLinks("remove-link", unlink); err != nil {
			return err
		}
		if err = plan.update(cmd, req); err != nil {
			return err
		}
		if cmd.Flags().Changed("if-revision") && req.GetRevision() == 0 {
			return cli.BadArgument("no key has revision 0", suggest.Command("conclave key show %s --field revision", name))
		}
		if cmd.Flags().Changed("owner") {
			req.Owner = &owner
		}
		if cmd.Flags().Changed("decoy") {
			req.Decoy = &decoy
		}
		req.Name, req.RequestId = name, e.Flags.RequestID
		if at := req.GetDeactivateAt(); at != nil {
			version := datedVersion(cmd.Context(), c, req)
			if !moved {
				if err := checkFundsAt(cmd.Context(), c, name, version, at.AsTime().Sub(e.Look().Now)); err != nil {
					return err
				}
			}
			impact.WarnOfDeactivation(cmd.Context(), e, c, name, version, at.AsTime())
		}
		if preview.Dry {
			previewAddressRisk(cmd.Context(), e, c, req)
			return preview.Show(cmd.Context(), e, c, name, narrowedVersion(cmd.Context(), c, req))
		} else if req.GetNeverExportable() || req.GetDeactivateAt() != nil {
			impact.Warn(e, impact.OfKey(cmd.Context(), c, name, narrowedVersion(cmd.Context(), c, req)))
		}
		var reply *vaultpb.KeyReply
		if len(users.add)+len(users.remove) > 0 {
			reply, err = users.update(cmd.Context(), e, c, req)
		} else {
			WarnOfStrangers(cmd.Context(), e, c, req.GetSetLabels())
			reply, err = c.UpdateKey(cmd.Context(), req)
		}
		datesAddress := req.GetDeactivateAt() != nil && advice.MayHoldFunds(reply.GetKey())
		if req.GetRotateEvery() != nil || datesAddress {
			impact.WarnOfSchedule(e, reply.GetKey())
		}
		return showUpdated(e, reply, err)
	})
	plan.add(c)
	preview.Flag(c)
	fundsMovedFlag(c, &moved)
	s := c.Flags()
	listflag.Var(s, &users.add, "add-user", "`name` of a user to add to the key's users; repeatable")
	listflag.Var(s, &users.remove, "remove-user", "`name` of a user to remove from the key's users; repeatable")
	listflag.LinesVar(s, &plan.labels, "label", "`name=value`, repeatable: add or replace this label; users=a,b replaces all users")
	listflag.LinesVar(s, &req.RemoveLabels, "remove-label", "`name` of a label to remove; repeatable")
	listflag.LinesVar(s, &unlink, "remove-link", "link to remove, as `kind=target`; repeatable")
	s.StringVar(&owner, "owner", "", "identity responsible for the key, for example bob or administrator/ada")
	versionFlag(e, c, &req.Version, "key version whose dates to change; 0 means the primary version")
	s.BoolVar(&req.NeverExportable, "never-exportable", false, "forbid all future exports of the key; this cannot be undone")
	s.BoolVar(&decoy, "decoy", false, "raise an alert when anyone touches the key; --decoy=false removes the mark")
	s.Uint64Var(&req.Revision, "if-revision", 0, "only if the key is still at this revision (key show shows it)")
	e.CompleteFlag(c, "add-user", cli.UserNames)
	e.CompleteFlag(c, "remove-user", cli.UsersOfKey)
	return c
}

// previewAddressRisk gives a dry run the warning that the update itself would give.
func previewAddressRisk(ctx context.Context, e *cli.Env, c *client.Client, req *vaultpb.UpdateKeyRequest) {
	if req.GetRotateEvery().AsDuration() == 0 && req.GetDeactivateAt() == nil {
		return
	}
	reply, _ := c.GetKey(ctx, &vaultpb.GetKeyRequest{Name: req.GetName()}) // the preview reports a failure
	k := reply.GetKey()
	if !advice.MayHoldFunds(k) {
		return
	}
	k.RotateEvery = cmp.Or(req.GetRotateEvery(), k.GetRotateEvery())
	k.Labels = append(k.Labels, req.GetSetLabels()...)
	for _, v := range k.GetVersions() {
		if v.GetVersion() == cmp.Or(req.GetVersion(), k.GetPrimaryVersion()) {
			v.OriginatorPeriodEndsAt = cmp.Or(req.GetDeactivateAt(), v.GetOriginatorPeriodEndsAt())
		}
	}
	impact.WarnOfSchedule(e, k)
}

// narrowedVersion is the version whose end an update sets, or 0 if the update concerns the whole key.
func narrowedVersion(ctx context.Context, c *client.Client, req *vaultpb.UpdateKeyRequest) uint32 {
	if req.GetNeverExportable() || req.GetDeactivateAt() == nil {
		return 0
	}
	return datedVersion(ctx, c, req)
}

// datedVersion is the version whose dates an update sets.
func datedVersion(ctx context.Context, c *client.Client, req *vaultpb.UpdateKeyRequest) uint32 {
	if req.GetVersion() != 0 {
		return req.GetVersion()
	}
	reply, _ := c.GetKey(ctx, &vaultpb.GetKeyRequest{Name: req.GetName()}) // the update itself says what is wrong
	return reply.GetKey().GetPrimaryVersion()
}

// showUpdated says first who was taken from the key and may use it all the same.
func showUpdated(e *cli.Env, reply *vaultpb.KeyReply, err error) error {
	WarnStillAdmitted(e, reply.GetKey().GetName(), reply.GetStillAdmitted())
	return e.Show(reply, err)
}

// WarnStillAdmitted names the removed users of a key who can still use it in another way.
func WarnStillAdmitted(e *cli.Env, name string, still []*vaultpb.StillAdmitted) {
	for _, a := range still {
		who, through := a.GetUser(), "as "+a.GetThrough()
		try := suggest.Command("conclave key update %s --remove-user %s", name, suggest.List(a.GetThrough()))
		group := strings.HasPrefix(who, "@")
		switch {
		case strings.HasPrefix(a.GetThrough(), "administrator/"):
			try = suggest.Command("conclave client-cert revoke --role administrator --name %s", who)
		case strings.HasPrefix(a.GetThrough(), "grant "):
			through, try = "by "+a.GetThrough(), suggest.Command("conclave grant remove %s", strings.TrimPrefix(a.GetThrough(), "grant "))
		case strings.HasPrefix(a.GetThrough(), "@"):
			try += ", with --add-user for the group members who should keep access"
		}
		switch {
		case who == "":
			who = "everybody"
		case group && a.GetSome():
			who = "some of " + who
		case a.GetSome() && strings.HasPrefix(through, "by "):
			through += ", where its conditions hold"
		case a.GetSome():
			through = "if it is in " + a.GetThrough()
		}
		e.Say("warning: %s may still use key %s %s; to remove that access: %s", who, name, through, try)
	}
}

// userChange gives a key to further users, or takes it from some, and leaves it to the others.
type userChange struct{ add, remove []string }

// removes reports whether --remove-user names a user, in any spelling.
func (u userChange) removes(user string) bool {
	return slices.ContainsFunc(u.remove, func(name string) bool { return fsm.ShortName(name).Alike(fsm.ShortName(user)) })
}

// update changes the list as it was read, and reads it again if somebody else was faster.
func (u userChange) update(ctx context.Context, e *cli.Env, c *client.Client, req *vaultpb.UpdateKeyRequest) (*vaultpb.KeyReply, error) {
	if req.GetRequestId() != "" {
		return nil, cli.BadArgument("--request-id repeats one request exactly, "+
			"but --add-user and --remove-user build a new request from the key's current users",
			"--label users=NAME,NAME --if-revision N with that --request-id")
	}
	if slices.ContainsFunc(req.GetSetLabels(), func(l *vaultpb.Label) bool { return l.GetName() == fsm.UsersLabel }) || slices.Contains(req.GetRemoveLabels(), fsm.UsersLabel) {
		return nil, cli.BadArgument("the users label replaces all users, so it cannot be combined with --add-user or --remove-user", "")
	}
	if i := slices.IndexFunc(u.add, u.removes); i >= 0 {
		return nil, cli.BadArgument(u.add[i]+" is named with --add-user and with --remove-user", "one of them")
	}
	labels, revision := req.GetSetLabels(), req.GetRevision()
	for tries := 1; ; tries++ {
		reply, err := c.GetKey(ctx, &vaultpb.GetKeyRequest{Name: req.GetName()})
		if err != nil {
			return nil, err
		}
		users := cli.UsersOf(reply.GetKey())
		for _, name := range u.remove {
			if !slices.ContainsFunc(users, userChange{remove: []string{name}}.removes) {
				return nil, cli.BadArgument(fmt.Sprintf("%s is not a user of key %s; its users: %s", name, req.GetName(),
					cmp.Or(strings.Join(users, ", "), "none")), "")
			}
		}
		users = slices.DeleteFunc(users, u.removes)
		for _, name := range u.add {
			if strings.Contains(name, ",") { // the label would list its parts, which are other people
				return nil, cli.BadArgument(fmt.Sprintf("the label users cannot hold %q, because commas separate its names", name),
					suggest.Command("conclave grant %s user %s", suggest.Grantee(name), req.GetName()))
			}
			if !slices.Contains(users, name) {
				users = append(users, name)
			}
		}
		list := &vaultpb.Label{Name: fsm.UsersLabel, Value: strings.Join(users, ",")}
		req.SetLabels, req.Revision = append(slices.Clip(labels), list), cmp.Or(revision, reply.GetKey().GetRevision())
		if tries == 1 {
			WarnOfStrangers(ctx, e, c, []*vaultpb.Label{{Name: fsm.UsersLabel, Value: strings.Join(u.add, ",")}})
		}
		changed, err := c.UpdateKey(ctx, req)
		if kind.Of(err) == kind.Conflict && revision == 0 && tries < maxTries {
			continue
		}
		if id := kind.Metadata(err)[client.MetaRequestID]; id != "" { // made again, it would be another request
			err = kind.New(kind.Of(err), err.Error(), map[string]string{kind.MetaTry: fmt.Sprintf(
				"the same command with %s in place of --add-user and --remove-user",
				suggest.Command("--label users=%s --if-revision %d --request-id %s", list.GetValue(), req.GetRevision(), id))})
		}
		if err == nil && len(u.remove) > 0 {
			removed := slices.DeleteFunc(cli.UsersOf(reply.GetKey()), func(user string) bool { return !u.removes(user) })
			e.Say("removed %s", impact.Amount(len(removed), "user", "users"))
		}
		return changed, err
	}
}

// maxTries is how often a key is read again that others change at the same time.
const maxTries = 20

// WarnOfStrangers says which names in the label users are nobody's: AUTHORITY/NAME of an authority that is not trusted.
func WarnOfStrangers(ctx context.Context, e *cli.Env, c *client.Client, labels []*vaultpb.Label) {
	var trusted *vaultpb.ListTrustedReply
	for _, name := range cli.UsersOf(&vaultpb.Key{Labels: labels}) {
		authority, own, foreign := strings.Cut(strings.TrimPrefix(string(fsm.ShortName(name)), "@"), "/")
		if !foreign {
			continue
		}
		if trusted == nil {
			var err error
			if trusted, err = c.ListTrusted(ctx, &vaultpb.ListTrustedRequest{}); err != nil {
				if kind.Of(err) == kind.Denied { // the change itself reports any other failure
					e.Say("note: with your permissions, the command cannot check whether %s is a trusted provider or CA", authority)
				}
				return
			}
		}
		if !slices.ContainsFunc(trusted.GetItems(), func(a *vaultpb.ForeignAuthority) bool { return a.GetName() == authority }) {
			e.Say("warning: no CA named %q is trusted, so %s gives nobody access; for a user of this cluster, "+
				"use the name in their certificate: %s", authority, name, own)
		}
	}
}
