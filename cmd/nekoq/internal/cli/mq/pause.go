package mq

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"nekoq/client"
	"nekoq/cmd/nekoq/internal/cli/output"
	mqapi "nekoq/mq/api"
)

func (a *app) queuePause() *cobra.Command {
	return &cobra.Command{
		Use: "pause QUEUE", Short: "Pause all deliveries of a queue", Args: cobra.ExactArgs(1),
		Long: `Pause all deliveries of a queue, also to webhooks. The queue still accepts publishes and
acknowledgements, and its consumers wait. Its TTL and its size limits still apply.`,
		RunE: a.RunWithClient(func(ctx context.Context, c *client.Client, args []string) error {
			queue, err := c.MQ().PauseQueue(ctx, args[0])
			if err == nil {
				a.Warn(lossesOfPause(&queue))
			}
			return a.PrintResponse(err, &queue, func(t *output.Table) { showGroups(t, []client.Queue{queue}) })
		}),
	}
}

func (a *app) queueResume() *cobra.Command {
	return &cobra.Command{
		Use: "resume QUEUE", Short: "Resume the deliveries of a paused queue", Args: cobra.ExactArgs(1),
		Long: "Resume the deliveries of a paused queue. A consumer group that was paused on its own stays paused.",
		RunE: a.RunWithClient(func(ctx context.Context, c *client.Client, args []string) error {
			queue, err := c.MQ().ResumeQueue(ctx, args[0])
			return a.PrintResponse(err, &queue, func(t *output.Table) { showGroups(t, []client.Queue{queue}) })
		}),
	}
}

// lossesOfPause warns of the settings through which a queue loses messages while nobody may consume them.
func lossesOfPause(q *client.Queue) (warnings []string) {
	amqp := cmp.Or(q.AMQP, &mqapi.AMQPQueue{})

	if q.TTL > 0 {
		warnings = append(warnings, fmt.Sprintf("messages still expire after the queue's ttl of %s", q.TTL))
	}
	if amqp.MessageTTL != nil {
		warnings = append(warnings, fmt.Sprintf("messages still expire after the queue's message-ttl of %s", *amqp.MessageTTL))
	}

	limitsLength := amqp.MaxLength != nil || amqp.MaxLengthBytes != nil
	if q.WhenFull == "drop_oldest" || (limitsLength && amqp.Overflow == "drop-head") {
		warnings = append(warnings, "the queue still drops its oldest messages when it is full")
	}
	return warnings
}

// explainEmptyPull says why a group has given out no messages, if a pause or a limit is the reason.
func explainEmptyPull(ctx context.Context, c *client.Client, queue, group string) (warnings []string) {
	q, err := c.MQ().GetQueue(ctx, queue)
	g := findGroup(&q, group)
	if err != nil || g == nil { // the receive itself has worked, so this is no failure
		return nil
	}

	warnings = explainWait(&q, g)
	if g.WaitReason == mqapi.WaitRate {
		warnings[0] += "; use --wait"
	}
	return warnings
}

// stateNames has one word for each wait reason, because scripts count columns.
var stateNames = map[string]string{
	mqapi.WaitQueuePaused: "queue-paused",
	mqapi.WaitGroupPaused: "paused",
	mqapi.WaitMaxUnacked:  "max-unacked",
	mqapi.WaitRate:        "rate-limited",
}

// describeState says why the messages of the groups wait, or returns "active".
func describeState(groups ...client.QueueGroup) string {
	var states []string
	for i := range groups {
		state := cmp.Or(stateNames[groups[i].WaitReason], groups[i].WaitReason)
		if groups[i].Paused { // it outlasts the queue's pause
			state = stateNames[mqapi.WaitGroupPaused]
		}
		states = append(states, cmp.Or(state, "active"))
	}

	slices.Sort(states)
	return strings.Join(slices.Compact(states), ",")
}
