package mq

import (
	"context"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"nekoq/client"
	"nekoq/cmd/nekoq/internal/cli/output"
	"nekoq/cmd/nekoq/internal/cli/syntax"
	mqapi "nekoq/mq/api"
	"nekoq/services/errs"
)

func (a *app) mqGroups() *cobra.Command {
	cmd := &cobra.Command{
		Use: "groups", Aliases: []string{"group"}, Short: "Manage consumer groups", Args: cobra.NoArgs, RunE: syntax.ShowHelp,
		Long: `Manage consumer groups. Each group receives every message of its queue, and its consumers share the
messages. A queue without groups has a default consumer group.`,
	}
	pauseCommand := func(verb, short string, paused bool) *cobra.Command {
		return &cobra.Command{
			Use: verb + " QUEUE GROUP", Short: short, Args: cobra.ExactArgs(2),
			RunE: a.RunWithClient(func(ctx context.Context, c *client.Client, args []string) error {
				group, err := c.MQ().PauseGroup(ctx, args[0], args[1], paused)
				return a.PrintResponse(err, group, func(t *output.Table) {
					showGroups(t, []client.Queue{{Name: args[0], Groups: []client.QueueGroup{group}}})
				})
			}),
		}
	}

	cmd.AddCommand(&cobra.Command{
		Use: "list QUEUE", Short: "List the consumer groups of a queue", Args: cobra.ExactArgs(1),
		RunE: a.RunWithClient(func(ctx context.Context, c *client.Client, args []string) error {
			queue, err := queueWithActivity(ctx, c, args[0])
			return a.PrintResponse(err, map[string]any{"groups": queue.Groups}, func(t *output.Table) { showGroups(t, []client.Queue{queue}) })
		}),
	}, &cobra.Command{
		Use: "create QUEUE GROUP", Short: "Create a consumer group, which receives messages from now on", Args: cobra.ExactArgs(2),
		RunE: a.RunWithClient(func(ctx context.Context, c *client.Client, args []string) error {
			group, err := c.MQ().CreateGroup(ctx, args[0], args[1])
			return a.PrintCreated(err, group, "consumer group", args[1])
		}),
	}, &cobra.Command{
		Use: "delete QUEUE GROUP", Short: "Delete a consumer group and its messages", Args: cobra.ExactArgs(2),
		RunE: a.RunWithClient(func(ctx context.Context, c *client.Client, args []string) error {
			return a.PrintDeleted(args[1], c.MQ().DeleteGroup(ctx, args[0], args[1]))
		}),
	})
	cmd.AddCommand(pauseCommand("pause", "Pause delivery to a consumer group", true /* paused */))
	cmd.AddCommand(pauseCommand("resume", "Resume delivery to a consumer group", false /* paused */))

	a.CompleteSubcommands(cmd, a.queueNames)
	return cmd
}

func showGroups(t *output.Table, queues []client.Queue) {
	t.Row(withActivityHeaders(slices.Concat([]any{"QUEUE", "GROUP"}, stateHeaders, []any{"DROPPED", "OLDEST", "ACKED", "STATE"})...)...)
	for i := range queues {
		for _, g := range queues[i].Groups {
			oldest := ""
			if g.OldestDue != nil {
				oldest = g.OldestDue.Format(time.RFC3339)
			}
			cells := slices.Concat([]any{queues[i].Name, g.Name}, stateCells(g), []any{g.Dropped, oldest, g.Acked, describeState(g)})
			t.Row(withActivity([]client.QueueGroup{g}, cells...)...)
		}
	}
}

// stateHeaders names the cells of stateCells.
var stateHeaders = []any{"READY", "RUNNING", "RETRYING", "BLOCKED", "DELAYED", "PREPARED", "DEAD"}

// stateCells returns the total number of the groups' messages in each state.
func stateCells(groups ...client.QueueGroup) []any {
	var sum mqapi.Counts
	for i := range groups {
		g := &groups[i]
		sum.Ready += g.Ready
		sum.Running += g.Running
		sum.Retrying += g.Retrying
		sum.Blocked += g.Blocked
		sum.Delayed += g.Delayed
		sum.Prepared += g.Prepared
		sum.Dead += g.Dead
	}
	return []any{sum.Ready, sum.Running, sum.Retrying, sum.Blocked, sum.Delayed, sum.Prepared, sum.Dead}
}

func (a *app) mqLag() *cobra.Command {
	return &cobra.Command{
		Use: "lag [QUEUE]", Short: "Show the backlog of consumer groups", Args: cobra.MaximumNArgs(1), ValidArgsFunction: a.Complete(a.queueNames),
		Long: `Show how many messages each consumer group has in each state; "nekoq mq peek --help" explains the
states. For a single queue, notes say why it delivers nothing, why it has dropped messages, and which
messages of its topics matched no binding.`,
		RunE: a.RunWithClient(func(ctx context.Context, c *client.Client, args []string) error {
			var queues []client.Queue
			var err error
			if len(args) == 0 {
				queues, err = queuesWithActivity(ctx, c, a.stored(""))
			} else {
				queues = make([]client.Queue, 1)
				queues[0], err = queueWithActivity(ctx, c, args[0])
			}

			isTable := false
			err = a.PrintResponse(err, map[string]any{"queues": append([]client.Queue{}, queues...)}, func(t *output.Table) {
				isTable = true
				showGroups(t, queues)
			})
			if err == nil && isTable && len(args) == 1 {
				a.printNotes(explainQueue(ctx, c, &queues[0]))
			}
			return err
		}),
	}
}

// addGroupFlag adds --group, which selects a consumer group of the queue.
func addGroupFlag(cmd *cobra.Command) *string {
	return cmd.Flags().StringP("group", "g", "", "consumer group (default: the queue's default group)")
}

// printMessageCount prints how many messages a request affected, such as "3 messages deleted", or returns
// err if the request failed.
func (a *app) printMessageCount(err error, messages uint64, outcome string) error {
	return a.PrintResponse(err, mqapi.Moved{Messages: messages}, func(t *output.Table) {
		t.Row(output.Count(messages, "message") + " " + outcome)
	})
}

func (a *app) mqPurge() *cobra.Command {
	cmd := &cobra.Command{
		Use: "purge QUEUE", Short: "Delete the waiting messages of a consumer group, or all messages of an event log",
		Long: `Delete the ready, retrying and blocked messages of a consumer group. Running messages, delayed
messages and dead letters stay.

If no queue has the name, but an event log does, delete all messages of that log.`,
		Args: cobra.ExactArgs(1), ValidArgsFunction: a.Complete(a.queueAndLogNames),
	}
	group := addGroupFlag(cmd)
	onlyLog := cmd.Flags().Bool("log", false, "purge the event log of that name; needed if a queue has the same name, or if you have no permission on queues")
	cmd.MarkFlagsMutuallyExclusive("group", "log")

	cmd.RunE = a.RunWithLongTimeout(func(ctx context.Context, c *client.Client, args []string) error {
		name := args[0]
		if *onlyLog {
			return a.purgeLog(ctx, c, name)
		}

		count, err := c.MQ().Purge(ctx, name, *group)
		if *group == "" && errs.Has(err, errs.NotFound) && isLog(ctx, c, name) {
			return a.purgeLog(ctx, c, name)
		}
		if errs.Has(err, errs.Forbidden) && isLog(ctx, c, name) { // a queue of that name may exist
			a.Notef("to purge the event log %s, add --log", name)
		}
		if err := a.printMessageCount(err, count, "deleted"); err != nil {
			return err
		}

		queue, _ := c.MQ().GetQueue(ctx, name) // the user may lack the permission, and the purge has worked
		if g := findGroup(&queue, *group); g != nil && g.Running+g.Delayed+g.Dead > 0 {
			a.Notef("kept: %d running, %d delayed, %d dead", g.Running, g.Delayed, g.Dead)
		}
		return nil
	})
	return cmd
}

func (a *app) purgeLog(ctx context.Context, c *client.Client, name string) error {
	count, err := c.MQ().PurgeLog(ctx, name)
	return a.printMessageCount(err, count, "deleted")
}

func isLog(ctx context.Context, c *client.Client, name string) bool {
	topic, err := c.MQ().GetTopic(ctx, name)
	return err == nil && topic.Kind == "log"
}

func (a *app) mqSeek() *cobra.Command {
	req := client.SeekMessages{}
	cmd := &cobra.Command{
		Use: "seek QUEUE TOPIC", Short: "Replay or skip the retained messages of a topic",
		Args: cobra.ExactArgs(2), ValidArgsFunction: a.Complete(a.queueNames),
		Long: `Replay the retained messages of a topic into a consumer group, from the oldest, or from --id or --since.
Earlier messages stay in the group, unless you pass --skip. The topic must retain messages: see
--keep-age in "nekoq mq topics create".`,
		Example: "  nekoq mq seek mail orders --since 2h\n  nekoq mq seek mail orders --id 1234-0 --skip",
	}

	group := addGroupFlag(cmd)
	since := cmd.Flags().String("since", "", "start at this publish time, such as 2026-12-24T18:00:00Z or 2h (ago)")
	cmd.Flags().StringVar(&req.ID, "id", "", "start at the message with this ID")
	cmd.Flags().BoolVar(&req.Skip, "skip", false, "also delete the topic's earlier messages that the group has not consumed")

	cmd.RunE = func(cmd *cobra.Command, args []string) (err error) {
		if ago, err := syntax.ParseDuration(*since); err == nil {
			req.Time = time.Now().Add(-ago)
		} else if *since != "" {
			if req.Time, err = time.Parse(time.RFC3339, *since); err != nil {
				return errs.Invalid("--since", *since, "a time such as 2026-12-24T18:00:00Z, or a duration ago such as 2h")
			}
		}

		return a.WithLongTimeout(cmd, func(ctx context.Context, c *client.Client) error {
			req.Queue, req.Group, req.Topic = args[0], *group, args[1]
			count, err := c.MQ().Seek(ctx, req)
			if req.Skip {
				return a.printMessageCount(err, count, "replayed or skipped")
			}
			return a.printMessageCount(err, count, "replayed")
		})
	}
	return cmd
}
