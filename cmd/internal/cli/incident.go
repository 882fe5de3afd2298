package cli

import (
	"bytes"
	"cmp"
	"context"
	"crypto/sha256"
	"crypto/x509"
	"encoding/hex"
	"encoding/pem"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/fsm/warrant"
	"github.com/conclave-vault/conclave/hsm"
	"github.com/conclave-vault/conclave/transport/advice"
	"github.com/conclave-vault/conclave/transport/client"
	"github.com/conclave-vault/conclave/transport/kind"
	"github.com/conclave-vault/conclave/transport/vaultpb"
	"github.com/conclave-vault/conclave/vault/keyops"
)

func lockdownCommand(e *Env) *cobra.Command {
	c := &cobra.Command{Use: "lockdown", Short: "Suspend all keys of a class, a label or an owner with one order"}
	columns := []column{at("keys"), at("since"), {"BY", who("by")}, at("reason")}
	c.AddCommand(
		lockdownOrder(e, "start", "Suspend them, later ones too; no node uses one when this returns", (*client.Client).StartLockdown),
		lockdownOrder(e, "lift", "End a lockdown, with approval; each key is as it was", (*client.Client).LiftLockdown),
		&cobra.Command{
			Use: "list", Short: "List the lockdowns in force", Args: cobra.NoArgs,
			RunE: e.withClient(func(cmd *cobra.Command, c *client.Client, _ []string) error {
				reply, err := c.ListLockdowns(cmd.Context(), &vaultpb.ListLockdownsRequest{})
				if err != nil {
					return err
				}
				return e.showItems(message(reply.ProtoReflect()), layout{columns, columns})
			}),
		})
	return c
}

func lockdownOrder(e *Env, verb, short string, order func(*client.Client, context.Context, *vaultpb.LockdownRequest, ...grpc.CallOption) (*vaultpb.OrderReply, error)) *cobra.Command {
	req := &vaultpb.LockdownRequest{}
	c := &cobra.Command{
		Use: verb + " --class NAME|--label NAME=VALUE|--owner WHO --reason TEXT", Short: short, Args: cobra.NoArgs,
		RunE: e.withClient(func(cmd *cobra.Command, c *client.Client, _ []string) error {
			if verb == "start" {
				if err := e.confirm(cmd.Context(), "Every key of "+req.GetClass()+req.GetLabel()+req.GetOwner()+" stops at once. The way back needs approval."); err != nil {
					return err
				}
			}
			req.RequestId = e.flags.requestID
			err := e.show(order(c, cmd.Context(), req))
			if verb == "start" {
				reach{e, c}.lockdown(cmd.Context(), req, err)
			}
			return err
		}),
	}
	c.Flags().StringVar(&req.Class, "class", "", "the keys of this class")
	c.Flags().StringVar(&req.Label, "label", "", "the keys with this `name=value`; users=bob is every key that names bob")
	c.Flags().StringVar(&req.Owner, "owner", "", "the keys that he owns now: bob, administrator/ada")
	c.MarkFlagsOneRequired("class", "label", "owner")
	c.MarkFlagsMutuallyExclusive("class", "label", "owner")
	e.completeFlag(c, "class", classNames)
	whyFlag(c, &req.Reason, true)
	if verb == "start" {
		e.asksFirst(c)
	}
	return c
}

// incident is the work after a key may have been stolen.
type incident struct {
	env      *Env
	client   *client.Client
	key      *vaultpb.Key
	reason   string
	occurred *timestamppb.Timestamp
	steps    []any
	unknown  []string          // what could not be read, so the steps may be incomplete
	twins    *vaultpb.KeyReply // the latest answer that named other keys with the same material
}

func incidentCommand(e *Env) *cobra.Command {
	var back trial
	var reason, occurred string
	c := keyArg(e, "incident", "A key may be stolen: see what used it; suspend, record, rotate, rewrap", func(cmd *cobra.Command, c *client.Client, name string) (err error) {
		in := &incident{env: e, client: c, reason: reason}
		if in.occurred, err = parseTime("occurred", occurred); err != nil {
			return err
		}
		if e.flags.requestID != "" {
			return badArgument("--request-id repeats one request, and this makes several", "")
		}
		return in.run(cmd.Context(), name, back)
	})
	c.Long = `Without --reason this changes nothing. It shows who used the key and where, who can use it, and the steps.

With --reason it takes the steps, and asks before each: it suspends the key, records every version as compromised, and makes a new one. Answer no after the first if it is only a suspicion. With -o json the answer is the record for your files; the lifecycle log has each step. See conclave help stolen-key.`
	c.Flags().StringVar(&reason, "reason", "", "what happened, for the log; it takes the steps")
	c.Flags().Var(instant{&occurred}, "occurred", "when it is believed to have happened, as RFC 3339 `time`; without it: now")
	back.sinceFlag(c)
	e.asksFirst(c)
	return c
}

// run suspends before it reads the logs, which may take long.
func (in *incident) run(ctx context.Context, name string, back trial) error {
	reply, err := in.client.GetKey(ctx, &vaultpb.GetKeyRequest{Name: name, Twins: true})
	if err != nil {
		return err
	}
	in.key, in.twins = reply.GetKey(), reply
	if warning := advice.Unrecognised(in.key, 0); warning != "" {
		in.env.say("%s", warning)
	}
	inUse := in.has(func(s fsm.KeyState) bool { return s.Accepts(fsm.ActionSuspend) })
	suspended := fsm.StateNamed(in.key.GetState()) == fsm.StateSuspended
	err = in.step(ctx, "suspend", inUse && !suspended, "key suspend "+name+" --reason TEXT",
		"Key "+name+" stops on every node; conclave key resume undoes it.",
		in.change(ctx, &vaultpb.ChangeKeyRequest{Action: vaultpb.KeyAction_KEY_ACTION_SUSPEND, Reason: in.reason}))
	if err != nil {
		return err
	}
	record := in.survey(ctx, back)
	revoke := &vaultpb.ChangeKeyRequest{Name: name, Action: vaultpb.KeyAction_KEY_ACTION_REVOKE, Reason: "key-compromise: " + in.reason, OccurredAt: in.occurred}
	unrecorded := in.has(func(s fsm.KeyState) bool { return s.After(fsm.ActionCompromise) == fsm.StateCompromised })
	err = in.step(ctx, "record", unrecorded, "key revoke "+name+" --reason key-compromise", advice.Lasting(revoke), in.change(ctx, revoke))
	if err == nil && !in.key.GetPublicOnly() {
		err = in.step(ctx, "rotate", true, "key rotate "+name, "A new version of "+name+" takes over, for everybody who can use the key: deny the thief first.", func() (*vaultpb.KeyReply, error) {
			return in.client.RotateKey(ctx, &vaultpb.RotateKeyRequest{Name: name})
		})
	}
	if err == nil && in.reason != "" { // also what an earlier run has ordered
		err = in.await(ctx)
	} else if err == nil && in.key.GetBarrier().GetState() == "pending" {
		in.env.say("warning: the latest change of %s is not yet in force on every node; conclave key get %[1]s shows when it is", name)
	}
	if hsm.Algorithm(in.key.GetAlgorithm()).Family() == hsm.FamilySign && in.key.GetIssues() != string(fsm.IssuesX509) {
		in.yours("revoke", "every certificate for this key, elsewhere and here: conclave ca certificates AUTHORITY")
		in.noteBelievers(ctx)
		if keys := in.fingerprints(ctx); len(keys) > 0 {
			in.noteHolders(ctx, keys)
			in.noteSessions(ctx, keys)
		}
	}
	switch {
	case in.key.GetIssues() == string(fsm.IssuesX509):
		in.replaceAuthority(ctx)
	case hsm.Algorithm(in.key.GetAlgorithm()).Family() == hsm.FamilyCipher:
		in.yours("rewrap", "conclave rewrap "+name+" --reason TEXT --in FILE --out FILE")
	case in.key.GetIssues() == string(fsm.IssuesSSH):
		in.yours("publish", "conclave ca ssh-trust "+name+" --dir DIR   # on every machine that trusts it")
	case in.key.GetIssues() == string(fsm.IssuesJWT):
		in.yours("publish", "have every verifier fetch the JWKS again: conclave help jwt")
	case hsm.Algorithm(in.key.GetAlgorithm()).Asymmetric():
		in.yours("publish", "conclave key public "+name)
	default:
		in.yours("replace", "make every MAC anew that is still relied on: conclave mac "+name)
	}
	if record = record.with("steps", in.steps); len(in.twins.GetSamePrivateKey()) > 0 {
		warnOfTwins(in.env, in.twins)
		record = record.with("same_key", in.twins.GetSamePrivateKey())
	}
	if len(in.unknown) > 0 {
		record = record.with("unknown", in.unknown)
	}
	if in.env.structured() {
		return errors.Join(err, in.env.Print(record))
	}
	columns := columnsOf("step", "state", "command")
	return errors.Join(err, in.env.showItems(object{{"items", record.get("steps")}}, layout{columns, columns}))
}

// await waits until the steps are in force on every node, and notes that.
func (in *incident) await(ctx context.Context) error {
	if err := awaitForce(ctx, in.client, in.key); err != nil {
		in.env.say("the steps are taken: conclave key get %s shows when they are in force. Another run with --reason would record the new version as compromised too", in.key.GetName())
		return err
	}
	for _, step := range in.steps {
		if state := &step.(object)[1]; state.value == "pending" {
			state.value = "done"
		}
	}
	return nil
}

// missing reports whether a read failed, and says so. That stops no step: the caller may lack only the right to look.
func (in *incident) missing(what string, err error) bool {
	if err != nil {
		in.env.say("warning: the steps may be incomplete, because %s could not be read: %s", what, oneLine(err.Error()))
		in.unknown = append(in.unknown, what+": "+oneLine(err.Error()))
	}
	return err != nil
}

// yours notes a step that is left to a person.
func (in *incident) yours(step, command string) {
	in.steps = append(in.steps, object{{"step", step}, {"state", "yours"}, {"command", command}})
}

// noteBelievers notes what is left to do about the rules and providers that believe the key. The key of an authority from elsewhere may be here as an ordinary one.
func (in *incident) noteBelievers(ctx context.Context) {
	trusted, err := in.client.ListTrusted(ctx, &vaultpb.ListTrustedRequest{Key: in.key.GetName()})
	in.missing("the trusted authorities and providers", err)
	for _, a := range trusted.GetItems() {
		if a.GetProvider() != nil {
			in.noteProvider(a.GetName())
		} else {
			in.noteRule(a.GetName())
		}
	}
}

// fingerprints returns those of the imported and the exported versions, in hex.
func (in *incident) fingerprints(ctx context.Context) map[string]bool {
	keys := map[string]bool{}
	for _, v := range in.key.GetVersions() {
		if v.GetOrigin() != "imported" && v.GetExportedAt() == nil {
			continue
		}
		reply, err := in.client.GetPublicKey(ctx, &vaultpb.GetPublicKeyRequest{Name: in.key.GetName(), Version: v.GetVersion()})
		if in.missing(fmt.Sprintf("the public key of version %d", v.GetVersion()), err) {
			continue
		}
		if spki, err := publicKeyOf([]byte(reply.GetPem())); err == nil {
			keys[fmt.Sprintf("%x", sha256.Sum256(spki))] = true
		}
	}
	return keys
}

// noteHolders notes the clients of this cluster whose certificates are for one of the keys.
func (in *incident) noteHolders(ctx context.Context, keys map[string]bool) {
	noted := map[string]bool{}
	next := func(q *vaultpb.ListCertificatesRequest, token string) { q.PageToken = token }
	for page, err := range client.Pages(ctx, in.client.ListCertificates, &vaultpb.ListCertificatesRequest{PageSize: maxPage}, next) {
		in.missing("the list of certificates", err)
		for _, c := range page.GetItems() {
			if holder := "--role " + c.GetRole() + " --name " + c.GetName(); keys[c.GetKeySha256()] && !noted[holder] {
				noted[holder] = true
				in.yours("shut out", "conclave pki revoke "+holder+" --reason TEXT   # the thief may have renewed its certificate, or made tokens")
			}
		}
	}
}

// maxImpersonated people are named for one provider; the others are counted.
const maxImpersonated = 10

// noteSessions notes the people whose logins a provider signed with one of the keys. It sees only the sessions that the cluster still has.
func (in *incident) noteSessions(ctx context.Context, keys map[string]bool) {
	people := map[string][]string{} // by provider
	next := func(q *vaultpb.ListTokensRequest, token string) { q.PageToken = token }
	for page, err := range client.Pages(ctx, in.client.ListTokens, &vaultpb.ListTokensRequest{PageSize: maxPage}, next) {
		in.missing("the list of tokens", err)
		for _, t := range page.GetItems() {
			if provider, _, _ := strings.Cut(t.GetName(), "/"); keys[t.GetProviderKeySha256()] {
				people[provider] = append(people[provider], t.GetName())
			}
		}
	}
	for _, provider := range slices.Sorted(maps.Keys(people)) {
		names := slices.Compact(slices.Sorted(slices.Values(people[provider])))
		if more := len(names) - maxImpersonated; more > 0 {
			names = append(names[:maxImpersonated], fmt.Sprintf("and %d more", more))
		}
		if in.key.GetPublicOnly() {
			in.yours("shut out", "conclave provider remove "+provider+"   # until it has withdrawn this key")
		} else {
			in.yours("admit", "have the provider "+provider+" sign with a new key: once the theft is recorded, this one logs nobody in")
		}
		in.yours("review", "conclave log list --actor NAME   # grants and second factors stay that a thief made as "+strings.Join(names, ", "))
	}
}

func (in *incident) noteRule(name string) {
	if in.key.GetPublicOnly() { // anybody can report a public key, so that shuts nobody out
		in.yours("shut out", "conclave pki distrust "+name+"   # stops honest clients too; or give the rule a --ca that is not above the stolen key")
	} else {
		in.yours("admit", "give the clients of the rule "+name+" other certificates: once the theft is recorded, it refuses all below this key")
	}
}

func (in *incident) noteProvider(name string) {
	in.yours("shut out", "conclave provider remove "+name+"   # or give it another --ca")
}

// replaceAuthority notes what ends the trust in an authority: verifiers do not see a key's state. It is left to a person, because it stops every server below.
func (in *incident) replaceAuthority(ctx context.Context) {
	name, parent, length := in.key.GetName(), " --parent PARENT", uint32(0)
	reply, err := in.client.GetIssuer(ctx, &vaultpb.GetIssuerRequest{Name: name})
	if err != nil {
		in.missing("the authority", err)
		in.yours("revoke", "have its certificates revoked above it: conclave help ca")
	}
	warnOfVersions(in.env, reply.GetIssuer())
	for _, rule := range reply.GetIssuer().GetTrustingRules() {
		in.noteRule(rule)
	}
	for _, provider := range reply.GetIssuer().GetTrustingProviders() {
		in.noteProvider(provider)
	}
	for _, had := range reply.GetIssuer().GetCertificates() {
		length = had.GetPathLength() // the latest counts, as it does for the parent
		block, above := pem.Decode([]byte(had.GetChain()))
		own, err := x509.ParseCertificate(cmp.Or(block, &pem.Block{}).Bytes)
		if err != nil || len(bytes.TrimSpace(above)) == 0 {
			in.yours("distrust", "take the root "+had.GetSubject()+" out of every verifier, and replace the authorities below it")
			parent = ""
			continue
		}
		serial := own.SerialNumber.Text(16)
		record := in.recordOf(ctx, serial, had.GetChain())
		if own.NotAfter.Before(in.env.look().now) { // it needs no revocation, and the cluster may have forgotten who signed it
			parent = " --parent " + cmp.Or(record.GetIssuer(), "PARENT")
			continue
		}
		if record == nil {
			in.yours("revoke", "have "+own.Issuer.String()+" revoke the serial number "+hex.EncodeToString(own.SerialNumber.Bytes()))
			parent = " --request FILE"
			continue
		}
		if parent = " --parent " + record.GetIssuer(); !fsm.Cause(record.GetCause()).Compromise() {
			in.yours("revoke", "conclave ca revoke "+record.GetIssuer()+" "+serial+" --cause ca-compromise")
		}
	}
	in.yours("check", "conclave ca show "+name+"   # do what its warnings say: a version may have more certificates")
	in.yours("elsewhere", "have every authority outside this cluster that ever certified it revoke that, and authorities of SSH too")
	certify := "conclave ca create " + name + parent
	if length > 0 { // without it the authorities below could not be certified again
		certify += fmt.Sprintf(" --path-length %d", length)
	}
	in.yours("certify", certify+" --subject CN=NAME")
}

// recordOf finds the first certificate of a chain among those that authorities of the cluster have issued; nil if the caller sees none.
func (in *incident) recordOf(ctx context.Context, serial, chain string) *vaultpb.Issued {
	for page, err := range client.Pages(ctx, in.client.ListIssuers, &vaultpb.ListIssuersRequest{}, func(q *vaultpb.ListIssuersRequest, next string) { q.PageToken = next }) {
		in.missing("the list of issuers", err)
		for _, one := range page.GetItems() {
			found, err := in.client.GetIssued(ctx, &vaultpb.GetIssuedRequest{Name: one.GetName(), Serial: serial})
			if kind.Of(err) != kind.NotFound && !in.missing("the certificates of "+one.GetName(), err) && strings.HasPrefix(chain, found.GetCertificate()) {
				return found.GetIssued()
			}
		}
	}
	return nil
}

// has reports whether the state of any version matches.
func (in *incident) has(matches func(fsm.KeyState) bool) bool {
	return slices.ContainsFunc(in.key.GetVersions(), func(v *vaultpb.KeyVersion) bool { return matches(fsm.StateNamed(v.GetState())) })
}

// stepWait is how long a step that is committed waits for a lost node before the next one begins: a little more than a serving lease takes to run out.
const stepWait = 5 * time.Second

func (in *incident) change(ctx context.Context, req *vaultpb.ChangeKeyRequest) func() (*vaultpb.KeyReply, error) {
	return func() (*vaultpb.KeyReply, error) {
		req.Name, req.RequestId = in.key.GetName(), warrant.NewRequestID(time.Now())
		brief, cancel := context.WithTimeout(ctx, stepWait)
		defer cancel()
		reply, err := in.client.ChangeKey(brief, req)
		if k := kind.Of(err); ctx.Err() == nil && (k == kind.Deadline || k == kind.Unavailable) { // it may not be committed yet
			return in.client.ChangeKey(ctx, req)
		}
		return reply, err
	}
}

// step does one thing if it is needed and there is a reason, and notes how it stands.
func (in *incident) step(ctx context.Context, name string, needed bool, command, what string, do func() (*vaultpb.KeyReply, error)) (err error) {
	state := "to do"
	defer func() {
		in.steps = append(in.steps, object{{"step", name}, {"state", state}, {"command", "conclave " + command}})
	}()
	if !needed {
		state = "not needed"
	}
	if !needed || in.reason == "" {
		return nil
	}
	if err := in.env.decide(ctx, what); err != nil {
		return err
	}
	reply, err := do()
	if kind.Of(err) == kind.KeyState && name == "suspend" { // nothing of it is in use
		state = "not needed"
		return nil
	} else if kind.Of(err) == kind.BarrierPending { // a lost node may serve for a minute yet, or decrypt for a day: the next steps cannot wait for that
		state = "pending"
		reply, err = in.client.GetKey(ctx, &vaultpb.GetKeyRequest{Name: in.key.GetName()})
		in.key = cmp.Or(reply.GetKey(), in.key)
		return err
	} else if err != nil {
		return err
	}
	in.key, state = reply.GetKey(), "done"
	if len(reply.GetSamePrivateKey()) > 0 {
		in.twins = reply
	}
	return nil
}

// survey finds who used the key and who can, and shows it to a person at once. What the caller may not read is said, and stops nothing.
func (in *incident) survey(ctx context.Context, back trial) object {
	name := in.key.GetName()
	record := object{{"key", name}, {"reason", in.reason}, {"time", time.Now().UTC().Truncate(time.Second)}}
	part := func(member, title string, table layout, reply proto.Message, err error) {
		if err != nil {
			in.env.say("warning: %s is not known: %s", title, oneLine(err.Error()))
			in.unknown = append(in.unknown, title+": "+oneLine(err.Error()))
			return
		}
		items := message(reply.ProtoReflect()).get("items")
		if record = record.with(member, items); !in.env.structured() {
			rows, _ := rowsOf(items)
			_ = in.env.write(strings.ToUpper(title[:1]) + title[1:] + ":\n" + in.env.look().table(table).add(rows) + "\n") // the last table meets the same error
		}
	}
	uses, err := back.uses(ctx, in.env, in.client, &vaultpb.ReplayUsesRequest{Key: name})
	part("uses", "who used it since "+cmp.Or(back.since, lastDays+" ago"), usedTable, uses, err)
	if len(uses.GetUnanswered()) > 0 { // people keep the record, but not the warnings
		record = record.with("uses_missing", message(uses.ProtoReflect()).get("unanswered"))
	}
	action := cmp.Or(keyops.Of(in.key.GetAlgorithm(), in.key.GetIssues()).Main, fsm.OpDecrypt).Verb()
	holders, err := in.client.WhoCan(ctx, &vaultpb.WhoCanRequest{Action: action, Path: name})
	part("can", "who can "+action, holderTable, holders, err)
	return record
}
