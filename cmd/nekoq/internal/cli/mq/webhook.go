package mq

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"nekoq/client"
	"nekoq/cmd/nekoq/internal/cli/invocation"
	"nekoq/cmd/nekoq/internal/cli/output"
	"nekoq/cmd/nekoq/internal/cli/syntax"
	"nekoq/internal/vhost"
	mqapi "nekoq/mq/api"
	"nekoq/services/errs"
)

func (a *app) mqWebhooks() *cobra.Command {
	list := func(ctx context.Context, c *client.Client, args []string) error {
		all, err := client.Call(ctx, c, &mqapi.ListWebhooks, &mqapi.ListWebhooksRequest{VirtualHost: a.vhost, Queue: strings.Join(args, "")})
		return a.PrintResponse(err, all, func(t *output.Table) { showWebhooks(t, all.Webhooks) })
	}

	cmd := &cobra.Command{
		Use: "webhooks", Aliases: []string{"webhook"}, Short: "List or manage webhooks, which deliver messages to URLs",
		Args: cobra.NoArgs, RunE: a.RunWithClient(list),
		Long: `List or manage webhooks. Each message is sent as a POST request, and a 2xx response acknowledges it.
A failed message is retried after the queue's back-off or ack wait, and becomes a dead letter after
its last delivery. A 410 response disables the webhook until you enable it.`,
		Example: "  nekoq mq webhooks create mail https://shop.example/messages --secret \"$SECRET\" --header \"Authorization=Bearer $TOKEN\"",
	}

	remove := &cobra.Command{Use: "delete QUEUE", Short: "Delete a webhook, leaving the messages to consumers", Args: cobra.ExactArgs(1)}
	group := addGroupFlag(remove)
	remove.RunE = a.RunWithClient(func(ctx context.Context, c *client.Client, args []string) error {
		_, err := client.Call(ctx, c, &mqapi.DeleteWebhook, &mqapi.DeleteWebhookRequest{Queue: args[0], Group: *group})
		return a.PrintDeleted(args[0], err)
	})

	cmd.AddCommand(a.webhookCreate(), a.webhookEnable(), &cobra.Command{
		Use:   "list [QUEUE]",
		Short: "List webhooks",
		Args:  cobra.MaximumNArgs(1),
		RunE:  a.RunWithClient(list),
	}, remove)
	a.CompleteSubcommands(cmd, a.queueNames)
	return cmd
}

func (a *app) webhookCreate() *cobra.Command {
	var given mqapi.Webhook
	cmd := &cobra.Command{
		Use: "create QUEUE [URL]", Short: "Create the webhook of a queue, or update the given settings", Args: cobra.RangeArgs(1, 2),
		Long: `Create the webhook of a queue, or update the given settings and headers. Without URL, the webhook
keeps its own. A new URL needs the secret and the headers again. --secret "" removes the signature,
and --header "" the headers that you do not give.`,
		Example: "  nekoq mq webhooks create mail https://shop.example/messages --secret \"$SECRET\"\n  nekoq mq webhooks create mail --concurrency 8",
	}
	f := cmd.Flags()
	f.StringVarP(&given.Group, "group", "g", "", "consumer group (default: the queue's default group)")
	f.StringVar(&given.Secret, "secret", "", "Standard Webhooks signing key: whsec_ (HMAC) or whsk_ (Ed25519) plus base64, or any other text")
	f.StringVar(&given.PreviousSecret, "previous-secret", "", "second signing key during a rotation; requests carry both signatures")
	headers := f.StringArrayP("header", "H", nil, "request header, as NAME=VALUE or 'NAME: VALUE'; stored encrypted (repeatable)")
	f.StringVar(&given.Origin, "origin", "",
		"DNS name of the sender; messages wait until the endpoint consents in the CloudEvents validation handshake")
	f.IntVar(&given.Rate, "rate", 0, "maximum requests per minute (default no limit)")
	f.BoolVar(&given.Disabled, "disabled", false, "disable the webhook; messages wait in the queue")
	f.IntVar(&given.Parallel, "concurrency", 0, "maximum concurrent requests (default 4)")
	syntax.Alias(f, "concurrency", "parallel")
	syntax.DurationFlag(f, &given.Timeout, "request-timeout", "timeout of each webhook request (default 10s)")
	f.StringVar(&given.Format, "format", "", "request body: raw (default) for the message content, or cloudevents for a JSON CloudEvent")

	cmd.RunE = a.RunUpdate(func(ctx context.Context, c *client.Client, args []string) (err error) {
		hook := given
		hook.Queue, hook.URL = args[0], strings.Join(args[1:], "")
		if hook.Headers, err = parseWebhookHeaders(*headers); err != nil {
			return err
		}

		stored, err := invocation.FindStored(ctx, a.State, c, &mqapi.ListWebhooks, &mqapi.ListWebhooksRequest{Queue: hook.Queue},
			func(l *mqapi.WebhookList) []mqapi.Webhook { return l.Webhooks },
			func(w mqapi.Webhook) bool { return w.Queue == hook.Queue && w.Group == hook.Group })
		if err != nil {
			return err
		}
		if len(args) == 1 && !stored.Found {
			return errs.New(errs.InvalidArgument, "missing URL: queue %q has no webhook for consumer group %q yet", hook.Queue, hook.Group)
		}

		old := stored.Value
		if len(args) == 1 {
			hook.URL = old.URL
		}
		if slices.Contains(*headers, "") {
			old.Headers = nil
		}
		keepWebhookSettings(f, &hook, &old)
		if err := keepWebhookSecrets(f, &hook, &old); err != nil {
			return err
		}

		saved, err := client.Call(ctx, c, &mqapi.SetWebhook, &hook)
		if err == nil && saved.Disabled && !given.Disabled {
			a.Notef(`the webhook is still disabled; "nekoq mq webhooks enable" resumes it`)
		}
		return a.PrintSaved(stored.WriteError(err, "the webhook of queue", hook.Queue), saved, "the webhook of queue", vhost.Local(hook.Queue))
	})
	return cmd
}

// keepWebhookSettings copies the settings whose flags were not given from the stored webhook.
func keepWebhookSettings(f *pflag.FlagSet, hook, stored *mqapi.Webhook) {
	hook.IfRevision = &stored.Revision
	syntax.Keep(f, "origin", &hook.Origin, stored.Origin)
	syntax.Keep(f, "rate", &hook.Rate, stored.Rate)
	syntax.Keep(f, "concurrency", &hook.Parallel, stored.Parallel)
	syntax.Keep(f, "request-timeout", &hook.Timeout, stored.Timeout)
	syntax.Keep(f, "format", &hook.Format, stored.Format)

	// That the old endpoint is gone says nothing about a new one.
	if leavesGoneEndpoint := stored.Error != "" && hook.URL != stored.URL; !leavesGoneEndpoint {
		syntax.Keep(f, "disabled", &hook.Disabled, stored.Disabled)
	}
}

// keepWebhookSecrets asks the server to keep the signing keys and the headers that were not given. It does that only
// for the URL as it shows it, so that nobody can have them sent elsewhere, or confirm a guess of the URL's secret parts.
func keepWebhookSecrets(f *pflag.FlagSet, hook, stored *mqapi.Webhook) error {
	var kept []string
	if stored.Signed && !f.Changed("secret") {
		if f.Changed("previous-secret") {
			return errs.New(errs.InvalidArgument, "--previous-secret needs --secret; --secret alone ends a rotation")
		}
		hook.Signed = true
		kept = append(kept, "--secret")
	}

	if stored.Headers != nil {
		hook.Headers = cmp.Or(hook.Headers, &mqapi.WebhookHeaders{})
		given := slices.Collect(maps.Keys(*hook.Headers))
		for _, name := range slices.Sorted(maps.Keys(*stored.Headers)) {
			if !slices.ContainsFunc(given, func(other string) bool { return strings.EqualFold(other, name) }) {
				(*hook.Headers)[name] = (*stored.Headers)[name]
				kept = append(kept, "--header "+name)
			}
		}
	}

	if len(kept) > 0 && hook.URL != stored.URL {
		return errs.New(errs.InvalidArgument, "the URL is new or has secret parts, so it needs these again: %s; "+
			`pass them, remove them with --secret "" or --header "", or leave out the URL to keep the present one`, strings.Join(kept, ", "))
	}
	return nil
}

func (a *app) webhookEnable() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "enable QUEUE",
		Short: "Resume a webhook that is disabled, paused or blocked, and become its owner",
		Args:  cobra.ExactArgs(1),
	}
	group := addGroupFlag(cmd)
	cmd.RunE = a.RunUpdate(func(ctx context.Context, c *client.Client, args []string) error {
		all, err := client.Call(ctx, c, &mqapi.ListWebhooks, &mqapi.ListWebhooksRequest{Queue: args[0]})
		if err != nil {
			return err
		}
		i := slices.IndexFunc(all.Webhooks, func(w mqapi.Webhook) bool { return w.Queue == args[0] && w.Group == *group })
		if i < 0 {
			return errs.New(errs.NotFound, "queue %q has no webhook for consumer group %q", args[0], *group)
		}

		all.Webhooks[i].Disabled, all.Webhooks[i].IfRevision = false, &all.Webhooks[i].Revision
		stored, err := client.Call(ctx, c, &mqapi.SetWebhook, &all.Webhooks[i])
		return a.PrintResponse(err, stored, func(t *output.Table) { showWebhooks(t, []mqapi.Webhook{*stored}) })
	})
	return cmd
}

// parseWebhookHeaders parses headers of the form NAME=VALUE or "NAME: VALUE". Its errors never include a
// value, which may be a secret.
func parseWebhookHeaders(lines []string) (*mqapi.WebhookHeaders, error) {
	if len(lines) == 0 {
		return nil, nil // keeps the stored headers
	}

	headers := mqapi.WebhookHeaders{}
	for i, line := range lines {
		if line == "" { // removes the stored headers
			continue
		}
		sep := strings.IndexAny(line, "=:")
		if sep < 0 {
			return nil, errs.New(errs.InvalidArgument, "--header: header %d is not NAME=VALUE", i+1)
		}
		if _, repeated := headers[line[:sep]]; repeated {
			return nil, errs.Invalid("--header", line[:sep], "each name once")
		}
		headers[line[:sep]] = strings.TrimSpace(line[sep+1:])
	}
	return &headers, nil
}

func webhookStatus(w *mqapi.Webhook) string {
	switch {
	case w.Blocked != "":
		return "blocked: " + w.Blocked
	case w.Disabled:
		return strings.TrimSuffix("disabled: "+w.Error, ": ")
	case w.QueuePaused:
		return "waiting: its queue or consumer group is paused"
	case !w.PausedUntil.IsZero():
		return "paused until " + w.PausedUntil.Local().Format(time.DateTime)
	case w.Error != "":
		return "failing: " + w.Error
	}
	return "active"
}

func showWebhooks(t *output.Table, all []mqapi.Webhook) {
	t.Row("QUEUE", "GROUP", "URL", "PARALLEL", "TIMEOUT", "FORMAT", "SIGNED", "HEADERS", "BY", "STATUS")
	for _, w := range all {
		var headers []string
		if w.Headers != nil {
			headers = slices.Sorted(maps.Keys(*w.Headers))
		}
		t.Row(w.Queue, w.Group, w.URL, w.Parallel, w.Timeout, w.Format, w.Signed, strings.Join(headers, ","), w.Actor, webhookStatus(&w))
	}
}
