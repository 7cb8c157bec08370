package cli

import (
	"bufio"
	"context"
	"crypto/rand"
	"encoding/base64"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"nekoq/client"
	"nekoq/services/access/api"
	"nekoq/services/errs"
	"nekoq/services/operation"
)

func (a *app) auth() *cobra.Command {
	cmd := &cobra.Command{
		Use: "auth", Short: "Say who may do what: users, roles, tokens", Args: cobra.NoArgs, RunE: help,
		Long: `Say who may do what: users, roles with rules, tokens. They count on every door, and are the users and roles of etcd clients too.
Name yourself with --user NAME:PASSWORD or --token, or in NEKOQ_USER and NEKOQ_TOKEN.`,
		Example: `  nekoq auth enable
  nekoq auth role set shop --rule 'allow read,write key/shop/*'
  nekoq auth user set alice --role shop --password -
  nekoq auth token create --name ci --ttl 24h
  nekoq auth service key create orders
  nekoq auth can alice write key/shop/prices`,
	}
	cmd.AddCommand(a.authStatus(), a.authEnable(), a.authDisable(), a.authLogin(), a.authPassword(), a.authCan(), a.authUser(), a.authGroup(), a.authRole(), a.authToken(), a.authCertificate())
	cmd.AddCommand(a.authService(), a.authSession(), a.authAccessToken(), a.authRotate(), a.authRecover())
	return cmd
}

// credentials makes what --user and --token say the client's token.
func (a *app) credentials() (string, error) {
	if a.token != "" && a.user != "" {
		return "", errs.New(errs.InvalidArgument, "--user and --token: give one of them (NEKOQ_USER and NEKOQ_TOKEN count too)")
	}
	if a.user == "" {
		return a.token, nil
	}
	if !strings.Contains(a.user, ":") {
		password, err := a.askPassword("password of " + a.user)
		if err != nil {
			return "", err
		}
		a.user += ":" + password
	}
	return "Basic " + base64.StdEncoding.EncodeToString([]byte(a.user)), nil
}

// askPassword reads a line from the standard input.
func (a *app) askPassword(what string) (string, error) {
	if a.Terminal {
		fmt.Fprintf(a.Stderr, "%s: ", what)
	}
	line, err := bufio.NewReader(a.Stdin).ReadString('\n')
	if line = strings.TrimRight(line, "\r\n"); line == "" {
		return "", errs.New(errs.InvalidArgument, "%s: none was given on the standard input", what).Wrap(err)
	}
	return line, nil
}

func showSelf(t *table, s *api.Self) {
	if !s.Enabled {
		t.row("identities are off: everybody may do everything")
		return
	}
	t.row("identities", "on")
	t.row("user", s.User)
	t.row("roles", strings.Join(s.Roles, ", "))
	if len(s.Groups) > 0 {
		t.row("groups", strings.Join(s.Groups, ", "))
	}
	if s.Token != "" {
		t.row("token", s.Token)
	}
}

func (a *app) authStatus() *cobra.Command {
	return &cobra.Command{
		Use: "status", Short: "Show who you are here, and whether identities are on", Args: cobra.NoArgs,
		RunE: a.request(func(ctx context.Context, c *client.Client, _ []string) error {
			s, err := client.Call(ctx, c, &api.GetSelf, &operation.Empty{})
			return a.answer(err, s, func(t *table) { showSelf(t, s) })
		}),
	}
}

func (a *app) authEnable() *cobra.Command {
	var password string
	cmd := &cobra.Command{
		Use: "enable", Short: "Have identities count on every door", Args: cobra.NoArgs,
		Long: "Have identities count on every door. If there is no user root yet, who may do everything, it is made; without --password its password is random and shown once.",
	}
	cmd.Flags().StringVar(&password, "password", "", "password of the user root; - reads it from the standard input")

	cmd.RunE = a.request(func(ctx context.Context, c *client.Client, _ []string) (err error) {
		if password == "-" {
			if password, err = a.askPassword("password of root"); err != nil {
				return err
			}
		}

		made := ""
		s, err := client.Call(ctx, c, &api.Enable, &api.EnableRequest{Password: password})
		if errs.Has(err, errs.InvalidArgument) && password == "" { // there is no root yet
			made = rand.Text()
			s, err = client.Call(ctx, c, &api.Enable, &api.EnableRequest{Password: made})
		}

		out := struct {
			*api.Self
			Password string `json:"password,omitempty"`
		}{s, made}
		return a.answer(err, out, func(t *table) {
			t.row("identities are on")
			if made != "" {
				t.row("user", "root")
				t.row("password", made)
				a.note("keep the password: it is not shown again. Log in with: export NEKOQ_USER=root:%s", made)
			}
		})
	})
	return cmd
}

func (a *app) authDisable() *cobra.Command {
	return &cobra.Command{
		Use: "disable", Short: "Let everybody do everything; users and roles stay", Args: cobra.NoArgs,
		RunE: a.request(func(ctx context.Context, c *client.Client, _ []string) error {
			s, err := client.Call(ctx, c, &api.Disable, &operation.Empty{})
			return a.answer(err, s, func(t *table) { showSelf(t, s) })
		}),
	}
}

func (a *app) authLogin() *cobra.Command {
	return &cobra.Command{
		Use: "login [USER]", Short: "Print a session for NEKOQ_TOKEN", Args: cobra.MaximumNArgs(1),
		Long: `Print a session for NEKOQ_TOKEN. With USER the password comes from the standard input. Without, you log in at the provider of the setting
auth.oidc, in a browser on any device.`,
		Example: `  export NEKOQ_TOKEN=$(nekoq auth login alice)
  export NEKOQ_TOKEN=$(nekoq auth login)`,
		RunE: a.request(func(ctx context.Context, c *client.Client, args []string) error {
			if len(args) == 0 {
				return a.logInByDevice(ctx, c)
			}
			password, err := a.askPassword("password of " + args[0])
			if err != nil {
				return err
			}
			s, err := client.Call(ctx, c, &api.LogIn, &api.LogInRequest{User: args[0], Password: password})
			return a.answer(err, s, func(t *table) { t.row(s.Token) })
		}),
	}
}

func (a *app) authPassword() *cobra.Command {
	return &cobra.Command{
		Use: "password", Short: "Change your own password; the old and the new one come from the standard input, a line each", Args: cobra.NoArgs,
		RunE: a.request(func(ctx context.Context, c *client.Client, _ []string) error {
			lines := bufio.NewScanner(a.Stdin)
			var both [2]string
			for i, what := range []string{"old password", "new password"} {
				if a.Terminal {
					fmt.Fprintf(a.Stderr, "%s: ", what)
				}
				if !lines.Scan() {
					return errs.New(errs.InvalidArgument, "%s: none was given on the standard input", what)
				}
				both[i] = lines.Text()
			}
			_, err := client.Call(ctx, c, &api.ChangePassword, &api.PasswordRequest{Old: both[0], New: both[1]})
			return a.answer(err, struct{}{}, func(t *table) { t.row("the password is changed; sessions have ended") })
		}),
	}
}

func (a *app) authCan() *cobra.Command {
	r := api.CanRequest{}
	cmd := &cobra.Command{
		Use: "can USER ACTION RESOURCE", Short: "Say whether somebody may do something, and which rule decides", Args: cobra.ExactArgs(3),
		Example: "  nekoq auth can alice write key/shop/prices",
	}
	cmd.Flags().StringVar(&r.Door, "via", "", "door that the request would come through; default http")
	cmd.Flags().StringVar(&r.From, "from", "", "address that it would come from")
	cmd.RunE = a.request(func(ctx context.Context, c *client.Client, args []string) error {
		r.User, r.Action, r.Resource = args[0], args[1], args[2]
		v, err := client.Call(ctx, c, &api.Can, &r)
		if err = a.answer(err, v, func(t *table) { t.row(v.Reason) }); err == nil && !v.Allowed {
			return commandExit(exitDenied)
		}
		return err
	})
	return cmd
}

func (a *app) authUser() *cobra.Command {
	cmd := &cobra.Command{Use: "user", Aliases: []string{"users"}, Short: "See and change users", Args: cobra.NoArgs, RunE: help}
	cmd.AddCommand(a.authUserSet(), &cobra.Command{
		Use: "list", Short: "List users", Args: cobra.NoArgs,
		RunE: a.request(func(ctx context.Context, c *client.Client, _ []string) error {
			all, err := client.Call(ctx, c, &api.ListUsers, &operation.Empty{})
			return a.answer(err, all, func(t *table) {
				t.row("USER", "ROLES", "PASSWORD", "DISABLED", "DESCRIPTION")
				for _, u := range all.Users {
					t.row(u.Name, strings.Join(u.Roles, ","), u.Password, u.Disabled, u.Description)
				}
			})
		}),
	}, &cobra.Command{
		Use: "delete USER", Short: "Delete a user with its tokens", Args: cobra.ExactArgs(1),
		RunE: a.request(func(ctx context.Context, c *client.Client, args []string) error {
			_, err := client.Call(ctx, c, &api.DeleteUser, &api.UserRequest{User: args[0]})
			return a.deleted(args[0], err)
		}),
	})
	return cmd
}

func (a *app) authUserSet() *cobra.Command {
	var password, description string
	var roles, networks []string
	var disabled bool
	cmd := &cobra.Command{Use: "set USER", Short: "Create or change a user; what is not given stays", Args: cobra.ExactArgs(1)}
	f := cmd.Flags()
	f.StringVar(&password, "password", "", "new password; - reads it from the standard input, empty takes it away")
	f.StringSliceVar(&roles, "role", nil, "all its roles; root, system:operator and system:reader are always there")
	f.BoolVar(&disabled, "disabled", false, "it may do nothing; --disabled=false allows it again")
	f.StringVar(&description, "description", "", "free text")
	f.StringSliceVar(&networks, "network", nil, "networks that it may come from, such as 10.0.0.0/8; with ! in front not. Empty is everywhere")

	cmd.RunE = func(cmd *cobra.Command, args []string) (err error) {
		r := api.SetUserRequest{User: args[0]}
		if f.Changed("network") {
			r.Networks = &networks
		}
		if f.Changed("password") {
			if password == "-" {
				if password, err = a.askPassword("password of " + args[0]); err != nil {
					return err
				}
			}
			r.Password = &password
		}
		if f.Changed("role") {
			r.Roles = &roles
		}
		if f.Changed("disabled") {
			r.Disabled = &disabled
		}
		if f.Changed("description") {
			r.Description = &description
		}
		return a.online(cmd, func(ctx context.Context, c *client.Client) error {
			if disabled && r.Password == nil && r.Roles == nil && isUnknownUser(ctx, c, r.User) {
				return errs.New(errs.NotFound, "there is no user %q, so nobody was disabled; to make a disabled one, give --role or --password too", r.User)
			}
			u, err := client.Call(ctx, c, &api.SetUser, &r)
			return a.answer(err, u, func(t *table) {
				t.row("user", u.Name)
				t.row("roles", strings.Join(u.Roles, ", "))
				t.row("password", u.Password)
				t.row("disabled", u.Disabled)
			})
		})
	}
	return cmd
}

func (a *app) authRole() *cobra.Command {
	cmd := &cobra.Command{Use: "role", Aliases: []string{"roles"}, Short: "See and change roles", Args: cobra.NoArgs, RunE: help}
	r := api.SetRoleRequest{}
	set := &cobra.Command{
		Use: "set ROLE", Short: "Create a role, or give it other rules", Args: cobra.ExactArgs(1),
		Long: `Create a role, or give it other rules. A rule is one line: allow or deny, actions (read, write, admin, …), a resource, and if wanted
"via DOORS" and "from NETWORKS". Deny wins, and what no rule allows is denied.`,
		Example: `  nekoq auth role set shop --rule 'allow read,write key/eu/shop/*' --rule 'deny read,write key/eu/shop/secret/*'
  nekoq auth role set scraper --rule 'allow read service via http,dns from 10.0.0.0/8'`,
		RunE: a.request(func(ctx context.Context, c *client.Client, args []string) error {
			r.Role = args[0]
			role, err := client.Call(ctx, c, &api.SetRole, &r)
			return a.answer(err, role, func(t *table) {
				for _, rule := range role.Rules {
					t.row(rule)
				}
			})
		}),
	}
	set.Flags().StringArrayVar(&r.Rules, "rule", nil, "a rule, again for each")
	set.Flags().StringVar(&r.Description, "description", "", "free text")

	cmd.AddCommand(set, &cobra.Command{
		Use: "list", Short: "List roles with their rules", Args: cobra.NoArgs,
		RunE: a.request(func(ctx context.Context, c *client.Client, _ []string) error {
			all, err := client.Call(ctx, c, &api.ListRoles, &operation.Empty{})
			return a.answer(err, all, func(t *table) {
				t.row("ROLE", "RULE")
				for _, role := range all.Roles {
					for _, rule := range role.Rules {
						t.row(role.Name, rule)
					}
				}
			})
		}),
	}, &cobra.Command{
		Use: "delete ROLE", Short: "Delete a role; who has it loses it", Args: cobra.ExactArgs(1),
		RunE: a.request(func(ctx context.Context, c *client.Client, args []string) error {
			_, err := client.Call(ctx, c, &api.DeleteRole, &api.RoleRequest{Role: args[0]})
			return a.deleted(args[0], err)
		}),
	})
	return cmd
}

func (a *app) authToken() *cobra.Command {
	cmd := &cobra.Command{Use: "token", Aliases: []string{"tokens"}, Short: "See, make and revoke tokens of programs", Args: cobra.NoArgs, RunE: help}
	r := api.CreateTokenRequest{}
	create := &cobra.Command{
		Use: "create", Short: "Create a token, which is shown once", Args: cobra.NoArgs,
		RunE: a.request(func(ctx context.Context, c *client.Client, _ []string) error {
			made, err := client.Call(ctx, c, &api.CreateToken, &r)
			return a.answer(err, made, func(t *table) { t.row(made.Text) })
		}),
	}
	create.Flags().StringVar(&r.User, "for", "", "user whose rights it has; you without")
	create.Flags().StringVar(&r.Name, "name", "", "what it is for")
	create.Flags().StringArrayVar(&r.Rules, "rule", nil, "it may do no more than these rules allow")
	durationFlag(create.Flags(), &r.TTL, "ttl", "time after which it ends (default never)")

	cmd.AddCommand(create, &cobra.Command{
		Use: "list", Short: "List tokens", Args: cobra.NoArgs,
		RunE: a.request(func(ctx context.Context, c *client.Client, _ []string) error {
			all, err := client.Call(ctx, c, &api.ListTokens, &operation.Empty{})
			return a.answer(err, all, func(t *table) {
				t.row("ID", "USER", "NAME", "RULES", "CREATED", "EXPIRES")
				for _, x := range all.Tokens {
					expires := "never"
					if !x.Expires.IsZero() {
						expires = moment(x.Expires)
					}
					t.row(x.ID, x.User, x.Name, strings.Join(x.Rules, "; "), moment(x.Created), expires)
				}
			})
		}),
	}, &cobra.Command{
		Use: "revoke ID", Short: "Revoke a token, on every door at once", Args: cobra.ExactArgs(1),
		RunE: a.request(func(ctx context.Context, c *client.Client, args []string) error {
			_, err := client.Call(ctx, c, &api.DeleteToken, &api.TokenRequest{ID: args[0]})
			return a.deleted(args[0], err)
		}),
	})
	return cmd
}

// isUnknownUser is false also where the caller may not list users.
func isUnknownUser(ctx context.Context, c *client.Client, name string) bool {
	all, err := client.Call(ctx, c, &api.ListUsers, &operation.Empty{})
	return err == nil && !slices.ContainsFunc(all.Users, func(u api.User) bool { return u.Name == name })
}
