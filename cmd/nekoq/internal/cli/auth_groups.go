package cli

import (
	"context"
	"strings"

	"github.com/spf13/cobra"

	"nekoq/client"
	"nekoq/services/access/api"
	"nekoq/services/operation"
)

func (a *app) authGroup() *cobra.Command {
	cmd := &cobra.Command{Use: "group", Aliases: []string{"groups"}, Short: "See and change groups, which give roles to their members", Args: cobra.NoArgs, RunE: help}
	cmd.AddCommand(a.authGroupSet(), &cobra.Command{
		Use: "list", Short: "List groups with their roles and members", Args: cobra.NoArgs,
		RunE: a.request(func(ctx context.Context, c *client.Client, _ []string) error {
			all, err := client.Call(ctx, c, &api.ListGroups, &operation.Empty{})
			return a.answer(err, all, func(t *table) {
				t.row("GROUP", "ROLES", "MEMBERS", "DESCRIPTION")
				for _, g := range all.Groups {
					t.row(g.Name, strings.Join(g.Roles, ","), strings.Join(g.Members, ","), g.Description)
				}
			})
		}),
	}, &cobra.Command{
		Use: "delete GROUP", Short: "Delete a group; its members lose its roles", Args: cobra.ExactArgs(1),
		RunE: a.request(func(ctx context.Context, c *client.Client, args []string) error {
			_, err := client.Call(ctx, c, &api.DeleteGroup, &api.UserGroupRequest{Group: args[0]})
			return a.deleted(args[0], err)
		}),
	})
	return cmd
}

func (a *app) authGroupSet() *cobra.Command {
	var (
		r              api.SetUserGroupRequest
		members, roles []string
		description    string
	)
	cmd := &cobra.Command{
		Use: "set GROUP", Short: "Create or change a group; what is not given stays", Args: cobra.ExactArgs(1),
		Example: `  nekoq auth group set shop-team --role shop --member alice,service/orders
  nekoq auth group set shop-team --add bob --remove alice`,
	}
	f := cmd.Flags()
	f.StringSliceVar(&members, "member", nil, "all its members: users, and service accounts as service/NAME")
	f.StringSliceVar(&r.Add, "add", nil, "members to add; the others stay")
	f.StringSliceVar(&r.Remove, "remove", nil, "members to remove; the others stay")
	f.StringSliceVar(&roles, "role", nil, "all its roles")
	f.StringVar(&description, "description", "", "free text")

	cmd.RunE = a.request(func(ctx context.Context, c *client.Client, args []string) error {
		r.Group = args[0]
		if f.Changed("member") {
			r.Members = &members
		}
		if f.Changed("role") {
			r.Roles = &roles
		}
		if f.Changed("description") {
			r.Description = &description
		}

		g, err := client.Call(ctx, c, &api.SetGroup, &r)
		return a.answer(err, g, func(t *table) {
			t.row("group", g.Name)
			t.row("roles", strings.Join(g.Roles, ", "))
			t.row("members", strings.Join(g.Members, ", "))
		})
	})
	return cmd
}
