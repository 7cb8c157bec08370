package auth

import (
	"context"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"nekoq/client"
	"nekoq/cmd/nekoq/internal/cli/exit"
	"nekoq/cmd/nekoq/internal/cli/invocation"
	"nekoq/cmd/nekoq/internal/cli/output"
	"nekoq/cmd/nekoq/internal/cli/syntax"
	"nekoq/services/access/api"
	"nekoq/services/errs"
	"nekoq/services/operation"
)

func (a *app) authPassword() *cobra.Command {
	return &cobra.Command{
		Use: "password", Short: "Change your password (reads the old and the new one from standard input)", Args: cobra.NoArgs,
		RunE: a.RunWithClient(func(ctx context.Context, c *client.Client, _ []string) error {
			var req api.PasswordRequest
			var err error
			if req.Old, err = a.ReadPassword("old password"); err != nil {
				return err
			}
			if req.New, err = a.ReadPassword("new password"); err != nil {
				return err
			}
			_, err = client.Call(ctx, c, &api.ChangePassword, &req)
			return a.PrintResponse(err, struct{}{}, func(t *output.Table) { t.Row("password changed; all sessions were ended") })
		}),
	}
}

func (a *app) authUser() *cobra.Command {
	cmd := &cobra.Command{Use: "user", Aliases: []string{"users"}, Short: "Manage users", Args: cobra.NoArgs, RunE: syntax.ShowHelp}
	cmd.AddCommand(a.authUserSet(), &cobra.Command{
		Use: "list", Short: "List users", Args: cobra.NoArgs,
		RunE: invocation.RunCall(a.State, &api.ListUsers, &operation.Empty{}, func(t *output.Table, all *api.UserList) {
			t.Row("USER", "ROLES", "PASSWORD", "DISABLED", "DESCRIPTION")
			for _, u := range all.Users {
				t.Row(u.Name, strings.Join(rolesOf(u), ","), u.Password, u.Disabled, u.Description)
			}
		}),
	}, &cobra.Command{
		Use: "delete USER", Short: "Delete a user and their tokens", Args: cobra.ExactArgs(1),
		RunE: invocation.RunDelete(a.State, &api.DeleteUser, func(name string) api.UserRequest { return api.UserRequest{User: name} }),
	})
	return cmd
}

// rolesOf lists a user's roles. It marks those from the single sign-on provider, because --role does not change them.
func rolesOf(u api.User) []string {
	roles := slices.Clone(u.Roles)
	for _, role := range u.Given {
		roles = append(roles, role+" (sso)")
	}
	return roles
}

func (a *app) authUserSet() *cobra.Command {
	var password string
	cmd := &cobra.Command{Use: "set USER", Short: "Create a user, or update the given fields", Args: cobra.ExactArgs(1)}
	f := cmd.Flags()
	f.StringVar(&password, "password", "", "new password; - reads it from standard input, and \"\" removes it")
	roles := f.StringSlice("role", nil, "replace the roles of the user (built in: root, system:operator, system:reader, system:runtime)")
	disabled := f.Bool("disabled", false, "disable the user; --disabled=false enables the user")
	description := f.String("description", "", "description of the user")
	networks := f.StringSlice("network", nil, "allowed client networks, such as 10.0.0.0/8; a leading ! excludes one; empty allows all")

	cmd.RunE = func(cmd *cobra.Command, args []string) (err error) {
		req := api.SetUserRequest{User: args[0]}
		req.Networks = syntax.IfChanged(f, "network", networks)
		if f.Changed("password") {
			if password == "-" {
				if password, err = a.ReadPassword("password for " + args[0]); err != nil {
					return err
				}
			}
			req.Password = &password
		}
		req.Roles = syntax.IfChanged(f, "role", roles)
		req.Disabled = syntax.IfChanged(f, "disabled", disabled)
		req.Description = syntax.IfChanged(f, "description", description)
		return a.WithClient(cmd, func(ctx context.Context, c *client.Client) error {
			if *disabled && req.Password == nil && req.Roles == nil && isUnknownUser(ctx, c, req.User) {
				return errs.New(errs.NotFound, "user %q not found; to create a disabled user, also pass --role or --password", req.User)
			}
			u, err := client.Call(ctx, c, &api.SetUser, &req)
			return a.PrintSaved(err, u, "user", args[0])
		})
	}
	return cmd
}

// isUnknownUser reports whether the user is known not to exist. It returns false if the users cannot be
// listed, for example for lack of permission.
func isUnknownUser(ctx context.Context, c *client.Client, name string) bool {
	all, err := client.Call(ctx, c, &api.ListUsers, &operation.Empty{})
	return err == nil && !slices.ContainsFunc(all.Users, func(u api.User) bool { return u.Name == name })
}

func (a *app) authCan() *cobra.Command {
	req := api.CanRequest{}
	cmd := &cobra.Command{
		Use: "can USER ACTION RESOURCE", Short: "Check a permission and show the rule that decides it", Args: cobra.ExactArgs(3),
		Example: "  nekoq auth can alice write key/shop/prices\n  nekoq auth can meter write mqtt/meters/m7/power --client-id m7",
	}
	cmd.Flags().StringVar(&req.Door, "listener", "", "listener of the simulated request (default http, or nats for mqtt/TOPIC)")
	syntax.Alias(cmd.Flags(), "listener", "via")
	cmd.Flags().StringVar(&req.From, "address", "", "client address of the simulated request")
	syntax.Alias(cmd.Flags(), "address", "from")
	cmd.Flags().StringVar(&req.ClientID, "client-id", "", "MQTT client ID of the simulated request")
	cmd.RunE = a.RunWithClient(func(ctx context.Context, c *client.Client, args []string) error {
		req.User, req.Action, req.Resource = args[0], args[1], args[2]

		// A question without a name needs no permission, and is judged by the caller's address and token.
		self, err := client.Call(ctx, c, &api.GetSelf, &operation.Empty{})
		if err != nil {
			return err
		}
		if req.User == self.User {
			req.User = ""
		}

		decision, err := client.Call(ctx, c, &api.Can, &req)
		if err = a.PrintResponse(err, decision, func(t *output.Table) { t.Row(decision.Reason) }); err == nil && !decision.Allowed {
			return exit.Status(exit.Denied)
		}
		return err
	})
	return cmd
}

func (a *app) authRole() *cobra.Command {
	cmd := &cobra.Command{Use: "role", Aliases: []string{"roles"}, Short: "Manage roles", Args: cobra.NoArgs, RunE: syntax.ShowHelp}
	cmd.AddCommand(a.authRoleSet(), &cobra.Command{
		Use: "list", Short: "List roles with their rules", Args: cobra.NoArgs,
		RunE: invocation.RunCall(a.State, &api.ListRoles, &operation.Empty{}, func(t *output.Table, all *api.RoleList) {
			t.Row("ROLE", "RULE")
			for _, role := range all.Roles {
				for _, rule := range role.Rules {
					t.Row(role.Name, rule)
				}
			}
		}),
	}, &cobra.Command{
		Use: "delete ROLE", Short: "Delete a role and remove it from everyone who has it", Args: cobra.ExactArgs(1),
		RunE: invocation.RunDelete(a.State, &api.DeleteRole, func(name string) api.RoleRequest { return api.RoleRequest{Role: name} }),
	})
	return cmd
}

func (a *app) authRoleSet() *cobra.Command {
	cmd := &cobra.Command{
		Use: "set ROLE", Short: "Create a role, or update its rules or description", Args: cobra.ExactArgs(1),
		Long: `Create a role, or update its rules or description. A rule consists of allow or deny, actions (such
as read, write or admin), a resource, and optionally "via LISTENERS" and "from NETWORKS". Deny takes
precedence, and anything that no rule allows is denied.`,
		Example: `  nekoq auth role set shop --rule 'allow read,write key/eu/shop/*' --rule 'deny read,write key/eu/shop/secret/*'
  nekoq auth role set scraper --rule 'allow read service via http,dns from 10.0.0.0/8'
  nekoq auth role set device --rule 'allow read,write mqtt/devices/%u/#'`,
	}
	f := cmd.Flags()
	rules := f.StringArray("rule", nil, `replace the rules of the role with these (repeatable); "" alone removes all`)
	description := f.String("description", "", "description of the role")

	cmd.RunE = a.RunUpdate(func(ctx context.Context, c *client.Client, args []string) error {
		req := api.SetRoleRequest{Role: args[0], Rules: syntax.OrNone(*rules), Description: *description}
		role, err := a.setRole(ctx, c, f, req)
		if err == nil {
			a.warn(role.Warnings...)
		}
		return a.PrintSaved(err, role, "role", args[0])
	})
	return cmd
}

// setRole writes req with the stored settings whose flags were not given.
func (a *app) setRole(ctx context.Context, c *client.Client, f *pflag.FlagSet, req api.SetRoleRequest) (*api.Role, error) {
	if f.Changed("rule") && f.Changed("description") {
		return client.Call(ctx, c, &api.SetRole, &req)
	}

	stored, err := invocation.FindStored(ctx, a.State, c, &api.ListRoles, &operation.Empty{},
		func(l *api.RoleList) []api.Role { return l.Roles },
		func(role api.Role) bool { return role.Name == req.Role })
	if err != nil {
		return nil, err
	}
	syntax.Keep(f, "rule", &req.Rules, ownRules(&stored.Value))
	syntax.Keep(f, "description", &req.Description, stored.Value.Description)
	req.New = !stored.Found
	if stored.Found {
		req.IfRules = &stored.Value.Rules
	}

	role, err := client.Call(ctx, c, &api.SetRole, &req)
	return role, stored.WriteError(err, "role", req.Role)
}

// ownRules omits the permissions that were granted through the etcd API. Written back as rules, they could not be
// revoked there.
func ownRules(role *api.Role) []string { return role.Rules[:len(role.Rules)-role.EtcdRules] }
