package mq

import (
	"context"
	"fmt"

	"github.com/spf13/cobra"

	"nekoq/client"
	"nekoq/cmd/nekoq/internal/cli/invocation"
	"nekoq/cmd/nekoq/internal/cli/output"
	"nekoq/cmd/nekoq/internal/cli/syntax"
	mqapi "nekoq/mq/api"
	"nekoq/services/errs"
)

func (a *app) mqDeadLetters() *cobra.Command {
	cmd := &cobra.Command{
		Use: "dlq", Aliases: []string{"dead"}, Short: "Manage dead letters", Args: cobra.NoArgs, RunE: syntax.ShowHelp,
		Example: "  nekoq mq dlq list mail --search 'no address'\n  nekoq mq dlq redrive mail 1234-0\n  nekoq mq dlq redrive mail --rate 10",
	}
	cmd.AddCommand(a.deadLetterList(), a.deadLetterRedrive(), a.deadLetterDelete())
	a.CompleteSubcommands(cmd, a.queueNames)
	return cmd
}

func (a *app) deadLetterList() *cobra.Command {
	var req mqapi.DeadRequest
	cmd := &cobra.Command{
		Use: "list QUEUE", Short: "List or search dead letters", Args: cobra.ExactArgs(1),
		Long: `List or search dead letters. If a handler has raised an exception or panicked, the list has the file
and line of the latest one, and "nekoq mq peek QUEUE ID" shows its frames.`,
	}
	group := addGroupFlag(cmd)
	cmd.Flags().IntVarP(&req.Limit, "limit", "n", 20, "maximum number of messages (0 is unlimited)")
	cmd.Flags().StringVar(&req.Query, "search", "", "filter by words in the reason, key, headers or content; NAME=VALUE finds a header")
	cmd.RunE = a.RunWithClient(func(ctx context.Context, c *client.Client, args []string) error {
		req.Queue, req.Group = args[0], *group
		messages, next, err := invocation.ListUpTo(ctx, a.State, c, &mqapi.ListDead, &req, &req.Page,
			func(l *mqapi.MessageList) ([]client.Message, string) { return l.Messages, l.NextPageToken })

		list := &mqapi.MessageList{Messages: messages, NextPageToken: next}
		return a.printMessages(err, list, "REASON", func(m *client.Message) any {
			return fmt.Sprintf("%s (%s)", withOrigin(m.Death.Reason, m.Stack), output.Count(m.Attempt, "delivery"))
		})
	})
	return cmd
}

func (a *app) deadLetterRedrive() *cobra.Command {
	req := client.RedriveMessages{}
	cmd := &cobra.Command{Use: "redrive QUEUE [ID...]", Short: "Return the given dead letters, or all, to their queue", Args: cobra.MinimumNArgs(1)}
	group := addGroupFlag(cmd)
	cmd.Flags().Float64Var(&req.Rate, "rate", 0, "maximum messages per second (0 is unlimited)")
	cmd.Flags().BoolVar(&req.All, "all", false, "redrive all dead letters, which is the default without IDs")
	cmd.RunE = a.RunWithLongTimeout(func(ctx context.Context, c *client.Client, args []string) error {
		req.Queue, req.Group, req.IDs = args[0], *group, args[1:]
		req.All = req.All || len(req.IDs) == 0
		count, err := c.MQ().Redrive(ctx, req)
		return a.printMessageCount(err, count, "redriven")
	})
	return cmd
}

func (a *app) deadLetterDelete() *cobra.Command {
	var req mqapi.DropDeadRequest
	cmd := &cobra.Command{Use: "delete QUEUE [ID...]", Short: "Delete the given dead letters, or with --all every one", Args: cobra.MinimumNArgs(1)}
	group := addGroupFlag(cmd)
	cmd.Flags().BoolVar(&req.All, "all", false, "delete all dead letters of the consumer group")
	cmd.RunE = a.RunWithLongTimeout(func(ctx context.Context, c *client.Client, args []string) error {
		req.Queue, req.Group, req.IDs = args[0], *group, args[1:]
		if hasIDs := len(req.IDs) > 0; hasIDs == req.All {
			return errs.New(errs.InvalidArgument, "give either the IDs of the dead letters to delete, or --all to delete every one")
		}

		resp, err := client.Call(ctx, c, &mqapi.DropDead, &req)
		if err != nil {
			return err
		}
		return a.printMessageCount(nil, resp.Messages, "deleted")
	})
	return cmd
}
