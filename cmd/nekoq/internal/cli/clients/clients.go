// Package clients implements "nekoq clients": connected clients.
package clients

import (
	"cmp"
	"context"
	"strconv"
	"time"

	"github.com/spf13/cobra"

	"nekoq/client"
	"nekoq/cmd/nekoq/internal/cli/invocation"
	"nekoq/cmd/nekoq/internal/cli/output"
	"nekoq/cmd/nekoq/internal/cli/syntax"
	"nekoq/services/errs"
	"nekoq/services/operation"
	"nekoq/services/peer/api"
)

// app builds the commands of this package for one invocation.
type app struct{ *invocation.State }

// Command returns "nekoq clients".
func Command(state *invocation.State) *cobra.Command {
	a := &app{State: state}
	cmd := &cobra.Command{
		Use: "clients", Short: "List, redirect and block connected clients", Args: cobra.NoArgs, RunE: syntax.ShowHelp,
		Example: `  nekoq clients list
  nekoq clients redirect --node n2
  nekoq clients refuse --address 10.2.0.17 --for 10m`,
	}
	cmd.AddCommand(a.clientsList(), a.clientsRedirect(), a.clientsRefuse())
	return cmd
}

func addNodeFlag(cmd *cobra.Command, target *operation.OnNode) {
	cmd.Flags().StringVar(&target.Node, "node", "", "apply to this node only (default: all nodes)")
}

func rejectEmptyFilter(cmd *cobra.Command, _ []string) error {
	return syntax.RejectEmpty(cmd.Flags(), "leave the flag out to match all", "node", "name", "address")
}

func printClients(t *output.Table, list *api.ClientList) {
	t.Row("NODE", "LISTENER", "NAME", "ADDRESS", "SINCE", "CONNECTIONS", "WAITING")
	for _, c := range list.Clients {
		t.Row(c.Node, c.Door, c.Name, c.Address, output.UTC(c.Since), strconv.Itoa(max(c.Connections, 1)), formatWaiting(&c))
	}
	for _, block := range list.Refused {
		t.Row(block.Node, "refused", cmp.Or(block.Name, "any"), cmp.Or(block.Address, "any"), "until "+output.UTC(block.Until), "-", "-")
	}
}

// formatWaiting returns "-" for the protocols whose waiting requests are not counted.
func formatWaiting(c *api.Client) string {
	if c.Connections == 0 && c.Waiting == 0 {
		return "-"
	}
	return strconv.Itoa(c.Waiting)
}

func (a *app) clientsList() *cobra.Command {
	var req api.ClientsRequest
	cmd := &cobra.Command{
		Use: "list", Short: "List the clients of all listeners, and active blocks", Args: cobra.NoArgs,
		RunE: a.RunWithClient(func(ctx context.Context, c *client.Client, _ []string) error {
			list, err := client.Call(ctx, c, &api.GetClients, &req)
			if err == nil && list.Truncated {
				req.All = true
				list, err = client.Call(ctx, c, &api.GetClients, &req)
			}
			return a.PrintResponse(err, list, func(t *output.Table) { printClients(t, list) })
		}),
	}
	addNodeFlag(cmd, &req.OnNode)
	return cmd
}

func (a *app) clientsRedirect() *cobra.Command {
	var req api.RedirectRequest
	cmd := &cobra.Command{
		Use: "redirect", Short: "Make clients reconnect, to another node if they know one", Args: cobra.NoArgs,
		PreRunE: rejectEmptyFilter,
		RunE: invocation.RunCall(a.State, &api.RedirectClients, &req, func(t *output.Table, resp *api.Redirected) {
			t.Row(output.Count(resp.Clients, "client") + " asked to reconnect")
		}),
	}
	addNodeFlag(cmd, &req.OnNode)
	cmd.Flags().StringVar(&req.Name, "name", "", "redirect only the clients of this user")
	cmd.Flags().StringVar(&req.Address, "address", "", "redirect only clients from this address or network; with a port, one connection")
	return cmd
}

func (a *app) clientsRefuse() *cobra.Command {
	req := api.RefuseRequest{For: operation.Duration(10 * time.Minute)}
	cmd := &cobra.Command{
		Use: "refuse", Short: "Temporarily block a user or an address", Args: cobra.NoArgs,
		Long: `Reject all requests from a user or an address on every listener for a limited time, and end its
connections and waiting requests. Commands that root runs are exempt. --for 0s lifts the block, and
a node forgets it on restart. For a permanent block, disable the user or set limits.rules.`,
		PreRunE: rejectEmptyFilter,
		RunE: a.RunWithClient(func(ctx context.Context, c *client.Client, _ []string) error {
			if req.Name == "" && req.Address == "" {
				return errs.New(errs.InvalidArgument, "specify the clients to block with --name or --address")
			}

			list, err := client.Call(ctx, c, &api.RefuseClients, &req)
			return a.PrintResponse(err, list, func(t *output.Table) { printClients(t, list) })
		}),
	}

	addNodeFlag(cmd, &req.OnNode)
	cmd.Flags().StringVar(&req.Name, "name", "", "user to block")
	cmd.Flags().StringVar(&req.Address, "address", "", "address or network to block")
	syntax.DurationFlag(cmd.Flags(), &req.For, "for", "duration of the block, at most 24h")
	return cmd
}
