package mq

import (
	"cmp"
	"context"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"nekoq/client"
	"nekoq/cmd/nekoq/internal/cli/output"
	"nekoq/cmd/nekoq/internal/cli/syntax"
	"nekoq/internal/bytesize"
	"nekoq/internal/vhost"
	mqapi "nekoq/mq/api"
	"nekoq/services/errs"
)

// stored returns the name by which the API knows a topic or queue of --vhost. It accepts that name too.
func (a *app) stored(name string) string {
	prefix := vhost.Prefix(a.vhost)
	return prefix + strings.TrimPrefix(name, prefix)
}

// applyVirtualHost makes cmd and its subcommands see stored names in the arguments that their usage calls QUEUE or
// TOPIC, and in the flags that name one. So no command can ignore --vhost, and act on a namesake in /.
func (a *app) applyVirtualHost(cmd *cobra.Command) {
	for _, sub := range cmd.Commands() {
		a.applyVirtualHost(sub)
	}

	run := cmd.RunE
	usage := strings.Fields(cmd.Use)[1:]
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if group := strings.Fields(cmd.CommandPath())[2]; a.vhost != "" && (group == "mqtt" || group == "vhosts") {
			return errs.New(errs.InvalidArgument, "--vhost: nekoq mq %s does not work within a virtual host; leave the flag out", group)
		}
		for i := range min(len(args), len(usage)) {
			if kind := strings.Trim(usage[i], "[]"); (kind == "QUEUE" || kind == "TOPIC") && args[i] != "" {
				args[i] = a.stored(args[i])
			}
		}
		for _, flag := range []string{"topic", "queue", "alternate"} {
			if name, _ := cmd.Flags().GetString(flag); name != "" {
				_ = cmd.Flags().Set(flag, a.stored(name)) // a string flag takes any value
			}
		}
		return run(cmd, args)
	}
}

func addVirtualHostFlags(f *pflag.FlagSet, s *client.VirtualHostSpec) {
	f.StringVar(&s.Description, "description", s.Description, "description of the virtual host")
	f.Var((*syntax.NameList)(&s.Tags), "tags", "comma-separated labels")
	f.StringVar(&s.DefaultQueueType, "default-queue-type", s.DefaultQueueType, "type of durable AMQP queues that name none: classic (default) or quorum")
	f.Var(limitFlag{limit: &s.MaxBytes, inBytes: true}, "max-bytes", "maximum size of its messages and dead letters, such as 20GiB; off or 0 for no limit")
	f.Var(limitFlag{limit: &s.MaxQueues}, "max-queues", "maximum number of its queues; off or 0 for no limit, deny to allow none")
	f.Var(limitFlag{limit: &s.MaxConnections}, "max-connections", "maximum number of its connections on each node; off or 0 for no limit, deny to allow none")
}

func (a *app) mqVirtualHosts() *cobra.Command {
	list := a.RunWithClient(func(ctx context.Context, c *client.Client, _ []string) error {
		hosts, err := c.MQ().VirtualHostsWithUsage(ctx)
		return a.PrintResponse(err, map[string]any{"vhosts": append([]client.VirtualHost{}, hosts...)}, func(t *output.Table) { showVirtualHosts(t, hosts) })
	})
	cmd := &cobra.Command{
		Use: "vhosts", Aliases: []string{"vhost"}, Short: "List or manage virtual hosts", Args: cobra.NoArgs, RunE: list,
		Example: "  nekoq mq vhosts create staging\n  nekoq mq queues create mail --vhost staging\n  nekoq mq vhosts update staging --max-bytes 20GiB --max-queues 1000",
	}

	var spec client.VirtualHostSpec
	create := &cobra.Command{
		Use: "create NAME", Short: "Create a virtual host", Args: cobra.ExactArgs(1),
		RunE: a.RunWithClient(func(ctx context.Context, c *client.Client, args []string) error {
			host, err := c.MQ().CreateVirtualHost(ctx, args[0], spec)
			return a.PrintCreated(err, host, "virtual host", args[0])
		}),
	}
	addVirtualHostFlags(create.Flags(), &spec)

	cmd.AddCommand(create, a.virtualHostUpdate(), &cobra.Command{
		Use: "list", Short: "List virtual hosts with their usage and limits", Args: cobra.NoArgs, RunE: list,
	}, &cobra.Command{
		Use: "delete NAME", Short: "Delete a virtual host with its topics, queues and messages", Args: cobra.ExactArgs(1),
		RunE: a.RunWithLongTimeout(func(ctx context.Context, c *client.Client, args []string) error {
			return a.PrintDeleted(args[0], c.MQ().DeleteVirtualHost(ctx, args[0]))
		}),
	})
	return cmd
}

func (a *app) virtualHostUpdate() *cobra.Command {
	cmd := &cobra.Command{Use: "update NAME", Short: "Update the given settings of a virtual host", Args: cobra.ExactArgs(1)}
	addVirtualHostFlags(cmd.Flags(), new(client.VirtualHostSpec))
	cmd.RunE = a.RunUpdate(func(ctx context.Context, c *client.Client, args []string) error {
		host, err := readVirtualHost(ctx, c, args[0])
		if err != nil {
			return err
		}
		if err := applyChangedFlags(cmd, &host.VirtualHostSpec, addVirtualHostFlags); err != nil {
			return err
		}
		host, err = client.Call(ctx, c, &mqapi.SetVirtualHost,
			&mqapi.SetVirtualHostRequest{VirtualHost: args[0], VirtualHostSpec: host.VirtualHostSpec, IfRevision: &host.Revision})
		return a.PrintResponse(err, host, func(t *output.Table) { showVirtualHost(t, host) })
	})
	return cmd
}

// readVirtualHost also serves a user who may administer the virtual host but not open it, and so finds it only in the list.
func readVirtualHost(ctx context.Context, c *client.Client, name string) (*client.VirtualHost, error) {
	host, err := client.Call(ctx, c, &mqapi.GetVirtualHost, &mqapi.GetVirtualHostRequest{VirtualHost: name})
	if !errs.Has(err, errs.Forbidden) {
		return host, err
	}

	var page mqapi.ListVirtualHostsRequest
	for {
		list, listErr := client.Call(ctx, c, &mqapi.ListVirtualHosts, &page)
		if listErr != nil {
			return nil, listErr
		}
		if i := slices.IndexFunc(list.VirtualHosts, func(h client.VirtualHost) bool { return h.Name == name }); i >= 0 {
			return &list.VirtualHosts[i], nil
		}
		if list.NextPageToken == "" {
			return nil, err
		}
		page.PageToken = list.NextPageToken
	}
}

func showVirtualHost(t *output.Table, h *client.VirtualHost) {
	count := func(n int64) string { return strconv.FormatInt(n, 10) }
	t.Row("NAME", "DEFAULT QUEUE TYPE", "TAGS", "DESCRIPTION", "MAX BYTES", "MAX QUEUES", "MAX CONNECTIONS")
	t.Row(h.Name, cmp.Or(h.DefaultQueueType, "classic"), strings.Join(h.Tags, " "), h.Description,
		limitCell(h.MaxBytes, bytesize.Format), limitCell(h.MaxQueues, count), limitCell(h.MaxConnections, count))
}

func showVirtualHosts(t *output.Table, hosts []client.VirtualHost) {
	t.Row("NAME", "BYTES", "QUEUES", "CONNECTIONS", "DEFAULT QUEUE TYPE", "TAGS", "DESCRIPTION")
	for _, h := range hosts {
		if h.Deleting {
			h.Name += " (being deleted)"
		}
		bytes, queues, connections := usageCells(&h)
		t.Row(h.Name, bytes, queues, connections, cmp.Or(h.DefaultQueueType, "classic"), strings.Join(h.Tags, " "), h.Description)
	}
}
