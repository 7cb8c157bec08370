package mq

import (
	"context"
	"fmt"
	"net/url"
	"strings"

	"nekoq/internal/vhost"
	"nekoq/mq/api"
	"nekoq/mq/internal/table/queuetable"
	"nekoq/mq/internal/table/stored"
	"nekoq/mq/internal/table/topology"
	"nekoq/services/auth"
	"nekoq/services/console"
	"nekoq/services/errs"
	"nekoq/services/owner"
	"nekoq/services/state"
	"nekoq/services/watch"
)

// Subjects adds topology changes to the console's change stream. Individual messages are left out,
// because there may be thousands per second.
func (s *Service) Subjects() []console.Subject {
	return []console.Subject{{
		Kind:        "messages",
		Needs:       func(string) []auth.Demand { return toListTopology(vhost.Default) },
		ChangeNeeds: toSeeChange,
		Events: func(name string) (console.Events, error) {
			if name != "" {
				return console.Events{}, errs.Invalid("of", "messages:"+name, "messages, without a name")
			}
			return console.Events{Filter: watch.Filter{Topic: topology.TopicTopology}, Change: describeTopologyChange}, nil
		},
	}}
}

// toSeeChange returns what a reader needs, beyond the default virtual host, for a name from describeTopologyChange.
func toSeeChange(changed string) []auth.Demand {
	kind, name, _ := strings.Cut(changed, " ")
	switch kind {
	case "vhost":
		return []auth.Demand{api.OnVirtualHost(auth.Read, name)}
	case "group", "webhook":
		name, _, _ = strings.Cut(name, "/")
		name, _ = url.PathUnescape(name)
	}
	if host := vhost.Of(name); host != vhost.Default {
		return toListTopology(host)
	}
	return nil
}

func toListTopology(host string) []auth.Demand {
	return append(api.ListTopics.Needs(&api.ListTopicsRequest{VirtualHost: host}), api.ListQueues.Needs(&api.ListQueuesRequest{VirtualHost: host})...)
}

func describeTopologyChange(e *watch.Event) (console.NamedChange, bool) {
	change := e.Data.(topology.Event)
	if change.Kind == "group" || change.Kind == "webhook" {
		change.Name = url.PathEscape(change.Name) + "/" + change.Group
	}
	return console.NamedChange{Name: change.Kind + " " + change.Name, Deleted: change.Deleted}, true
}

// Finders returns the console's searches: topics and queues by name or description, and messages by content.
func (s *Service) Finders() []console.Finder {
	return []console.Finder{
		{Kind: "topics", Find: s.findTopics},
		{Kind: "queues", Find: s.findQueues},
		{Kind: "messages", Contents: true, Find: s.findMessages},
	}
}

func (s *Service) findTopics(_ context.Context, q *console.Query) error {
	s.topology().AscendTopics("", func(name string, topic topology.Topic) bool {
		return matchDefinition(q, "topics", name, topic.Description, api.GetTopic.Needs(&api.GetTopicRequest{Topic: name}))
	})
	return nil
}

func (s *Service) findQueues(_ context.Context, q *console.Query) error {
	s.topology().AscendQueues("", func(name string, queue topology.Queue) bool {
		return matchDefinition(q, "queues", name, queue.Description, api.GetQueue.Needs(&api.GetQueueRequest{Queue: name}))
	})
	return nil
}

// matchDefinition offers one of the "topics" or "queues" to a search, and reports whether the search goes on.
func matchDefinition(q *console.Query, kind, name, description string, needs []auth.Demand) bool {
	if !q.Go([]byte(name)) {
		return false
	}
	if rank := max(q.Match(name), min(q.Match(description), console.InContents)); rank != console.None {
		q.Found(console.Found{Name: name, Snippet: description, Rank: rank, Link: portalLink(kind, name), Needs: needs})
	}
	return true
}

// findMessages searches the queued messages. Dead letters are searched with ListDead instead.
func (s *Service) findMessages(ctx context.Context, q *console.Query) error {
	view, err := s.view(ctx, true /* stale */)
	if err != nil {
		return err
	}
	defer view.Release()
	view.Until(ctx)

	topology.Read(view).AscendGroups(func(g topology.NamedGroup) bool {
		more := true
		err = queuetable.ScanMessages(view, g.Number, nil, func(_ []byte, w queuetable.QueuedMessage) bool {
			if more = q.Go([]byte(g.Queue)); !more {
				return false
			}

			if snippet, ok := matchMessage(q, w.Message); ok {
				q.Found(console.Found{
					Name: formatID(w.ID), Where: "queue " + g.Queue, Snippet: snippet, Rank: console.InContents,
					Link: portalLink("queues", g.Queue), Needs: api.Peek.Needs(&api.PeekRequest{Queue: g.Queue}),
				})
			}
			return true
		})
		return more && err == nil
	})
	return err
}

// matchMessage searches a stored message, and then its headers in the form NAME=VALUE, in which they are not stored.
func matchMessage(q *console.Query, encoded []byte) (snippet string, ok bool) {
	if snippet, ok := q.MatchContent(encoded); ok {
		return snippet, true
	}
	m, err := stored.DecodeMessage(encoded)
	if err != nil {
		return "", false
	}

	var headers []byte
	for _, h := range m.TextHeaders() {
		headers = fmt.Appendf(headers, "%s=%s ", h.Name, h.Value)
	}
	return q.MatchContent(headers)
}

// nearlyFullRatio is the fraction of a queue's limit at which the console warns.
const nearlyFullRatio = 0.8

// Rules returns the console's checks for queues, limits and webhooks that need attention.
func (s *Service) Rules() []console.Rule {
	return []console.Rule{
		{Code: "queue_nearly_full", Judge: s.fullQueueNotices},
		{Code: "limit_nearly_reached", Judge: s.hosts.notices},
		s.hosts.maxQueuesRule(),
		{Code: "limit_nearly_reached", Judge: s.limiter.notices},
		{Code: "dead_letters", Judge: s.deadLetterNotices},
		{Code: "prepared_undecided", Judge: s.undecidedNotices},
		{Code: "dead_letters_half_full", Judge: s.deadBudgetNotices},
		{Code: "dead_limits_pinned", Judge: s.pinnedDeadLimitNotices},
		{Code: "webhook_failing", Judge: s.failingWebhookNotices},
		{Code: "definitions_failed", Judge: s.startup.notices},
		{Code: owner.Code, Judge: s.webhooks.blockedNotices},
	}
}

func queueSource(queue string) auth.Resource {
	return auth.Resource{Service: "mq", Kind: "queue", Name: queue}
}

// groupSubject names a consumer group. Notices with the same code and subject are merged, so each group needs its own.
func groupSubject(queue, group string) string {
	if group == "" {
		return "queue " + queue
	}
	return "queue " + queue + " (group " + group + ")"
}

func groupLink(g topology.NamedGroup, query url.Values) string {
	if g.Name != "" {
		query.Set("group", g.Name)
	}
	return strings.TrimSuffix(portalLink("queues", g.Queue)+"?"+query.Encode(), "?")
}

func (s *Service) fullQueueNotices(ctx context.Context) (notices []console.Notice) {
	s.forEachNonEmptyGroup(ctx, func(g topology.NamedGroup, queue topology.Queue, count queuetable.Count) {
		usage := usageOfRejectingLimits(&queue, &count)
		if usage < nearlyFullRatio {
			return
		}

		subject := groupSubject(g.Queue, g.Name)
		notice := console.Notice{
			Code: "queue_nearly_full", Severity: console.Warn, Subject: subject, Link: groupLink(g, url.Values{}), Source: queueSource(g.Queue),
			Text:   fmt.Sprintf("The %s is at %.0f%% of its limit and will reject messages when it is full", subject, 100*usage),
			Remedy: "Start more consumers, purge unneeded messages, or raise the limit",
		}
		switch {
		case queue.Paused || g.Paused:
			notice.Remedy = "It is paused: resume it, purge unneeded messages, or raise the limit"
		case !queue.Limits.IsZero():
			notice.Remedy = "Raise its rate or max_unacked, start more consumers, purge unneeded messages, or raise the limit"
		}
		if usage >= 0.999 {
			notice.Code, notice.Severity, notice.Text = "queue_full", console.Bad, "The "+subject+" is full, and publishes routed to it are rejected"
		}
		notices = append(notices, notice)
	})
	return notices
}

// usageOfRejectingLimits returns the highest fraction that a group uses of a limit at which publishes are rejected.
func usageOfRejectingLimits(queue *topology.Queue, count *queuetable.Count) (usage float64) {
	consider := func(used, limit uint64) {
		if limit > 0 {
			usage = max(usage, float64(used)/float64(limit))
		}
	}

	if !queue.DropOldest {
		messages, bytes := count.Used()
		consider(messages, queue.MaxMessages)
		consider(bytes, queue.MaxBytes)
	}

	q := queue.AMQP
	if q == nil || q.Overflow == topology.DropHead {
		return usage
	}
	if q.MaxLength != nil {
		consider(count.Messages-count.Held, *q.MaxLength)
	}
	if q.MaxLengthBytes != nil && count.Held == 0 { // DataBytes includes unacknowledged messages, and the limit does not
		consider(count.DataBytes, *q.MaxLengthBytes)
	}
	return usage
}

func (s *Service) deadLetterNotices(ctx context.Context) (notices []console.Notice) {
	s.forEachNonEmptyGroup(ctx, func(g topology.NamedGroup, _ topology.Queue, count queuetable.Count) {
		if count.Dead == 0 {
			return
		}

		subject, letters := groupSubject(g.Queue, g.Name), "1 dead letter"
		if count.Dead > 1 {
			letters = fmt.Sprintf("%d dead letters", count.Dead)
		}
		notices = append(notices, console.Notice{
			Code: "dead_letters", Severity: console.Warn, Subject: subject, Link: groupLink(g, url.Values{"show": {"dead"}}),
			Text: "The " + subject + " has " + letters, Remedy: "Inspect the dead letters, then redrive or delete them", Source: queueSource(g.Queue),
		})
	})
	return notices
}

func (s *Service) failingWebhookNotices(ctx context.Context) (notices []console.Notice) {
	s.webhooks.forEach(ctx, func(queue, group string, hook topology.Webhook) {
		subject := groupSubject(queue, group)
		notice := console.Notice{
			Code: "webhook_failing", Severity: console.Warn, Subject: subject, Link: "/portal/messages/webhooks", Source: queueSource(queue),
			Text: "The webhook of " + subject + " is failing", Remedy: "Read the webhook's error, and fix the endpoint",
		}
		if hook.Status.Disabled {
			notice.Text = "The webhook of " + subject + " is disabled, because the endpoint responded with 410 Gone"
			notice.Remedy = "Delete the webhook, or set it again"
		}
		if hook.Status.Problem != "" {
			notices = append(notices, notice)
		}
	})
	return notices
}

func (s *Service) forEachNonEmptyGroup(ctx context.Context, fn func(g topology.NamedGroup, queue topology.Queue, count queuetable.Count)) {
	view, err := s.view(ctx, true /* stale */)
	if err != nil {
		return
	}
	defer view.Release()
	forEachNonEmptyGroup(view, fn)
}

func forEachNonEmptyGroup(view *state.View, fn func(g topology.NamedGroup, queue topology.Queue, count queuetable.Count)) {
	topo := topology.Read(view)
	for _, number := range queuetable.ListNonEmptyGroups(view) {
		if g, ok := topo.GetGroupByNumber(number); ok {
			queue, _ := topo.GetQueue(g.Queue)
			fn(g, queue, queuetable.ReadCount(view, number))
		}
	}
}
