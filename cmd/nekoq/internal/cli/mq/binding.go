package mq

import (
	"cmp"
	"context"
	"fmt"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"nekoq/client"
	"nekoq/cmd/nekoq/internal/cli/output"
	"nekoq/internal/vhost"
	mqapi "nekoq/mq/api"
	"nekoq/services/errs"
)

// addBindingFlags adds the flags that match headers. The returned function builds a binding from them and
// the arguments TOPIC QUEUE [KEY].
func addBindingFlags(f *pflag.FlagSet) func(args []string) (client.Binding, error) {
	headers := f.StringArrayP("header", "H", nil, "header that messages must also match, as NAME=VALUE (repeatable)")
	anyOf := f.Bool("any", false, "match any of the headers instead of all")

	return func(args []string) (b client.Binding, err error) {
		b = client.Binding{Topic: args[0], Queue: args[1], Key: strings.Join(args[2:], "")}
		for _, h := range *headers {
			name, value, ok := strings.Cut(h, "=")
			if !ok {
				return b, errs.Invalid("--header", h, "NAME=VALUE")
			}
			if b.Headers == nil {
				b.Headers = map[string]string{}
			}
			b.Headers[name] = value
		}

		if *anyOf {
			b.Match = "any"
		}
		return b, nil
	}
}

func (a *app) mqBind() *cobra.Command {
	cmd := &cobra.Command{
		Use: "bind TOPIC QUEUE [KEY]", Short: "Bind a queue to a topic", Args: cobra.RangeArgs(2, 3), ValidArgsFunction: a.Complete(a.topicNames),
		Long: `Route the messages of a topic whose key matches KEY to a queue. KEY consists of dot-separated words:
* matches one word, and a trailing > matches one or more. Without KEY, all messages match. A queue
receives one copy even if several bindings match.`,
		Example: "  nekoq mq bind orders mail\n  nekoq mq bind orders mail 'order.*'\n  nekoq mq bind orders audit --header region=eu",
	}
	parseBinding := addBindingFlags(cmd.Flags())
	cmd.RunE = a.RunWithClient(func(ctx context.Context, c *client.Client, args []string) error {
		b, err := parseBinding(args)
		if err == nil {
			b, err = c.MQ().Bind(ctx, b)
		}
		return a.PrintResponse(err, b, func(t *output.Table) {
			queue, topic := output.Printable([]byte(vhost.Local(b.Queue)), 0), output.Printable([]byte(vhost.Local(b.Topic)), 0)
			t.Row(fmt.Sprintf("bound queue %s to topic %s with ID %s", queue, topic, b.ID))
		})
	})
	return cmd
}

func (a *app) mqUnbind() *cobra.Command {
	cmd := &cobra.Command{
		Use: "unbind TOPIC QUEUE [KEY]", Short: "Remove a binding", Args: cobra.RangeArgs(2, 3), ValidArgsFunction: a.Complete(a.topicNames),
		Long: `Remove a binding, given the same key and headers that created it, or its ID from "nekoq mq bindings".
The queue keeps its messages.`,
	}
	id := cmd.Flags().String("id", "", "ID of the binding, in place of its key and headers")
	toTopic := cmd.Flags().Bool("to-topic", false, "the second argument names a topic: remove a binding between AMQP exchanges")
	parseBinding := addBindingFlags(cmd.Flags())
	cmd.RunE = a.RunWithClient(func(ctx context.Context, c *client.Client, args []string) error {
		b, err := parseBinding(args)
		b.ID = *id
		if *toTopic {
			b.Queue, b.Destination = "", b.Queue
		}
		if err == nil {
			_, err = client.Call(ctx, c, &mqapi.Unbind, &mqapi.UnbindRequest{Binding: b})
		}
		return a.PrintResponse(err, map[string]any{"deleted": true}, func(t *output.Table) { t.Row("unbound " + args[1] + " from " + b.Topic) })
	})
	return cmd
}

func (a *app) mqBindings() *cobra.Command {
	cmd := &cobra.Command{Use: "bindings", Short: "List bindings", Args: cobra.NoArgs}
	topic := cmd.Flags().String("topic", "", "filter by topic")
	queue := cmd.Flags().String("queue", "", "filter by queue")
	cmd.RunE = a.RunWithClient(func(ctx context.Context, c *client.Client, _ []string) error {
		list, err := client.Call(ctx, c, &mqapi.ListBindings, &mqapi.ListBindingsRequest{VirtualHost: a.vhost, Topic: *topic, Queue: *queue})
		return a.PrintResponse(err, list, func(t *output.Table) { showBindings(t, list.Bindings) })
	})
	return cmd
}

func showBindings(t *output.Table, bindings []client.Binding) {
	t.Row("TOPIC", "QUEUE", "KEY", "HEADERS", "BY", "AMQP", "ID")
	for _, b := range bindings {
		headers := ""
		if len(b.Headers) > 0 {
			headers = strings.TrimPrefix(fmt.Sprint(b.Headers), "map")
		}
		if b.Match == "any" {
			headers = "any of " + headers
		}
		if b.AMQP.Arguments != nil {
			headers = string(b.AMQP.Arguments)
		}
		t.Row(vhost.Local(b.Topic), cmp.Or(vhost.Local(b.Queue), "topic "+vhost.Local(b.Destination)), b.Key, headers, b.Actor, b.AMQP.Type, b.ID)
	}
}
