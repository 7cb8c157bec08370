package auth

import (
	"context"
	"encoding/pem"
	"fmt"

	"github.com/spf13/cobra"

	"nekoq/client"
	"nekoq/cmd/nekoq/internal/cli/syntax"
	"nekoq/services/access/api"
	"nekoq/services/pki"
)

// authCertificate returns "nekoq auth certificate". It sends only a signing request, so the private key
// never leaves this machine.
func (a *app) authCertificate() *cobra.Command {
	req := api.CertificateRequest{}
	cmd := &cobra.Command{
		Use: "certificate USER", Short: "Issue a client certificate for a user", Args: cobra.ExactArgs(1),
		Long: `Print a client certificate for a user, with its private key. The key is generated locally and never
sent. The certificate authenticates the user on every listener (nekoq --cert, curl --cert, etcdctl
--cert and --key). The servers need tls.client_name = "cn".`,
		Example: "  nekoq auth certificate alice > alice.pem && chmod 600 alice.pem",
		RunE: a.RunWithClient(func(ctx context.Context, c *client.Client, args []string) error {
			key, err := pki.NewKey()
			if err != nil {
				return err
			}
			keyPEM, err := pki.EncodeKey(key)
			if err != nil {
				return err
			}
			csr, err := pki.NewRequest(key)
			if err != nil {
				return err
			}

			req.User, req.Request = args[0], string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE REQUEST", Bytes: csr}))
			issued, err := client.Call(ctx, c, &api.CreateCertificate, &req)
			if err != nil || a.Output != "json" {
				if err == nil {
					_, err = fmt.Fprint(a.Stdout, issued.Certificate, string(keyPEM))
				}
				return err
			}
			return a.PrintResponse(nil, struct {
				*api.Certificate
				Key string `json:"key"`
			}{issued, string(keyPEM)}, nil)
		}),
	}
	syntax.DurationFlag(cmd.Flags(), &req.TTL, "ttl", "lifetime of the certificate, at most one year (default 2160h; for a single sign-on user, at most 720h)")
	return cmd
}
