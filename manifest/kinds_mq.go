package manifest

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"nekoq/internal/vhost"
	"nekoq/manifest/api"
	"nekoq/manifest/internal/table"
	mqservice "nekoq/mq"
	mq "nekoq/mq/api"
	pipelines "nekoq/pipelines/api"
	"nekoq/services/errs"
	"nekoq/services/fielddiff"
	"nekoq/services/outgoing"
	"nekoq/services/state"
)

// Why an export leaves an object out.
const (
	ofAMQP      = `of AMQP clients; "nekoq mq definitions export" has most of them`
	ofJetStream = "of JetStream clients"
)

// originOf returns the foreign field for an object that belongs to a topic, a queue or both.
func originOf(d *draft, topic, queue string) string {
	return peek(d, func(v *state.View) string {
		amqp, jetStream := mqservice.DeclaredBy(v, topic, queue)
		return cmp.Or(when(amqp, ofAMQP), when(jetStream, ofJetStream))
	})
}

// inEachHost returns the read function of a kind that is listed by virtual host.
func inEachHost(read func(d *draft, host string, add func(object)) error) func(*draft, func(object)) error {
	return func(d *draft, add func(object)) error {
		for _, host := range peek(d, mqservice.VirtualHostNames) {
			if err := read(d, host, add); err != nil {
				return err
			}
		}
		return nil
	}
}

var virtualHostKind = define(kindOf[*api.VirtualHostItem]{
	list: "virtual_hosts",
	name: func(h *api.VirtualHostItem) string { return h.Name },
	read: func(d *draft, add func(object)) error {
		return each(d, &mq.ListVirtualHosts, &mq.ListVirtualHostsRequest{}, func(h *mq.VirtualHost) {
			if !h.Deleting {
				add(object{
					item:     &api.VirtualHostItem{Name: h.Name, VirtualHostSpec: h.VirtualHostSpec},
					revision: h.Revision,
					builtIn:  h.Name == vhost.Default,
					implicit: h.Name == vhost.Default && fielddiff.Text(h.VirtualHostSpec) == "{}",
				})
			}
		})
	},
	put: func(p *plan, h *api.VirtualHostItem, old *object) error {
		spec := h.VirtualHostSpec

		if current, exists := old.item.(*api.VirtualHostItem); exists {
			spec.MaxBytes = declaredLimit(spec.MaxBytes, current.MaxBytes)
			spec.MaxQueues = declaredLimit(spec.MaxQueues, current.MaxQueues)
			spec.MaxConnections = declaredLimit(spec.MaxConnections, current.MaxConnections)
		}
		return run(p, &mq.SetVirtualHost, &mq.SetVirtualHostRequest{
			VirtualHost:     h.Name,
			VirtualHostSpec: spec,
			IfRevision:      &old.revision,
		})
	},
	remove: func(p *plan, h *api.VirtualHostItem, _ *object) error {
		inUse := mqservice.RequireEmpty(p.ctx, p.deps.Replica, "", "", h.Name)
		if err := run(p, &mq.DeleteVirtualHost, &mq.DeleteVirtualHostRequest{VirtualHost: h.Name}); err != nil {
			return err // a denial comes first
		}
		return inUse
	},
	loses: onlyDefinition, // it must be empty, and its limits only reject
})

// declaredLimit returns what a request needs to give a virtual host the limit of its item. An item is the whole
// definition, whereas a request keeps a limit that it omits.
func declaredLimit(declared, current *int64) *int64 {
	if declared == nil && current != nil {
		return new(int64(mq.NoLimit))
	}
	return declared
}

var topicKind = define(kindOf[*api.TopicItem]{
	list:   "topics",
	name:   func(t *api.TopicItem) string { return t.Name },
	linked: true,
	read: inEachHost(func(d *draft, host string, add func(object)) error {
		return each(d, &mq.ListTopics, &mq.ListTopicsRequest{VirtualHost: host}, func(t *mq.Topic) {
			predeclared := t.Exchange != nil && strings.HasPrefix(vhost.Local(t.Name), "amq.")
			add(object{
				item:     &api.TopicItem{Name: t.Name, TopicSpec: mqservice.EffectiveSpec(t.TopicSpec)},
				revision: t.Revision,
				foreign:  originOf(d, t.Name, ""),
				implicit: predeclared && t.KeepAge == 0 && t.KeepBytes == 0 && t.KeepMessages == 0,
				omits:    omissionsOfTopic(t),
			})
		})
	}),
	put: func(p *plan, t *api.TopicItem, old *object) error {
		return run(p, &mq.SetTopic, &mq.SetTopicRequest{Topic: t.Name, TopicSpec: t.TopicSpec, IfRevision: &old.revision})
	},
	remove: func(p *plan, t *api.TopicItem, _ *object) error {
		if err := p.keepEmpty(t.Name, ""); err != nil {
			return err
		}
		if t.Kind == "log" {
			id := streamList + "/" + t.Name
			p.batch.putRecord(&table.Item{ID: id, Sets: map[string]string{p.req.Set: p.req.Source}})
			p.batch.deleteRecordAfterEffects(id)
		}
		return run(p, &mq.DeleteTopic, &mq.DeleteTopicRequest{Topic: t.Name})
	},
	loses: losses{onRemoval: lossOfTopic, onPut: lossOfTopicChange},
})

func omissionsOfTopic(t *mq.Topic) []omission {
	kept := cmp.Or(t.Kept, &mq.Kept{})
	pending := cmp.Or(t.Pending, &mq.Pending{})
	return []omission{{"messages", kept.Messages + pending.Delayed + pending.Prepared}, oneIf(t.Kind == "log", "the streams of event logs")}
}

var queueKind = define(kindOf[*api.QueueItem]{
	list: "queues",
	name: func(q *api.QueueItem) string { return q.Name },
	read: inEachHost(func(d *draft, host string, add func(object)) error {
		return each(d, &mq.ListQueues, &mq.ListQueuesRequest{VirtualHost: host}, func(q *mq.Queue) {
			item := &api.QueueItem{Name: q.Name, QueueSpec: q.QueueSpec}
			if q.AMQP != nil {
				item.Settings = q.AMQP.Settings
			}
			for _, group := range q.Groups {
				if group.Name != "" || len(q.Groups) > 1 {
					item.Groups = append(item.Groups, group.Name)
				}
			}
			add(object{
				item:      item,
				listed:    q,
				revision:  q.Revision,
				foreign:   originOf(d, "", q.Name),
				omits:     omissionsOfQueue(q),
				deviation: describePauses(q),
			})
		})
	}),
	put: putQueue,
	remove: func(p *plan, q *api.QueueItem, _ *object) error {
		if err := p.keepEmpty("", q.Name); err != nil {
			return err
		}
		return run(p, &mq.DeleteQueue, &mq.DeleteQueueRequest{Queue: q.Name})
	},
	keeps: unlistedGroups,
	loses: losses{onRemoval: lossOfQueue, onPut: lossOfQueueChange},
})

// describePauses returns the pauses that an apply leaves in place, or "".
func describePauses(q *mq.Queue) string {
	hasPausedGroup := slices.ContainsFunc(q.Groups, func(g mq.Group) bool { return g.Paused })
	switch {
	case q.Paused && hasPausedGroup:
		return `it and a consumer group stay paused; use "nekoq mq queues resume" and "nekoq mq groups resume"`
	case q.Paused:
		return `it stays paused; use "nekoq mq queues resume"`
	}
	return when(hasPausedGroup, `a consumer group stays paused; use "nekoq mq groups resume"`)
}

func omissionsOfQueue(q *mq.Queue) []omission {
	var messages, paused uint64
	for _, group := range q.Groups {
		messages += group.Waiting + group.Held + group.Delayed + group.Prepared + group.Dead
		if group.Paused {
			paused++
		}
	}
	return []omission{{"messages", messages}, oneIf(q.Paused, "pauses"), {"pauses of consumer groups", paused}}
}

// withPinnedDeadLimits returns the definition of a queue, with the dead-letter limits that an upgrade has given it.
// The manifest is older than those, and the queue might reject publishes without them.
func withPinnedDeadLimits(p *plan, q *api.QueueItem, old *object) mq.QueueSpec {
	spec := q.QueueSpec
	was, exists := old.item.(*api.QueueItem)
	if exists && peek(p.draft, func(v *state.View) bool { return mqservice.OmitsPinnedDeadLimits(v, q.Name, &spec) }) {
		spec.DeadMaxMessages = was.DeadMaxMessages
		spec.DeadMaxBytes = was.DeadMaxBytes
		spec.DeadRetention = was.DeadRetention
	}
	return spec
}

func putQueue(p *plan, q *api.QueueItem, old *object) error {
	spec := withPinnedDeadLimits(p, q, old)
	if err := run(p, &mq.SetQueue, &mq.SetQueueRequest{Queue: q.Name, QueueSpec: spec, IfRevision: &old.revision}); err != nil {
		return err
	}

	was, exists := old.item.(*api.QueueItem)
	hadSettings := exists && was.Settings != nil
	if q.Settings != nil || hadSettings {
		settings := cmp.Or(string(q.Settings), "{}")
		if err := run(p, &mq.ConfigureQueue, &mq.ConfigureQueueRequest{Queue: q.Name, Settings: []byte(settings)}); err != nil {
			return err
		}
	}

	for _, group := range q.Groups {
		if err := run(p, &mq.SetGroup, &mq.SetGroupRequest{Queue: q.Name, Group: group}); err != nil {
			return err
		}
	}
	if len(q.Groups) == 0 {
		return nil
	}
	stored, _ := old.listed.(*mq.Queue)
	return restoreDefaultGroup(p, q, stored)
}

// restoreDefaultGroup brings back an unused default group that a new group has replaced, if something is going to use
// it. stored is nil for a new queue.
func restoreDefaultGroup(p *plan, q *api.QueueItem, stored *mq.Queue) (err error) {
	isNeeded := p.usesDefaultGroup(q)
	hadOnlyDefault := stored != nil && len(stored.Groups) == 1 && stored.Groups[0].Name == ""
	if !isNeeded && hadOnlyDefault {
		isNeeded, err = p.hasUnlistedPipelineOn(q.Name)
	}
	if err != nil || !isNeeded {
		return err
	}

	if err := run(p, &mq.SetGroup, &mq.SetGroupRequest{Queue: q.Name}); err != nil {
		return err
	}
	if stored == nil || !slices.ContainsFunc(stored.Groups, isPausedDefault) {
		return nil
	}
	return run(p, &mq.SetGroup, &mq.SetGroupRequest{Queue: q.Name, Paused: new(true)})
}

// hasUnlistedPipelineOn reports whether a pipeline outside the manifest has a queue's default group as its source.
// A stopped one is no waiting consumer, and would miss all later messages.
func (p *plan) hasUnlistedPipelineOn(queue string) (found bool, err error) {
	err = each(p.draft, &pipelines.List, &pipelines.ListRequest{}, func(stored *pipelines.Pipeline) {
		source := &stored.Spec.Source
		if source.Group == "" && pipelines.SourceQueue(stored.Name, source) == queue {
			found = found || !slices.ContainsFunc(p.req.Pipelines, func(item api.PipelineItem) bool { return item.Name == stored.Name })
		}
	})
	if errs.Has(err, errs.ServiceOff) {
		return false, nil
	}
	return found, err
}

func isPausedDefault(g mq.Group) bool { return g.Name == "" && g.Paused }

// usesDefaultGroup reports whether the manifest lists a queue's default group, or a webhook or a pipeline that consumes it.
func (p *plan) usesDefaultGroup(q *api.QueueItem) bool {
	if p.consumedByDefault == nil {
		p.consumedByDefault = queuesConsumedByDefault(&p.req.Manifest)
	}
	return len(q.Groups) == 0 || slices.Contains(q.Groups, "") || p.consumedByDefault[q.Name]
}

func queuesConsumedByDefault(m *api.Manifest) map[string]bool {
	queues := map[string]bool{}
	for i := range m.Webhooks {
		if hook := &m.Webhooks[i]; hook.Group == "" {
			queues[cmp.Or(hook.Queue, hook.Name)] = true
		}
	}
	for i := range m.Pipelines {
		if item := &m.Pipelines[i]; item.Source.Group == "" {
			queues[pipelines.SourceQueue(item.Name, &item.Source)] = true
		}
	}
	return queues
}

// unlistedGroups returns the consumer groups that a queue keeps although the manifest does not use them.
func unlistedGroups(p *plan, e *entry) (kept []string) {
	item := e.item.(*api.QueueItem)
	for _, group := range e.now.item.(*api.QueueItem).Groups {
		if slices.Contains(item.Groups, group) || (group == "" && p.usesDefaultGroup(item)) {
			continue
		}

		name := fmt.Sprintf("consumer group %q", group)
		if group == "" {
			name = "default group"
		}
		kept = append(kept, "its "+name+` stays and collects messages; list it, or use "nekoq mq groups delete"`)
	}
	return kept
}

// word quotes a part of a name if it could be mistaken for several.
func word(text string) string {
	if strings.ContainsAny(text, ` "`) {
		return fielddiff.Text(text)
	}
	return text
}

func bindingName(b *api.BindingItem) string {
	name := word(b.Topic) + " -> " + word(b.Queue+b.Destination)
	if b.Key != "" {
		name += " key " + word(b.Key)
	}
	if len(b.Headers) > 0 {
		name += " " + cmp.Or(b.Match, "all") + " of " + fielddiff.Text(b.Headers)
	}
	if b.AMQP.Type != "" {
		name += " id " + b.ID
	}
	return name
}

var bindingKind = define(kindOf[*api.BindingItem]{
	list: "bindings",
	name: bindingName,
	read: inEachHost(func(d *draft, host string, add func(object)) error {
		return each(d, &mq.ListBindings, &mq.ListBindingsRequest{VirtualHost: host}, func(b *mq.Binding) {
			add(object{
				item:    &api.BindingItem{Binding: *b},
				foreign: cmp.Or(when(b.AMQP.Type != "", ofAMQP), originOf(d, b.Topic, b.Queue)),
			})
		})
	}),
	put: func(p *plan, b *api.BindingItem, _ *object) error { return run(p, &mq.Bind, &b.Binding) },
	remove: func(p *plan, b *api.BindingItem, _ *object) error {
		return run(p, &mq.Unbind, &mq.UnbindRequest{Binding: b.Binding})
	},
	loses: onlyDefinition,
})

var webhookKind = define(kindOf[*api.WebhookItem]{
	list: "webhooks",
	name: func(w *api.WebhookItem) string {
		return word(cmp.Or(w.Queue, w.Name)) + when(w.Group != "", " group "+w.Group)
	},
	read: inEachHost(func(d *draft, host string, add func(object)) error {
		return each(d, &mq.ListWebhooks, &mq.ListWebhooksRequest{VirtualHost: host}, func(w *mq.Webhook) {
			w.Secret = when(w.Signed, outgoing.Hidden)
			add(object{
				item:     &api.WebhookItem{Webhook: *w},
				revision: w.Revision,
				owner:    &w.Owner,
				inputs:   blocked(w.Blocked),
				blocked:  w.Blocked,
				foreign:  originOf(d, "", w.Queue),
			})
		})
	}),
	put: func(p *plan, w *api.WebhookItem, old *object) error {
		hook := w.Webhook
		hook.Queue = cmp.Or(w.Queue, w.Name)
		hook.IfRevision = &old.revision
		if hook.Secret == outgoing.Hidden {
			hook.Secret = ""
			hook.Signed = true
		}

		err := run(p, &mq.SetWebhook, &hook)
		if errs.Has(err, errs.InvalidArgument) && strings.HasPrefix(errs.From(err).Message, "signed") {
			return outgoing.ErrSecretNeeded("secret", "url")
		}
		return err
	},
	remove: func(p *plan, w *api.WebhookItem, _ *object) error {
		return run(p, &mq.DeleteWebhook, &mq.DeleteWebhookRequest{Queue: w.Queue, Group: w.Group})
	},
	loses: losses{onRemoval: losesNothing, onPut: lossOfWebhookChange}, // its messages stay in the queue
})

var policyKind = define(kindOf[*api.PolicyItem]{
	list: "policies",
	name: func(p *api.PolicyItem) string {
		return word(p.Name) + " in " + word(cmp.Or(p.VirtualHost, vhost.Default)) + when(p.Operator, " (operator)")
	},
	read: inEachHost(func(d *draft, host string, add func(object)) error {
		return each(d, &mq.ListPolicies, &mq.ListPoliciesRequest{VirtualHost: host}, func(p *mq.Policy) {
			add(object{item: &api.PolicyItem{PolicyID: p.PolicyID, PolicySpec: p.PolicySpec}})
		})
	}),
	put: func(p *plan, policy *api.PolicyItem, _ *object) error {
		return run(p, &mq.SetPolicy, &mq.SetPolicyRequest{PolicyID: policy.PolicyID, PolicySpec: policy.PolicySpec})
	},
	remove: func(p *plan, policy *api.PolicyItem, _ *object) error {
		return run(p, &mq.DeletePolicy, &mq.DeletePolicyRequest{PolicyID: policy.PolicyID})
	},
	loses: losses{onRemoval: lossOfPolicy, onPut: lossOfPolicy},
})
