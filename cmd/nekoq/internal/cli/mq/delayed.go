package mq

import (
	"context"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"nekoq/client"
	"nekoq/cmd/nekoq/internal/cli/invocation"
	"nekoq/cmd/nekoq/internal/cli/output"
	mqapi "nekoq/mq/api"
	"nekoq/services/errs"
	"nekoq/services/operation"
)

func (a *app) mqDelayed() *cobra.Command {
	var isQueue bool
	listDelayed := a.RunWithClient(func(ctx context.Context, c *client.Client, args []string) error {
		return a.listDelayed(ctx, c, strings.Join(args, ""), isQueue)
	})

	list := &cobra.Command{Use: "list [TOPIC]", Short: "List delayed messages", Args: cobra.MaximumNArgs(1), RunE: listDelayed}
	cancel := &cobra.Command{
		Use: "cancel TOPIC ID", Short: "Cancel a delayed message", Args: cobra.ExactArgs(2),
		RunE: a.RunWithClient(func(ctx context.Context, c *client.Client, args []string) error {
			cancel := c.MQ().Cancel
			if isQueue {
				cancel = c.MQ().CancelEnqueued
			}
			err := cancel(ctx, args[0], args[1])
			return a.PrintResponse(err, mqapi.Moved{Messages: 1}, func(t *output.Table) { t.Row("cancelled " + args[1]) })
		}),
	}
	for _, sub := range []*cobra.Command{list, cancel} {
		sub.Flags().BoolVar(&isQueue, "queue", false, "the first argument names a queue, as in \"mq pub --queue\"")
	}

	cmd := &cobra.Command{Use: "delayed", Short: "List or cancel delayed messages", Args: cobra.NoArgs, RunE: listDelayed}
	cmd.AddCommand(list, cancel)
	a.CompleteSubcommands(cmd, a.topicNames)
	return cmd
}

func (a *app) listDelayed(ctx context.Context, c *client.Client, name string, isQueue bool) error {
	req := &mqapi.DelayedRequest{VirtualHost: a.vhost, Page: operation.Page{Limit: invocation.PageSize}}
	switch {
	case isQueue && name == "":
		return errs.New(errs.InvalidArgument, "--queue needs the name of a queue")
	case isQueue:
		req.Queue = name
	default:
		req.Topic = name
	}

	messages, err := invocation.ListAll(ctx, c, &mqapi.ListDelayed, req, &req.Page, func(l *mqapi.MessageList) ([]client.Message, string) {
		return l.Messages, l.NextPageToken
	})
	return a.printMessages(err, &mqapi.MessageList{Messages: messages}, "DUE", func(m *client.Message) any { return m.Due.Format(time.RFC3339) })
}
