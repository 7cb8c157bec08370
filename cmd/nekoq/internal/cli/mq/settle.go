package mq

import (
	"context"
	"fmt"
	"regexp"
	"slices"

	"github.com/spf13/cobra"

	"nekoq/client"
	"nekoq/cmd/nekoq/internal/cli/output"
	"nekoq/cmd/nekoq/internal/cli/syntax"
	mqapi "nekoq/mq/api"
	"nekoq/services/errs"
)

// mqAckCommands returns the commands that act on single messages: ack, retry, extend and reject.
func (a *app) mqAckCommands() []*cobra.Command {
	return []*cobra.Command{a.mqAck(), a.mqRetry(), a.mqExtend(), a.mqReject()}
}

func (a *app) mqAck() *cobra.Command {
	cmd := &cobra.Command{Use: "ack QUEUE RECEIPT...", Short: "Acknowledge messages", Args: cobra.MinimumNArgs(2)}
	cmd.RunE = a.RunWithClient(func(ctx context.Context, c *client.Client, args []string) error {
		return a.settleReceipts(ctx, c, client.SettleMessages{Action: mqapi.Ack}, args)
	})
	return cmd
}

func (a *app) mqExtend() *cobra.Command {
	req := client.SettleMessages{Action: mqapi.Extend}
	cmd := &cobra.Command{Use: "extend QUEUE RECEIPT...", Short: "Extend the ack deadline of messages", Args: cobra.MinimumNArgs(2)}
	syntax.DurationFlag(cmd.Flags(), &req.Delay, "delay", "new ack deadline, counted from now (default: the queue's back-off or ack wait)")
	cmd.RunE = a.RunWithClient(func(ctx context.Context, c *client.Client, args []string) error {
		return a.settleReceipts(ctx, c, req, args)
	})
	return cmd
}

func (a *app) mqRetry() *cobra.Command {
	req := client.SettleMessages{Action: mqapi.Retry}
	cmd := &cobra.Command{
		Use: "retry QUEUE RECEIPT|ID...", Short: "Deliver messages now, or return received ones for redelivery", Args: cobra.MinimumNArgs(2),
		Long: `With IDs from "nekoq mq peek", deliver messages now that are retrying, delayed or dead. With receipts
from "nekoq mq pull", return the received messages to the queue.`,
		Example: "  nekoq mq retry mail 1234-0",
	}
	group := addGroupFlag(cmd)
	syntax.DurationFlag(cmd.Flags(), &req.Delay, "delay", "with receipts: delay before redelivery; a negative one means now (default: none)")
	cmd.Flags().StringVar(&req.Reason, "reason", "", "with receipts: reason to record in the message's history")

	cmd.RunE = a.RunWithClient(func(ctx context.Context, c *client.Client, args []string) error {
		byID, err := areIDs(args[1:], *group)
		switch {
		case err != nil:
			return err
		case !byID:
			req.Delay = max(req.Delay, 0) // to the server, a negative one means the queue's back-off
			return a.settleReceipts(ctx, c, req, args)
		case req.Delay != 0 || req.Reason != "":
			return errs.New(errs.InvalidArgument, "--delay and --reason apply only to receipts; a message that is given by its ID is delivered now")
		}

		resp, err := client.Call(ctx, c, &mqapi.RetryByID, &mqapi.RetryRequest{Queue: args[0], Group: *group, IDs: args[1:]})
		return a.printSettledByID(err, resp, "ready")
	})
	return cmd
}

func (a *app) mqReject() *cobra.Command {
	req := client.SettleMessages{Action: mqapi.Reject}
	cmd := &cobra.Command{
		Use: "reject QUEUE RECEIPT|ID...", Short: "Reject messages, making them dead letters", Args: cobra.MinimumNArgs(2),
		Long: `Make messages dead letters. Give IDs from "nekoq mq peek" for messages that no consumer has, or receipts
from "nekoq mq pull". A queue that keeps no dead letters deletes the messages.`,
		Example: "  nekoq mq reject mail 1234-0 --reason 'no such address'",
	}
	group := addGroupFlag(cmd)
	cmd.Flags().StringVar(&req.Reason, "reason", "", "reason to record in the message's history")

	cmd.RunE = a.RunWithClient(func(ctx context.Context, c *client.Client, args []string) error {
		byID, err := areIDs(args[1:], *group)
		switch {
		case err != nil:
			return err
		case !byID:
			return a.settleReceipts(ctx, c, req, args)
		}

		resp, err := client.Call(ctx, c, &mqapi.RejectByID, &mqapi.RejectRequest{Queue: args[0], Group: *group, IDs: args[1:], Reason: req.Reason})
		return a.printSettledByID(err, resp, "rejected")
	})
	return cmd
}

// messageID matches an ID such as 1234-0. No receipt looks like that: a receipt has letters.
var messageID = regexp.MustCompile(`^\d+-\d+$`)

// areIDs reports whether the arguments are message IDs rather than receipts. group is the flag --group.
func areIDs(args []string, group string) (bool, error) {
	other := slices.IndexFunc(args, func(arg string) bool { return !messageID.MatchString(arg) })
	switch {
	case other < 0:
		return true, nil
	case group != "" || slices.ContainsFunc(args, messageID.MatchString):
		return false, errs.Invalid("ID", args[other], "a message ID such as 1234-0; give receipts alone, and without --group")
	}
	return false, nil
}

// settleReceipts applies the request's action to the receipts in args, which follow the queue.
func (a *app) settleReceipts(ctx context.Context, c *client.Client, req client.SettleMessages, args []string) error {
	req.Queue, req.Receipts = args[0], args[1:]
	rejected, err := c.MQ().Settle(ctx, req)
	if err == nil && len(rejected) > 0 {
		err = errs.New(errs.Code(rejected[0].Code), "%d of %s rejected, such as %s",
			len(rejected), output.Count(len(req.Receipts), "receipt"), rejected[0].Receipt)
	}
	return a.PrintResponse(err, mqapi.Settled{}, func(t *output.Table) {
		t.Row(fmt.Sprintf("%s: %s", req.Action, output.Count(len(req.Receipts), "message")))
	})
}

// printSettledByID prints the response, and fails if the server has skipped any message.
func (a *app) printSettledByID(err error, resp *mqapi.SettledByID, outcome string) error {
	err = a.PrintResponse(err, resp, func(t *output.Table) {
		t.Row(output.Count(resp.Messages, "message") + " " + outcome)
		for _, skipped := range resp.Skipped {
			t.Row("skipped: " + skipped.Detail)
		}
	})
	if err != nil || len(resp.Skipped) == 0 {
		return err
	}
	return errs.New(errs.Code(resp.Skipped[0].Code), "%s skipped", output.Count(len(resp.Skipped), "message"))
}
