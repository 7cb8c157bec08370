package auth

import (
	"context"
	"strings"

	"github.com/spf13/cobra"

	"nekoq/client"
	"nekoq/cmd/nekoq/internal/cli/invocation"
	"nekoq/cmd/nekoq/internal/cli/output"
	"nekoq/cmd/nekoq/internal/cli/syntax"
	"nekoq/services/access/api"
	"nekoq/services/operation"
)

func (a *app) authService() *cobra.Command {
	cmd := &cobra.Command{
		Use: "service", Aliases: []string{"services"}, Short: "Manage service accounts", Args: cobra.NoArgs, RunE: syntax.ShowHelp,
		Long: `Manage service accounts. In rules and groups, the account "orders" is service/orders. An application
authenticates with a key ID and secret in place of a user name and password, or exchanges them for
an access token that other applications can verify offline.`,
		Example: `  nekoq auth service set orders --role shop
  nekoq auth service key create orders`,
	}

	cmd.AddCommand(a.authServiceSet(), a.authServiceKey(), &cobra.Command{
		Use: "list", Short: "List service accounts with their keys", Args: cobra.NoArgs,
		RunE: invocation.RunCall(a.State, &api.ListAccounts, &operation.Empty{}, func(t *output.Table, all *api.AccountList) {
			t.Row("SERVICE", "ROLES", "KEYS", "DISABLED", "DESCRIPTION")
			for _, account := range all.Accounts {
				var keys []string
				for _, k := range account.Keys {
					keys = append(keys, k.ID)
				}
				t.Row(account.Service, strings.Join(account.Roles, ","), strings.Join(keys, ","), account.Disabled, account.Description)
			}
		}),
	}, &cobra.Command{
		Use: "delete SERVICE", Short: "Delete a service account with its keys and tokens", Args: cobra.ExactArgs(1),
		RunE: invocation.RunDelete(a.State, &api.DeleteAccount, func(name string) api.AccountRequest { return api.AccountRequest{Service: name} }),
	}, &cobra.Command{
		Use: "register SERVICE", Short: "Self-register a service account, if the server allows it", Args: cobra.ExactArgs(1),
		RunE: a.RunWithClient(func(ctx context.Context, c *client.Client, args []string) error {
			key, err := client.Call(ctx, c, &api.RegisterAccount, &api.AccountRequest{Service: args[0]})
			return a.PrintResponse(err, key, func(t *output.Table) { a.printKey(t, key) })
		}),
	})
	return cmd
}

func (a *app) printKey(t *output.Table, k *api.NewKey) {
	t.Row("service", k.Service)
	t.Row("key", k.ID)
	t.Row("secret", k.Secret)
	a.Notef("save the secret: it is not shown again. Authenticate with: export NEKOQ_USER=%s:%s", k.ID, k.Secret)
}

func (a *app) authServiceSet() *cobra.Command {
	cmd := &cobra.Command{Use: "set SERVICE", Short: "Create a service account, or update the given fields", Args: cobra.ExactArgs(1)}
	f := cmd.Flags()
	roles := f.StringSlice("role", nil, "replace the roles of the account")
	networks := f.StringSlice("network", nil, "allowed client networks, such as 10.0.0.0/8; a leading ! excludes one; empty allows all")
	description := f.String("description", "", "description of the account")
	disabled := f.Bool("disabled", false, "disable the account; --disabled=false enables it")

	cmd.RunE = a.RunWithClient(func(ctx context.Context, c *client.Client, args []string) error {
		req := api.SetAccountRequest{Service: args[0]}
		req.Roles = syntax.IfChanged(f, "role", roles)
		req.Networks = syntax.IfChanged(f, "network", networks)
		req.Description = syntax.IfChanged(f, "description", description)
		req.Disabled = syntax.IfChanged(f, "disabled", disabled)
		account, err := client.Call(ctx, c, &api.SetAccount, &req)
		return a.PrintSaved(err, account, "service account", args[0])
	})
	return cmd
}

func (a *app) authServiceKey() *cobra.Command {
	cmd := &cobra.Command{
		Use: "key", Aliases: []string{"keys"}, Short: "Manage the keys of service accounts", Args: cobra.NoArgs, RunE: syntax.ShowHelp,
		Long: `Manage the keys of service accounts. An account has at most two keys. To rotate, create a new key,
deploy it to all applications, then delete the old one.`,
	}
	req := api.CreateKeyRequest{}
	create := &cobra.Command{
		Use: "create SERVICE", Short: "Create a key and print its secret once", Args: cobra.ExactArgs(1),
		RunE: a.RunWithClient(func(ctx context.Context, c *client.Client, args []string) error {
			req.Service = args[0]
			key, err := client.Call(ctx, c, &api.CreateKey, &req)
			return a.PrintResponse(err, key, func(t *output.Table) { a.printKey(t, key) })
		}),
	}
	syntax.DurationFlag(create.Flags(), &req.TTL, "ttl", "lifetime of the key (default: no expiry)")

	cmd.AddCommand(create, a.authServiceKeyDelete())
	return cmd
}

func (a *app) authServiceKeyDelete() *cobra.Command {
	req := api.KeyRequest{}
	cmd := &cobra.Command{
		Use: "delete SERVICE KEY", Short: "Delete a key and revoke the access tokens issued for it", Args: cobra.ExactArgs(2),
		Long: `Delete a key and revoke the access tokens issued for it. If it has created API tokens or other keys,
the command fails and lists them, unless you pass --cascade or --keep-created. If you run it with one
of them, this is a rotation, and they are kept.`,
		RunE: a.RunWithClient(func(ctx context.Context, c *client.Client, args []string) error {
			req.Service = args[0]
			req.Key = args[1]
			_, err := client.Call(ctx, c, &api.DeleteKey, &req)
			return a.PrintDeleted(req.Key, err)
		}),
	}
	createdFlags(cmd, &req.Cascade, &req.KeepCreated)
	return cmd
}
