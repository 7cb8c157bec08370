package mq

import (
	"cmp"
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"nekoq/client"
	"nekoq/cmd/nekoq/internal/cli/invocation"
	"nekoq/cmd/nekoq/internal/cli/output"
	mqapi "nekoq/mq/api"
	"nekoq/services/errs"
)

func (a *app) mqPeek() *cobra.Command {
	var req mqapi.PeekRequest
	cmd := &cobra.Command{
		Use: "peek QUEUE [ID]", Short: "Show messages with their states and errors, without receiving them",
		Long: `Show the messages of a queue without receiving them. Each has one of these states:

  ready     it waits for a consumer
  running   a consumer has it
  retrying  a delivery has failed, and it waits for the back-off
  blocked   it waits for another message with the same ordering key
  delayed   it was published with a delay, and is not due yet
  dead      it is a dead letter

Delayed messages and dead letters are listed only with --state. With an ID, the command shows that
message in any state, with its failed deliveries, and the frames of its latest exception or panic,
innermost first. The list has only the file and line of the innermost frame.`,
		Example: `  nekoq mq peek mail
  nekoq mq peek mail --state retrying
  nekoq mq peek mail --state all --search order-17
  nekoq mq peek mail 1234-0`,
		Args: cobra.RangeArgs(1, 2), ValidArgsFunction: a.Complete(a.queueNames),
	}
	group := addGroupFlag(cmd)
	cmd.Flags().IntVarP(&req.Limit, "limit", "n", 20, "maximum number of messages (0 is unlimited)")
	cmd.Flags().StringVar(&req.Query, "search", "", "filter by words in the IDs, key, headers, content or last error; NAME=VALUE finds a header")
	cmd.Flags().StringVar(&req.State, "state", "", "filter by state: ready, running, retrying, blocked, delayed, dead, or all")

	cmd.RunE = a.RunWithClient(func(ctx context.Context, c *client.Client, args []string) error {
		req.Queue, req.Group = args[0], *group
		if len(args) == 2 {
			req.ID = args[1]
			return a.peekOne(ctx, c, &req)
		}
		return a.peekMany(ctx, c, &req)
	})
	return cmd
}

func (a *app) peekMany(ctx context.Context, c *client.Client, req *mqapi.PeekRequest) (err error) {
	list := &mqapi.MessageList{}
	list.Messages, list.NextPageToken, err = invocation.ListUpTo(ctx, a.State, c, &mqapi.Peek, req, &req.Page,
		func(l *mqapi.MessageList) ([]client.Message, string) { return l.Messages, l.NextPageToken })

	isTable := false
	err = a.PrintResponse(err, list, func(t *output.Table) {
		isTable = true
		showMessageStates(t, list)
	})
	if err == nil && isTable {
		a.printNotes(explainPeek(ctx, c, req))
	}
	return err
}

func (a *app) peekOne(ctx context.Context, c *client.Client, req *mqapi.PeekRequest) error {
	list, err := client.Call(ctx, c, &mqapi.Peek, req)
	if err != nil {
		return err
	}

	if len(list.Messages) == 0 && req.State == "" && req.Query == "" {
		a.printNotes(explainPeek(ctx, c, req))
		return errs.New(errs.NotFound, "message %s not found: it was acknowledged or dropped, or never reached this consumer group", req.ID)
	}

	isTable := false
	err = a.PrintResponse(nil, list, func(t *output.Table) {
		isTable = true
		for i := range list.Messages {
			showMessage(t, &list.Messages[i])
		}
	})
	if err == nil && isTable && len(list.Messages) > 0 && list.Messages[0].State == mqapi.StateReady {
		a.printNotes(explainPeek(ctx, c, req))
	}
	return err
}

func showMessageStates(t *output.Table, list *mqapi.MessageList) {
	t.Row("ID", "STATE", "FOR", "TOPIC", "KEY", "CONTENT", "DETAIL", "LAST ERROR")
	for i := range list.Messages {
		m := withState(list.Messages[i])
		t.Row(m.ID, m.State, roughly(time.Since(m.Since)), m.Topic, m.Key,
			output.Printable(m.Bytes(), output.MaxValueWidth), describeMessageState(&m), withOrigin(m.LastError, m.Stack))
	}
	if list.NextPageToken != "" {
		t.Text("...\n")
	}
}

func showMessage(t *output.Table, m *client.Message) {
	t.Row("id", m.ID)
	t.Row("state", fmt.Sprintf("%s for %s, since %s", m.State, roughly(time.Since(m.Since)), output.UTC(m.Since)))
	t.OptionalRow("detail", describeMessageState(m))
	t.OptionalRow("last error", m.LastError)
	for frame := range strings.Lines(m.Stack) {
		t.Row("at", strings.TrimSuffix(frame, "\n"))
	}
	t.Row("published", output.UTC(m.Published))
	t.OptionalRow("topic", m.Topic)
	t.OptionalRow("key", m.Key)
	t.OptionalRow("deduplication id", m.UniqueID)
	for _, header := range m.Headers {
		t.Row("header", header.Name+": "+header.Value)
	}
	for _, past := range m.Past {
		t.Row("failed delivery", fmt.Sprintf("%s to %s: %s", output.UTC(past.Time), output.OrDash(past.Member), past.Reason))
	}
	t.Row("content", output.Printable(m.Bytes(), 0))
}

// withOrigin adds to an error the file name and line of the innermost frame, as in "timeout (at mail.py:17)". Whole
// frames would make a list unreadable.
func withOrigin(reason, stack string) string {
	innermost, _, _ := strings.Cut(stack, "\n")
	if innermost == "" {
		return reason
	}

	place := innermost[strings.LastIndexAny(innermost, `/\(`)+1:]
	return strings.TrimSpace(fmt.Sprintf("%s (at %s)", reason, output.Printable([]byte(strings.TrimSuffix(place, ")")), output.MaxValueWidth)))
}

// withState fills in the state for a server that is too old to report it.
func withState(m client.Message) client.Message {
	switch {
	case m.State != "":
	case m.Holder == nil:
		m.State, m.Since = mqapi.StateReady, m.Published
	case m.Holder.Resting:
		m.State, m.Since = mqapi.StateRetrying, m.Holder.Since
	default:
		m.State, m.Since = mqapi.StateRunning, m.Holder.Since
	}
	return m
}

// describeMessageState says what a message waits for.
func describeMessageState(m *client.Message) string {
	switch m.State {
	case mqapi.StateRunning:
		return fmt.Sprintf("delivery %d, to %s", m.Attempt, cmp.Or(m.Holder.Member, "an unnamed consumer"))
	case mqapi.StateRetrying:
		return fmt.Sprintf("delivery %d in %s", m.Attempt+1, roughly(time.Duration(m.Holder.Left)))
	case mqapi.StateBlocked:
		return "blocked by " + m.BlockedBy
	case mqapi.StateDelayed:
		return "due in " + roughly(time.Until(*m.Due))
	case mqapi.StateDead:
		if m.Death.Reason != m.LastError {
			return m.Death.Reason + ", after " + output.Count(m.Attempt, "delivery")
		}
	}

	if m.Attempt == 0 {
		return ""
	}
	return "after " + output.Count(m.Attempt, "delivery")
}

// roughly formats a duration in whole seconds, and from an hour on in whole minutes. The clocks of this machine and
// the server may differ, so a negative duration is shown as 0s.
func roughly(d time.Duration) string {
	if d < time.Hour {
		return max(d, 0).Round(time.Second).String()
	}
	return strings.TrimSuffix(d.Round(time.Minute).String(), "0s")
}
