package mq

import (
	"cmp"
	"context"
	"strings"

	"github.com/spf13/cobra"

	"nekoq/client"
	"nekoq/cmd/nekoq/internal/cli/invocation"
	"nekoq/cmd/nekoq/internal/cli/output"
	"nekoq/cmd/nekoq/internal/cli/syntax"
	mqapi "nekoq/mq/api"
)

func (a *app) mqMQTT() *cobra.Command {
	cmd := &cobra.Command{
		Use: "mqtt", Short: "Manage MQTT sessions, subscriptions and retained messages", Args: cobra.NoArgs, RunE: syntax.ShowHelp,
		Example: `  nekoq mq mqtt sessions --state dropping
  nekoq mq mqtt retained 'sensors/+/status'
  nekoq mq mqtt delete-subscription sensor-7 '$share/workers/jobs/#'`,
	}
	commands := mqttCommands{a}
	cmd.AddCommand(commands.sessions(), commands.subscriptions(), commands.retained(), commands.deleteRetained(), commands.disconnect(), commands.skipImport())

	cmd.AddCommand(&cobra.Command{
		Use: "status", Short: "Show the MQTT totals of all nodes", Args: cobra.NoArgs,
		RunE: invocation.RunCall(a.State, &mqapi.GetMQTT, &mqapi.MQTTRequest{}, showMQTT),
	}, &cobra.Command{
		Use: "delete-session CLIENT_ID", Short: "Delete a session with its subscriptions and backlog, and disconnect its client", Args: cobra.ExactArgs(1),
		RunE: invocation.RunDelete(a.State, &mqapi.DeleteMQTTSession, func(id string) mqapi.MQTTClientRequest {
			return mqapi.MQTTClientRequest{ClientID: id}
		}),
	}, &cobra.Command{
		Use: "delete-subscription CLIENT_ID FILTER", Short: "Delete a subscription, and disconnect its client", Args: cobra.ExactArgs(2),
		RunE: a.RunWithClient(func(ctx context.Context, c *client.Client, args []string) error {
			_, err := client.Call(ctx, c, &mqapi.DeleteMQTTSubscription, &mqapi.DeleteMQTTSubscriptionRequest{ClientID: args[0], Filter: args[1]})
			return a.PrintDeleted(args[1], err)
		}),
	})
	return cmd
}

// mqttCommands builds the subcommands of "nekoq mq mqtt".
type mqttCommands struct{ *app }

func showMQTT(t *output.Table, m *mqapi.MQTT) {
	t.Row("listener", cmp.Or(m.Address, "off on this node; see mq.mqtt.listen"))
	t.Row("sessions", m.Sessions)
	t.Row("connected", m.Connected)
	t.Row("subscriptions", m.Subscriptions)
	t.Row("retained messages", m.Retained)
	t.Row("backlog messages", m.Backlog.Messages)
	t.Row("backlog bytes", m.Backlog.Bytes)
	t.Row("dropped messages", m.Backlog.Dropped)
	t.Row("retained bytes", m.RetainedBytes)

	if !m.Import.Done {
		t.Row("import", cmp.Or(m.Import.Problem, "not complete"))
	}
	t.OptionalRow("skipped streams", strings.Join(m.Import.Skipped, ", "))
}

func (a mqttCommands) sessions() *cobra.Command {
	req := &mqapi.ListMQTTSessionsRequest{}
	cmd := &cobra.Command{Use: "sessions", Short: "List or search sessions", Args: cobra.NoArgs}
	cmd.Flags().StringVar(&req.Search, "search", "", "filter by text in the client ID, owner or address")
	cmd.Flags().StringVar(&req.State, "state", "", "filter by state: connected, offline or dropping (has dropped messages)")

	cmd.RunE = a.RunWithClient(func(ctx context.Context, c *client.Client, _ []string) error {
		sessions, err := invocation.ListAll(ctx, c, &mqapi.ListMQTTSessions, req, &req.Page,
			func(page *mqapi.MQTTSessionList) ([]mqapi.MQTTSession, string) {
				return page.Sessions, page.NextPageToken
			})
		return a.PrintResponse(err, mqapi.MQTTSessionList{Sessions: sessions}, func(t *output.Table) { showMQTTSessions(t, sessions) })
	})
	return cmd
}

func showMQTTSessions(t *output.Table, sessions []mqapi.MQTTSession) {
	t.Row("CLIENT", "STATE", "SINCE", "EXPIRES", "VERSION", "OWNER", "NODE", "ADDRESS", "SUBSCRIPTIONS", "BACKLOG", "DROPPED")
	for _, s := range sessions {
		state := "offline"
		if s.Connected {
			state = "connected"
		}
		t.Row(s.ClientID, state, output.Time(s.Since), output.Time(s.Expires), s.Protocol, s.Owner, s.Node, s.Address,
			s.Subscriptions, s.Backlog.Messages, s.Backlog.Dropped)
	}
}

func (a mqttCommands) subscriptions() *cobra.Command {
	req := &mqapi.ListMQTTSubscriptionsRequest{}
	cmd := &cobra.Command{Use: "subscriptions [CLIENT_ID]", Short: "List or search subscriptions", Args: cobra.MaximumNArgs(1)}
	cmd.Flags().StringVar(&req.Search, "search", "", "filter by text in the topic filter or client ID")

	cmd.RunE = a.RunWithClient(func(ctx context.Context, c *client.Client, args []string) error {
		req.ClientID = strings.Join(args, "")
		subscriptions, err := invocation.ListAll(ctx, c, &mqapi.ListMQTTSubscriptions, req, &req.Page,
			func(page *mqapi.MQTTSubscriptionList) ([]mqapi.MQTTSubscription, string) {
				return page.Subscriptions, page.NextPageToken
			})

		return a.PrintResponse(err, mqapi.MQTTSubscriptionList{Subscriptions: subscriptions}, func(t *output.Table) {
			t.Row("CLIENT", "FILTER", "QOS", "SHARED-BACKLOG", "SHARED-DROPPED")
			for _, s := range subscriptions {
				var backlog, dropped any = "", ""
				if s.Shared != nil {
					backlog = s.Shared.Messages
					dropped = s.Shared.Dropped
				}
				t.Row(s.ClientID, s.Filter, s.QoS, backlog, dropped)
			}
		})
	})
	return cmd
}

func (a mqttCommands) retained() *cobra.Command {
	req := &mqapi.ListMQTTRetainedRequest{}
	cmd := &cobra.Command{Use: "retained [FILTER]", Short: "List or search retained messages", Args: cobra.MaximumNArgs(1)}
	cmd.Flags().StringVar(&req.Search, "search", "", "filter by text in the topic")

	cmd.RunE = a.RunWithClient(func(ctx context.Context, c *client.Client, args []string) error {
		req.Filter = strings.Join(args, "")
		messages, err := invocation.ListAll(ctx, c, &mqapi.ListMQTTRetained, req, &req.Page,
			func(page *mqapi.MQTTRetainedList) ([]mqapi.MQTTRetained, string) {
				return page.Messages, page.NextPageToken
			})

		return a.PrintResponse(err, mqapi.MQTTRetainedList{Messages: messages}, func(t *output.Table) {
			t.Row("TOPIC", "QOS", "PUBLISHED", "EXPIRES", "CONTENT")
			for _, m := range messages {
				t.Row(m.Topic, m.QoS, output.Time(m.Published), output.Time(m.Expires), output.Printable(m.Bytes(), output.MaxValueWidth))
			}
		})
	})
	return cmd
}

func (a mqttCommands) deleteRetained() *cobra.Command {
	var isFilter bool
	cmd := &cobra.Command{
		Use: "delete-retained TOPIC", Short: "Delete the retained message of an MQTT topic, or all that match a filter", Args: cobra.ExactArgs(1),
		Example: "  nekoq mq mqtt delete-retained --filter 'sensors/#'",
	}
	cmd.Flags().BoolVar(&isFilter, "filter", false, "treat TOPIC as a topic filter, and delete all messages that match it")

	cmd.RunE = a.RunWithClient(func(ctx context.Context, c *client.Client, args []string) error {
		if !isFilter {
			_, err := client.Call(ctx, c, &mqapi.DeleteMQTTRetained, &mqapi.DeleteMQTTRetainedRequest{Topic: args[0]})
			return a.PrintDeleted(args[0], err)
		}

		total, err := deleteMatchingRetained(ctx, c, args[0])
		return a.PrintResponse(err, total, func(t *output.Table) { t.Row("deleted messages", total.Deleted) })
	})
	return cmd
}

// deleteMatchingRetained repeats the deletion until no message matches the filter.
func deleteMatchingRetained(ctx context.Context, c *client.Client, filter string) (total mqapi.MQTTRemoved, err error) {
	for {
		part, err := client.Call(ctx, c, &mqapi.DeleteMQTTRetained, &mqapi.DeleteMQTTRetainedRequest{Filter: filter})
		if err != nil {
			return total, err
		}

		total.Deleted += part.Deleted
		total.Revision = max(total.Revision, part.Revision)
		if !part.More {
			return total, nil
		}
	}
}

func (a mqttCommands) disconnect() *cobra.Command {
	return &cobra.Command{
		Use: "disconnect CLIENT_ID", Short: "Disconnect a client and publish its will", Args: cobra.ExactArgs(1),
		RunE: a.RunWithClient(func(ctx context.Context, c *client.Client, args []string) error {
			resp, err := client.Call(ctx, c, &mqapi.DisconnectMQTTClient, &mqapi.MQTTClientRequest{ClientID: args[0]})
			return a.PrintResponse(err, resp, func(t *output.Table) { t.Row("disconnected " + args[0]) })
		}),
	}
}

func (a mqttCommands) skipImport() *cobra.Command {
	return &cobra.Command{
		Use: "skip-import STREAM", Short: "Skip an unreadable stream in the import after an upgrade", Args: cobra.ExactArgs(1),
		Long: `After an upgrade, MQTT opens once its old streams are imported. Skip a stream that
"nekoq mq mqtt status" reports as unreadable. The rest of it is not imported, and the stream is kept.`,
		Example: "  nekoq mq mqtt skip-import '$MQTT_msgs'",
		RunE: a.RunWithClient(func(ctx context.Context, c *client.Client, args []string) error {
			resp, err := client.Call(ctx, c, &mqapi.SkipMQTTImport, &mqapi.SkipMQTTImportRequest{Stream: args[0]})
			return a.PrintResponse(err, resp, func(t *output.Table) { t.Row("skipped " + args[0]) })
		}),
	}
}
