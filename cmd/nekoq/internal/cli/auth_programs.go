package cli

import (
	"context"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"nekoq/client"
	"nekoq/services/access"
	"nekoq/services/access/api"
	"nekoq/services/errs"
	"nekoq/services/operation"
)

func (a *app) authService() *cobra.Command {
	cmd := &cobra.Command{
		Use: "service", Aliases: []string{"services"}, Short: "See and change the accounts that programs log in with", Args: cobra.NoArgs, RunE: help,
		Long: `See and change service accounts. In rules and elsewhere the account orders is service/orders. A program shows a key with its secret in place of
user and password, or gets an access token for them that other programs check without asking a server.`,
		Example: `  nekoq auth service set orders --role shop
  nekoq auth service key create orders`,
	}
	cmd.AddCommand(a.authServiceSet(), a.authServiceKey(), &cobra.Command{
		Use: "list", Short: "List service accounts with their keys", Args: cobra.NoArgs,
		RunE: a.request(func(ctx context.Context, c *client.Client, _ []string) error {
			all, err := client.Call(ctx, c, &api.ListAccounts, &operation.Empty{})
			return a.answer(err, all, func(t *table) {
				t.row("SERVICE", "ROLES", "KEYS", "DISABLED", "DESCRIPTION")
				for _, x := range all.Accounts {
					var keys []string
					for _, k := range x.Keys {
						keys = append(keys, k.ID)
					}
					t.row(x.Service, strings.Join(x.Roles, ","), strings.Join(keys, ","), x.Disabled, x.Description)
				}
			})
		}),
	}, &cobra.Command{
		Use: "delete SERVICE", Short: "Delete a service account with its keys and tokens", Args: cobra.ExactArgs(1),
		RunE: a.request(func(ctx context.Context, c *client.Client, args []string) error {
			_, err := client.Call(ctx, c, &api.DeleteAccount, &api.AccountRequest{Service: args[0]})
			return a.deleted(args[0], err)
		}),
	}, &cobra.Command{
		Use: "register SERVICE", Short: "Make an account for a program that has none, where the server allows it", Args: cobra.ExactArgs(1),
		RunE: a.request(func(ctx context.Context, c *client.Client, args []string) error {
			made, err := client.Call(ctx, c, &api.RegisterAccount, &api.AccountRequest{Service: args[0]})
			return a.answer(err, made, func(t *table) { a.showKey(t, made) })
		}),
	})
	return cmd
}

func (a *app) showKey(t *table, k *api.NewKey) {
	t.row("service", k.Service)
	t.row("key", k.ID)
	t.row("secret", k.Secret)
	a.note("keep the secret: it is not shown again. Programs log in with: export NEKOQ_USER=%s:%s", k.ID, k.Secret)
}

func (a *app) authServiceSet() *cobra.Command {
	var roles, networks []string
	var description string
	var disabled bool
	cmd := &cobra.Command{Use: "set SERVICE", Short: "Create or change a service account; what is not given stays", Args: cobra.ExactArgs(1)}
	f := cmd.Flags()
	f.StringSliceVar(&roles, "role", nil, "all its roles")
	f.StringSliceVar(&networks, "network", nil, "networks that it may come from, such as 10.0.0.0/8; with ! in front not. Empty is everywhere")
	f.StringVar(&description, "description", "", "free text")
	f.BoolVar(&disabled, "disabled", false, "it may do nothing; --disabled=false allows it again")

	cmd.RunE = a.request(func(ctx context.Context, c *client.Client, args []string) error {
		r := api.SetAccountRequest{Service: args[0]}
		if f.Changed("role") {
			r.Roles = &roles
		}
		if f.Changed("network") {
			r.Networks = &networks
		}
		if f.Changed("description") {
			r.Description = &description
		}
		if f.Changed("disabled") {
			r.Disabled = &disabled
		}
		set, err := client.Call(ctx, c, &api.SetAccount, &r)
		return a.answer(err, set, func(t *table) {
			t.row("service", set.Service)
			t.row("roles", strings.Join(set.Roles, ", "))
			t.row("keys", len(set.Keys))
			t.row("disabled", set.Disabled)
		})
	})
	return cmd
}

func (a *app) authServiceKey() *cobra.Command {
	cmd := &cobra.Command{
		Use: "key", Aliases: []string{"keys"}, Short: "Make and delete keys of service accounts", Args: cobra.NoArgs, RunE: help,
		Long: "Make and delete keys of service accounts. An account has two at most: make the new one, give it to all programs, and delete the old one.",
	}
	r := api.CreateKeyRequest{}
	create := &cobra.Command{
		Use: "create SERVICE", Short: "Create a key, whose secret is shown once", Args: cobra.ExactArgs(1),
		RunE: a.request(func(ctx context.Context, c *client.Client, args []string) error {
			r.Service = args[0]
			made, err := client.Call(ctx, c, &api.CreateKey, &r)
			return a.answer(err, made, func(t *table) { a.showKey(t, made) })
		}),
	}
	durationFlag(create.Flags(), &r.TTL, "ttl", "time after which it ends (default never)")

	cmd.AddCommand(create, &cobra.Command{
		Use: "delete SERVICE KEY", Short: "Delete a key, with all that programs got for it", Args: cobra.ExactArgs(2),
		RunE: a.request(func(ctx context.Context, c *client.Client, args []string) error {
			_, err := client.Call(ctx, c, &api.DeleteKey, &api.KeyRequest{Service: args[0], Key: args[1]})
			return a.deleted(args[1], err)
		}),
	})
	return cmd
}

func (a *app) authSession() *cobra.Command {
	cmd := &cobra.Command{Use: "session", Aliases: []string{"sessions"}, Short: "See and end the log-ins of people", Args: cobra.NoArgs, RunE: help}
	r := api.SessionsRequest{}
	list := &cobra.Command{
		Use: "list", Short: "List sessions", Args: cobra.NoArgs,
		RunE: a.request(func(ctx context.Context, c *client.Client, _ []string) error {
			all, err := client.Call(ctx, c, &api.ListSessions, &r)
			return a.answer(err, all, func(t *table) {
				t.row("ID", "USER", "HOW", "FROM", "SINCE", "UNTIL")
				for _, x := range all.Sessions {
					t.row(x.ID, x.User, x.How, x.Address, x.Created, x.Until)
				}
			})
		}),
	}
	list.Flags().StringVar(&r.User, "of", "", "only those of a user")

	all := false
	end := &cobra.Command{
		Use: "end ID", Short: "End a session, on every door at once; with --all those of the user ID", Args: cobra.ExactArgs(1),
		RunE: a.request(func(ctx context.Context, c *client.Client, args []string) (err error) {
			if all {
				_, err = client.Call(ctx, c, &api.EndSessions, &api.UserRequest{User: args[0]})
			} else {
				_, err = client.Call(ctx, c, &api.EndSession, &api.SessionRequest{ID: args[0]})
			}
			return a.deleted(args[0], err)
		}),
	}
	end.Flags().BoolVar(&all, "all", false, "end all sessions of a user, and the access tokens that it got")
	cmd.AddCommand(list, end)
	return cmd
}

func (a *app) authAccessToken() *cobra.Command {
	r := api.AccessTokenRequest{}
	cmd := &cobra.Command{
		Use: "access-token", Short: "Print an access token for who you are, to show to another program", Args: cobra.NoArgs,
		Example: `  curl -H "Authorization: Bearer $(nekoq auth access-token --audience billing)" https://billing.example/`,
		RunE: a.request(func(ctx context.Context, c *client.Client, _ []string) error {
			made, err := client.Call(ctx, c, &api.GetAccessToken, &r)
			return a.answer(err, made, func(t *table) { t.row(made.Text) })
		}),
	}
	cmd.Flags().StringVar(&r.Audience, "audience", "", "the program that it is for; only that one takes it (default the servers)")
	return cmd
}

func (a *app) authRotate() *cobra.Command {
	r := api.RotateRequest{}
	cmd := &cobra.Command{
		Use: "rotate", Short: "Have another key sign access tokens", Args: cobra.NoArgs,
		Long: "Have another key sign access tokens, beginning in a day: by then all who check tokens know it. Servers do this by themselves in time. With --now the present key counts no more, for one that was stolen.",
		RunE: a.request(func(ctx context.Context, c *client.Client, _ []string) error {
			keys, err := client.Call(ctx, c, &api.RotateSigningKey, &r)
			return a.answer(err, keys, func(t *table) {
				for _, k := range keys.Keys {
					t.row(k.ID)
				}
			})
		}),
	}
	cmd.Flags().BoolVar(&r.Now, "now", false, "at once; all access tokens, refresh tokens and log-ins count no more")
	return cmd
}

func (a *app) authRecover() *cobra.Command {
	folder := ""
	cmd := &cobra.Command{
		Use: "recover [LINE]", Short: "Make a token of root when nobody can log in as root any more", Args: cobra.MaximumNArgs(1),
		Long: `Make a token of root when nobody can log in as root any more. Run it where a node's data folder is, while the node runs. It prints the token, and a line.
Run it with that line on further nodes, until it was on a majority of them: then the token counts, for 24 hours. The nodes' logs tell of it.`,
		Example: `  nekoq auth recover --data-dir /var/lib/nekoq
  NEKOQ_TOKEN=nqt_… nekoq auth user set root --password -`,
		RunE: func(_ *cobra.Command, args []string) error {
			token, wish := "", ""
			if len(args) > 0 {
				wish = args[0]
			} else {
				token, wish = access.NewRecovery()
			}

			if err := access.WriteRecovery(folder, wish); err != nil {
				return err
			}
			return a.emit(map[string]string{"token": token, "line": wish}, func(t *table) {
				if token != "" {
					t.row("token", token)
				}
				t.row("on other nodes", "nekoq auth recover --data-dir DATA "+wish)
			})
		},
	}

	cmd.Flags().StringVar(&folder, "data-dir", "nekoq-data", "data folder of the node")
	return cmd
}

// logInByDevice has somebody log in at a provider, in a browser on any device.
func (a *app) logInByDevice(ctx context.Context, c *client.Client) error {
	d, err := client.Call(ctx, c, &api.BeginDevice, &operation.Empty{})
	if err != nil {
		return err
	}
	at := d.URL
	if d.Complete != "" {
		at = d.Complete
	}
	a.note("open %s in a browser and enter the code %s", at, d.UserCode)

	for d.Until.IsZero() || time.Now().Before(d.Until) {
		waiting, cancel := context.WithTimeout(ctx, api.DeviceWait+a.timeout)
		s, err := client.Call(waiting, c, &api.FinishDevice, &api.DeviceRequest{Code: d.Code, Interval: d.Interval})
		cancel()
		if err != nil {
			return err
		}
		if !s.Pending {
			return a.emit(s.Session, func(t *table) { t.row(s.Token) })
		}
	}
	return errs.New(errs.DeadlineExceeded, "nobody has entered the code in time; begin again")
}
