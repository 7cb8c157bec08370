package cli

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"nekoq/client"
	"nekoq/services/errs"
	"nekoq/services/operation"
)

func (a *app) mq() *cobra.Command {
	cmd := &cobra.Command{
		Use: "mq", Short: "Publish, take and look after messages", Args: cobra.NoArgs, RunE: help,
		Long: "Publish, take and look after messages. Topics route them to the queues that are bound to them, and workers take them from there.",
		Example: `  nekoq mq topics create orders
  nekoq mq queues create mail
  nekoq mq bind orders mail 'order.*'
  nekoq mq pub orders 'two apples' --key order.created
  nekoq mq sub mail -- ./send-mail.sh`,
	}
	cmd.AddCommand(a.mqPublish(), a.mqSubscribe(), a.mqPull())
	cmd.AddCommand(a.mqSettle()...)
	cmd.AddCommand(a.mqTopics(), a.mqQueues(), a.mqGroups(), a.mqBind(), a.mqUnbind(), a.mqBindings())
	cmd.AddCommand(a.mqDead(), a.mqDelayed(), a.mqPeek(), a.mqPurge(), a.mqSeek(), a.mqLag(), a.mqWebhooks())
	return cmd
}

func topicNames(ctx context.Context, c *client.Client, prefix string) (names []string) {
	topics, _ := c.MQ().Topics(ctx, prefix)
	for i := range topics {
		names = append(names, topics[i].Name)
	}
	return names
}

func queueNames(ctx context.Context, c *client.Client, prefix string) (names []string) {
	queues, _ := c.MQ().Queues(ctx, prefix)
	for i := range queues {
		names = append(names, queues[i].Name)
	}
	return names
}

// durations are a flag such as 1s,10s,1m.
type durations []operation.Duration

func (d *durations) Type() string { return "durations" }

func (d *durations) String() string {
	words := make([]string, len(*d))
	for i, one := range *d {
		words[i] = one.String()
	}
	return strings.Join(words, ",")
}

func (d *durations) Set(text string) error {
	*d = nil
	for word := range strings.SplitSeq(text, ",") {
		one, err := time.ParseDuration(word)
		if err != nil {
			return err
		}
		*d = append(*d, operation.Duration(one))
	}
	return nil
}

// nameList is a flag such as one,two.
type nameList []string

func (n *nameList) Type() string   { return "names" }
func (n *nameList) String() string { return strings.Join(*n, ",") }
func (n *nameList) Set(text string) error {
	*n = strings.Split(text, ",")
	return nil
}

func durationFlag(f *pflag.FlagSet, d *operation.Duration, name, usage string) {
	f.DurationVar((*time.Duration)(d), name, time.Duration(*d), usage)
}

// topicFlags are what one says of a topic. Flags that are not given leave it as it is.
func topicFlags(f *pflag.FlagSet, s *client.TopicSpec) {
	f.StringVar(&s.Level, "level", s.Level, "how surely it delivers: at_least_once (default), exactly_once or at_most_once")
	f.StringVar(&s.OrderBy, "order-by", s.OrderBy, "messages with the same value are handled one after the other: key, or header:NAME")
	f.StringVar(&s.Alternate, "alternate", s.Alternate, "topic of the messages that reach no queue")
	f.Int64Var(&s.MaxMessageBytes, "max-message-bytes", s.MaxMessageBytes, "largest message with its headers")
	durationFlag(f, &s.DedupeWindow, "dedupe-window", "time for which a message with the same id is a repetition (default 2m)")
	durationFlag(f, &s.KeepAge, "keep-age", "how long messages are kept for replays, whoever has read them")
	f.Int64Var(&s.KeepBytes, "keep-bytes", s.KeepBytes, "how many bytes are kept for replays")
	f.Int64Var(&s.KeepMessages, "keep-messages", s.KeepMessages, "how many messages are kept for replays")
	f.Var((*nameList)(&s.Producers), "producers", "publish groups that may publish, parted by commas (default everybody)")
	f.StringVar(&s.Description, "description", s.Description, "free text")
}

// queueFlags are what one says of a queue.
func queueFlags(f *pflag.FlagSet, s *client.QueueSpec) {
	f.Int64Var(&s.MaxMessages, "max-messages", s.MaxMessages, "most messages that each group may have")
	f.Int64Var(&s.MaxBytes, "max-bytes", s.MaxBytes, "the same in bytes (default 1 GiB)")
	f.StringVar(&s.WhenFull, "when-full", s.WhenFull, "what a publish meets at a limit: refuse (default) or drop_oldest")
	durationFlag(f, &s.TTL, "ttl", "time after which a message that nobody has taken expires")
	durationFlag(f, &s.AckWait, "ack-wait", "time for which a worker may hold a message (default 5s)")
	f.Var((*durations)(&s.BackOff), "back-off", "the same for the first, second, … delivery, such as 1s,10s,1m")
	f.Int64Var(&s.MaxDeliveries, "max-deliveries", s.MaxDeliveries, "deliveries after which a message is a dead letter (default 16)")
	f.StringVar(&s.DeadLetters, "dead-letters", s.DeadLetters, "what becomes of those: keep (default) or drop")
	f.StringVar(&s.Description, "description", s.Description, "free text")
}

// setAgain gives the flags of to the values that were given for those of the same names.
func setAgain(given, to *pflag.FlagSet) (changed bool, err error) {
	to.VisitAll(func(f *pflag.Flag) {
		if g := given.Lookup(f.Name); g != nil && g.Changed && err == nil {
			changed, err = true, to.Set(f.Name, g.Value.String())
		}
	})
	return changed, err
}

func nothingToChange(cmd *cobra.Command) error {
	return errs.New(errs.InvalidArgument, "nothing to change: give a flag; see %s --help", cmd.CommandPath())
}

func (a *app) mqTopics() *cobra.Command {
	cmd := &cobra.Command{
		Use: "topics", Aliases: []string{"topic"}, Short: "See and change topics; alone: list them", Args: cobra.NoArgs,
		RunE: a.request(func(ctx context.Context, c *client.Client, _ []string) error { return a.listTopics(ctx, c, "") }),
	}

	cmd.AddCommand(a.topicCreate(), a.topicUpdate(), &cobra.Command{
		Use: "list [PREFIX]", Short: "List topics", Args: cobra.MaximumNArgs(1),
		RunE: a.request(func(ctx context.Context, c *client.Client, args []string) error {
			return a.listTopics(ctx, c, strings.Join(args, ""))
		}),
	}, &cobra.Command{
		Use: "get TOPIC", Short: "Show a topic", Args: cobra.ExactArgs(1),
		RunE: a.request(func(ctx context.Context, c *client.Client, args []string) error {
			topic, err := c.MQ().GetTopic(ctx, args[0])
			return a.showTopic(&topic, err)
		}),
	}, &cobra.Command{
		Use: "delete TOPIC", Short: "Delete a topic with its bindings; queues keep what they have", Args: cobra.ExactArgs(1),
		RunE: a.request(func(ctx context.Context, c *client.Client, args []string) error {
			return a.deleted(args[0], c.MQ().DeleteTopic(ctx, args[0]))
		}),
	})

	a.completeArguments(cmd, topicNames, "create")
	return cmd
}

func (a *app) deleted(name string, err error) error {
	return a.answer(err, map[string]any{"name": name, "deleted": true}, func(t *table) { t.row("deleted " + name) })
}

func (a *app) listTopics(ctx context.Context, c *client.Client, prefix string) error {
	topics, err := c.MQ().Topics(ctx, prefix)
	return a.answer(err, map[string]any{"topics": append([]client.Topic{}, topics...)}, func(t *table) {
		t.row("NAME", "LEVEL", "KIND", "ORDER BY", "KEPT", "DESCRIPTION")
		for i := range topics {
			kept := uint64(0)
			if topics[i].Kept != nil {
				kept = topics[i].Kept.Messages
			}
			t.row(topics[i].Name, topics[i].Level, topics[i].Kind, topics[i].OrderBy, kept, topics[i].Description)
		}
	})
}

func (a *app) showTopic(topic *client.Topic, err error) error {
	return a.answer(err, topic, func(t *table) {
		t.row("name", topic.Name)
		t.row("level", topic.Level)
		t.row("kind", topic.Kind)
		t.row("largest message", topic.MaxMessageBytes)
		t.row("window for duplicates", topic.DedupeWindow)
		t.row("order by", topic.OrderBy)
		t.row("alternate", topic.Alternate)
		t.row("producers", strings.Join(topic.Producers, " "))

		t.row("keeps", keeps(&topic.TopicSpec))
		if topic.Kept != nil {
			t.row("kept", fmt.Sprintf("%s, %s, from %s", many(topic.Kept.Messages, "message"), many(topic.Kept.Bytes, "byte"), topic.Kept.First))
		}
		if u := topic.Unrouted; u != nil {
			t.row("no queue got", fmt.Sprintf("%s, the last at %s with the key %q", many(u.Messages, "message"), u.Last.Format(time.RFC3339), u.Key))
		}

		t.row("description", topic.Description)
		t.row("revision", topic.Revision)
		t.row("by", topic.Actor)
	})
}

// keeps says what a topic keeps for replays.
func keeps(s *client.TopicSpec) string {
	var limits []string
	if s.KeepAge > 0 {
		limits = append(limits, s.KeepAge.String())
	}
	if s.KeepMessages > 0 {
		limits = append(limits, many(s.KeepMessages, "message"))
	}
	if s.KeepBytes > 0 {
		limits = append(limits, many(s.KeepBytes, "byte"))
	}
	return strings.Join(limits, ", ")
}

func (a *app) topicCreate() *cobra.Command {
	var spec client.TopicSpec
	cmd := &cobra.Command{
		Use: "create TOPIC", Short: "Create a topic", Args: cobra.ExactArgs(1),
		Example: "  nekoq mq topics create orders\n  nekoq mq topics create payments --level exactly_once --order-by header:account --keep-age 168h",
		RunE: a.request(func(ctx context.Context, c *client.Client, args []string) error {
			topic, err := c.MQ().CreateTopic(ctx, args[0], spec)
			return a.showTopic(&topic, err)
		}),
	}
	topicFlags(cmd.Flags(), &spec)
	cmd.Flags().StringVar(&spec.Kind, "kind", "", "queue (default): its messages go to queues; log: an event log")
	return cmd
}

func (a *app) topicUpdate() *cobra.Command {
	cmd := &cobra.Command{Use: "update TOPIC", Short: "Change what the flags name, and leave the rest", Args: cobra.ExactArgs(1)}
	topicFlags(cmd.Flags(), new(client.TopicSpec))
	cmd.RunE = a.request(func(ctx context.Context, c *client.Client, args []string) error {
		topic, err := c.MQ().GetTopic(ctx, args[0])
		if err != nil {
			return err
		}
		flags := pflag.NewFlagSet("", pflag.ContinueOnError)
		topicFlags(flags, &topic.TopicSpec)
		if changed, err := setAgain(cmd.Flags(), flags); err != nil {
			return err
		} else if !changed {
			return nothingToChange(cmd)
		}
		topic, err = c.MQ().UpdateTopic(ctx, args[0], topic.Revision, topic.TopicSpec)
		return a.showTopic(&topic, err)
	})
	return cmd
}

func (a *app) mqQueues() *cobra.Command {
	cmd := &cobra.Command{
		Use: "queues", Aliases: []string{"queue"}, Short: "See and change queues; alone: list them", Args: cobra.NoArgs,
		RunE: a.request(func(ctx context.Context, c *client.Client, _ []string) error { return a.listQueues(ctx, c, "") }),
	}

	cmd.AddCommand(a.queueCreate(), a.queueUpdate(), &cobra.Command{
		Use: "list [PREFIX]", Short: "List queues", Args: cobra.MaximumNArgs(1),
		RunE: a.request(func(ctx context.Context, c *client.Client, args []string) error {
			return a.listQueues(ctx, c, strings.Join(args, ""))
		}),
	}, &cobra.Command{
		Use: "get QUEUE", Short: "Show a queue with its groups", Args: cobra.ExactArgs(1),
		RunE: a.request(func(ctx context.Context, c *client.Client, args []string) error {
			queue, err := c.MQ().GetQueue(ctx, args[0])
			return a.showQueue(&queue, err)
		}),
	}, &cobra.Command{
		Use: "delete QUEUE", Short: "Delete a queue with its groups, bindings and messages", Args: cobra.ExactArgs(1),
		RunE: a.request(func(ctx context.Context, c *client.Client, args []string) error {
			return a.deleted(args[0], c.MQ().DeleteQueue(ctx, args[0]))
		}),
	})

	a.completeArguments(cmd, queueNames, "create")
	return cmd
}

func (a *app) listQueues(ctx context.Context, c *client.Client, prefix string) error {
	queues, err := c.MQ().Queues(ctx, prefix)
	return a.answer(err, map[string]any{"queues": append([]client.Queue{}, queues...)}, func(t *table) {
		t.row("NAME", "GROUPS", "WAITING", "HELD", "DELAYED", "DEAD", "DESCRIPTION")
		for i := range queues {
			var sum client.QueueGroup
			var groups []string
			for _, g := range queues[i].Groups {
				sum.Waiting, sum.Held, sum.Delayed, sum.Dead = sum.Waiting+g.Waiting, sum.Held+g.Held, sum.Delayed+g.Delayed, sum.Dead+g.Dead
				groups = append(groups, g.Name)
			}
			t.row(queues[i].Name, strings.Join(groups, " "), sum.Waiting, sum.Held, sum.Delayed, sum.Dead, queues[i].Description)
		}
	})
}

func (a *app) showQueue(q *client.Queue, err error) error {
	return a.answer(err, q, func(t *table) {
		t.row("name", q.Name)
		limits := many(q.MaxBytes, "byte")
		if q.MaxMessages > 0 {
			limits = many(q.MaxMessages, "message") + ", " + limits
		}
		t.row("limits", limits+"; when full: "+q.WhenFull)
		if q.TTL > 0 {
			t.row("messages expire after", q.TTL)
		}

		t.row("workers hold them for", q.AckWait)
		if len(q.BackOff) > 0 {
			t.row("by deliveries", (*durations)(&q.BackOff))
		}
		t.row("dead letters", fmt.Sprintf("after %s: %s", many(q.MaxDeliveries, "delivery"), q.DeadLetters))

		t.row("description", q.Description)
		t.row("revision", q.Revision)
		t.row("by", q.Actor)

		if len(q.Groups) > 0 {
			t.text("\n")
			showGroups(t, []client.Queue{*q})
		}
	})
}

func (a *app) queueCreate() *cobra.Command {
	var spec client.QueueSpec
	cmd := &cobra.Command{
		Use: "create QUEUE", Short: "Create a queue", Args: cobra.ExactArgs(1),
		Example: "  nekoq mq queues create mail\n  nekoq mq queues create reports --ack-wait 1m --back-off 1m,10m,1h --max-deliveries 4 --max-messages 10000",
		RunE: a.request(func(ctx context.Context, c *client.Client, args []string) error {
			queue, err := c.MQ().CreateQueue(ctx, args[0], spec)
			return a.showQueue(&queue, err)
		}),
	}
	queueFlags(cmd.Flags(), &spec)
	return cmd
}

func (a *app) queueUpdate() *cobra.Command {
	cmd := &cobra.Command{Use: "update QUEUE", Short: "Change what the flags name, and leave the rest", Args: cobra.ExactArgs(1)}
	queueFlags(cmd.Flags(), new(client.QueueSpec))
	cmd.RunE = a.request(func(ctx context.Context, c *client.Client, args []string) error {
		queue, err := c.MQ().GetQueue(ctx, args[0])
		if err != nil {
			return err
		}
		flags := pflag.NewFlagSet("", pflag.ContinueOnError)
		queueFlags(flags, &queue.QueueSpec)
		if changed, err := setAgain(cmd.Flags(), flags); err != nil {
			return err
		} else if !changed {
			return nothingToChange(cmd)
		}
		queue, err = c.MQ().UpdateQueue(ctx, args[0], queue.Revision, queue.QueueSpec)
		return a.showQueue(&queue, err)
	})
	return cmd
}
