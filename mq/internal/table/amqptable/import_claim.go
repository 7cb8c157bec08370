package amqptable

import (
	"maps"
	"slices"

	"nekoq/internal/clusterversion"
	"nekoq/internal/vhost"
	"nekoq/mq/internal/table/queuetable"
	"nekoq/mq/internal/table/stored"
	"nekoq/mq/internal/table/topology"
	"nekoq/services/state"
)

// Unclaimed has a key for each object that a migration has created, until a client declares it too or the
// migration opens NekoQ. A migration removes no other objects.
const Unclaimed state.TableID = 0x16d

// Claim is a key of Unclaimed.
type Claim []byte

// ClaimOnQueue returns the key of a queue.
func ClaimOnQueue(name string) Claim { return Claim("q" + name) }

func claimOnExchange(name string) Claim        { return Claim("e" + name) }
func claimOnBinding(b *topology.Binding) Claim { return append(Claim("b"), b.RowKey()...) }

// Claim returns the key of the exchange.
func (d *DeclareExchange) Claim(*topology.Topology) Claim { return claimOnExchange(d.Name) }

// Claim returns the key of the binding.
func (p *ChangeBinding) Claim(t *topology.Topology) Claim { return claimOnBinding(p.bindingIn(t)) }

// Claim returns the key of the queue.
func (q *QueueImport) Claim(*topology.Topology) Claim { return ClaimOnQueue(q.Name) }

// IsOpen reports whether a declaration needs a command, even if it changes no definition.
func (c Claim) IsOpen(r state.Reader) bool {
	_, open := r.Get(Unclaimed, c)
	return open
}

func (c Claim) take(tx *state.Tx) {
	if tx.AtLeastVersion(clusterversion.AMQPManagement) && c.IsOpen(tx) {
		tx.DeleteFound(Unclaimed, c)
	}
}

// Usage finds the imported objects on which NekoQ's clients or messages depend.
type Usage struct {
	view   *state.View
	topo   *topology.Topology
	queues map[string]bool
}

// ReadUsage visits every queue and exchange. The result is valid as long as the view.
func ReadUsage(view *state.View) *Usage {
	u := &Usage{view: view, topo: topology.Read(view), queues: map[string]bool{}}
	var used []string
	for name, queue := range u.topo.Queues() {
		if !queue.Imported || u.hasClients(name, &queue) {
			used = append(used, name)
		}
	}
	for name, topic := range u.topo.Topics() {
		if topic.Exchange != nil && u.holdsMessages(&topic) {
			used = append(used, u.reachedFrom(name)...)
		}
	}

	for exchanges := map[string]bool{}; len(used) > 0; used = used[1:] { // add the queues that get their dead letters
		name := used[0]
		queue, _ := u.topo.GetQueue(name)
		visited := u.queues[name]
		u.queues[name] = true
		if visited || !queue.Forwards() {
			continue
		}

		switch exchange := vhost.Sibling(name, *queue.AMQP.DeadLetterExchange); {
		case topology.IsDefaultExchange(exchange) && queue.AMQP.DeadLetterKey != nil:
			used = append(used, vhost.Sibling(name, *queue.AMQP.DeadLetterKey))
		case !exchanges[exchange]:
			exchanges[exchange] = true
			used = append(used, u.reachedFrom(exchange)...)
		}
	}
	return u
}

func (u *Usage) isClaimed(c Claim) bool {
	return !c.IsOpen(u.view)
}

func (u *Usage) holdsMessages(exchange *topology.Topic) bool {
	return queuetable.ReadCount(u.view, exchange.Number).Delayed > 0
}

func (u *Usage) hasClients(name string, queue *topology.Queue) bool {
	for b := range u.topo.BindingsOfQueue(name) {
		if u.isClaimed(claimOnBinding(b)) {
			return true
		}
	}
	for group := range u.topo.EachGroup(name) {
		// A dead letter on its way counts in no queue.
		if count := queuetable.StoredCount(u.view, group.Number); count.Taken > 0 || (count.Published > 0 && queue.Forwards()) {
			return true
		}
	}
	return u.isClaimed(ClaimOnQueue(name)) || isBusy(u.view, u.topo, name)
}

// isBusy reports whether a queue has messages or consumers.
func isBusy(r state.Reader, t *topology.Topology, name string) bool {
	for _, group := range t.GroupsOf(name) {
		count := queuetable.StoredCount(r, group.Number)
		_, hasWebhook := r.Get(topology.Webhooks, topology.GroupKey(name, group.Name))
		if messages, _ := count.Used(); hasWebhook || messages+count.Dead+queuetable.ConsumerCount(r, group.Number) > 0 {
			return true
		}
	}
	return false
}

func (u *Usage) reachedFrom(exchange string) []string {
	return slices.Sorted(maps.Keys(u.topo.ReachableQueues([]string{exchange})))
}

func (u *Usage) leadsToQueue(exchange string) bool {
	return slices.ContainsFunc(u.reachedFrom(exchange), func(queue string) bool { return u.queues[queue] })
}

// InUse reports whether the stored queue must stay.
func (q *QueueImport) InUse(u *Usage) bool { return u.queues[q.Name] }

// InUse reports whether the stored exchange must stay.
func (e *ExchangeImport) InUse(u *Usage) bool {
	topic, _ := u.topo.GetTopic(e.Name)
	_, hasProducers := u.view.Get(topology.Unrouted, stored.TopicKey(topic.Number))
	return hasProducers || u.holdsMessages(&topic) || u.isClaimed(e.Claim(u.topo)) || u.leadsToQueue(e.Name)
}

// InUse reports whether the stored binding must stay.
func (b *BindingImport) InUse(u *Usage) bool {
	return u.isClaimed(b.Claim(u.topo)) || u.queues[b.Queue] || (b.ToTopic != "" && u.leadsToQueue(b.ToTopic))
}
