package cli

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"nekoq/client"
	mqapi "nekoq/mq/api"
	"nekoq/services/errs"
	"nekoq/services/operation"
)

func (a *app) mqGroups() *cobra.Command {
	cmd := &cobra.Command{
		Use: "groups", Aliases: []string{"group"}, Short: "See and change the subscribe groups of queues", Args: cobra.NoArgs, RunE: help,
		Long: "See and change the subscribe groups of queues. Each group of a queue gets all its messages, and the members of a group share them. A queue without groups has one of its own.",
	}
	change := func(word, short string, do func(ctx context.Context, at client.MQ, queue, group string) (client.QueueGroup, error)) *cobra.Command {
		return &cobra.Command{
			Use: word + " QUEUE GROUP", Short: short, Args: cobra.ExactArgs(2),
			RunE: a.request(func(ctx context.Context, c *client.Client, args []string) error {
				group, err := do(ctx, c.MQ(), args[0], args[1])
				return a.answer(err, group, func(t *table) { showGroups(t, []client.Queue{{Name: args[0], Groups: []client.QueueGroup{group}}}) })
			}),
		}
	}

	cmd.AddCommand(&cobra.Command{
		Use: "list QUEUE", Short: "List the groups of a queue", Args: cobra.ExactArgs(1),
		RunE: a.request(func(ctx context.Context, c *client.Client, args []string) error {
			queue, err := c.MQ().GetQueue(ctx, args[0])
			return a.answer(err, map[string]any{"groups": queue.Groups}, func(t *table) { showGroups(t, []client.Queue{queue}) })
		}),
	}, change("create", "Create a group, which gets the messages from now on", func(ctx context.Context, at client.MQ, queue, group string) (client.QueueGroup, error) {
		return at.CreateGroup(ctx, queue, group)
	}), change("pause", "Have a group give no messages out", func(ctx context.Context, at client.MQ, queue, group string) (client.QueueGroup, error) {
		return at.PauseGroup(ctx, queue, group, true)
	}), change("resume", "Have it give messages out again", func(ctx context.Context, at client.MQ, queue, group string) (client.QueueGroup, error) {
		return at.PauseGroup(ctx, queue, group, false)
	}), &cobra.Command{
		Use: "delete QUEUE GROUP", Short: "Delete a group with its messages", Args: cobra.ExactArgs(2),
		RunE: a.request(func(ctx context.Context, c *client.Client, args []string) error {
			return a.deleted(args[1], c.MQ().DeleteGroup(ctx, args[0], args[1]))
		}),
	})

	a.completeArguments(cmd, queueNames)
	return cmd
}

func showGroups(t *table, queues []client.Queue) {
	t.row("QUEUE", "GROUP", "WAITING", "HELD", "DELAYED", "DEAD", "OLDEST", "ACKED", "STATE")
	for i := range queues {
		for _, g := range queues[i].Groups {
			oldest, state := "", "active"
			if g.Oldest != nil {
				oldest = g.Oldest.Format(time.RFC3339)
			}
			if g.Paused {
				state = "paused"
			}
			t.row(queues[i].Name, g.Name, g.Waiting, g.Held, g.Delayed, g.Dead, oldest, g.Acked, state)
		}
	}
}

func (a *app) mqLag() *cobra.Command {
	return &cobra.Command{
		Use: "lag [QUEUE]", Short: "Show how far the groups of a queue are behind, or those of all", Args: cobra.MaximumNArgs(1), ValidArgsFunction: a.completed(queueNames),
		RunE: a.request(func(ctx context.Context, c *client.Client, args []string) error {
			var queues []client.Queue
			var err error
			if len(args) == 0 {
				queues, err = c.MQ().Queues(ctx, "")
			} else {
				queues = make([]client.Queue, 1)
				queues[0], err = c.MQ().GetQueue(ctx, args[0])
			}
			return a.answer(err, map[string]any{"queues": append([]client.Queue{}, queues...)}, func(t *table) { showGroups(t, queues) })
		}),
	}
}

// bindingFlags give the binding that the arguments TOPIC QUEUE [KEY] and the flags name.
func bindingFlags(f *pflag.FlagSet) func(args []string) (client.Binding, error) {
	headers := f.StringArrayP("header", "H", nil, "NAME=VALUE that a message must have, too; may be repeated")
	anyOf := f.Bool("any", false, "one of the headers is enough")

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
		Use: "bind TOPIC QUEUE [KEY]", Short: "Have a queue get the messages of a topic whose key matches", Args: cobra.RangeArgs(2, 3), ValidArgsFunction: a.completed(topicNames),
		Long: `Have a queue get the messages of a topic whose key matches: words parted by dots, * for any one word, > at the end for one or more; none is every message.
However many bindings match, a queue gets one copy.`,
		Example: "  nekoq mq bind orders mail\n  nekoq mq bind orders mail 'order.*'\n  nekoq mq bind orders audit --header region=eu",
	}
	binding := bindingFlags(cmd.Flags())
	cmd.RunE = a.request(func(ctx context.Context, c *client.Client, args []string) error {
		b, err := binding(args)
		if err == nil {
			b, err = c.MQ().Bind(ctx, b)
		}
		return a.answer(err, b, func(t *table) { showBindings(t, []client.Binding{b}) })
	})
	return cmd
}

func (a *app) mqUnbind() *cobra.Command {
	cmd := &cobra.Command{
		Use: "unbind TOPIC QUEUE [KEY]", Short: "Take a binding away, named as it was made", Args: cobra.RangeArgs(2, 3), ValidArgsFunction: a.completed(topicNames),
		Long: "Take a binding away, named as it was made. The queue keeps what it has.",
	}
	binding := bindingFlags(cmd.Flags())
	cmd.RunE = a.request(func(ctx context.Context, c *client.Client, args []string) error {
		b, err := binding(args)
		if err == nil {
			err = c.MQ().Unbind(ctx, b)
		}
		return a.answer(err, map[string]any{"deleted": true}, func(t *table) { t.row("unbound " + b.Queue + " from " + b.Topic) })
	})
	return cmd
}

func (a *app) mqBindings() *cobra.Command {
	cmd := &cobra.Command{Use: "bindings", Short: "List bindings", Args: cobra.NoArgs}
	topic := cmd.Flags().String("topic", "", "only those of a topic")
	queue := cmd.Flags().String("queue", "", "only those of a queue")
	cmd.RunE = a.request(func(ctx context.Context, c *client.Client, _ []string) error {
		all, err := c.MQ().Bindings(ctx, *topic, *queue)
		return a.answer(err, mqapi.BindingList{Bindings: all}, func(t *table) { showBindings(t, all) })
	})
	return cmd
}

func showBindings(t *table, all []client.Binding) {
	t.row("TOPIC", "QUEUE", "KEY", "HEADERS", "BY")
	for _, b := range all {
		headers := ""
		if len(b.Headers) > 0 {
			headers = strings.TrimPrefix(fmt.Sprint(b.Headers), "map")
		}
		if b.Match == "any" {
			headers = "any of " + headers
		}
		t.row(b.Topic, b.Queue, b.Key, headers, b.Actor)
	}
}

// groupFlag names the subscribe group of a queue.
func groupFlag(cmd *cobra.Command) *string {
	return cmd.Flags().StringP("group", "g", "", "subscribe group of the queue; none is the queue's own")
}

func (a *app) mqPeek() *cobra.Command {
	cmd := &cobra.Command{Use: "peek QUEUE", Short: "Look at the messages of a queue, and who has them, without taking any", Args: cobra.ExactArgs(1), ValidArgsFunction: a.completed(queueNames)}
	group := groupFlag(cmd)
	limit := cmd.Flags().IntP("limit", "n", 20, "most messages")
	query := cmd.Flags().String("search", "", "only those with these words in key, headers or content")
	cmd.RunE = a.request(func(ctx context.Context, c *client.Client, args []string) error {
		list, err := client.Call(ctx, c, &mqapi.Peek, &mqapi.PeekRequest{Page: operation.Page{Limit: *limit}, Queue: args[0], Group: *group, Query: *query})
		return a.messageList(err, list, "WITH", func(m *client.Message) any {
			switch {
			case m.Holder == nil:
				return ""
			case m.Holder.Resting:
				return fmt.Sprintf("nobody for %s after delivery %d", m.Holder.Left, m.Attempt)
			}
			return fmt.Sprintf("%s for %s, delivery %d", orDash(m.Holder.Member), m.Holder.Left, m.Attempt)
		})
	})
	return cmd
}

func (a *app) mqDead() *cobra.Command {
	cmd := &cobra.Command{
		Use: "dlq", Aliases: []string{"dead"}, Short: "Look after dead letters: messages that could not be delivered", Args: cobra.NoArgs, RunE: help,
		Example: "  nekoq mq dlq list mail --search 'no address'\n  nekoq mq dlq redrive mail 1234-0\n  nekoq mq dlq redrive mail --rate 10",
	}
	cmd.AddCommand(a.deadList(), a.deadRedrive(), a.deadDelete())
	a.completeArguments(cmd, queueNames)
	return cmd
}

func (a *app) deadList() *cobra.Command {
	cmd := &cobra.Command{Use: "list QUEUE", Short: "List or search dead letters", Args: cobra.ExactArgs(1)}
	group := groupFlag(cmd)
	limit := cmd.Flags().Int("limit", 20, "most messages")
	query := cmd.Flags().String("search", "", "only those with these words in reason, key, headers or content")
	cmd.RunE = a.request(func(ctx context.Context, c *client.Client, args []string) error {
		list, err := client.Call(ctx, c, &mqapi.ListDead, &mqapi.DeadRequest{Page: operation.Page{Limit: *limit}, Queue: args[0], Group: *group, Query: *query})
		return a.messageList(err, list, "REASON", func(m *client.Message) any {
			return fmt.Sprintf("%s (%s)", m.Death.Reason, many(m.Attempt, "delivery"))
		})
	})
	return cmd
}

func (a *app) deadRedrive() *cobra.Command {
	r := client.RedriveMessages{}
	cmd := &cobra.Command{Use: "redrive QUEUE [ID...]", Short: "Deliver dead letters again, all without ids", Args: cobra.MinimumNArgs(1)}
	group := groupFlag(cmd)
	cmd.Flags().Float64Var(&r.Rate, "rate", 0, "most messages a second; 0 for no limit")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		return a.long(cmd, func(ctx context.Context, c *client.Client) error {
			r.Queue, r.Group, r.IDs = args[0], *group, args[1:]
			moved, err := c.MQ().Redrive(ctx, r)
			return a.moved(err, moved, "will be delivered again")
		})
	}
	return cmd
}

func (a *app) deadDelete() *cobra.Command {
	cmd := &cobra.Command{Use: "delete QUEUE [ID...]", Short: "Delete dead letters, all without ids", Args: cobra.MinimumNArgs(1)}
	group := groupFlag(cmd)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		return a.long(cmd, func(ctx context.Context, c *client.Client) error {
			moved, err := client.Call(ctx, c, &mqapi.DropDead, &mqapi.DropDeadRequest{Queue: args[0], Group: *group, IDs: args[1:]})
			if err != nil {
				return err
			}
			return a.moved(nil, moved.Messages, "deleted")
		})
	}
	return cmd
}

func (a *app) moved(err error, messages uint64, what string) error {
	return a.answer(err, mqapi.Moved{Messages: messages}, func(t *table) { t.row(many(messages, "message") + " " + what) })
}

func (a *app) mqDelayed() *cobra.Command {
	cmd := &cobra.Command{
		Use: "delayed", Short: "See and cancel messages that are not due yet; alone: list them", Args: cobra.NoArgs,
		RunE: a.request(func(ctx context.Context, c *client.Client, _ []string) error { return a.listDelayed(ctx, c, "") }),
	}
	cmd.AddCommand(&cobra.Command{
		Use: "list [TOPIC]", Short: "List them", Args: cobra.MaximumNArgs(1),
		RunE: a.request(func(ctx context.Context, c *client.Client, args []string) error {
			return a.listDelayed(ctx, c, strings.Join(args, ""))
		}),
	}, &cobra.Command{
		Use: "cancel TOPIC ID", Short: "Cancel one before it is delivered", Args: cobra.ExactArgs(2),
		RunE: a.request(func(ctx context.Context, c *client.Client, args []string) error {
			err := c.MQ().Cancel(ctx, args[0], args[1])
			return a.answer(err, mqapi.Moved{Messages: 1}, func(t *table) { t.row("cancelled " + args[1]) })
		}),
	})
	a.completeArguments(cmd, topicNames)
	return cmd
}

func (a *app) listDelayed(ctx context.Context, c *client.Client, topic string) error {
	list, err := client.Call(ctx, c, &mqapi.ListDelayed, &mqapi.DelayedRequest{Page: operation.Page{Limit: 100}, Topic: topic})
	return a.messageList(err, list, "DUE", func(m *client.Message) any { return m.Due.Format(time.RFC3339) })
}

func (a *app) mqPurge() *cobra.Command {
	cmd := &cobra.Command{
		Use: "purge QUEUE", Short: "Delete the messages of a group, but for those that somebody holds", Args: cobra.ExactArgs(1), ValidArgsFunction: a.completed(queueNames),
	}
	group := groupFlag(cmd)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		return a.long(cmd, func(ctx context.Context, c *client.Client) error {
			moved, err := c.MQ().Purge(ctx, args[0], *group)
			return a.moved(err, moved, "deleted")
		})
	}
	return cmd
}

func (a *app) mqSeek() *cobra.Command {
	r := client.SeekMessages{}
	cmd := &cobra.Command{
		Use: "seek QUEUE TOPIC", Short: "Have a group read again what a topic keeps, or go on from somewhere else", Args: cobra.ExactArgs(2), ValidArgsFunction: a.completed(queueNames),
		Long: `Have a group read again what a topic keeps, from the oldest message, from one with --id or from a time with --since. Messages before that are dropped. The topic
must keep messages: see --keep-age of "nekoq mq topics create".`,
		Example: "  nekoq mq seek mail orders --since 2h\n  nekoq mq seek mail orders --id 1234-0",
	}

	group := groupFlag(cmd)
	since := cmd.Flags().String("since", "", "begin with what was published from then on: a time such as 2026-12-24T18:00:00Z, or how long ago, such as 2h")
	cmd.Flags().StringVar(&r.ID, "id", "", "begin with this message")

	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if ago, err := time.ParseDuration(*since); err == nil {
			r.Time = time.Now().Add(-ago)
		} else if *since != "" {
			if r.Time, err = time.Parse(time.RFC3339, *since); err != nil {
				return errs.Invalid("--since", *since, "a time such as 2026-12-24T18:00:00Z, or how long ago, such as 2h")
			}
		}

		return a.long(cmd, func(ctx context.Context, c *client.Client) error {
			r.Queue, r.Group, r.Topic = args[0], *group, args[1]
			moved, err := c.MQ().Seek(ctx, r)
			return a.moved(err, moved, "put back or dropped")
		})
	}
	return cmd
}
