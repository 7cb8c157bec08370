package cli

import (
	"context"
	"strings"

	"github.com/spf13/cobra"

	"nekoq/client"
	mqapi "nekoq/mq/api"
)

func (a *app) mqWebhooks() *cobra.Command {
	list := func(ctx context.Context, c *client.Client, args []string) error {
		all, err := client.Call(ctx, c, &mqapi.ListWebhooks, &mqapi.ListWebhooksRequest{Queue: strings.Join(args, "")})
		return a.answer(err, all, func(t *table) { showWebhooks(t, all.Webhooks) })
	}

	cmd := &cobra.Command{
		Use: "webhooks", Aliases: []string{"webhook"}, Short: "Send the messages of queues to URLs; alone: list where they go", Args: cobra.NoArgs, RunE: a.request(list),
		Long: `Send the messages of queues to URLs. Each message is a POST request, and an answer of 2xx acknowledges it. Else it comes again when the queue's back-off or ack
wait is over, and is a dead letter after its last delivery.`,
		Example: "  nekoq mq webhooks create mail https://shop.example/messages --secret \"$SECRET\"",
	}

	remove := &cobra.Command{Use: "delete QUEUE", Short: "Leave the messages to those who take them", Args: cobra.ExactArgs(1)}
	group := groupFlag(remove)
	remove.RunE = a.request(func(ctx context.Context, c *client.Client, args []string) error {
		_, err := client.Call(ctx, c, &mqapi.DeleteWebhook, &mqapi.DeleteWebhookRequest{Queue: args[0], Group: *group})
		return a.deleted(args[0], err)
	})

	cmd.AddCommand(a.webhookCreate(), &cobra.Command{Use: "list [QUEUE]", Short: "List where messages go", Args: cobra.MaximumNArgs(1), RunE: a.request(list)}, remove)
	a.completeArguments(cmd, queueNames)
	return cmd
}

func (a *app) webhookCreate() *cobra.Command {
	hook := mqapi.Webhook{}
	cmd := &cobra.Command{Use: "create QUEUE URL", Short: "Send the messages of a queue to a URL, in place of the one before", Args: cobra.ExactArgs(2)}
	f := cmd.Flags()
	f.StringVarP(&hook.Group, "group", "g", "", "subscribe group of the queue; none is the queue's own")
	f.StringVar(&hook.Secret, "secret", "", "key of the signature in the header webhook-signature: whsec_ and base64, as the libraries of standardwebhooks.com want it, or any other text")
	f.IntVar(&hook.Parallel, "parallel", 0, "most requests at a time (default 4)")
	durationFlag(f, &hook.Timeout, "request-timeout", "longest time for an answer (default 10s)")
	f.StringVar(&hook.Format, "format", "", "raw (default): the content is the body; cloudevents: as a CloudEvent in the JSON format")
	cmd.RunE = a.request(func(ctx context.Context, c *client.Client, args []string) error {
		hook.Queue, hook.URL = args[0], args[1]
		set, err := client.Call(ctx, c, &mqapi.SetWebhook, &hook)
		return a.answer(err, set, func(t *table) { showWebhooks(t, []mqapi.Webhook{*set}) })
	})
	return cmd
}

func showWebhooks(t *table, all []mqapi.Webhook) {
	t.row("QUEUE", "GROUP", "URL", "PARALLEL", "TIMEOUT", "FORMAT", "SIGNED", "BY")
	for _, w := range all {
		t.row(w.Queue, w.Group, w.URL, w.Parallel, w.Timeout, w.Format, w.Signed, w.Actor)
	}
}
