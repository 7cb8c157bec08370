package table

import (
	"strings"

	"nekoq/internal/vhost"
	"nekoq/mq/internal/table/queuetable"
	"nekoq/mq/internal/table/topology"
	"nekoq/services/command"
	"nekoq/services/errs"
	"nekoq/services/record"
	"nekoq/services/state"
)

// KindRequireEmpty is the kind of RequireEmpty.
const KindRequireEmpty command.Kind = 0x50a0

// RequireEmpty is a step that precedes a deletion, and fails with failed_precondition if that would lose messages
// or, for a virtual host, its topics and queues. One field is set.
type RequireEmpty struct{ Topic, Queue, VirtualHost string }

// Fields defines the stored encoding.
func (p *RequireEmpty) Fields(c *record.Codec) {
	c.String(&p.Topic)
	c.String(&p.Queue)
	c.String(&p.VirtualHost)
}

func applyRequireEmpty(tx *state.Tx, p RequireEmpty) ([]byte, error) {
	topo := topology.Of(tx)
	if p.VirtualHost != "" {
		return nil, requireEmptyHost(topo, vhost.Prefix(p.VirtualHost))
	}

	messages := MessagesOfQueue(tx, topo, p.Queue)
	if topic, exists := topo.GetTopic(p.Topic); exists && p.Topic != "" {
		if topic.Log {
			return nil, errs.New(errs.FailedPrecond, "it is an event log, which may hold messages")
		}
		ofTopic, err := MessagesOfTopic(tx, &topic)
		if err != nil {
			return nil, err
		}
		messages += ofTopic
	}

	if messages > 0 {
		return nil, errs.New(errs.FailedPrecond, "it holds messages (%d)", messages)
	}
	return nil, nil
}

// MessagesOfQueue returns how many messages and dead letters the groups of a queue hold together.
func MessagesOfQueue(r state.Reader, topo *topology.Topology, queue string) (messages uint64) {
	for _, group := range topo.GroupsOf(queue) {
		count := queuetable.StoredCount(r, group.Number)
		messages += count.Messages + count.Delayed + count.Prepared + count.Dead
	}
	return messages
}

// MessagesOfTopic returns how many messages a topic holds in the state.
func MessagesOfTopic(r state.Reader, topic *topology.Topic) (uint64, error) {
	kept, err := queuetable.ReadLog(r, topic.Number)
	if err != nil {
		return 0, err
	}
	count := queuetable.StoredCount(r, topic.Number)
	return kept.Messages + count.Delayed + count.Prepared, nil
}

func requireEmptyHost(topo *topology.Topology, prefix string) (err error) {
	check := func(noun, name string) (more bool) {
		local, inside := strings.CutPrefix(name, prefix)
		predeclared := noun == "topic" && (local == "" || strings.HasPrefix(local, "amq."))
		if inside && !predeclared {
			err = errs.New(errs.FailedPrecond, "it still has the %s %q; delete that first, or keep the virtual host", noun, local)
		}
		return inside && predeclared
	}
	topo.AscendTopics(prefix, func(name string, _ topology.Topic) bool { return check("topic", name) })
	topo.AscendQueues(prefix, func(name string, _ topology.Queue) bool { return check("queue", name) })
	return err
}
