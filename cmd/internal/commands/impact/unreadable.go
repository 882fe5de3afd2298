package impact

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/conclave-vault/conclave/cmd/internal/cli"
	"github.com/conclave-vault/conclave/cmd/internal/lookup"
	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/transport/advice"
	"github.com/conclave-vault/conclave/transport/advice/plain"
	"github.com/conclave-vault/conclave/transport/client"
	"github.com/conclave-vault/conclave/transport/kind"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

func endsDecryption(control string) bool { return fsm.ControlNamed(control).HasAny(fsm.EndsDecryption) }

// destroysByItself is false for a control that only lets an officer destroy versions sooner.
func destroysByItself(control string) bool {
	row := fsm.ControlNamed(control)
	return row.HasAny(fsm.DeactivatesVersions) && row.HasAny(fsm.DestroysVersions)
}

// WarnIfRefused replaces a warning whose read was refused, because silence would mean that there is nothing to warn of.
// The change itself reports any other error.
func WarnIfRefused(e *cli.Env, err error, question string) {
	if kind.Of(err) == kind.Denied {
		e.Say("warning: with your permissions, the command cannot tell %s", question)
	}
}

// releasedVersions names the kept versions that a longer data lifetime releases. A lifetime has no other effect on a kept version.
func releasedVersions(check *vaultpb.CheckClassReply, read func(name string) *vaultpb.Key) (names []string) {
	var k *vaultpb.Key
	for _, effect := range check.GetFollows() {
		if effect.GetControl() != "data_lifetime" {
			continue
		}
		if k.GetName() != effect.GetKey() { // the effects on a key follow each other
			k = read(effect.GetKey())
		}
		kept := func(v *vaultpb.KeyVersion) bool {
			return v.GetVersion() == effect.GetVersion() && v.GetFinish().GetKeptFor() != ""
		}
		if slices.ContainsFunc(k.GetVersions(), kept) {
			names = append(names, fmt.Sprintf("%s version %d", effect.GetKey(), effect.GetVersion()))
		}
	}
	return names
}

// WarnOfClassEffects says which versions a change of class stops from decrypting at once and for whom, and which it will destroy.
func WarnOfClassEffects(ctx context.Context, e *cli.Env, c *client.Client, check *vaultpb.CheckClassReply) {
	ctx, cancel := context.WithTimeout(ctx, advice.ManyPatience)
	defer cancel()
	ended := map[string][]uint32{}
	var doomed []string
	for _, effect := range check.GetFollows() {
		if destroysByItself(effect.GetControl()) {
			doomed = append(doomed, fmt.Sprintf("%s version %d", effect.GetKey(), effect.GetVersion()))
		}
		if endsDecryption(effect.GetControl()) {
			ended[effect.GetKey()] = append(ended[effect.GetKey()], effect.GetVersion())
		}
	}
	read := func(name string) *vaultpb.Key {
		reply, _ := c.GetKey(ctx, &vaultpb.GetKeyRequest{Name: name}) // a failure loses only the warning
		return reply.GetKey()
	}
	if released := releasedVersions(check, read); len(released) > 0 {
		e.Say("warning: the longer data lifetime releases kept versions, which can then be destroyed: %s", someNames(released))
	}
	if len(doomed) > 0 {
		e.Say("warning: %s, beginning with %s", advice.ClassDestroys, someNames(doomed))
	}
	var all []*vaultpb.VersionDependants
	for name, versions := range ended {
		if reply, err := c.GetKey(ctx, &vaultpb.GetKeyRequest{Name: name}); err != nil || advice.Decrypts(reply.GetKey()) {
			all = append(all, withCallers(ctx, c, name, versions)...)
		}
	}
	warnOfUnreadable(e, "at once", all)
	if check.GetMore() && slices.ContainsFunc(check.GetRaised(), endsDecryption) {
		e.Say("warning: the list of effects is cut short, so decryption may end at once for versions that it does not name")
	}
}

// WarnOfDestroyingClass is for keys that are about to move to a class. It is silent if WarnOfClassEffects has warned of the same
// check, which may be nil.
func WarnOfDestroyingClass(ctx context.Context, e *cli.Env, c *client.Client, class string, check *vaultpb.CheckClassReply) {
	if slices.ContainsFunc(check.GetFollows(), func(f *vaultpb.ClassEffect) bool { return destroysByItself(f.GetControl()) }) {
		return
	}
	reply, _ := c.GetClass(ctx, &vaultpb.GetClassRequest{Name: class}) // the move itself says what is wrong
	if warning := advice.DestroyingClass(reply.GetClass()); warning != "" {
		e.Say("warning: %s", warning)
	}
}

// WarnOfDeactivation says which versions will not even decrypt after a deactivation at a time, and for whom.
func WarnOfDeactivation(ctx context.Context, e *cli.Env, c *client.Client, name string, version uint32, at time.Time) {
	ctx, cancel := context.WithTimeout(ctx, advice.KeyPatience)
	defer cancel()
	when := "by " + plain.Date(at)
	if now := time.Now(); !at.After(now) {
		at = now
		when = "at once"
	}
	reply, err := c.GetKey(ctx, &vaultpb.GetKeyRequest{Name: name})
	WarnIfRefused(e, err, "whether this ends decryption")
	if versions := advice.UnreadableOnceDeactivated(reply.GetKey(), version, at); len(versions) > 0 {
		warnOfUnreadable(e, when, withCallers(ctx, c, name, versions))
	}
}

// withCallers has an item for each of the versions, even if the cluster does not say who called it.
func withCallers(ctx context.Context, c *client.Client, name string, versions []uint32) (all []*vaultpb.VersionDependants) {
	known := map[uint32]*vaultpb.VersionDependants{}
	for _, v := range ofKey(ctx, c, name, 0).Items {
		known[v.GetVersion()] = v
	}
	for _, n := range slices.Sorted(slices.Values(versions)) {
		if known[n] == nil {
			known[n] = &vaultpb.VersionDependants{Key: name, Version: n}
		}
		all = append(all, known[n])
	}
	return all
}

func warnOfUnreadable(e *cli.Env, when string, versions []*vaultpb.VersionDependants) {
	if len(versions) == 0 {
		return
	}
	SayFindings(e, advice.Finding{
		Text: "DECRYPTION ENDS " + when + " for " + advice.SomeVersions(versions) +
			": after the recipient period, stored data is unreadable for every caller",
		Details: advice.ByCaller(versions, advice.Callers), Warns: true,
	})
}

// SayReopening points to key reopen, if the key's class now allows that.
func SayReopening(e *cli.Env, k *vaultpb.Key) {
	if hint := advice.Reopening(k, time.Now()); hint != "" {
		e.Say("%s", hint)
	}
}

// SayReopeningInClass is SayReopening after an update that lowered some controls of a class.
func SayReopeningInClass(ctx context.Context, e *cli.Env, c *client.Client, class string, lowered []string) {
	if !slices.ContainsFunc(lowered, endsDecryption) {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, advice.ManyPatience)
	defer cancel()
	err := lookup.EachKey(ctx, c, &vaultpb.ListKeysRequest{Classes: []string{class}}, func(k *vaultpb.Key) { SayReopening(e, k) })
	if err != nil {
		e.Say("cannot determine which keys need conclave key reopen: %s", cli.OneLine(err.Error()))
	}
}
