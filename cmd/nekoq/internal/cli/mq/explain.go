package mq

// The notes of "nekoq mq lag QUEUE" and "nekoq mq peek" say why a message is not in their tables, or does not move.
// The command itself has worked by then, so a request that fails, such as for lack of a permission, only omits a note.

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"nekoq/client"
	"nekoq/cmd/nekoq/internal/cli/output"
	"nekoq/internal/vhost"
	mqapi "nekoq/mq/api"
)

func (a *app) printNotes(notes []string) {
	for _, note := range notes {
		a.Notef("%s", output.Neutralize(note))
	}
}

// explainQueue returns the notes on all groups of a queue, and on the topics that feed it.
func explainQueue(ctx context.Context, c *client.Client, q *client.Queue) (notes []string) {
	for i := range q.Groups {
		g := &q.Groups[i]
		for _, note := range explainGroup(q, g) {
			if g.Name != "" {
				note = "group " + g.Name + ": " + note
			}
			notes = append(notes, note)
		}
	}
	return append(notes, explainRouting(ctx, c, q)...)
}

// explainPeek returns the notes on the group of a request.
func explainPeek(ctx context.Context, c *client.Client, req *mqapi.PeekRequest) (notes []string) {
	q, err := queueWithActivity(ctx, c, req.Queue)
	g := findGroup(&q, req.Group)
	if err != nil || g == nil {
		return nil
	}

	if req.State == "" && req.ID == "" && g.Delayed+g.Dead > 0 {
		notes = append(notes, fmt.Sprintf("not listed: %d delayed, %d dead; add --state all", g.Delayed, g.Dead))
	}
	return slices.Concat(notes, explainGroup(&q, g), explainRouting(ctx, c, &q))
}

// findGroup returns nil if the queue has no such group.
func findGroup(q *client.Queue, name string) *client.QueueGroup {
	if i := slices.IndexFunc(q.Groups, func(g client.QueueGroup) bool { return g.Name == name }); i >= 0 {
		return &q.Groups[i]
	}
	return nil
}

func explainGroup(q *client.Queue, g *client.QueueGroup) []string {
	notes := explainWait(q, g)
	hasNoConsumer := g.Activity != nil && g.Activity.Consumers == 0 && !g.Activity.Incomplete
	if hasNoConsumer && g.Waiting > 0 && g.Running == 0 {
		notes = append(notes, "messages wait, and no consumer is connected")
	}
	return append(notes, explainDrops(g.Drops)...)
}

// explainWait says why a group gives out no messages, if a pause or a limit is the reason.
func explainWait(q *client.Queue, g *client.QueueGroup) []string {
	switch g.WaitReason {
	case mqapi.WaitQueuePaused:
		return []string{`the queue is paused; use "nekoq mq queues resume"`}
	case mqapi.WaitGroupPaused:
		return []string{`the consumer group is paused; use "nekoq mq groups resume"`}
	case mqapi.WaitMaxUnacked:
		return []string{fmt.Sprintf("messages wait, because consumers have reached the queue's max_unacked of %d", q.MaxUnacked)}
	case mqapi.WaitRate:
		return []string{fmt.Sprintf("messages wait for the queue's rate of %d a minute", q.Rate)}
	}
	return nil
}

// dropCauses explains each reason in mqapi.Drops.
var dropCauses = map[string]string{
	"queue_full":            "the queue was full, and made room for newer messages; raise its limits, or start more consumers",
	"expired":               "the TTL passed, and the queue keeps no dead letters",
	"dead_letters_off":      "the delivery failed, and the queue keeps no dead letters",
	"dead_letter_limit":     "there were more dead letters than dead_max_messages or dead_max_bytes allow",
	"dead_letter_retention": "dead letters were older than dead_retention",
	"dead_letter_unrouted":  "the dead-letter exchange had no matching binding",
	"purged":                "a user purged or deleted them",
	"cancelled":             "a user cancelled them before they were due",
	"seek":                  "a seek skipped them",
	"replayed":              "a replayed copy replaced a dead letter",
	"stream_limit":          "the stream reached one of its limits",
	"filtered":              "the filter of the JetStream consumer changed",
}

func explainDrops(drops *mqapi.Drops) (notes []string) {
	if drops == nil {
		return nil
	}

	for _, reason := range slices.Sorted(maps.Keys(drops.ByReason)) {
		note := fmt.Sprintf("%s dropped (%s)", output.Count(drops.ByReason[reason], "message"), reason)
		if reason == drops.LastReason {
			note += ", the last at " + output.UTC(drops.Last)
		}
		notes = append(notes, strings.TrimSuffix(note+": "+dropCauses[reason], ": "))
	}
	return notes
}

// maxExplainedTopics limits the requests of explainRouting.
const maxExplainedTopics = 20

// explainRouting reports the messages that were published to the queue's topics and matched no binding.
func explainRouting(ctx context.Context, c *client.Client, q *client.Queue) (notes []string) {
	list, err := client.Call(ctx, c, &mqapi.ListBindings, &mqapi.ListBindingsRequest{Queue: q.Name})
	if err != nil {
		return nil
	}

	hadMessages := slices.ContainsFunc(q.Groups, func(g client.QueueGroup) bool { return g.Published > 0 })
	if len(list.Bindings) == 0 && !list.Filtered && !hadMessages {
		return []string{`the queue has never had a message, and no topic is bound to it; use "nekoq mq bind" or "nekoq mq pub --queue"`}
	}

	patterns := map[string][]string{}
	for _, b := range list.Bindings {
		patterns[b.Topic] = append(patterns[b.Topic], describeFilter(&b))
	}
	names := slices.Sorted(maps.Keys(patterns))
	for _, name := range names[:min(len(names), maxExplainedTopics)] {
		topic, err := c.MQ().GetTopic(ctx, name)
		if u := topic.Unrouted; err == nil && u != nil {
			notes = append(notes, fmt.Sprintf("%s of topic %s matched no binding, the last at %s with the key %q; this queue is bound to %s",
				output.Count(u.Messages, "message"), vhost.Local(name), output.UTC(u.Last), u.Key,
				output.Printable([]byte(strings.Join(patterns[name], ", ")), maxFilterWidth)))
		}
	}
	return notes
}

const maxFilterWidth = 200

// describeFilter says which messages a binding selects.
func describeFilter(b *client.Binding) string {
	filter := "every key"
	if b.Key != "" {
		filter = fmt.Sprintf("%q", b.Key)
	}
	if len(b.Headers) > 0 {
		filter += " with the headers " + output.Labels(b.Headers)
	}
	return filter
}
