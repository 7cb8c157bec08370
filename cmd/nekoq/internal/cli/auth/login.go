package auth

import (
	"cmp"
	"context"
	"time"

	"github.com/spf13/cobra"

	"nekoq/client"
	"nekoq/cmd/nekoq/internal/cli/output"
	"nekoq/cmd/nekoq/internal/cli/serve"
	"nekoq/services/access"
	"nekoq/services/access/api"
	"nekoq/services/errs"
	"nekoq/services/operation"
)

func (a *app) authLogin() *cobra.Command {
	var noSave bool
	cmd := &cobra.Command{
		Use: "login [USER]", Short: "Log in, save the session in a context and print its token", Args: cobra.MaximumNArgs(1),
		Long: `Log in, save the session in a context and print its token. With USER, the password is read from
standard input. Without USER, you log in at the OpenID Connect provider (setting auth.oidc), in a
browser on any device.

--context names the context to save to; with --endpoints, it may be a new one. Otherwise the session
goes into the context in use, unless that has other credentials. In that case a new context
USER@NAME becomes current.`,
		Example: `  nekoq auth login alice
  nekoq auth login alice --context prod --endpoints 10.0.0.1:9313 --ca ca.pem
  export NEKOQ_TOKEN=$(nekoq auth login alice --no-save)`,
		RunE: func(cmd *cobra.Command, args []string) error {
			if err := a.PrepareLogin(); err != nil {
				return err
			}
			return a.WithClient(cmd, func(ctx context.Context, c *client.Client) error {
				s, err := a.logIn(ctx, c, args)
				if err == nil && !noSave {
					a.SaveSession(s.User, s.Token)
				}
				return a.PrintResponse(err, s, func(t *output.Table) { t.Row(s.Token) })
			})
		},
	}
	cmd.Flags().BoolVar(&noSave, "no-save", false, "only print the session token, without saving it in a context")
	return cmd
}

func (a *app) logIn(ctx context.Context, c *client.Client, args []string) (*api.Session, error) {
	if len(args) == 0 {
		return a.logInByDevice(ctx, c)
	}
	password, err := a.ReadPassword("password for " + args[0])
	if err != nil {
		return nil, err
	}
	return client.Call(ctx, c, &api.LogIn, &api.LogInRequest{User: args[0], Password: password})
}

// logInByDevice runs the OAuth device flow: the user confirms a code in a browser on any device.
func (a *app) logInByDevice(ctx context.Context, c *client.Client) (*api.Session, error) {
	device, err := client.Call(ctx, c, &api.BeginDevice, &operation.Empty{})
	if err != nil {
		return nil, err
	}
	a.Notef("open %s in a browser and enter the code %s", cmp.Or(device.Complete, device.URL), device.UserCode)

	req := api.DeviceRequest{Code: device.Code, Interval: device.Interval}
	for device.Until.IsZero() || time.Now().Before(device.Until) {
		pollCtx, cancel := context.WithTimeout(ctx, req.Waits()+a.Timeout)
		s, err := client.Call(pollCtx, c, &api.FinishDevice, &req)
		cancel()
		if err != nil {
			return nil, err
		}
		if !s.Pending {
			return &s.Session, nil
		}
		req.Interval = s.Interval
	}
	return nil, errs.New(errs.DeadlineExceeded, "the code expired before it was entered; log in again")
}

func (a *app) authRecover() *cobra.Command {
	var node serve.DirFlags
	cmd := &cobra.Command{
		Use: "recover [LINE]", Short: "Regain root access from the data directories of the nodes", Args: cobra.MaximumNArgs(1),
		Long: `Create a root token when the root credentials are lost. Run this on the machine of a running node;
it prints the token and a recovery line. Run it with that line on other nodes until a majority has
it. The token is then valid for 24 hours. The nodes log the recovery.`,
		Example: `  nekoq auth recover --data-dir /var/lib/nekoq
  NEKOQ_TOKEN=nqt_… nekoq auth user set root --password -`,
		RunE: func(cmd *cobra.Command, args []string) error {
			dataDir, err := node.Find(a.State, cmd)
			if err != nil {
				return err
			}
			if err := a.EnterDataDir(dataDir); err != nil {
				return err
			}
			if err := serve.CheckHasNode(dataDir); err != nil {
				return err
			}

			token, recoveryLine := "", ""
			if len(args) > 0 {
				recoveryLine = args[0]
			} else {
				token, recoveryLine = access.NewRecovery()
			}

			if err := access.WriteRecovery(dataDir, recoveryLine); err != nil {
				return err
			}
			return a.Print(map[string]string{"token": token, "line": recoveryLine}, func(t *output.Table) {
				t.OptionalRow("token", token)
				t.Row("on other nodes", "nekoq auth recover --data-dir DATA "+recoveryLine)
			})
		},
	}

	node.Add(cmd, "data directory of the node")
	return cmd
}
