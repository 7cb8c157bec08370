package mq

import (
	"context"
	"time"

	"github.com/spf13/cobra"

	"nekoq/client"
	"nekoq/cmd/nekoq/internal/cli/output"
	"nekoq/cmd/nekoq/internal/cli/syntax"
	mqapi "nekoq/mq/api"
)

func (a *app) mqPrepared() *cobra.Command {
	cmd := &cobra.Command{
		Use: "prepared", Short: "List, commit or roll back prepared messages", Args: cobra.NoArgs, RunE: syntax.ShowHelp,
		Long: `List, commit or roll back prepared messages. Their producer normally decides them. If it is gone, commit
the messages whose changes are in its database, and roll back the others.`,
	}

	cmd.AddCommand(&cobra.Command{
		Use: "list TOPIC", Short: "List the prepared messages of a topic", Args: cobra.ExactArgs(1),
		RunE: a.RunWithClient(a.listPrepared),
	})
	cmd.AddCommand(a.finishPrepared("commit", "Publish prepared messages", "committed"))
	cmd.AddCommand(a.finishPrepared("rollback", "Delete prepared messages", "rolled back"))

	a.CompleteSubcommands(cmd, a.topicNames)
	return cmd
}

func (a *app) listPrepared(ctx context.Context, c *client.Client, args []string) error {
	all := mqapi.MessageList{Messages: []client.Message{}}
	req := &mqapi.PreparedRequest{Topic: args[0]}
	for {
		page, err := client.Call(ctx, c, &mqapi.ListPrepared, req)
		if err != nil {
			return err
		}
		all.Messages = append(all.Messages, page.Messages...)

		if page.NextPageToken == "" {
			break
		}
		req.PageToken = page.NextPageToken
	}

	// A deleted topic may still have messages. But for a mistyped name, an empty list would say that all is decided.
	if len(all.Messages) == 0 {
		if _, err := c.MQ().GetTopic(ctx, req.Topic); err != nil {
			return err
		}
	}

	return a.Print(&all, func(t *output.Table) {
		t.Row("ID", "PRODUCER", "KEY", "PREPARED", "CONTENT")
		for i := range all.Messages {
			m := &all.Messages[i]
			t.Row(m.ID, m.Producer, m.Key, m.Published.Format(time.RFC3339), output.Printable(m.Bytes(), output.MaxValueWidth))
		}
	})
}

// finishPrepared returns the command for an outcome of mqapi.FinishRequest. done is its past participle.
func (a *app) finishPrepared(outcome, short, done string) *cobra.Command {
	return &cobra.Command{
		Use: outcome + " TOPIC ID...", Short: short, Args: cobra.MinimumNArgs(2),
		RunE: a.RunWithClient(func(ctx context.Context, c *client.Client, args []string) error {
			req := &mqapi.FinishRequest{Topic: args[0], Outcome: outcome, IDs: args[1:]}
			published, err := client.Call(ctx, c, &mqapi.Finish, req)
			if err != nil {
				return err
			}

			a.noteUnrouted(ctx, c, req.Topic, published.Unrouted)
			return a.Print(published, func(t *output.Table) { t.Row(output.Count(len(req.IDs), "message") + " " + done) })
		}),
	}
}
