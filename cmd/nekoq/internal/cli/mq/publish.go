package mq

import (
	"bytes"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"nekoq/client"
	"nekoq/cmd/nekoq/internal/cli/output"
	"nekoq/cmd/nekoq/internal/cli/syntax"
	"nekoq/services/errs"
)

func (a *app) mqPublish() *cobra.Command {
	var (
		message     client.NewMessage
		publication client.Publication
		headers     []string
		file, at    string
		lines       bool
	)
	cmd := &cobra.Command{
		Use: "pub TOPIC [MESSAGE|-]", Aliases: []string{"publish"}, Short: "Publish a message", Args: cobra.RangeArgs(1, 2),
		Long: `Publish a message to a topic. The content, which may be binary, comes from the argument, from
standard input (-) or from --file. --lines reads standard input by default, and publishes atomic
batches of 1,000 messages. With --id X, the lines get the IDs X, X#line2, X#line3 and so on, so you can
repeat a command that has failed, with the same input. Other input needs another ID.

With --queue, the first argument names a queue, which gets the message without a topic or binding,
as from the default exchange of AMQP.`,
		Example: `  nekoq mq pub orders 'two apples' --key order.created
  nekoq mq pub orders --file order.json --key order.created --header content-type=application/json
  nekoq mq pub reminders 'call back' --delay 2h
  nekoq mq pub --queue hello 'Hello World!'
  nekoq mq pub --queue mail 'welcome' --delay 2h --id welcome-17
  nekoq mq pub orders --lines < orders.ndjson`,
	}
	f := cmd.Flags()
	f.StringVarP(&message.Key, "key", "k", "", "routing key that bindings match: dot-separated words")
	f.StringArrayVarP(&headers, "header", "H", nil, "message header, as NAME=VALUE (repeatable)")
	f.StringVar(&message.ID, "id", "", "message ID; a duplicate within the dedupe window of the topic or queue is ignored")
	f.IntVar(&message.Priority, "priority", 0, "message priority, 0 to 9 (255 for an AMQP exchange or queue); higher is delivered first")
	syntax.DurationFlag(f, &message.TTL, "ttl", "time after which the message expires")
	f.StringVar(&message.ReplyTo, "reply-to", "", "destination for replies")
	f.StringVar(&publication.Producer, "producer", "", "producer group of the sender")
	syntax.DurationFlag(f, &publication.Delay, "delay", "delay before the message is delivered; a negative one means now")
	f.StringVar(&at, "at", "", "delivery time, such as 2026-12-24T18:00:00Z; a past one means now")
	f.StringVarP(&file, "file", "f", "", "read the content from this file; - is standard input")
	f.BoolVar(&lines, "lines", false, "publish each line as a separate message")
	toQueue := f.Bool("queue", false, "publish straight to the queue of this name")

	cmd.RunE = func(cmd *cobra.Command, args []string) (err error) {
		switch {
		case *toQueue && publication.Producer != "":
			return errs.New(errs.InvalidArgument, "--producer needs a topic, and cannot be combined with --queue")
		case *toQueue:
			publication.Queue = args[0]
		default:
			publication.Topic = args[0]
		}

		if at != "" {
			if publication.At, err = time.Parse(time.RFC3339, at); err != nil {
				return errs.Invalid("--at", at, "a time such as 2026-12-24T18:00:00Z")
			}
		}
		for _, h := range headers {
			name, value, ok := strings.Cut(h, "=")
			if !ok {
				return errs.Invalid("--header", h, "NAME=VALUE")
			}
			message.Headers = append(message.Headers, client.MessageHeader{Name: name, Value: value})
		}
		if lines && len(args) == 1 && file == "" {
			file = "-"
		}
		content, err := a.ReadValue(args[1:], file)
		if err != nil {
			return err
		}
		if !lines {
			message.Data = content
			publication.Messages = []client.NewMessage{message}
			return a.publish(cmd, publication)
		}
		publication.Messages = messagesOfLines(message, content)
		return a.publish(cmd, publication)
	}
	return cmd
}

// messagesOfLines returns a copy of template for each line. From the second line on, the ID ends in the line's number:
// the lines are then no duplicates of each other, but those of a repeated command are.
func messagesOfLines(template client.NewMessage, content []byte) (messages []client.NewMessage) {
	for line := range bytes.Lines(content) {
		message := template
		message.Data = bytes.TrimRight(line, "\r\n")
		if number := len(messages) + 1; number > 1 && template.ID != "" {
			message.ID = fmt.Sprintf("%s#line%d", template.ID, number)
		}
		messages = append(messages, message)
	}
	return messages
}

// maxBatchMessages is the maximum number of messages in one publish request.
const maxBatchMessages = 1000

// publish sends the messages in batches, and prints the ID of a single message or the number of messages.
// Earlier batches stay published if a later one fails.
func (a *app) publish(cmd *cobra.Command, p client.Publication) error {
	return a.WithClient(cmd, func(ctx context.Context, c *client.Client) error {
		var total client.Published
		for messages := range slices.Chunk(p.Messages, maxBatchMessages) {
			batch := p
			batch.Messages = messages
			published, err := c.MQ().Send(ctx, batch)
			if err != nil && len(total.IDs) > 0 {
				return fmt.Errorf("after publishing %s: %w", output.Count(len(total.IDs), "message"), err)
			}
			if err != nil {
				return err
			}
			total.IDs = append(total.IDs, published.IDs...)
			total.Unrouted += published.Unrouted
			total.Duplicates += published.Duplicates
			total.Revision = published.Revision
		}

		a.noteUnrouted(ctx, c, p.Topic, total.Unrouted)
		return a.Print(total, func(t *output.Table) {
			if len(total.IDs) == 0 && len(p.Messages) > 0 { // an at_most_once topic stores nothing, and so has no IDs
				t.Row(output.Count(len(p.Messages), "message") + " sent")
				return
			}
			if len(total.IDs) != 1 {
				t.Row(describeBatch(&total))
				return
			}
			text := "id " + total.IDs[0]
			if total.Duplicates > 0 {
				text += " (duplicate)"
			}
			t.Row(text)
		})
	})
}

func (a *app) noteUnrouted(ctx context.Context, c *client.Client, name string, unrouted uint64) {
	if unrouted == 0 {
		return
	}

	messages := output.Count(unrouted, "message")
	topic, _ := c.MQ().GetTopic(ctx, name) // the user may lack the permission, and the publish has worked
	if topic.KeepAge > 0 || topic.KeepBytes > 0 || topic.KeepMessages > 0 {
		a.Notef("topic %s retains %s that no binding selected; nekoq mq seek replays retained messages", name, messages)
		return
	}
	a.Notef("topic %s routed %s to no queue; see nekoq mq bindings --topic %s", name, messages, name)
}

// describeBatch says how many messages were published, and how many had been published before.
func describeBatch(p *client.Published) string {
	text := output.Count(len(p.IDs)-p.Duplicates, "message") + " published"
	if p.Duplicates > 0 {
		text += ", " + output.Count(p.Duplicates, "duplicate") + " ignored"
	}
	return text
}
