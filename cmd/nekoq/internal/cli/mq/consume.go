package mq

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math"
	"os/exec"
	"os/signal"
	"strconv"
	"strings"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/spf13/cobra"

	"nekoq/client"
	"nekoq/cmd/nekoq/internal/cli/child"
	"nekoq/cmd/nekoq/internal/cli/exit"
	"nekoq/cmd/nekoq/internal/cli/output"
	"nekoq/cmd/nekoq/internal/cli/syntax"
	"nekoq/internal/ctxwatch"
	"nekoq/internal/sleep"
	"nekoq/internal/wake"
	mqapi "nekoq/mq/api"
	"nekoq/services/errs"
)

// rejectExitCode is the exit code with which a handler reports that a message can never be processed. It
// is EX_DATAERR from sysexits.h.
const rejectExitCode = 65

// shutdownGrace is how long commands may continue after the consumer was asked to stop.
const shutdownGrace = 10 * time.Second

func (a *app) mqSubscribe() *cobra.Command {
	var count int
	var timeout time.Duration
	sub := client.Subscription{Grace: math.MaxInt64} // so that a handler's context ends only if its message is lost
	cmd := &cobra.Command{
		Use: "sub QUEUE [-- COMMAND [ARG...]]", Aliases: []string{"subscribe"},
		Short: "Consume a queue, printing messages or running a command for each", Args: syntax.ArgsThenCommand(1, "QUEUE"),
		Long: `Consume a queue until interrupted, failing over between servers. A message is acknowledged once it
is printed or its command succeeds; otherwise it is redelivered after the queue's back-off or ack
wait. The ack deadline is extended while the command runs. If that fails, the command gets SIGTERM
and then SIGKILL, both before another consumer may get the message. When the consumer is stopped,
commands have 10s to finish. The message of an interrupted command is redelivered at once.
A command that has succeeded counts even if the consumer was suspended or cut off meanwhile.
Exit code ` + strconv.Itoa(rejectExitCode) + ` rejects the message, making it a dead letter. A command that exceeds
--handler-timeout has failed: it gets SIGTERM, and SIGKILL 5s later.

The command receives the content on standard input, and NEKOQ_MESSAGE_ID, NEKOQ_MESSAGE_KEY,
NEKOQ_MESSAGE_TOPIC and NEKOQ_MESSAGE_ATTEMPT in its environment. A message that was published
within a trace also has TRACEPARENT and TRACESTATE.`,
		Example: "  nekoq mq sub mail\n  nekoq mq sub mail --concurrency 4 -- ./send-mail.sh\n  nekoq mq sub mail --group audit -o json >> audit.ndjson",
	}
	f := cmd.Flags()
	f.StringVarP(&sub.Group, "group", "g", "", "consumer group (default: the queue's default group)")
	f.IntVar(&sub.Workers, "concurrency", 1, "maximum concurrent commands")
	syntax.Alias(f, "concurrency", "workers")
	syntax.DurationFlag(f, &sub.AckWait, "ack-wait", "time without contact after which a message is redelivered (default: the queue's; in place of 5s, 15s or a longer step of its back-off)")
	syntax.DurationFlag(f, &timeout, "handler-timeout", "maximum time for the command to handle one message (0 is unlimited)")
	f.IntVarP(&count, "count", "n", 0, "exit after this many messages (0 is unlimited)")
	raw := f.Bool("raw", false, "print only the content of each message, followed by a newline")

	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if sub.Workers < 1 || sub.Workers > 1000 {
			return errs.Invalid("--concurrency", sub.Workers, "1 to 1000")
		}
		if count > 0 && sub.Workers > 1 {
			return errs.New(errs.InvalidArgument, "--count requires --concurrency 1")
		}
		if timeout < 0 {
			return errs.Invalid("--handler-timeout", timeout, "a positive duration, or 0 for no limit")
		}
		if timeout > 0 && len(args) == 1 {
			return errs.New(errs.InvalidArgument, "--handler-timeout requires a command after --")
		}
		if len(args) > 1 {
			if err := child.CheckProgram(args[1]); err != nil {
				return err
			}
		}

		shutdown, stopListening := signal.NotifyContext(cmd.Context(), syscall.SIGTERM, syscall.SIGHUP)
		defer stopListening()
		graceEnded, release := endAfter(shutdown, shutdownGrace)
		defer release()
		receiving, stopReceiving := context.WithCancel(shutdown)
		defer stopReceiving()
		printing, failPrinting := context.WithCancelCause(context.Background())
		defer failPrinting(nil)

		var received atomic.Int64 // handlers run concurrently
		sub.Queue = args[0]
		sub.Prefetch = sub.Workers // otherwise it would take messages beyond --count, or beyond what a pipe reads
		sub.Handle = func(held context.Context, m *client.Message) error {
			if received.Add(1) == int64(count) {
				stopReceiving()
			}
			if len(args) == 1 {
				err := a.printUnlessStopped(graceEnded, m, *raw)
				if err == nil || err == child.ErrInterrupted {
					return err
				}

				// With a full disk, all further messages would fail too, and end as dead letters.
				failPrinting(fmt.Errorf("cannot print message %s, which stays in the queue: %w", m.ID, err))
				stopReceiving()
				return child.ErrInterrupted
			}

			// runHandler fails if the command was signalled, so its success may be acknowledged late.
			held = ctxwatch.Unwatched(held)
			ctx, cancel := withHandlerTimeout(held, timeout)
			defer cancel()
			defer context.AfterFunc(graceEnded, cancel)()
			defer context.AfterFunc(cmd.Context(), func() {
				if client.IsDenied(context.Cause(cmd.Context())) { // no grace period: the message cannot be acknowledged
					cancel()
				}
			})()
			return a.runHandler(ctx, held, shutdown, m, args[1:])
		}
		if err := a.WithRetryingClient(func(c *client.Client) error { return c.MQ().Subscribe(receiving, sub) }); err != nil {
			return err
		}
		return context.Cause(printing)
	}
	return cmd
}

var errHandlerTimeout = errors.New("timeout: the handler exceeded its time limit")

// withHandlerTimeout returns the context of one command. Subscription.Timeout would abandon a command that is slow
// to stop, and start the next one beside it. A process can be killed instead.
func withHandlerTimeout(ctx context.Context, timeout time.Duration) (context.Context, context.CancelFunc) {
	if timeout == 0 {
		return context.WithCancel(ctx)
	}
	return context.WithTimeoutCause(ctx, timeout, fmt.Errorf("%w of %v", errHandlerTimeout, timeout))
}

// endAfter returns a context that ends some time after ctx.
func endAfter(ctx context.Context, delay time.Duration) (context.Context, context.CancelFunc) {
	later, cancel := context.WithCancel(context.WithoutCancel(ctx))
	go func() {
		defer cancel()
		if wake.Wait(later, ctx.Done()) {
			sleep.For(later, delay)
		}
	}()
	return later, cancel
}

// printUnlessStopped prints a message. It gives up when ctx ends, because a write blocks for as long as nobody reads
// the pipe.
func (a *app) printUnlessStopped(ctx context.Context, m *client.Message, raw bool) error {
	printed := make(chan error, 1)
	go func() { printed <- a.printMessage(m, raw) }()

	select {
	case err := <-printed:
		return err
	case <-ctx.Done():
		return child.ErrInterrupted
	}
}

func (a *app) printMessage(m *client.Message, raw bool) error {
	if a.Output == "json" && !raw {
		m.Content = mqapi.ContentOf(m.Bytes())
		return a.PrintJSONLine(m)
	}
	text := string(m.Bytes()) + "\n"
	if !raw {
		text = fmt.Sprintf("%s %s %s\n", m.ID, output.OrDash(output.Printable([]byte(m.Key), 0)), output.Printable(m.Bytes(), 0))
	}
	_, err := a.Stdout.Write([]byte(text))
	return err
}

// runHandler runs command with the message on its standard input. Exit code 0 acknowledges the message,
// rejectExitCode makes it a dead letter, and any other failure leads to a redelivery. The end of ctx asks the
// command to stop, and the end of held means that the message is about to be lost. shutdown ends when the
// consumer is asked to stop.
func (a *app) runHandler(ctx, held, shutdown context.Context, m *client.Message, command []string) error {
	c := exec.CommandContext(ctx, command[0], command[1:]...)
	c.Stdin, c.Stdout, c.Stderr = bytes.NewReader(m.Bytes()), a.Stdout, a.Stderr
	key := strings.ReplaceAll(m.Key, "\x00", "%00") // an environment cannot hold NUL
	c.Env = append(child.HandlerEnviron(ctx, a.Environ), "NEKOQ_MESSAGE_ID="+m.ID, "NEKOQ_MESSAGE_KEY="+key, "NEKOQ_MESSAGE_TOPIC="+m.Topic,
		"NEKOQ_MESSAGE_ATTEMPT="+strconv.FormatUint(m.Attempt, 10))
	c.WaitDelay = 5 * time.Second

	// The SDK leaves a fifth of the ack wait. The command gets half of that to exit.
	limit, release := endAfter(held, time.Duration(m.AckWait)/10)
	defer release()

	err := child.RunUntil(limit, c)
	if err == nil {
		return nil
	}

	// A command that has obeyed SIGTERM by exiting with 0 gets here too.
	switch {
	case held.Err() != nil:
		err = context.Cause(held)
	case errors.Is(context.Cause(ctx), errHandlerTimeout):
		err = context.Cause(ctx)
	case ctx.Err() != nil, child.WasStoppedWithParent(shutdown, err):
		err = child.ErrInterrupted
	}
	a.Notef("message %s, delivery %d: %v", m.ID, m.Attempt, err)
	if status, ok := errors.AsType[exit.Status](err); ok && status == rejectExitCode {
		return client.Reject(err)
	}
	return err
}

func (a *app) mqPull() *cobra.Command {
	req := client.TakeMessages{}
	cmd := &cobra.Command{
		Use: "pull QUEUE", Aliases: []string{"take"}, Short: "Receive messages, to acknowledge later by receipt", Args: cobra.ExactArgs(1),
		Long: `Receive messages from a queue. Acknowledge each by its receipt ("nekoq mq ack") within the ack wait,
or it is redelivered.`,
		Example: `  nekoq mq pull mail
  nekoq mq pull mail -n 10 --wait 30s --ack
  nekoq mq ack mail "$(nekoq mq pull mail -o json | jq -r '.messages[0].receipt')"`,
	}

	f := cmd.Flags()
	f.StringVarP(&req.Group, "group", "g", "", "consumer group (default: the queue's default group)")
	f.IntVarP(&req.Max, "limit", "n", 1, "maximum number of messages")
	syntax.Alias(f, "limit", "max")
	syntax.DurationFlag(f, &req.Wait, "wait", "maximum time to wait for the first message")
	syntax.DurationFlag(f, &req.AckWait, "ack-wait", "time to acknowledge the messages before redelivery (default: the queue's)")
	ack := f.Bool("ack", false, "acknowledge the messages after printing them")

	cmd.RunE = a.RunWithClient(func(ctx context.Context, c *client.Client, args []string) error {
		req.Queue, req.Member = args[0], "nekoq-cli"
		messages, err := c.MQ().Take(ctx, req)
		if err == nil && len(messages) == 0 {
			a.Warn(explainEmptyPull(ctx, c, req.Queue, req.Group))
		}
		for i := range messages {
			messages[i].Content = mqapi.ContentOf(messages[i].Bytes())
		}
		err = a.PrintResponse(err, mqapi.Taken{Messages: append([]client.Message{}, messages...)}, func(t *output.Table) {
			if len(messages) == 0 {
				t.Row("no messages")
				return
			}
			t.Row("ID", "KEY", "DELIVERY", "CONTENT", "RECEIPT")
			for i := range messages {
				m := &messages[i]
				t.Row(m.ID, m.Key, m.Attempt, output.Printable(m.Bytes(), output.MaxValueWidth), m.Receipt)
			}
		})

		if err != nil || !*ack || len(messages) == 0 {
			return err
		}
		return c.MQ().Ack(ctx, args[0], messages...)
	})
	return cmd
}

// printMessages prints a page of messages, or returns err if the request failed. extraHeader and
// extraCell supply the last column.
func (a *app) printMessages(err error, list *mqapi.MessageList, extraHeader string, extraCell func(m *client.Message) any) error {
	return a.PrintResponse(err, list, func(t *output.Table) {
		t.Row("ID", "TOPIC", "KEY", "PUBLISHED", "CONTENT", extraHeader)
		for i := range list.Messages {
			m := &list.Messages[i]
			t.Row(m.ID, m.Topic, m.Key, m.Published.Format(time.RFC3339), output.Printable(m.Bytes(), output.MaxValueWidth), extraCell(m))
		}
		if list.NextPageToken != "" {
			t.Text("...\n")
		}
	})
}
