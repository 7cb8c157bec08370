package cluster

import (
	"context"
	"strings"

	"github.com/spf13/cobra"

	"nekoq/client"
	"nekoq/cmd/nekoq/internal/cli/invocation"
	"nekoq/cmd/nekoq/internal/cli/output"
	"nekoq/hosts/api"
	"nekoq/services/operation"
)

func (a *app) clusterAttach() *cobra.Command {
	var req api.AttachRequest
	cmd := &cobra.Command{
		Use: "attach TOKEN", Short: "Attach this cluster to a parent cluster", Args: cobra.ExactArgs(1),
		Long: `Attach this cluster to a parent cluster, with a token from the parent's "nekoq host invite"; - reads
the token from standard input. The parent sees this cluster as one host, and reaches its hosts with
"nekoq host run --deep". Those commands run with the permissions of this cluster's user "parent",
who has none at first. While authentication is disabled here, they are all allowed.`,
		Example: "  nekoq cluster attach nqa1.… --name eu",
	}
	cmd.Flags().StringVar(&req.Name, "name", "", "name of this cluster among the parent's hosts (default: cluster- and the start of its ID)")

	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if req.Token = args[0]; req.Token == "-" {
			text, err := a.ReadTextFile("", "-")
			if err != nil {
				return err
			}
			req.Token = strings.TrimSpace(string(text))
		}

		return a.WithLongTimeout(cmd, func(ctx context.Context, c *client.Client) error {
			link, err := client.Call(ctx, c, &api.Attach, &req)
			return a.PrintResponse(err, link, func(t *output.Table) {
				t.Row("Attached as " + link.Name + " to " + strings.Join(link.Addresses, ", ") + `. The parent's commands run as the user "parent".`)
			})
		})
	}
	return cmd
}

func (a *app) clusterDetach() *cobra.Command {
	return &cobra.Command{
		Use: "detach", Short: "Detach this cluster from its parent", Args: cobra.NoArgs,
		Long: `Detach this cluster from its parent. Commands that have started run to the end. The parent lists
this cluster as an offline host until "nekoq host remove" is run there.`,
		RunE: invocation.RunCall(a.State, &api.Detach, &operation.Empty{}, func(t *output.Table, _ *operation.Empty) {
			t.Row("Detached. Remove this cluster from the parent with `nekoq host remove`.")
		}),
	}
}

func (a *app) clusterUplink() *cobra.Command {
	return &cobra.Command{
		Use: "uplink", Short: "Show the link to the parent cluster", Args: cobra.NoArgs,
		RunE: invocation.RunCall(a.State, &api.GetUplink, &api.UplinkRequest{}, printUplink),
	}
}

func printUplink(t *output.Table, link *api.Uplink) {
	t.Row("state", link.State)
	t.OptionalRow("error", link.Error)
	t.OptionalRow("id", link.ID)
	if link.Name != "" {
		t.Row("name", link.Name)
		t.Row("parent", strings.Join(link.Addresses, ", "))
		t.Row("ancestors", strings.Join(link.Ancestors, ", "))
		t.Row("attached", output.Time(link.Attached))
	}
}
