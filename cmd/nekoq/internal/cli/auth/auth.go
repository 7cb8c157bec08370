// Package auth implements "nekoq auth": users, roles, service accounts and tokens.
package auth

import (
	"context"
	"crypto/rand"
	"strings"

	"github.com/spf13/cobra"

	"nekoq/client"
	"nekoq/cmd/nekoq/internal/cli/invocation"
	"nekoq/cmd/nekoq/internal/cli/output"
	"nekoq/cmd/nekoq/internal/cli/syntax"
	"nekoq/services/access/api"
	"nekoq/services/errs"
	"nekoq/services/operation"
)

// app builds the commands of this package for one invocation.
type app struct{ *invocation.State }

// Command returns "nekoq auth".
func Command(state *invocation.State) *cobra.Command {
	a := &app{State: state}
	cmd := &cobra.Command{
		Use: "auth", Short: "Manage authentication, users, roles and tokens", Args: cobra.NoArgs, RunE: syntax.ShowHelp,
		Long: `Manage authentication, users, roles and tokens. They apply to every listener, and etcd clients share
the same users and roles. Authenticate with --user or --token, or set NEKOQ_USER or NEKOQ_TOKEN.`,
		Example: `  nekoq auth enable
  nekoq auth role set shop --rule 'allow read,write key/shop/*'
  nekoq auth user set alice --role shop --password -
  nekoq auth token create --name ci --ttl 24h
  nekoq auth app orders --publish receipts --consume payments
  nekoq auth service key create orders
  nekoq auth can alice write key/shop/prices`,
	}
	cmd.AddCommand(a.authStatus(), a.authEnable(), a.authDisable(), a.authLogin(), a.authPassword(),
		a.authCan(), a.authUser(), a.authGroup(), a.authRole(), a.authToken(), a.authCertificate())
	cmd.AddCommand(a.authApp(), a.authService(), a.authSession(), a.authAccessToken(), a.authRotate(), a.authRecover())
	return cmd
}

func printSelf(t *output.Table, s *api.Self) {
	if !s.Enabled {
		t.Row("authentication is disabled: all requests are allowed")
		return
	}
	t.Row("authentication", "enabled")
	t.Row("user", s.User)
	t.Row("roles", strings.Join(s.Roles, ", "))
	if len(s.Groups) > 0 {
		t.Row("groups", strings.Join(s.Groups, ", "))
	}
	t.OptionalRow("token", s.Token)
}

func (a *app) authStatus() *cobra.Command {
	return &cobra.Command{
		Use: "status", Short: "Show the current user and whether authentication is enabled", Args: cobra.NoArgs,
		RunE: invocation.RunCall(a.State, &api.GetSelf, &operation.Empty{}, printSelf),
	}
}

func (a *app) authEnable() *cobra.Command {
	var password string
	cmd := &cobra.Command{
		Use: "enable", Short: "Enable authentication", Args: cobra.NoArgs,
		Long: `Enable authentication on every listener. Creates the superuser root if it does not exist. Without
--password, its password is generated and shown once.`,
	}
	cmd.Flags().StringVar(&password, "password", "", "password for root; - reads it from standard input")

	cmd.RunE = a.RunWithClient(func(ctx context.Context, c *client.Client, _ []string) (err error) {
		if password == "-" {
			if password, err = a.ReadPassword("password for root"); err != nil {
				return err
			}
		}

		generated := ""
		s, err := client.Call(ctx, c, &api.Enable, &api.EnableRequest{Password: password})
		if errs.Has(err, errs.InvalidArgument) && password == "" { // the user root does not exist yet
			generated = rand.Text()
			s, err = client.Call(ctx, c, &api.Enable, &api.EnableRequest{Password: generated})
		}

		out := struct {
			*api.Self
			Password string `json:"password,omitempty"`
		}{s, generated}
		return a.PrintResponse(err, out, func(t *output.Table) {
			t.Row("authentication is enabled")
			if generated != "" {
				t.Row("user", "root")
				t.Row("password", generated)
				a.Notef("save the password: it is not shown again. Authenticate with: export NEKOQ_USER=root:%s", generated)
			}
		})
	})
	return cmd
}

func (a *app) authDisable() *cobra.Command {
	return &cobra.Command{
		Use: "disable", Short: "Disable authentication, keeping users and roles", Args: cobra.NoArgs,
		RunE: invocation.RunCall(a.State, &api.Disable, &operation.Empty{}, printSelf),
	}
}
