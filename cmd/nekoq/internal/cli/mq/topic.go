package mq

import (
	"cmp"
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"nekoq/client"
	"nekoq/cmd/nekoq/internal/cli/output"
	"nekoq/cmd/nekoq/internal/cli/syntax"
	"nekoq/internal/bytesize"
	"nekoq/internal/vhost"
	mqapi "nekoq/mq/api"
)

// addTopicFlags binds flags to the settings in s, with their current values as the defaults.
func addTopicFlags(f *pflag.FlagSet, s *client.TopicSpec) {
	f.StringVar(&s.Level, "level", s.Level, "delivery guarantee: at_least_once (default), exactly_once or at_most_once")
	f.StringVar(&s.OrderBy, "order-by", s.OrderBy, "deliver messages in order per value of: key, or header:NAME")
	f.StringVar(&s.Alternate, "alternate", s.Alternate, "topic that receives unroutable messages")
	f.Int64Var(&s.MaxMessageBytes, "max-message-bytes", s.MaxMessageBytes, "maximum size of a message, including headers")
	syntax.DurationFlag(f, &s.DedupeWindow, "dedupe-window", "time during which a repeated message ID is a duplicate (default 2m)")
	syntax.DurationFlag(f, &s.KeepAge, "keep-age", "how long to retain messages for replay, even if consumed")
	f.Int64Var(&s.KeepBytes, "keep-bytes", s.KeepBytes, "maximum bytes to retain for replay")
	f.Int64Var(&s.KeepMessages, "keep-messages", s.KeepMessages, "maximum messages to retain for replay")
	f.Var((*syntax.NameList)(&s.Producers), "producers", "comma-separated producer groups that may publish (default: all)")
	f.StringVar(&s.Description, "description", s.Description, "description of the topic")
}

func (a *app) mqTopics() *cobra.Command {
	cmd := &cobra.Command{
		Use: "topics", Aliases: []string{"topic"}, Short: "List or manage topics", Args: cobra.NoArgs,
		RunE: a.RunWithClient(a.listTopics),
	}

	cmd.AddCommand(a.topicCreate(), a.topicUpdate(), &cobra.Command{
		Use: "list [PREFIX]", Short: "List topics", Args: cobra.MaximumNArgs(1),
		RunE: a.RunWithClient(a.listTopics),
	}, &cobra.Command{
		Use: "get TOPIC", Short: "Show a topic", Args: cobra.ExactArgs(1),
		RunE: a.RunWithClient(func(ctx context.Context, c *client.Client, args []string) error {
			return a.showTopic(c.MQ().GetTopic(ctx, args[0]))
		}),
	}, &cobra.Command{
		Use: "delete TOPIC", Short: "Delete a topic and its bindings; queues keep their messages", Args: cobra.ExactArgs(1),
		RunE: a.RunWithClient(func(ctx context.Context, c *client.Client, args []string) error {
			return a.PrintDeleted(args[0], c.MQ().DeleteTopic(ctx, args[0]))
		}),
	})

	a.CompleteSubcommands(cmd, a.topicNames, "create")
	return cmd
}

func (a *app) listTopics(ctx context.Context, c *client.Client, args []string) error {
	topics, err := c.MQ().Topics(ctx, a.stored(strings.Join(args, "")))
	return a.PrintResponse(err, map[string]any{"topics": append([]client.Topic{}, topics...)}, func(t *output.Table) {
		t.Row("NAME", "LEVEL", "KIND", "ORDER BY", "RETAINED", "SIZE", "STATE", "DESCRIPTION")
		for i := range topics {
			messages, size := describeKept(&topics[i])
			kind := topics[i].Kind
			if e := topics[i].Exchange; e != nil {
				kind = e.Type
			}
			t.Row(vhost.Local(topics[i].Name), topics[i].Level, kind, topics[i].OrderBy, messages, size, describeTopicState(&topics[i]), topics[i].Description)
		}
	})
}

// describeTopicState returns one word, because scripts count columns.
func describeTopicState(topic *client.Topic) string {
	if topic.AwaitsBinding {
		return "awaits-binding"
	}
	return "active"
}

// describeKept returns the number and the size of a topic's retained messages.
func describeKept(topic *client.Topic) (messages, size string) {
	if topic.Kept == nil && topic.Kind == "log" {
		return "?", "?" // its stream did not respond
	}
	kept := cmp.Or(topic.Kept, &mqapi.Kept{})
	return fmt.Sprint(kept.Messages), bytesize.Format(int64(kept.Bytes))
}

func (a *app) showTopic(topic client.Topic, err error) error {
	return a.PrintResponse(err, &topic, func(t *output.Table) {
		t.Row("name", topic.Name)
		t.Row("level", topic.Level)
		t.Row("kind", topic.Kind)
		if topic.AwaitsBinding {
			t.Row("state", "awaits its first binding, and rejects publishes until then")
		}
		if e := topic.Exchange; e != nil {
			t.Row("exchange type", e.Type)
			t.Row("exchange flags", describeFlags(map[string]bool{"durable": e.Durable, "auto-delete": e.AutoDelete, "internal": e.Internal}))
			t.OptionalRow("policy", e.PolicyName)
		}
		if topic.MaxMessageBytes > 0 {
			t.Row("max message bytes", topic.MaxMessageBytes)
		}
		t.Row("dedupe window", topic.DedupeWindow)
		t.Row("order by", topic.OrderBy)
		t.Row("alternate", topic.Alternate)
		t.Row("producers", strings.Join(topic.Producers, " "))

		t.Row("retention", describeRetention(&topic.TopicSpec))
		if topic.Kept != nil && topic.Kept.Messages > 0 {
			t.Row("retained",
				fmt.Sprintf("%s, %s, from %s", output.Count(topic.Kept.Messages, "message"), output.Count(topic.Kept.Bytes, "byte"), topic.Kept.First))
		}
		if u := topic.Unrouted; u != nil {
			t.Row("unrouted", fmt.Sprintf("%s, the last at %s with the key %q",
				output.Count(u.Messages, "message"), u.Last.Format(time.RFC3339), u.Key))
		}
		if p := topic.Pending; p != nil {
			t.Row("pending unrouted", fmt.Sprintf("%d delayed, %d prepared, %s", p.Delayed, p.Prepared, output.Count(p.Bytes, "byte")))
		}

		t.Row("description", topic.Description)
		t.Row("revision", topic.Revision)
		t.Row("by", topic.Actor)
	})
}

// describeRetention formats the limits on the messages that a topic retains for replay.
func describeRetention(s *client.TopicSpec) string {
	var limits []string
	if s.KeepAge > 0 {
		limits = append(limits, s.KeepAge.String())
	}
	if s.KeepMessages > 0 {
		limits = append(limits, output.Count(s.KeepMessages, "message"))
	}
	if s.KeepBytes > 0 {
		limits = append(limits, output.Count(s.KeepBytes, "byte"))
	}
	return strings.Join(limits, ", ")
}

func (a *app) topicCreate() *cobra.Command {
	var spec client.TopicSpec
	cmd := &cobra.Command{
		Use: "create TOPIC", Short: "Create a topic", Args: cobra.ExactArgs(1),
		Long: `Create a topic. Unless it retains messages, has an alternate or is at_most_once, it rejects publishes
until its first binding.`,
		Example: "  nekoq mq topics create orders\n  nekoq mq topics create payments --level exactly_once --order-by header:account --keep-age 168h",
		RunE: a.RunWithClient(func(ctx context.Context, c *client.Client, args []string) error {
			topic, err := c.MQ().CreateTopic(ctx, args[0], spec)
			return a.PrintCreated(err, &topic, "topic", vhost.Local(args[0]))
		}),
	}
	addTopicFlags(cmd.Flags(), &spec)
	cmd.Flags().StringVar(&spec.Kind, "kind", "", "topic kind: queue (default) routes messages to queues, log is an event log")
	return cmd
}

func (a *app) topicUpdate() *cobra.Command {
	cmd := &cobra.Command{Use: "update TOPIC", Short: "Update the given settings of a topic", Args: cobra.ExactArgs(1)}
	addTopicFlags(cmd.Flags(), new(client.TopicSpec))

	cmd.RunE = a.RunUpdate(func(ctx context.Context, c *client.Client, args []string) error {
		topic, err := c.MQ().GetTopic(ctx, args[0])
		if err != nil {
			return err
		}
		if err := applyChangedFlags(cmd, &topic.TopicSpec, addTopicFlags); err != nil {
			return err
		}
		return a.showTopic(c.MQ().UpdateTopic(ctx, args[0], topic.Revision, topic.TopicSpec))
	})
	return cmd
}
