// Package area implements "nekoq area": the area hierarchy.
package area

import (
	"context"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"nekoq/client"
	"nekoq/cmd/nekoq/internal/cli/invocation"
	"nekoq/cmd/nekoq/internal/cli/output"
	"nekoq/cmd/nekoq/internal/cli/syntax"
	"nekoq/services/errs"
	"nekoq/warehouse/areas/api"
)

// app builds the commands of this package for one invocation.
type app struct{ *invocation.State }

// Command returns "nekoq area".
func Command(state *invocation.State) *cobra.Command {
	a := &app{State: state}
	cmd := &cobra.Command{
		Use: "area", Short: "Manage the area hierarchy", Args: cobra.NoArgs, RunE: syntax.ShowHelp,
		Long: `Manage the area hierarchy. An area is a named scope, such as a region or an environment, and has one
parent. The root area is "default".`,
		Example: `  nekoq area create eu
  nekoq area create eu.north --parent eu
  nekoq area list
  nekoq area levels eu.north`,
	}
	cmd.AddCommand(a.areaCreate(), a.areaList(), a.areaGet(), a.areaMove(), a.areaDescribe(), a.areaDelete(), a.areaLevels(), a.areaWatch())
	a.CompleteSubcommands(cmd, areaNames, "create")
	return cmd
}

func areaNames(ctx context.Context, c *client.Client, prefix string) (names []string) {
	all, _ := c.Areas().List(ctx, "")
	for _, area := range all {
		if strings.HasPrefix(area.Name, prefix) {
			names = append(names, area.Name)
		}
	}
	return names
}

// printArea returns err if the request failed, and otherwise prints the area.
func (a *app) printArea(area client.Area, err error) error {
	return a.PrintResponse(err, area, func(t *output.Table) {
		t.Row("name", area.Name)
		t.Row("parent", area.Parent)
		t.Row("description", area.Description)
		t.Row("revision", area.Revision)
		t.Row("changed", area.Updated)
		t.Row("by", area.Actor)
	})
}

func (a *app) areaCreate() *cobra.Command {
	var parent, description string
	cmd := &cobra.Command{
		Use: "create NAME", Short: "Create an area", Args: cobra.ExactArgs(1),
		RunE: a.RunWithClient(func(ctx context.Context, c *client.Client, args []string) error {
			area, err := c.Areas().Create(ctx, args[0], parent, description)
			return a.PrintCreated(err, area, "area", args[0])
		}),
	}
	cmd.Flags().StringVar(&parent, "parent", "default", "parent area")
	cmd.Flags().StringVar(&description, "description", "", "description of the area")
	return cmd
}

func (a *app) areaGet() *cobra.Command {
	return &cobra.Command{
		Use: "get NAME", Short: "Show an area", Args: cobra.ExactArgs(1),
		RunE: a.RunWithClient(func(ctx context.Context, c *client.Client, args []string) error {
			return a.printArea(c.Areas().Get(ctx, args[0]))
		}),
	}
}

func (a *app) areaMove() *cobra.Command {
	var parent string
	cmd := &cobra.Command{
		Use: "move NAME PARENT", Short: "Move an area and its descendants to another parent", Args: cobra.RangeArgs(1, 2),
		Example: `  nekoq area move eu.north default
  nekoq area move eu.north --parent default`,
	}
	rev := syntax.IfRevisionFlag(cmd, "fail unless the area is at this revision")

	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		switch {
		case len(args) == 2 && parent != "":
			return errs.Invalid("--parent", parent, "either PARENT or --parent")
		case len(args) == 2:
			parent = args[1]
		case parent == "":
			return errs.New(errs.InvalidArgument, "missing the new parent: nekoq area move %s PARENT", args[0])
		}

		return a.WithClient(cmd, func(ctx context.Context, c *client.Client) error {
			return a.printArea(c.Areas().Update(ctx, client.AreaChanges{Name: args[0], Parent: &parent, IfRevision: rev()}))
		})
	}

	cmd.Flags().StringVar(&parent, "parent", "", "new parent area, as an alternative to the PARENT argument")
	return cmd
}

func (a *app) areaDescribe() *cobra.Command {
	cmd := &cobra.Command{Use: "describe NAME TEXT", Short: "Set the description of an area", Args: cobra.ExactArgs(2)}
	rev := syntax.IfRevisionFlag(cmd, "fail unless the area is at this revision")
	cmd.RunE = a.RunWithClient(func(ctx context.Context, c *client.Client, args []string) error {
		return a.printArea(c.Areas().Update(ctx, client.AreaChanges{Name: args[0], Description: &args[1], IfRevision: rev()}))
	})
	return cmd
}

func (a *app) areaDelete() *cobra.Command {
	cmd := &cobra.Command{Use: "delete NAME", Short: "Delete an empty area", Args: cobra.ExactArgs(1)}
	rev := syntax.IfRevisionFlag(cmd, "fail unless the area is at this revision")
	cmd.RunE = a.RunWithClient(func(ctx context.Context, c *client.Client, args []string) error {
		deleted, err := client.Call(ctx, c, &api.Delete, &api.DeleteRequest{Name: args[0], IfRevision: rev()})
		if err == nil && deleted.Warning != "" {
			a.Notef("warning: %s", deleted.Warning)
		}
		return a.PrintDeleted(args[0], err)
	})
	return cmd
}

func (a *app) areaLevels() *cobra.Command {
	return &cobra.Command{
		Use: "levels NAME", Short: "List an area and its ancestors, ending with the root", Args: cobra.ExactArgs(1),
		RunE: a.RunWithClient(func(ctx context.Context, c *client.Client, args []string) error {
			levels, err := c.Areas().Levels(ctx, args[0])
			return a.PrintResponse(err, map[string]any{"levels": levels}, func(t *output.Table) {
				for _, l := range levels {
					t.Row(l)
				}
			})
		}),
	}
}

func (a *app) areaList() *cobra.Command {
	return &cobra.Command{
		Use: "list", Aliases: []string{"tree"}, Short: "List all areas as a tree", Args: cobra.NoArgs,
		RunE: a.RunWithClient(func(ctx context.Context, c *client.Client, _ []string) error {
			all, err := c.Areas().List(ctx, "")
			return a.PrintResponse(err, map[string]any{"areas": all}, func(t *output.Table) {
				children := map[string][]client.Area{}
				for _, area := range all {
					children[area.Parent] = append(children[area.Parent], area)
				}

				t.Row("AREA", "DESCRIPTION", "CHANGED", "BY")
				var walk func(parent string, depth int)
				walk = func(parent string, depth int) {
					for _, area := range children[parent] {
						t.Row(strings.Repeat("  ", depth)+area.Name, area.Description, area.Updated, area.Actor)
						walk(area.Name, depth+1)
					}
				}
				walk("", 0)
			})
		}),
	}
}

func (a *app) areaWatch() *cobra.Command {
	var count int
	cmd := &cobra.Command{
		Use: "watch", Short: "Watch the area hierarchy for changes", Args: cobra.NoArgs,
		RunE: a.RunWithClient(func(ctx context.Context, c *client.Client, _ []string) error {
			w, err := c.Areas().Watch(ctx)
			if err != nil {
				return err
			}
			defer w.Close()

			next := func(ctx context.Context) ([]client.AreaUpdate, error) {
				u, err := w.Next(ctx)
				return []client.AreaUpdate{u}, err
			}
			return invocation.PrintEvents(ctx, next, count, a.printUpdate)
		}),
	}

	cmd.Flags().IntVarP(&count, "count", "n", 0, "exit after this many updates, counting the initial tree (0 is unlimited)")
	return cmd
}

func (a *app) printUpdate(u client.AreaUpdate) error {
	if a.Output == "json" {
		return a.PrintJSONLine(u)
	}
	kind := "changed"
	if u.Full {
		kind = "has"
	}
	for _, area := range u.Areas {
		if _, err := fmt.Fprintf(a.Stdout, "%d %s %s below %q\n", u.Revision, kind, area.Name, area.Parent); err != nil {
			return errs.From(err)
		}
	}
	for _, name := range u.Deleted {
		if _, err := fmt.Fprintf(a.Stdout, "%d deleted %s\n", u.Revision, name); err != nil {
			return errs.From(err)
		}
	}
	return nil
}
