package extract

import (
	"cmp"
	"context"
	"fmt"
	"reflect"
	"slices"
	"strings"

	"nekoq/internal/vhost"
	"nekoq/mq"
	"nekoq/mq/api"
	"nekoq/services/errs"
	"nekoq/services/operation"
)

// Queue brings back a queue. Its bindings come early, so that it misses no more messages, and its webhooks last.
func (r *Run) Queue(ctx context.Context, name string) error {
	past, err := mq.ReadPastQueue(r.Past, name)
	if err != nil {
		return err
	}
	for _, step := range []func(context.Context, *mq.PastQueue) error{r.definition, r.bindings, r.messages, r.webhooks} {
		if err := step(ctx, past); err != nil {
			return err
		}
	}
	return nil
}

// send sends the request that carries out an action, if there is one to carry out.
func send[Q, A any](ctx context.Context, r *Run, action string, op *operation.Call[Q, A], req *Q) (err error) {
	if r.Write && (action == Create || action == Overwrite) {
		_, err = invoke(ctx, r, op, req)
	}
	return err
}

func groupName(queue, group string) string { return strings.TrimSuffix(queue+"/"+group, "/") }

func (r *Run) definition(ctx context.Context, past *mq.PastQueue) error {
	now, err := invoke(ctx, r, &api.GetQueue, &api.GetQueueRequest{Queue: past.Name})
	action := Create
	switch {
	case err == nil && !reflect.DeepEqual(now.AMQP, past.AMQP):
		err = errs.New(errs.Conflict, "it now has another AMQP declaration, which only deleting the queue can change")
	case err == nil:
		action, err = r.decide(true /* exists */, reflect.DeepEqual(now.QueueSpec, past.QueueSpec))
		err = cmp.Or(err, send(ctx, r, action, &api.SetQueue, &api.SetQueueRequest{Queue: past.Name, QueueSpec: past.QueueSpec, IfRevision: &now.Revision}))
	case !errs.Has(err, errs.NotFound):
	case past.AMQP != nil && past.AMQP.Exclusive:
		return errs.New(errs.FailedPrecond, "queue %q was exclusive to an AMQP connection; create a queue of that name to get its messages", past.Name)
	default:
		if host := vhost.Of(past.Name); host != vhost.Default { // also in a dry run
			if _, err := invoke(ctx, r, &api.GetVirtualHost, &api.GetVirtualHostRequest{VirtualHost: host}); errs.Has(err, errs.NotFound) {
				return errs.New(errs.NotFound, "virtual host %q no longer exists; create it with nekoq mq vhosts create", host)
			}
		}
		err = send(ctx, r, Create, &api.RestoreQueue, &past.Definition)
	}
	if now == nil && err != nil {
		return err
	}
	if err := r.report(action, "queue", past.Name, err); err != nil {
		return err
	}
	return r.groups(ctx, past, cmp.Or(now, &api.Queue{}))
}

// groups adds the missing groups. now is zero for a queue that was missing, and is created with them.
func (r *Run) groups(ctx context.Context, past *mq.PastQueue, now *api.Queue) (err error) {
	for _, g := range slices.Backward(past.Groups) {
		name, i := groupName(past.Name, g.Name), slices.IndexFunc(now.Groups, func(n api.Group) bool { return n.Name == g.Name })
		if now.Revision != 0 && (i < 0 || g.Name == "") { // a named group may just have replaced the default group
			err = send(ctx, r, Create, &api.SetGroup, &api.SetGroupRequest{Queue: past.Name, Group: g.Name, Paused: &g.Paused, New: true})
		}
		if err != nil && !errs.Has(err, errs.AlreadyExists) {
			return err
		}
		action, _ := r.decide(i >= 0, true /* equal */)
		r.Report(Item{action, "group", name, 1, ""})

		replaced := i < 0 || now.Groups[i].Revision != g.Revision
		if replaced && past.JetStream[g.Name] {
			r.Report(Item{Skip, "consumer", name, 1, "only a JetStream client can set its filters and limits again"})
		}
		if replaced && g.Prepared > 0 {
			r.Report(Item{Skip, "prepared message", name, int(g.Prepared), "only a commit while the queue is bound delivers them"})
		}
	}
	return nil
}

func (r *Run) bindings(ctx context.Context, past *mq.PastQueue) error {
	now, err := invoke(ctx, r, &api.ListBindings, &api.ListBindingsRequest{Queue: past.Name})
	if err != nil {
		return err
	}
	for _, b := range past.Bindings {
		action, _ := r.decide(slices.ContainsFunc(now.Bindings, func(n api.Binding) bool { return n.ID == b.ID }), true /* equal */)
		_, err := invoke(ctx, r, &api.GetTopic, &api.GetTopicRequest{Topic: b.Topic})
		if declared := past.AMQPBindings[b.ID]; err == nil && declared != nil {
			err = send(ctx, r, action, &api.RestoreBinding, declared)
		} else if err == nil {
			err = send(ctx, r, action, &api.Bind, b)
		}
		if err := r.report(action, "binding", strings.TrimSpace(b.Topic+" "+b.Key), err); err != nil {
			return err
		}
	}
	return nil
}

func (r *Run) messages(ctx context.Context, past *mq.PastQueue) error {
	for _, g := range past.Groups {
		for _, list := range [][2]string{{"queued", "message"}, {"delayed", "delayed message"}, {"dead", "dead letter"}} {
			if err := r.copyList(ctx, past, g.Name, list[0], list[1]); err != nil {
				return err
			}
		}
	}
	return nil
}

func (r *Run) copyList(ctx context.Context, past *mq.PastQueue, group, list, kind string) error {
	name := groupName(past.Name, group)
	counts := map[string]int{}
	firstMissing := ""
	err := past.Batches(group, list, func(req api.RestoreMessagesRequest, ids []string) error {
		req.DryRun = !r.Write || firstMissing != "" // the next run continues at the first message that did not fit
		if req.DryRun {
			for i := range req.Messages {
				req.Messages[i].Message = nil
			}
		}
		if r.Overwrite {
			req.Created = 0
		}
		resp, err := invoke(ctx, r, &api.RestoreMessages, &req)
		if err != nil {
			return err
		}

		for i, outcome := range resp.Outcomes {
			counts[outcome]++
			switch outcome {
			case "missing":
				firstMissing = cmp.Or(firstMissing, ids[i])
			case "cancelled":
				r.Report(Item{Skip, kind, name, 1, ids[i] + " has been cancelled or dropped, or never arrived; it can be extracted once it is due"})
			}
		}
		r.Progress(len(ids))
		return nil
	})

	missing := Item{Create, kind, name, counts["missing"], ""}
	if r.Write {
		missing.Action, missing.Reason = Skip, fmt.Sprintf("the queue is full at %s; consume some or raise its limit, and run the command again", firstMissing)
	}
	for _, item := range []Item{
		{Create, kind, name, counts["restored"], ""},
		missing,
		{Unchanged, kind, name, counts["present"], ""},
		{Consumed, kind, name, counts["consumed"], ""},
	} {
		if item.Count > 0 {
			r.Report(item)
		}
	}
	return err
}

func (r *Run) webhooks(ctx context.Context, past *mq.PastQueue) error {
	list, err := invoke(ctx, r, &api.ListWebhooks, &api.ListWebhooksRequest{Queue: past.Name})
	if err != nil {
		return err
	}
	for _, g := range past.Groups {
		listed, hook, err := past.Webhook(g.Name, r.Keyring)
		if err != nil {
			r.Report(Item{Skip, "webhook", groupName(past.Name, g.Name), 1, errs.From(err).Message})
		}
		if err != nil || hook == nil {
			continue
		}

		var now api.Webhook
		if i := slices.IndexFunc(list.Webhooks, func(w api.Webhook) bool { return w.Group == g.Name }); i >= 0 {
			now = list.Webhooks[i]
		}
		listed.Changed = now.Changed
		listed.Owner = now.Owner
		listed.Blocked = now.Blocked
		listed.Error = now.Error
		listed.PausedUntil = now.PausedUntil
		equal := now.Revision == hook.Revision || (!r.Overwrite && reflect.DeepEqual(&now, listed)) // the API hides whether secrets differ
		action, err := r.decide(now.Revision != 0, equal)
		hook.IfRevision = &now.Revision
		err = cmp.Or(err, send(ctx, r, action, &api.SetWebhook, hook))
		if err := r.report(action, "webhook", groupName(past.Name, g.Name)+" "+listed.URL, err); err != nil {
			return err
		}
	}
	return nil
}
