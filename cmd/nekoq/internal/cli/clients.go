package cli

import (
	"cmp"
	"context"
	"time"

	"github.com/spf13/cobra"

	"nekoq/client"
	"nekoq/services/errs"
	"nekoq/services/operation"
	"nekoq/services/peer/api"
)

func (a *app) clients() *cobra.Command {
	cmd := &cobra.Command{
		Use: "clients", Short: "See who is connected, redirect and refuse clients", Args: cobra.NoArgs, RunE: help,
		Example: `  nekoq clients list
  nekoq clients redirect --node n2
  nekoq clients refuse --address 10.2.0.17 --for 10m`,
	}
	cmd.AddCommand(a.clientsList(), a.clientsRedirect(), a.clientsRefuse())
	return cmd
}

func nodeFlag(cmd *cobra.Command, to *operation.OnNode) {
	cmd.Flags().StringVar(&to.Node, "node", "", "only at this node; without it at all")
}

func clientsTable(t *table, list *api.ClientList) {
	t.row("NODE", "DOOR", "NAME", "ADDRESS", "SINCE")
	for _, c := range list.Clients {
		t.row(c.Node, c.Door, c.Name, c.Address, stampText(c.Since))
	}
	for _, r := range list.Refused {
		t.row(r.Node, "refused", cmp.Or(r.Name, "any"), cmp.Or(r.Address, "any"), "until "+stampText(r.Until))
	}
}

func (a *app) clientsList() *cobra.Command {
	var r api.ClientsRequest
	cmd := &cobra.Command{
		Use: "list", Short: "List who is connected by the Go client, etcd and NATS, and who is refused", Args: cobra.NoArgs,
		RunE: a.request(func(ctx context.Context, c *client.Client, _ []string) error {
			list, err := client.Call(ctx, c, &api.GetClients, &r)
			return a.answer(err, list, func(t *table) { clientsTable(t, list) })
		}),
	}
	nodeFlag(cmd, &r.OnNode)
	return cmd
}

func (a *app) clientsRedirect() *cobra.Command {
	var r api.RedirectRequest
	cmd := &cobra.Command{
		Use: "redirect", Short: "Have clients connect anew, to another node if they know one", Args: cobra.NoArgs,
		RunE: a.request(func(ctx context.Context, c *client.Client, _ []string) error {
			out, err := client.Call(ctx, c, &api.RedirectClients, &r)
			return a.answer(err, out, func(t *table) { t.row(many(out.Clients, "client") + " told to connect anew") })
		}),
	}
	nodeFlag(cmd, &r.OnNode)
	cmd.Flags().StringVar(&r.Name, "name", "", "only those of this user")
	cmd.Flags().StringVar(&r.Address, "address", "", "only those from this address or network")
	return cmd
}

func (a *app) clientsRefuse() *cobra.Command {
	var r api.RefuseRequest
	var long time.Duration
	cmd := &cobra.Command{
		Use: "refuse", Short: "Refuse all requests of a user or an address for a time", Args: cobra.NoArgs,
		Long: "Refuse all requests of a user or an address for a time, on all doors. --for 0s ends it. A node that starts anew has forgotten it: for good, disable the user, or set limits.rules.",
		RunE: a.request(func(ctx context.Context, c *client.Client, _ []string) error {
			if r.Name == "" && r.Address == "" {
				return errs.New(errs.InvalidArgument, "say who: --name or --address")
			}

			r.For = operation.Duration(long)
			list, err := client.Call(ctx, c, &api.RefuseClients, &r)
			return a.answer(err, list, func(t *table) { clientsTable(t, list) })
		}),
	}

	nodeFlag(cmd, &r.OnNode)
	cmd.Flags().StringVar(&r.Name, "name", "", "user")
	cmd.Flags().StringVar(&r.Address, "address", "", "address or network")
	cmd.Flags().DurationVar(&long, "for", 10*time.Minute, "how long, up to 24h")
	return cmd
}
