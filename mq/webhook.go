package mq

import (
	"cmp"
	"context"
	"maps"
	"net/url"
	"regexp"
	"slices"
	"sync"
	"time"

	"nekoq/internal/leader"
	"nekoq/internal/sealed"
	"nekoq/mq/api"
	"nekoq/mq/internal/table/topology"
	"nekoq/mq/webhook"
	"nekoq/services/auth"
	"nekoq/services/console"
	"nekoq/services/errs"
	"nekoq/services/notify"
	"nekoq/services/operation"
	"nekoq/services/outgoing"
	"nekoq/services/owner"
	"nekoq/services/record"
	"nekoq/services/replica"
	"nekoq/services/seal"
	"nekoq/services/state"
	"nekoq/services/watch"
)

// maxWebhookRate is the highest rate limit, in requests per minute.
const maxWebhookRate = 6_000_000

var dnsName = regexp.MustCompile(`^[A-Za-z0-9_-]+(\.[A-Za-z0-9_-]+)*$`)

// webhooks stores the definitions of webhooks, and starts their senders while this node leads.
type webhooks struct {
	node
	service  *Service // a sender is a consumer like any other
	keys     *seal.Keyring
	owners   owner.Checker
	outgoing *outgoing.Guard

	// Senders outlast the leadership, until their requests have ended; see webhook_stop.go.
	senders    sync.WaitGroup
	startMu    sync.Mutex      // keeps senders from starting after stopTaking
	taking     context.Context // ends when the node begins to stop
	stopTaking context.CancelFunc
	sending    context.Context // ends when the node aborts its requests
	abort      context.CancelFunc
}

func newWebhooks(s *Service, d *Deps) *webhooks {
	h := &webhooks{node: s.node, service: s, keys: cmp.Or(d.Keys, seal.NewKeyring()), owners: d.Owners, outgoing: d.Outgoing}
	h.sending, h.abort = context.WithCancel(context.Background())
	h.taking, h.stopTaking = context.WithCancel(h.sending)
	return h
}

// SetWebhook creates or replaces the webhook that pushes a group's messages to a URL.
func (s *Service) SetWebhook(ctx context.Context, req *api.Webhook) (*api.Webhook, error) {
	hook, err := s.webhooks.parse(req)
	if err != nil {
		return nil, err
	}
	if err := s.webhooks.encryptSecrets(ctx, req, hook); err != nil {
		return nil, err
	}
	if hook.Owner, err = s.webhooks.owners.Caller(ctx); err != nil {
		return nil, err
	}

	kind := topology.KindSetWebhook
	if hook.HasOptions() {
		kind = topology.KindSetWebhookWithOptions
	}

	to := replica.Conditional(s.replica, req.New, req.IfRevision, topology.GroupRow(topology.Webhooks, "the webhook of", req.Queue, req.Group))
	stored, _, err := replica.SubmitFor[topology.Webhook](ctx, to, kind,
		&topology.SetWebhook{Queue: req.Queue, Group: req.Group, Webhook: *hook})
	return s.webhooks.toAPI(req.Queue, req.Group, &stored), err
}

// parse validates a definition. The secrets of its result are not encrypted yet.
func (h *webhooks) parse(req *api.Webhook) (*topology.Webhook, error) {
	target, err := url.Parse(req.URL)
	isHTTP := err == nil && (target.Scheme == "http" || target.Scheme == "https")
	if !isHTTP || target.Host == "" || len(req.URL) > 2048 {
		return nil, errs.Invalid("url", outgoing.RedactURL(req.URL), "a URL such as https://shop.example/messages, up to 2048 bytes")
	}
	if err := h.outgoing.CheckURL(target); err != nil {
		return nil, err
	}

	timeout := cmp.Or(time.Duration(req.Timeout), 10*time.Second)
	switch {
	case req.Parallel < 0 || req.Parallel > 100:
		return nil, errs.Invalid("parallel", req.Parallel, "1 to 100")
	case timeout < 100*time.Millisecond || timeout > 10*time.Minute:
		return nil, errs.Invalid("timeout", req.Timeout, "100ms to 10m")
	case req.Format != "" && req.Format != "raw" && req.Format != "cloudevents":
		return nil, errs.Invalid("format", req.Format, "raw or cloudevents")
	case req.Origin != "" && !dnsName.MatchString(req.Origin):
		return nil, errs.Invalid("origin", req.Origin, "a DNS name such as events.shop.example")
	case req.Rate < 0 || req.Rate > maxWebhookRate:
		return nil, errs.Invalid("rate", req.Rate, "0 (no limit) to "+itoa(maxWebhookRate)+" requests per minute")
	case req.PreviousSecret != "" && req.Secret == "":
		return nil, errs.New(errs.InvalidArgument, "previous_secret: requires the new secret in the same request").
			With(errs.Detail{Field: "previous_secret"})
	}

	if _, err := notify.ParseKey("secret", req.Secret); err != nil {
		return nil, err
	}
	if _, err := notify.ParseKey("previous_secret", req.PreviousSecret); err != nil {
		return nil, err
	}

	hook := &topology.Webhook{
		URL: req.URL, Secret: req.Secret, Parallel: uint64(cmp.Or(req.Parallel, 4)),
		Timeout: record.Millis(timeout), Events: req.Format == "cloudevents",
		PreviousSecret: req.PreviousSecret, Origin: req.Origin, Rate: uint64(req.Rate), Status: topology.WebhookStatus{Disabled: req.Disabled},
	}
	if req.Headers != nil {
		hook.Headers, err = webhook.CanonicalHeaders(*req.Headers)
	}
	if _, ok := hook.Headers["Authorization"]; ok && target.User != nil {
		return nil, errs.Invalid("headers", "Authorization", "either this header or a user in the url")
	}
	return hook, err
}

// toAPI converts a stored webhook and redacts its secrets.
func (h *webhooks) toAPI(queue, group string, w *topology.Webhook) *api.Webhook {
	resp := describeWebhook(queue, group, w)
	resp.Error, resp.Owner, resp.Blocked = w.Status.Problem, w.EffectiveOwner().User, owner.Reason(h.checkOwner(queue, w))
	resp.QueuePaused = h.topology().IsPaused(queue, group)
	if until := fromUnixMillis(w.Status.PausedUntil); until.After(h.clock.Now()) {
		resp.PausedUntil = until
	}
	return resp
}

// describeWebhook is toAPI without the owner and the endpoint's status.
func describeWebhook(queue, group string, w *topology.Webhook) *api.Webhook {
	resp := &api.Webhook{
		Queue: queue, Group: group, URL: sealed.RedactURL(w.URL), Signed: w.Secret != "",
		Parallel: int(w.Parallel), Timeout: operation.Duration(record.Duration(w.Timeout)), Format: "raw",
		Origin: w.Origin, Rate: int(w.Rate), Disabled: w.Status.Disabled, Changed: toAPIChanged(&w.Stamp),
	}
	if w.Events {
		resp.Format = "cloudevents"
	}

	if len(w.Headers) > 0 {
		resp.Headers = &api.WebhookHeaders{}
		for name := range w.Headers {
			(*resp.Headers)[name] = outgoing.Hidden
		}
	}
	return resp
}

// ListWebhooks returns the webhooks of a queue, or of all queues.
func (s *Service) ListWebhooks(ctx context.Context, req *api.ListWebhooksRequest) (*api.WebhookList, error) {
	view, err := s.viewOfHost(ctx, req.VirtualHost, false /* stale */)
	if err != nil {
		return nil, err
	}
	defer view.Release()
	list, visible := &api.WebhookList{Webhooks: []api.Webhook{}}, auth.SightOf(ctx, "mq", "queue")
	err = topology.ScanWebhooks(view, func(queue, group string, w topology.Webhook) {
		if selects(req.VirtualHost, req.Queue, queue) && visible.Shows(queue) {
			list.Webhooks = append(list.Webhooks, *s.webhooks.toAPI(queue, group, &w))
		}
	})
	return list, err
}

// DeleteWebhook deletes a group's webhook. The messages stay available to other consumers.
func (s *Service) DeleteWebhook(ctx context.Context, req *api.DeleteWebhookRequest) (*api.Deleted, error) {
	_, res, err := replica.SubmitFor[topology.Webhook](ctx, s.replica, topology.KindDeleteWebhook, &topology.Named{Name: req.Queue, Group: req.Group})
	return &api.Deleted{Revision: res.Revision}, err
}

// checkOwner returns an error unless the webhook's owner still has permission to set it.
func (h *webhooks) checkOwner(queue string, hook *topology.Webhook) error {
	return h.owners.Check(hook.EffectiveOwner(), api.SetWebhook.Needs(&api.Webhook{Queue: queue})...)
}

// forEach calls fn for the webhooks of a stale read.
func (h *webhooks) forEach(ctx context.Context, fn func(queue, group string, hook topology.Webhook)) {
	_ = replica.WithView(ctx, h.replica, replica.Stale, func(view *state.View) error {
		return topology.ScanWebhooks(view, fn) // the leader logs corrupt rows
	})
}

// blockedNotices reports the webhooks that their owners may no longer run.
func (h *webhooks) blockedNotices(ctx context.Context) (notices []console.Notice) {
	h.forEach(ctx, func(queue, group string, hook topology.Webhook) {
		if err := h.checkOwner(queue, &hook); err != nil {
			notices = append(notices, owner.Notice("webhook "+groupLabel(queue, group), "/portal/messages/webhooks", err).About(queueSource(queue)))
		}
	})
	return notices
}

// lead runs a sender for each webhook while this node leads. It does not wait for their last requests, because the
// node could not lead again meanwhile.
func (h *webhooks) lead(ctx context.Context, _ uint64) {
	set := senderSet{running: map[groupKey]*sender{}}

	var changed []groupKey
	recordChanges := func(events []watch.Event, missed bool) {
		set.inSync = set.inSync && !missed
		for _, e := range events {
			if change := e.Data.(topology.Event); change.Kind == "webhook" || (change.Kind == "group" && change.Deleted) {
				changed = append(changed, groupKey{change.Name, change.Group})
			}
		}
	}

	loop := leader.Loop{
		Events:        h.events,
		Subscriptions: []leader.Subscription{{Topic: topology.TopicTopology, Handle: recordChanges, Buffer: watch.DefaultBuffer}},
	}
	loop.Run(ctx, func(leader.Wakeup) leader.Next {
		if !set.inSync || len(changed) > 0 {
			h.reconcileSenders(ctx, &set, changed)
			changed = nil
		}
		return leader.Wait()
	})
}

// senderSet holds the senders of one term of leadership.
type senderSet struct {
	running map[groupKey]*sender
	inSync  bool // no change has been missed
}

// reconcileSenders starts, replaces or stops the senders of the given groups to match the stored
// webhooks. If set is not in sync, it does so for all groups.
func (h *webhooks) reconcileSenders(ctx context.Context, set *senderSet, groups []groupKey) {
	view, err := h.view(ctx, true /* stale */)
	if err != nil {
		set.inSync = false
		return
	}
	defer view.Release()

	if !set.inSync {
		set.inSync = true
		groups = slices.Collect(maps.Keys(set.running))
		err = topology.ScanWebhooks(view, func(queue, group string, _ topology.Webhook) { groups = append(groups, groupKey{queue, group}) })
		if err != nil {
			h.log.Error("mq: cannot read the webhooks", "error", err)
		}
	}

	for _, key := range groups {
		hook, err := topology.ReadWebhook(view, key.queue, key.group)
		if err != nil {
			h.log.Error("mq: cannot read a webhook", "queue", key.queue, "group", key.group, "error", err)
			continue
		}

		old := set.running[key]
		if old != nil && old.hook.Revision != hook.Revision {
			old.drain()
			delete(set.running, key)
		}
		if hook.Revision != 0 && set.running[key] == nil {
			set.running[key] = h.startSender(ctx, key, hook, old)
		}
	}
}
