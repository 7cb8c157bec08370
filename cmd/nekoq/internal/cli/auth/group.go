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

func (a *app) authGroup() *cobra.Command {
	cmd := &cobra.Command{
		Use:     "group",
		Aliases: []string{"groups"},
		Short:   "Manage groups, which grant roles to their members",
		Args:    cobra.NoArgs,
		RunE:    syntax.ShowHelp,
	}
	cmd.AddCommand(a.authGroupSet(), &cobra.Command{
		Use: "list", Short: "List groups with their roles and members", Args: cobra.NoArgs,
		RunE: invocation.RunCall(a.State, &api.ListGroups, &operation.Empty{}, func(t *output.Table, all *api.UserGroupList) {
			t.Row("GROUP", "ROLES", "MEMBERS", "DESCRIPTION")
			for _, g := range all.Groups {
				t.Row(g.Name, strings.Join(g.Roles, ","), strings.Join(g.Members, ","), g.Description)
			}
		}),
	}, &cobra.Command{
		Use: "delete GROUP", Short: "Delete a group; its members lose its roles", Args: cobra.ExactArgs(1),
		RunE: invocation.RunDelete(a.State, &api.DeleteGroup, func(name string) api.UserGroupRequest { return api.UserGroupRequest{Group: name} }),
	})
	return cmd
}

func (a *app) authGroupSet() *cobra.Command {
	var req api.SetUserGroupRequest
	cmd := &cobra.Command{
		Use: "set GROUP", Short: "Create a group, or update the given fields", Args: cobra.ExactArgs(1),
		Example: `  nekoq auth group set shop-team --role shop --member alice,service/orders
  nekoq auth group set shop-team --add bob --remove alice`,
	}
	f := cmd.Flags()
	members := f.StringSlice("member", nil, "replace the members: users, or service accounts as service/NAME")
	f.StringSliceVar(&req.Add, "add", nil, "members to add")
	f.StringSliceVar(&req.Remove, "remove", nil, "members to remove")
	roles := f.StringSlice("role", nil, "replace the roles of the group")
	description := f.String("description", "", "description of the group")

	cmd.RunE = a.RunWithClient(func(ctx context.Context, c *client.Client, args []string) error {
		req.Group = args[0]
		req.Members = syntax.IfChanged(f, "member", members)
		req.Roles = syntax.IfChanged(f, "role", roles)
		req.Description = syntax.IfChanged(f, "description", description)

		g, err := client.Call(ctx, c, &api.SetGroup, &req)
		return a.PrintSaved(err, g, "group", args[0])
	})
	return cmd
}
