package mq

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"nekoq/client"
	"nekoq/cmd/nekoq/internal/cli/output"
	"nekoq/cmd/nekoq/internal/cli/syntax"
	"nekoq/internal/bytesize"
	"nekoq/internal/vhost"
	mqapi "nekoq/mq/api"
)

// addQueueFlags binds flags to the settings in s, with their current values as the defaults.
func addQueueFlags(f *pflag.FlagSet, s *client.QueueSpec) {
	f.Int64Var(&s.MaxMessages, "max-messages", s.MaxMessages,
		"maximum ready, unacknowledged, delayed and prepared messages per consumer group")
	f.Int64Var(&s.MaxBytes, "max-bytes", s.MaxBytes, "maximum bytes per consumer group (default 1 GiB)")
	f.StringVar(&s.WhenFull, "when-full", s.WhenFull, "policy when a limit is reached: refuse (default) or drop_oldest")
	syntax.DurationFlag(f, &s.TTL, "ttl", "time after which an undelivered message expires")
	syntax.DurationFlag(f, &s.AckWait, "ack-wait", "time to acknowledge a message before redelivery (default 5s, which gives the SDKs and \"mq sub\" 15s or a longer step of the back-off)")
	f.Var((*durationList)(&s.BackOff), "back-off", "delay before each retry of a failed message, such as 1s,10s,1m; the last value repeats")
	f.Int64Var(&s.MaxDeliveries, "max-deliveries", s.MaxDeliveries, "deliveries after which a message becomes a dead letter (default 16)")
	f.StringVar(&s.DeadLetters, "dead-letters", s.DeadLetters, "policy for dead letters: keep (default) or drop")
	f.Int64Var(&s.DeadMaxMessages, "dead-max-messages", s.DeadMaxMessages,
		"maximum dead letters per consumer group; the oldest are dropped (default: failed messages stay, and publishes are rejected at 1000000)")
	f.Int64Var(&s.DeadMaxBytes, "dead-max-bytes", s.DeadMaxBytes,
		"maximum bytes of dead letters per consumer group; the oldest are dropped (default: failed messages stay, and publishes are rejected at 1 GiB)")
	syntax.DurationFlag(f, &s.DeadRetention, "dead-retention",
		"how long a dead letter is kept; a negative value is forever (default: forever for failed messages, and 336h for expired ones)")
	f.Int64Var(&s.Rate, "rate", s.Rate, "maximum deliveries per minute to each consumer group; 0 is no limit")
	f.Int64Var(&s.MaxUnacked, "max-unacked", s.MaxUnacked, "maximum messages that the consumers of each group have at a time; 0 is no limit")
	syntax.DurationFlag(f, &s.DedupeWindow, "dedupe-window", "time during which a repeated message ID in a publish straight to the queue is a duplicate; a negative value turns that off (default 2m)")
	f.StringVar(&s.Description, "description", s.Description, "description of the queue")
}

func (a *app) mqQueues() *cobra.Command {
	cmd := &cobra.Command{
		Use: "queues", Aliases: []string{"queue"}, Short: "List or manage queues", Args: cobra.NoArgs,
		RunE: a.RunWithClient(a.listQueues),
	}

	cmd.AddCommand(a.queueCreate(), a.queueUpdate(), a.queueConfigure(), a.queuePause(), a.queueResume(), &cobra.Command{
		Use: "list [PREFIX]", Short: "List queues", Args: cobra.MaximumNArgs(1),
		RunE: a.RunWithClient(a.listQueues),
	}, &cobra.Command{
		Use: "get QUEUE", Short: "Show a queue and its consumer groups", Args: cobra.ExactArgs(1),
		RunE: a.RunWithClient(func(ctx context.Context, c *client.Client, args []string) error {
			return a.showQueue(queueWithActivity(ctx, c, args[0]))
		}),
	}, &cobra.Command{
		Use: "delete QUEUE", Short: "Delete a queue with its consumer groups, bindings and messages", Args: cobra.ExactArgs(1),
		RunE: a.RunWithClient(func(ctx context.Context, c *client.Client, args []string) error {
			return a.PrintDeleted(args[0], c.MQ().DeleteQueue(ctx, args[0]))
		}),
	})

	a.CompleteSubcommands(cmd, a.queueNames, "create")
	return cmd
}

func (a *app) listQueues(ctx context.Context, c *client.Client, args []string) error {
	queues, err := queuesWithActivity(ctx, c, a.stored(strings.Join(args, "")))
	return a.PrintResponse(err, map[string]any{"queues": append([]client.Queue{}, queues...)}, func(t *output.Table) {
		headers := withActivityHeaders(slices.Concat([]any{"NAME", "GROUPS"}, stateHeaders, []any{"DESCRIPTION"})...)
		t.Row(append(headers, "BYTES", "STATE")...)
		for i := range queues {
			q := &queues[i]
			var size uint64
			var groups []string
			for _, g := range q.Groups {
				size += g.Bytes + g.PreparedBytes + g.DeadBytes + g.RetriedBytes
				groups = append(groups, g.Name)
			}

			cells := slices.Concat([]any{vhost.Local(q.Name), strings.Join(groups, " ")}, stateCells(q.Groups...), []any{q.Description})
			t.Row(append(withActivity(q.Groups, cells...), bytesize.Format(int64(size)), describeState(q.Groups...))...)
		}
	})
}

func (a *app) showQueue(q client.Queue, err error) error {
	return a.PrintResponse(err, &q, func(t *output.Table) {
		t.Row("name", q.Name)
		limits := describeMaxBytes(q.MaxBytes)
		if q.MaxMessages > 0 {
			limits = output.Count(q.MaxMessages, "message") + ", " + limits
		}
		t.Row("limits", limits+"; when full: "+q.WhenFull)
		if q.TTL > 0 {
			t.Row("message ttl", q.TTL)
		}
		if q.DedupeWindow != 0 {
			t.Row("dedupe window", q.DedupeWindow)
		}

		if q.Paused {
			t.Row("paused", "yes; nothing is delivered until nekoq mq queues resume")
		}
		if q.Rate > 0 {
			t.Row("rate", output.Count(q.Rate, "delivery")+" a minute to each consumer group")
		}
		if q.MaxUnacked > 0 {
			t.Row("max unacked", output.Count(q.MaxUnacked, "message")+" in each consumer group")
		}

		t.Row("ack wait", q.AckWait)
		if len(q.BackOff) > 0 {
			t.Row("back-off", (*durationList)(&q.BackOff))
		}
		t.Row("dead letters", describeDeadLetters(&q))
		showDeadLetterLimits(t, &q)
		if q.AMQP != nil {
			showAMQPQueue(t, q.AMQP)
		}

		t.Row("description", q.Description)
		t.Row("revision", q.Revision)
		t.Row("by", q.Actor)

		if len(q.Groups) > 0 {
			t.Text("\n")
			showGroups(t, []client.Queue{q})
		}
	})
}

func describeMaxBytes(limit int64) string {
	if limit == 0 || limit >= 1<<50 { // a declared AMQP queue has the latter
		return "any size"
	}
	return output.Count(limit, "byte")
}

func showAMQPQueue(t *output.Table, q *mqapi.AMQPQueue) {
	t.Row("amqp flags", describeFlags(map[string]bool{"durable": q.Durable, "exclusive": q.Exclusive, "auto-delete": q.AutoDelete}))
	t.Row("amqp arguments", string(q.Arguments))
	t.OptionalRow("settings", string(q.Settings))
	t.OptionalRow("policy", q.PolicyName)
	t.OptionalRow("operator policy", q.OperatorPolicyName)
	if q.Policy != nil {
		t.Row("amqp policy", string(q.Policy))
	}
	if q.MaxLength != nil {
		t.Row("amqp limit", output.Count(*q.MaxLength, "ready message")+"; when full: "+q.Overflow)
	}
	if q.MaxLengthBytes != nil {
		t.Row("amqp limit", output.Count(*q.MaxLengthBytes, "ready byte")+"; when full: "+q.Overflow)
	}
	if q.MessageTTL != nil {
		t.Row("amqp message ttl", *q.MessageTTL)
	}
}

func describeDeadLetters(q *client.Queue) string {
	action := q.DeadLetters
	if q.AMQP != nil && q.AMQP.DeadLetterExchange != nil {
		action = fmt.Sprintf("publish to exchange %q", *q.AMQP.DeadLetterExchange)
	}
	if q.MaxDeliveries >= math.MaxInt32 {
		return "no delivery limit: " + action
	}
	return fmt.Sprintf("after %s: %s", output.Count(q.MaxDeliveries, "delivery"), action)
}

// showDeadLetterLimits shows a queue's dead-letter limits, with defaults filled in.
func showDeadLetterLimits(t *output.Table, q *client.Queue) {
	var trimming []string
	for _, g := range q.Groups {
		if !g.KeepsDeadLetters {
			trimming = append(trimming, cmp.Or(g.Name, "(default)"))
		}
	}
	trimLimits := describeDeadLetterLimits(q.TrimLimits())
	if len(trimming) == len(q.Groups) {
		t.Row("dead letter limits", trimLimits)
		return
	}

	t.Row("dead letter limits", describeDeadLetterLimits(q.DeadLimits())+"; "+describeDeadLetterOverflow(&q.QueueSpec))
	if q.TTL > 0 {
		t.Row("  of expired messages", trimLimits)
	}
	for _, group := range trimming {
		t.Row("  of group "+group, trimLimits)
	}
}

// describeDeadLetterOverflow says what happens at the limits. Only one that the queue sets drops dead letters.
func describeDeadLetterOverflow(s *client.QueueSpec) string {
	switch {
	case s.DeadMaxMessages == 0 && s.DeadMaxBytes == 0:
		return "when full: reject publishes"
	case s.DeadMaxMessages == 0:
		return "at that size: drop the oldest; at that number: reject publishes"
	case s.DeadMaxBytes == 0:
		return "at that number: drop the oldest; at that size: reject publishes"
	}
	return "when full: drop the oldest"
}

func describeDeadLetterLimits(limits mqapi.DeadLimits) string {
	age := "kept forever"
	if limits.Retention > 0 {
		age = "kept for " + limits.Retention.String()
	}
	return output.Count(limits.MaxMessages, "message") + ", " + describeMaxBytes(limits.MaxBytes) + "; " + age
}

func (a *app) queueCreate() *cobra.Command {
	var spec client.QueueSpec
	cmd := &cobra.Command{
		Use: "create QUEUE", Short: "Create a queue", Args: cobra.ExactArgs(1),
		Example: "  nekoq mq queues create mail\n  nekoq mq queues create reports --ack-wait 1m --back-off 1m,10m,1h --max-deliveries 4 --max-messages 10000",
		RunE: a.RunWithClient(func(ctx context.Context, c *client.Client, args []string) error {
			queue, err := c.MQ().CreateQueue(ctx, args[0], spec)
			return a.PrintCreated(err, &queue, "queue", vhost.Local(args[0]))
		}),
	}
	addQueueFlags(cmd.Flags(), &spec)
	return cmd
}

func (a *app) queueUpdate() *cobra.Command {
	cmd := &cobra.Command{
		Use: "update QUEUE", Short: "Update the given settings of a queue", Args: cobra.ExactArgs(1),
		Example: "  nekoq mq queues update mail --rate 600 --max-unacked 5",
	}
	addQueueFlags(cmd.Flags(), new(client.QueueSpec))

	cmd.RunE = a.RunUpdate(func(ctx context.Context, c *client.Client, args []string) error {
		queue, err := c.MQ().GetQueue(ctx, args[0])
		if err != nil {
			return err
		}
		if err := applyChangedFlags(cmd, &queue.QueueSpec, addQueueFlags); err != nil {
			return err
		}
		return a.showQueue(c.MQ().UpdateQueue(ctx, args[0], queue.Revision, queue.QueueSpec))
	})
	return cmd
}
