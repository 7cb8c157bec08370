package mq

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"nekoq/client"
	"nekoq/cmd/nekoq/internal/cli/output"
	mqapi "nekoq/mq/api"
	"nekoq/services/operation"
)

func queueWithActivity(ctx context.Context, c *client.Client, name string) (client.Queue, error) {
	queue, err := client.Call(ctx, c, &mqapi.GetQueue, &mqapi.GetQueueRequest{Queue: name, Activity: true})
	if err != nil {
		return client.Queue{}, err
	}
	return *queue, nil
}

func queuesWithActivity(ctx context.Context, c *client.Client, prefix string) ([]client.Queue, error) {
	req := &mqapi.ListQueuesRequest{Page: operation.Page{Limit: 1000}, Prefix: prefix, Activity: true}
	fetch := func() (*mqapi.QueueList, error) { return client.Call(ctx, c, &mqapi.ListQueues, req) }
	return operation.AppendPages(nil, &req.Page, fetch, func(l *mqapi.QueueList) ([]client.Queue, string) { return l.Queues, l.NextPageToken })
}

// withActivityHeaders appends the headers of withActivity's cells.
func withActivityHeaders(headers ...any) []any {
	return append(headers, "CONSUMERS", "IN/S", "DELIVER/S", "ACK/S")
}

// withActivity appends the total consumers and rates of the groups to a row. Unknown figures stay empty.
func withActivity(groups []client.QueueGroup, cells ...any) []any {
	if slices.ContainsFunc(groups, func(g client.QueueGroup) bool { return g.Activity == nil }) {
		return append(cells, "", "", "", "")
	}

	consumers, orMore := 0, ""
	for i := range groups {
		consumers += groups[i].Activity.Consumers
		if groups[i].Activity.Incomplete {
			orMore = "+"
		}
	}
	cells = append(cells, strconv.Itoa(consumers)+orMore)

	var in, delivered, acked float64
	for i := range groups {
		r := groups[i].Activity.Rates
		if r == nil {
			return append(cells, "", "", "")
		}
		in, delivered, acked = in+r.Published, delivered+r.Delivered, acked+r.Acked
	}
	return append(cells, fmt.Sprintf("%.1f", in), fmt.Sprintf("%.1f", delivered), fmt.Sprintf("%.1f", acked))
}

func (a *app) mqConsumers() *cobra.Command {
	cmd := &cobra.Command{
		Use: "consumers QUEUE", Short: "List the consumers of a queue with their protocols and addresses",
		Long: `List the consumers of a queue on all nodes. A row without a protocol counts the unacknowledged
messages of a consumer that has left, or whose node did not respond.`,
		Args: cobra.ExactArgs(1), ValidArgsFunction: a.Complete(a.queueNames),
	}
	cmd.RunE = a.RunWithClient(func(ctx context.Context, c *client.Client, args []string) error {
		list, err := client.Call(ctx, c, &mqapi.ListConsumers, &mqapi.ListConsumersRequest{Queue: args[0]})
		if err == nil && list.Truncated {
			list, err = client.Call(ctx, c, &mqapi.ListConsumers, &mqapi.ListConsumersRequest{Queue: args[0], All: true})
		}
		if err != nil {
			return err
		}

		if len(list.Unreachable) > 0 {
			cmd.PrintErrf("Consumers on %s may be missing: no response.\n", strings.Join(list.Unreachable, ", "))
		}
		if list.Truncated {
			cmd.PrintErrln("The queue has too many unacknowledged messages to count them all.")
		}
		return a.PrintResponse(nil, list, func(t *output.Table) { showConsumers(t, list.Consumers) })
	})
	return cmd
}

func showConsumers(t *output.Table, consumers []mqapi.Consumer) {
	t.Row("GROUP", "PROTOCOL", "ADDRESS", "NODE", "RUNNING", "NAME")
	for _, c := range consumers {
		for _, one := range c.Clients {
			t.Row(c.Group, one.Protocol, one.Address, one.Node, one.Unacknowledged, c.Name)
		}

		if len(c.Clients) == 0 {
			t.Row(c.Group, "", strings.Join(c.Addresses, ","), strings.Join(c.Nodes, ","), c.Unacknowledged, c.Name)
		}
	}
}
