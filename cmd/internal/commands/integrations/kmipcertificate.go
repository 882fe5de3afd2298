package integrations

import (
	"crypto/x509"
	"fmt"
	"slices"
	"time"

	"github.com/spf13/cobra"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/conclave-vault/conclave/cmd/internal/cli"
	"github.com/conclave-vault/conclave/cmd/internal/commands/credentials"
	"github.com/conclave-vault/conclave/internal/textfile"
	"github.com/conclave-vault/conclave/internal/wholefile"
	"github.com/conclave-vault/conclave/transport/client"
	"github.com/conclave-vault/conclave/transport/vaultpb"
	"github.com/conclave-vault/conclave/vault/identity/pki"
)

const (
	// appliance is the product that cannot run a renewal timer.
	appliance     = "appliance"
	applianceLife = 5 * 365 * 24 * time.Hour
)

// readCSR takes an appliance's certificate request from its file.
func (o *onboarding) readCSR() error {
	if o.product != "" && o.product != appliance {
		return cli.BadArgument(fmt.Sprintf("the settings for %s name a key file, and with --csr there is none", o.product), "omit --for")
	}
	file, err := textfile.Read(o.csr, textfile.MaxPEM)
	if err == nil {
		o.request.Csr, err = textfile.Request(file)
	}
	if err == nil {
		_, err = pki.ParseChainedRequest(o.request.GetCsr())
	}
	if err != nil {
		return cli.BadArgument(fmt.Sprintf("--csr %q: %v", o.csr, err), "")
	}
	o.product = appliance
	return nil
}

// fitTo settles what depends on the cluster, before a certificate exists.
func (o onboarding) fitTo(cluster *vaultpb.StatusReply) {
	switch {
	case o.request.GetTtl() != nil:
	case o.product != appliance:
		o.request.Ttl = durationpb.New(kmipClientLife)
	default:
		o.request.Ttl = durationpb.New(applianceLife)
	}
	// A sealed cluster cannot sign, but it can still record a certificate that a database accepts.
	unsealed := slices.ContainsFunc(cluster.GetNodes(), func(n *vaultpb.NodeStatus) bool { return n.GetLease() && !n.GetSealed() })
	o.request.Chained = unsealed || o.product == appliance || o.request.GetTtl().AsDuration() > pki.MaxClientLife
}

// issue writes the certificate and the CA's, and a new key unless the appliance has its own.
func (o onboarding) issue(e *cli.Env, cmd *cobra.Command, c *client.Client, files credentials.Files) (*vaultpb.Certificate, error) {
	var reply *vaultpb.IssueCertificateReply
	var err error
	if o.csr == "" {
		reply, _, err = credentials.SignInto(cmd, c, o.request, files)
	} else {
		reply, err = signCSR(cmd, c, o.request, files)
	}
	if err != nil {
		return nil, err
	}
	leaf, errLeaf := x509.ParseCertificate(reply.GetCertificate())
	ca, errCA := x509.ParseCertificate(reply.GetCa())
	if errLeaf != nil || errCA != nil || leaf.CheckSignatureFrom(ca) != nil {
		e.Say("warning: the certificate does not verify against %s, because no unsealed node signed it; "+
			"the cluster accepts it, but an appliance may not", files.CA)
	}
	return reply.GetRecord(), nil
}

func signCSR(
	cmd *cobra.Command, c *client.Client, r *vaultpb.IssueCertificateRequest, files credentials.Files,
) (*vaultpb.IssueCertificateReply, error) {
	if err := cli.NotWritten(files.Certificate, wholefile.Vacant(files.Certificate)); err != nil {
		return nil, err
	}
	reply, err := c.IssueCertificate(cmd.Context(), r)
	if err != nil {
		return nil, err
	}
	if err := cli.CreateFile(cmd.Context(), files.Certificate, credentials.CertificatePEM(reply.GetCertificate()), 0o644); err != nil {
		return nil, err
	}
	return reply, cli.KeepCA(files.CA, credentials.CertificatePEM(reply.GetCa()))
}
