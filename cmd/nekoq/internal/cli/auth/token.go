package auth

import (
	"context"
	"strings"
	"time"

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
		RunE: a.RunWithClient(func(ctx context.Context, c *client.Client, _ []string) error {
			token, err := client.Call(ctx, c, &api.CreateToken, &req)
			if err == nil {
				a.warn(token.Warnings...)
				a.noteEarlyExpiry(&token.Token, time.Duration(req.TTL))
			}
			return a.PrintResponse(err, token, func(t *output.Table) { t.Row(token.Text) })
		}),
	}
	create.Flags().StringVar(&req.User, "for", "", "user whose permissions the token has (default: the current user)")
	create.Flags().StringVar(&req.Name, "name", "", "name that describes the purpose of the token")
	create.Flags().StringArrayVar(&req.Rules, "rule", nil, "restrict the token to what this rule allows (repeatable)")
	syntax.DurationFlag(create.Flags(), &req.TTL, "ttl", "lifetime of the token (default: no expiry; for a single sign-on user, at most 30 days)")

	cmd.AddCommand(create, &cobra.Command{
		Use: "list", Short: "List API tokens", Args: cobra.NoArgs,
		RunE: a.RunWithClient(func(ctx context.Context, c *client.Client, _ []string) error {
			all, err := client.Call(ctx, c, &api.ListTokens, &operation.Empty{})
			a.WarnIfFiltered(err == nil && all.Filtered)
			return a.PrintResponse(err, all, func(t *output.Table) {
				t.Row("ID", "USER", "NAME", "RULES", "CREATED", "EXPIRES")
				for _, token := range all.Tokens {
					expires := "never"
					if !token.Expires.IsZero() {
						expires = output.Time(token.Expires)
					}
					t.Row(token.ID, token.User, token.Name, strings.Join(token.Rules, "; "), output.Time(token.Created), expires)
				}
			})
		}),
	}, a.authTokenRevoke())
	return cmd
}

// noteEarlyExpiry says when a new token expires, if that is not when the user asked for.
func (a *app) noteEarlyExpiry(token *api.Token, ttl time.Duration) {
	if token.Expires.IsZero() {
		return
	}
	if ttl == 0 || token.Expires.Sub(token.Created) < ttl-time.Minute {
		a.Notef("the token expires at %s", output.Time(token.Expires))
	}
}

func (a *app) warn(warnings ...string) {
	for _, warning := range warnings {
		if warning != "" {
			a.Notef("warning: %s", warning)
		}
	}
}

func (a *app) authTokenRevoke() *cobra.Command {
	req := api.TokenRequest{}
	cmd := &cobra.Command{
		Use: "revoke ID", Short: "Revoke an API token immediately", Args: cobra.ExactArgs(1),
		Long: `Revoke an API token immediately. If it has created tokens or service account keys, the command
fails and lists them, unless you pass --cascade or --keep-created. If you run it with one of them,
this is a rotation, and they are kept.

Jobs, webhooks, alert rules, pipelines and apps that were applied with a revoked token are blocked
until they are applied again.`,
		RunE: a.RunWithClient(func(ctx context.Context, c *client.Client, args []string) error {
			req.ID = args[0]
			revoked, err := client.Call(ctx, c, &api.RevokeToken, &req)
			if err != nil {
				return err
			}
			return a.printRevocation(req.ID, revoked)
		}),
	}
	createdFlags(cmd, &req.Cascade, &req.KeepCreated)
	return cmd
}

// createdFlags adds the flags that decide on the credentials that a token or key has created.
func createdFlags(cmd *cobra.Command, cascade, keep *bool) {
	cmd.Flags().BoolVar(cascade, "cascade", false, "also revoke the credentials that it created, directly or through others")
	cmd.Flags().BoolVar(keep, "keep-created", false, "keep the credentials that it created")
}

func (a *app) printRevocation(id string, revoked *api.Revocation) error {
	fate := "deleted"
	if !revoked.Cascade {
		fate = "kept"
	}
	if len(revoked.Created) == 0 && revoked.Cascade {
		defer a.Notef("no valid credential is known to come from this token; `nekoq auth token list` shows all tokens")
	}

	result := map[string]any{"name": id, "deleted": true, "created": revoked.Created, "cascade": revoked.Cascade}
	return a.PrintResponse(nil, result, func(t *output.Table) {
		t.Row("deleted " + id)
		for _, c := range revoked.Created {
			t.Row(strings.TrimSpace(fate + " " + c.Kind + " " + c.ID + " of " + c.User + " " + c.Name))
		}
	})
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
		RunE: a.RunWithClient(func(ctx context.Context, c *client.Client, _ []string) (err error) {
			var all api.SessionList
			all.Sessions, err = invocation.ListAll(ctx, c, &api.ListSessions, &req, &req.Page, func(l *api.SessionList) ([]api.SessionEntry, string) {
				all.Part = l.Part
				return l.Sessions, l.NextPageToken
			})
			return a.PrintResponse(err, all, func(t *output.Table) {
				t.Row("ID", "USER", "METHOD", "FROM", "SINCE", "UNTIL")
				for _, session := range all.Sessions {
					t.Row(session.ID, session.User, session.How, session.Address, session.Created, session.Until)
				}
			})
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
