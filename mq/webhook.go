package mq

import (
	"cmp"
	"context"
	"maps"
	"net/url"
	"regexp"
	"slices"
	"strings"
	"sync"
	"time"

	"nekoq/internal/leader"
	"nekoq/mq/api"
	"nekoq/mq/internal/table"
	"nekoq/mq/webhook"
	"nekoq/services/errs"
	"nekoq/services/notify"
	"nekoq/services/operation"
	"nekoq/services/outgoing"
	"nekoq/services/owner"
	"nekoq/services/replica"
	"nekoq/services/watch"
)

// maxWebhookRate is the highest rate limit, in requests per minute.
const maxWebhookRate = 6_000_000

var dnsName = regexp.MustCompile(`^[A-Za-z0-9_-]+(\.[A-Za-z0-9_-]+)*$`)

// SetWebhook sends the messages of a group to a URL from now on.
func (s *Service) SetWebhook(ctx context.Context, r *api.Webhook) (*api.Webhook, error) {
	hook, err := s.parseWebhook(r)
	if err != nil {
		return nil, err
	}
	if err := s.sealWebhookSecrets(ctx, r, hook); err != nil {
		return nil, err
	}
	if hook.Owner, err = s.owners.Caller(ctx); err != nil {
		return nil, err
	}

	kind := table.KindSetWebhook
	if hook.HasOptions() {
		kind = table.KindSetWebhookWithOptions
	}

	stored, _, err := replica.SubmitFor[table.Webhook](ctx, s.replica, kind, &table.SetWebhook{Queue: r.Queue, Group: r.Group, Webhook: *hook})
	return s.shownWebhook(r.Queue, r.Group, &stored), err
}

// parseWebhook validates a definition. The secrets of its result are not encrypted yet.
func (s *Service) parseWebhook(r *api.Webhook) (*table.Webhook, error) {
	to, err := url.Parse(r.URL)
	if err != nil || to.Scheme != "http" && to.Scheme != "https" || to.Host == "" || len(r.URL) > 2048 {
		return nil, errs.Invalid("url", outgoing.RedactURL(r.URL), "a URL such as https://shop.example/messages, up to 2048 bytes")
	}
	if err := s.outgoing.CheckURL(to); err != nil {
		return nil, err
	}

	timeout := cmp.Or(time.Duration(r.Timeout), 10*time.Second)
	switch {
	case r.Parallel < 0 || r.Parallel > 100:
		return nil, errs.Invalid("parallel", r.Parallel, "1 to 100")
	case timeout < 100*time.Millisecond || timeout > 10*time.Minute:
		return nil, errs.Invalid("timeout", r.Timeout, "100ms to 10m")
	case r.Format != "" && r.Format != "raw" && r.Format != "cloudevents":
		return nil, errs.Invalid("format", r.Format, "raw or cloudevents")
	case r.Origin != "" && !dnsName.MatchString(r.Origin):
		return nil, errs.Invalid("origin", r.Origin, "a DNS name such as events.shop.example")
	case r.Rate < 0 || r.Rate > maxWebhookRate:
		return nil, errs.Invalid("rate", r.Rate, "0 (no limit) to "+text(maxWebhookRate)+" requests per minute")
	case r.PreviousSecret != "" && r.Secret == "":
		return nil, errs.New(errs.InvalidArgument, "previous_secret: requires the new secret in the same request").With(errs.Detail{Field: "previous_secret"})
	}

	if _, err := notify.ParseKey("secret", r.Secret); err != nil {
		return nil, err
	}
	if _, err := notify.ParseKey("previous_secret", r.PreviousSecret); err != nil {
		return nil, err
	}

	hook := &table.Webhook{
		URL: r.URL, Secret: r.Secret, Parallel: uint64(cmp.Or(r.Parallel, 4)), Timeout: millis(timeout), Events: r.Format == "cloudevents",
		PreviousSecret: r.PreviousSecret, Origin: r.Origin, Rate: uint64(r.Rate), Status: table.WebhookStatus{Disabled: r.Disabled},
	}
	if r.Headers != nil {
		hook.Headers, err = webhook.CanonicalHeaders(*r.Headers)
	}
	if _, ok := hook.Headers["Authorization"]; ok && to.User != nil {
		return nil, errs.Invalid("headers", "Authorization", "either this header or a user in the url")
	}
	return hook, err
}

func (s *Service) shownWebhook(queue, group string, w *table.Webhook) *api.Webhook {
	shown := &api.Webhook{
		Queue: queue, Group: group, URL: outgoing.RedactURL(w.URL), Signed: w.Secret != "", Parallel: int(w.Parallel), Timeout: operation.Duration(duration(w.Timeout)), Format: "raw",
		Origin: w.Origin, Rate: int(w.Rate), Disabled: w.Status.Disabled, Error: w.Status.Problem, Changed: shownChange(&w.Stamp),
		Owner: w.EffectiveOwner().User, Blocked: owner.Reason(s.checkWebhookOwner(queue, w)),
	}
	if w.Events {
		shown.Format = "cloudevents"
	}
	if until := moment(w.Status.PausedUntil); time.Until(until) > 0 {
		shown.PausedUntil = until
	}

	if len(w.Headers) > 0 {
		shown.Headers = &api.WebhookHeaders{}
		for name := range w.Headers {
			(*shown.Headers)[name] = outgoing.Hidden
		}
	}
	return shown
}

// ListWebhooks gives the webhooks of a queue, or all.
func (s *Service) ListWebhooks(ctx context.Context, r *api.ListWebhooksRequest) (*api.WebhookList, error) {
	view, err := s.view(ctx, false)
	if err != nil {
		return nil, err
	}
	defer view.Release()
	list := &api.WebhookList{Webhooks: []api.Webhook{}}
	err = table.ScanWebhooks(view, func(queue, group string, w table.Webhook) {
		if r.Queue == "" || r.Queue == queue {
			list.Webhooks = append(list.Webhooks, *s.shownWebhook(queue, group, &w))
		}
	})
	return list, err
}

// DeleteWebhook leaves the messages of a group to those who take them.
func (s *Service) DeleteWebhook(ctx context.Context, r *api.DeleteWebhookRequest) (*api.Deleted, error) {
	_, res, err := replica.SubmitFor[table.Webhook](ctx, s.replica, table.KindDeleteWebhook, &table.Named{Name: r.Queue, Group: r.Group})
	return &api.Deleted{Revision: res.Revision}, err
}

// leadWebhooks runs a sender for each webhook while this node leads.
func (s *Service) leadWebhooks(ctx context.Context, _ uint64) {
	all := senders{running: map[poolKey]*sender{}}
	defer all.wg.Wait()

	var changed []poolKey
	noteChanges := func(events []watch.Event, missed bool) {
		all.current = all.current && !missed
		for _, e := range events {
			if change := e.Data.(table.TopologyEvent); change.Kind == "webhook" || change.Kind == "group" && change.Deleted {
				queue, group, _ := strings.Cut(change.Name, "/")
				changed = append(changed, poolKey{queue, group})
			}
		}
	}

	loop := leader.Loop{
		Events:        s.events,
		Subscriptions: []leader.Subscription{{Topic: table.TopicTopology, Handle: noteChanges, Buffer: watch.DefaultBuffer}},
	}
	loop.Run(ctx, func(leader.Wakeup) leader.Next {
		if !all.current || len(changed) > 0 {
			s.runSenders(ctx, &all, changed)
			changed = nil
		}
		return leader.Wait()
	})
}

// senders are the senders of one term of leadership.
type senders struct {
	running map[poolKey]*sender
	wg      sync.WaitGroup
	current bool // no change has been missed
}

// runSenders starts, replaces or stops the senders of the changed groups, or of all unless they are current.
func (s *Service) runSenders(ctx context.Context, all *senders, groups []poolKey) {
	view, err := s.view(ctx, true)
	if err != nil {
		all.current = false
		return
	}
	defer view.Release()

	if !all.current {
		all.current = true
		groups = slices.Collect(maps.Keys(all.running))
		err = table.ScanWebhooks(view, func(queue, group string, _ table.Webhook) { groups = append(groups, poolKey{queue, group}) })
		if err != nil {
			s.log.Error("mq: cannot read the webhooks", "error", err)
		}
	}

	for _, key := range groups {
		hook, err := table.ReadWebhook(view, key.queue, key.group)
		if err != nil {
			s.log.Error("mq: cannot read a webhook", "queue", key.queue, "group", key.group, "error", err)
			continue
		}

		old := all.running[key]
		if old != nil && old.hook.Revision != hook.Revision {
			old.drain()
			delete(all.running, key)
		}
		if hook.Revision != 0 && all.running[key] == nil {
			next := newSender(ctx, s, key, hook)
			all.running[key] = next
			all.wg.Go(func() { next.run(old) })
		}
	}
}
