package mq

import (
	"cmp"

	"nekoq/internal/sealed"
	"nekoq/mq/api"
	"nekoq/mq/internal/table/queuetable"
	"nekoq/mq/internal/table/topology"
	"nekoq/services/errs"
	"nekoq/services/record"
	"nekoq/services/seal"
	"nekoq/services/state"
)

// PastQueue is a queue in the state of a backup, as the requests that bring it back. It serves nekoq backup extract.
type PastQueue struct {
	*api.Queue
	Definition   api.RestoreQueueRequest
	Bindings     []*api.Binding
	AMQPBindings map[string]*api.RestoreBindingRequest // by ID
	JetStream    map[string]bool                       // the groups that JetStream clients have defined

	view *state.View
}

// ReadPastQueue returns a queue, which is valid as long as the view.
func ReadPastQueue(view *state.View, name string) (*PastQueue, error) {
	topo := topology.Read(view)
	row, ok := topo.GetQueue(name)
	if !ok {
		return nil, errs.New(errs.NotFound, "the backup has no queue %q at that moment; check the name, or choose an earlier moment", name)
	}

	q := &PastQueue{Queue: describeQueue(view, name, &row), AMQPBindings: map[string]*api.RestoreBindingRequest{}, JetStream: map[string]bool{}, view: view}
	q.Definition = api.RestoreQueueRequest{Queue: name, QueueSpec: q.QueueSpec, Groups: map[string]bool{}}
	if d := row.AMQP; d != nil {
		q.Definition.AMQP = &api.AMQPDeclaration{Durable: d.Durable, AutoDelete: d.AutoDelete, Imported: row.Imported, Arguments: d.Arguments, Policy: row.Policy, Settings: d.Settings}
	}
	for _, g := range topo.GroupsOf(name) {
		q.Definition.Groups[g.Name] = g.Paused
		q.JetStream[g.Name] = g.Consumer != nil
	}
	for b := range topo.BindingsOfQueue(name) {
		q.Bindings = append(q.Bindings, toAPIBinding(b))
		if b.AMQP != nil {
			q.AMQPBindings[b.ID()] = &api.RestoreBindingRequest{Topic: b.Topic, Queue: name, Key: []byte(b.Pattern), Arguments: b.AMQP.Arguments}
		}
	}
	return q, nil
}

// Webhook returns a group's webhook as the API lists it, and with its secrets. Both are nil if it has none.
func (q *PastQueue) Webhook(group string, keys *seal.Keyring) (listed, plain *api.Webhook, _ error) {
	hook, err := topology.ReadWebhook(q.view, q.Name, group)
	if err != nil || hook.Revision == 0 {
		return nil, nil, err
	}

	id := groupKey{q.Name, group}
	listed, plain = describeWebhook(q.Name, group, &hook), describeWebhook(q.Name, group, &hook)
	plain.URL, err = sealed.Open(keys, webhookPurpose(id)+"/url", hook.URL)
	err = cmp.Or(err, transformWebhookSecrets(id, &hook, keys.OpenText))
	plain.Secret = hook.Secret
	plain.PreviousSecret = hook.PreviousSecret
	plain.Headers = (*api.WebhookHeaders)(&hook.Headers)
	return listed, plain, err
}

// Batches calls fn with the requests for one list of a group, and the IDs of their messages, until fn fails.
func (q *PastQueue) Batches(group, list string, fn func(req api.RestoreMessagesRequest, ids []string) error) (err error) {
	const batchBytes = 1 << 20
	g, _ := topology.Read(q.view).GetGroup(q.Name, group)
	req := api.RestoreMessagesRequest{
		Queue: q.Name, Group: group, List: list, Source: q.view.Revision(), Created: g.Created,
		Dropped: new(queuetable.StoredCount(q.view, g.Number)).Unconsumed(),
	}

	ids := []string{}
	size := 0
	scanErr := queuetable.ScanPast(q.view, g.Number, list, func(m queuetable.PastMessage) bool {
		message := m.Message
		m.Message = nil
		if len(ids) == queuetable.MaxPublish || (size > 0 && size+len(message) > batchBytes) {
			err = fn(req, ids)
			req.Offset = req.Offset + uint64(len(ids))
			req.Messages = nil
			ids = nil
			size = 0
		}
		row := record.Encode(&m)
		req.Messages = append(req.Messages, api.BackupMessage{Record: row, Message: message})
		ids = append(ids, formatID(m.ID))
		size = size + len(row) + len(message)
		return err == nil
	})
	if err := cmp.Or(err, scanErr, q.view.Cut()); err != nil || len(ids) == 0 {
		return err
	}
	return fn(req, ids)
}
