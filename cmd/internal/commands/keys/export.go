package keys

import (
	"context"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"strings"

	"github.com/spf13/cobra"

	"github.com/conclave-vault/conclave/cmd/internal/cli"
	"github.com/conclave-vault/conclave/cmd/internal/cloudimport"
	"github.com/conclave-vault/conclave/cmd/internal/commands/impact"
	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/hsm"
	"github.com/conclave-vault/conclave/internal/suggest"
	"github.com/conclave-vault/conclave/internal/wholefile"
	"github.com/conclave-vault/conclave/transport/client"
	"github.com/conclave-vault/conclave/transport/kind"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

// export is one run of key export.
type export struct {
	env                  *cli.Env
	req                  *vaultpb.ExportKeyRequest
	to, out, fingerprint string
}

func keyExport(e *cli.Env) *cobra.Command {
	x := &export{env: e, req: &vaultpb.ExportKeyRequest{}}
	c := keyArg(e, "export", "Export a key version, wrapped to a recipient's public key", x.run)
	s := c.Flags()
	s.StringVar(&x.to, "to", "", "`file` with the recipient's public key, as PEM: RSA of at least 3072 bits, or P-256; "+
		"with --for, the wrapping key as you downloaded it")
	s.StringVar(&x.out, "out", "", "output `file` for the wrapped material; - is stdout")
	s.StringVar(&x.req.Cloud, "for", "",
		"`"+strings.Join(cloudimport.Names(), "|")+"`: write that cloud's import format, and print its import command")
	s.StringVar(&x.req.Destination, "destination", "",
		"with --for, the `id` of the AWS key, Azure key exchange key or Google import job (default: from the file in --to)")
	s.StringVar(&x.req.Form, "form", "", "wrapping `method`: "+strings.Join(hsm.ExportFormNames(), ", ")+
		" (default: chosen by the file in --to, or by --for)")
	fingerprintFlag(c, &x.fingerprint)
	versionFlag(e, c, &x.req.Version, "key version; 0 means the primary version, or the newest that the same AWS key was sent before")
	cli.Complete(c, "for", cloudimport.Names()...)
	cli.Complete(c, "form", hsm.ExportFormNames()...)
	cli.Required(c, "to", "out")
	return c
}

func (x *export) run(cmd *cobra.Command, c *client.Client, name string) error {
	e, req := x.env, x.req
	req.Name, req.RequestId = name, e.Flags.RequestID
	form, err := hsm.ParseExportForm(req.GetForm())
	switch {
	case err != nil:
		return cli.BadArgument(err.Error(), "")
	case cmd.Flags().Changed("for"):
		if err = x.forCloud(cmd, c, form); err == nil {
			x.warnOfSchedule(cmd.Context(), c)
		}
		return err
	case req.GetDestination() != "":
		return cli.BadArgument("--destination needs --for", "")
	}
	recipient, err := x.recipient(form)
	if err != nil {
		return err
	}
	req.Recipient, req.Form = recipient.To.PublicKey(), string(recipient.To.Form())
	if err := compared(e, cmd.Context(), req.GetRecipient(), x.to, x.fingerprint); err != nil {
		return err
	}
	reply, err := c.ExportKey(cmd.Context(), req)
	if err != nil {
		return ifUnsupported(err, "--form with the form that the device has, and an RSA key in --to; tell the recipient which form it is, "+
			"or create the other cluster's import key with that --form")
	}
	if recipient.Algorithm == "" {
		e.Warn(reply.GetWarnings())
	} else if err := appendPublicKey(cmd.Context(), c, reply); err != nil { // the export may have used up an approval
		e.Say("warning: the device needs the public key, which could not be read (%v); append it to the output as PEM", err)
	}
	if err := deliver(e, cmd, reply, "wrapped", reply.GetWrapped(), x.out); err != nil {
		return err
	}
	if x.out != cli.StandardStream && !e.Structured() {
		e.Say("note: revoking or destroying the key here will not reach the recipient's copy")
	}
	x.warnOfSchedule(cmd.Context(), c)
	return nil
}

func (x *export) warnOfSchedule(ctx context.Context, c *client.Client) {
	reply, _ := c.GetKey(ctx, &vaultpb.GetKeyRequest{Name: x.req.GetName()}) // the export is done, so a failure only loses the warning
	impact.WarnOfSchedule(x.env, reply.GetKey())
}

// recipient reads the public key of an export without --for. The file may be another cluster's import key, which says
// how to wrap.
func (x *export) recipient(form hsm.Form) (k cli.ImportKey, err error) {
	file, err := x.env.ReadInput(x.to, cloudimport.MaxDownload, "")
	if err != nil {
		return k, err
	}
	spki, err := cli.ParsePublicKey(file, "the recipient's")
	if cloud := cloudimport.From(file); err != nil && cloud != "" {
		return k, cli.BadArgument(x.to+" is a wrapping key from "+cloud.Title(), "the same command with --for "+string(cloud))
	} else if err != nil {
		return k, err
	}
	if k, err = cli.ParseImportKey(file); err == nil && form != "" {
		if k.StatesForm && form != k.To.Form() {
			return k, cli.BadArgument(fmt.Sprintf("the import key in %s takes only the form %s", x.to, k.To.Form().Name()),
				"the same command without --form")
		}
		k.To, err = hsm.ParseRecipient(spki, form)
	}
	if err != nil {
		return k, cli.BadArgument(err.Error(), "an RSA key of at least 3072 bits, or a P-256 key")
	}
	return k, nil
}

// appendPublicKey completes an export for a device, if that cannot compute the public key itself.
func appendPublicKey(ctx context.Context, c *client.Client, reply *vaultpb.ExportKeyReply) error {
	if hsm.NeedsPublicKey(hsm.Algorithm(reply.GetAlgorithm()), reply.GetWrapped()) == nil {
		return nil
	}
	public, err := c.GetPublicKey(ctx, &vaultpb.GetPublicKeyRequest{Name: reply.GetKey(), Version: reply.GetVersion()})
	reply.Wrapped = append(reply.Wrapped, public.GetPem()...)
	return err
}

// ifUnsupported adds advice to the error of an export for which no HSM has the form.
func ifUnsupported(err error, try string) error {
	if kind.Of(err) != kind.Unsupported {
		return err
	}
	return kind.New(kind.Unsupported, err.Error(), map[string]string{kind.MetaTry: try})
}

// adviseVersion points to the primary version if the state of an earlier one has stopped its export. The cluster advises a
// rotation, which has been done already, and which does not change the version that a repeated export to AWS sends.
func adviseVersion(err error, k *vaultpb.Key, version uint32) error {
	states := map[uint32]string{}
	for _, v := range k.GetVersions() {
		states[v.GetVersion()] = v.GetState()
	}
	if kind.Of(err) != kind.KeyState || states[k.GetPrimaryVersion()] != fsm.StateActive.String() {
		return err
	}
	try := fmt.Sprintf("the same command with --version %d", k.GetPrimaryVersion())
	switch states[version] {
	case "", fsm.StatePreActive.String(), fsm.StateActive.String(), fsm.StateDeactivated.String():
		return err // the refusal has another cause, such as the key's class
	case fsm.StateSuspended.String():
		try += ", or resume the earlier version (key resume)"
	case fsm.StateDestroyScheduled.String():
		try += ", or cancel the destruction (key cancel-destroy)"
	}
	metadata := map[string]string{}
	maps.Copy(metadata, kind.Metadata(err))
	metadata[kind.MetaTry] = try
	message := fmt.Sprintf("key %s version %d is %s, so it cannot be exported", k.GetName(), version, states[version])
	return kind.New(kind.KeyState, message, metadata)
}

// forCloud checks all that it can before it asks for the export, which may use up an approval.
func (x *export) forCloud(cmd *cobra.Command, c *client.Client, form hsm.Form) error {
	e, req := x.env, x.req
	download, err := e.ReadInput(x.to, cloudimport.MaxDownload, "the wrapping key as you downloaded it")
	if err != nil {
		return err
	}
	key, err := c.GetKey(cmd.Context(), &vaultpb.GetKeyRequest{Name: req.GetName()})
	if err != nil {
		return err
	}
	plan, err := cloudimport.Prepare(cloudimport.Request{
		Cloud: fsm.Cloud(req.GetCloud()), Key: req.GetName(), Algorithm: hsm.Algorithm(key.GetKey().GetAlgorithm()), Download: download,
		Destination: req.GetDestination(), Form: form, Now: e.Look().Now,
	})
	if err != nil {
		return err
	}
	files, err := x.files(plan)
	if err != nil {
		return err
	}
	for _, assumption := range plan.Assumptions() {
		e.Say("note: %s", assumption)
	}
	var warning string
	if req.Version, warning = plan.Version(key.GetKey(), req.GetVersion()); warning != "" {
		e.Say("warning: %s", warning)
	}
	req.Recipient, req.Form, req.Destination = plan.Recipient.PublicKey(), string(plan.Recipient.Form()), plan.Destination
	if err := compared(e, cmd.Context(), req.GetRecipient(), x.to, x.fingerprint); err != nil {
		return err
	}
	reply, err := c.ExportKey(cmd.Context(), req)
	if err != nil {
		return ifUnsupported(adviseVersion(err, key.GetKey(), req.GetVersion()), plan.Alternative())
	}
	return x.deliverForCloud(plan, files, reply)
}

// files names the files of the import command, and checks those that are to be written.
func (x *export) files(plan cloudimport.Plan) (cloudimport.Files, error) {
	if x.out == cli.StandardStream {
		return cloudimport.Files{}, cli.BadArgument("the cloud's import command reads a file, so --for cannot write to stdout", "--out FILE")
	}
	files := cloudimport.Files{Wrapped: x.out, Token: filepath.Join(filepath.Dir(x.to), "ImportToken.bin")} // as in AWS's zip file
	outputs := []string{x.out}
	if len(plan.Token) > 0 {
		files.Token = x.out + ".token"
		outputs = append(outputs, files.Token)
	}
	for _, path := range outputs {
		if dir, err := os.Stat(filepath.Dir(path)); err != nil || !dir.IsDir() {
			return files, cli.BadArgument(fmt.Sprintf("%s cannot be written: there is no directory %s", path, filepath.Dir(path)), "")
		}
		if info, err := os.Stat(path); err == nil && info.IsDir() {
			return files, cli.NotWritten(path, wholefile.ErrDirectory)
		}
		if err := cli.SpareInput(x.env, x.to, path, "wrapped key", ".wrapped"); err != nil {
			return files, err
		}
		if err := cli.MayReplace(path); err != nil {
			return files, err
		}
	}
	return files, nil
}

func (x *export) deliverForCloud(plan cloudimport.Plan, files cloudimport.Files, reply *vaultpb.ExportKeyReply) error {
	e := x.env
	file, err := plan.File(reply.GetWrapped(), "Conclave; node "+reply.GetNode())
	if err != nil {
		return err
	}
	if err := e.WriteOutput(files.Wrapped, file); err != nil {
		return err
	}
	command := suggest.Words(plan.Command(files)...).String()
	result := cli.Message(reply.ProtoReflect()).Without("wrapped").With("import_command", command)
	if len(plan.Token) > 0 {
		if err := e.WriteOutput(files.Token, plan.Token); err != nil {
			return err
		}
		result = result.With("import_token", files.Token)
	}
	e.Warn(append(plan.Warnings(), reply.GetWarnings()...))
	if err := written(e, result, int64(len(file)), files.Wrapped); err != nil || e.Structured() {
		return err
	}
	e.Say("import it with:")
	return e.WriteText(command + "\n")
}
