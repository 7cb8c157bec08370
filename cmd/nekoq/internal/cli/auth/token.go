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

func (a *app) authToken() *cobra.Command {
	cmd := &cobra.Command{Use: "token", Aliases: []string{"tokens"}, Short: "Manage API tokens", Args: cobra.NoArgs, RunE: syntax.ShowHelp}
	req := api.CreateTokenRequest{}
	create := &cobra.Command{
		Use: "create", Short: "Create an API token and print it once", Args: cobra.NoArgs,
		RunE: invocation.RunCall(a.State, &api.CreateToken, &req, func(t *output.Table, token *api.NewToken) {
			t.Row(token.Text)
		}),
	}
	create.Flags().StringVar(&req.User, "for", "", "user whose permissions the token has (default: the current user)")
	create.Flags().StringVar(&req.Name, "name", "", "name that describes the purpose of the token")
	create.Flags().StringArrayVar(&req.Rules, "rule", nil, "restrict the token to what this rule allows (repeatable)")
	syntax.DurationFlag(create.Flags(), &req.TTL, "ttl", "lifetime of the token (default: no expiry)")

	cmd.AddCommand(create, &cobra.Command{
		Use: "list", Short: "List API tokens", Args: cobra.NoArgs,
		RunE: invocation.RunCall(a.State, &api.ListTokens, &operation.Empty{}, func(t *output.Table, all *api.TokenList) {
			t.Row("ID", "USER", "NAME", "RULES", "CREATED", "EXPIRES")
			for _, token := range all.Tokens {
				expires := "never"
				if !token.Expires.IsZero() {
					expires = output.Time(token.Expires)
				}
				t.Row(token.ID, token.User, token.Name, strings.Join(token.Rules, "; "), output.Time(token.Created), expires)
			}
		}),
	}, &cobra.Command{
		Use: "revoke ID", Short: "Revoke an API token immediately", Args: cobra.ExactArgs(1),
		RunE: invocation.RunDelete(a.State, &api.DeleteToken, func(name string) api.TokenRequest { return api.TokenRequest{ID: name} }),
	})
	return cmd
}

func (a *app) authSession() *cobra.Command {
	cmd := &cobra.Command{
		Use:     "session",
		Aliases: []string{"sessions"},
		Short:   "Manage login sessions",
		Args:    cobra.NoArgs,
		RunE:    syntax.ShowHelp,
	}
	req := api.SessionsRequest{}
	list := &cobra.Command{
		Use: "list", Short: "List sessions", Args: cobra.NoArgs,
		RunE: invocation.RunCall(a.State, &api.ListSessions, &req, func(t *output.Table, all *api.SessionList) {
			t.Row("ID", "USER", "METHOD", "FROM", "SINCE", "UNTIL")
			for _, session := range all.Sessions {
				t.Row(session.ID, session.User, session.How, session.Address, session.Created, session.Until)
			}
		}),
	}
	list.Flags().StringVar(&req.User, "who", "", "filter by user")
	syntax.Alias(list.Flags(), "who", "of")

	all := false
	end := &cobra.Command{
		Use: "end ID", Short: "End a session immediately", Args: cobra.ExactArgs(1),
		RunE: a.RunWithClient(func(ctx context.Context, c *client.Client, args []string) (err error) {
			if all {
				_, err = client.Call(ctx, c, &api.EndSessions, &api.UserRequest{User: args[0]})
			} else {
				_, err = client.Call(ctx, c, &api.EndSession, &api.SessionRequest{ID: args[0]})
			}
			return a.PrintDeleted(args[0], err)
		}),
	}
	end.Flags().BoolVar(&all, "all", false, "treat ID as a user name, and end all of that user's sessions and access tokens")
	cmd.AddCommand(list, end)
	return cmd
}

func (a *app) authAccessToken() *cobra.Command {
	req := api.AccessTokenRequest{}
	cmd := &cobra.Command{
		Use: "access-token", Short: "Print an access token to send to another application", Args: cobra.NoArgs,
		Example: `  curl -H "Authorization: Bearer $(nekoq auth access-token --audience billing)" https://billing.example/`,
		RunE: invocation.RunCall(a.State, &api.GetAccessToken, &req, func(t *output.Table, token *api.AccessToken) {
			t.Row(token.Text)
		}),
	}
	cmd.Flags().StringVar(&req.Audience, "audience", "", "the only application that accepts the token (default: the NekoQ servers)")
	return cmd
}

func (a *app) authRotate() *cobra.Command {
	req := api.RotateRequest{}
	cmd := &cobra.Command{
		Use: "rotate", Short: "Rotate the key that signs access tokens", Args: cobra.NoArgs,
		Long: `Rotate the key that signs access tokens. The new key starts signing after one day, so that all
verifiers have fetched it. Servers also rotate the key automatically. If the key was stolen, use
--now.`,
		RunE: invocation.RunCall(a.State, &api.RotateSigningKey, &req, func(t *output.Table, keys *api.PublicKeys) {
			for _, k := range keys.Keys {
				t.Row(k.ID)
			}
		}),
	}
	cmd.Flags().BoolVar(&req.Now, "now", false, "rotate immediately, invalidating all access tokens, refresh tokens and sessions")
	return cmd
}
