package management

import (
	"nekoq/mq/internal/table/queuetable"
	"nekoq/mq/internal/table/topology"
	"nekoq/services/replica"
)

// figures are sums over queues. They come from the replicated state, so every node has those of the whole cluster.
type figures struct {
	queues, consumers, ready, unacked uint64
	bytes                             uint64
	published, delivered, acked       counter
	ratesUnknown                      bool
}

type counter struct {
	total uint64
	rate  float64
}

// addQueue adds the group from which AMQP consumes, or all groups of a queue that has only named ones.
func (f *figures) addQueue(r *request, name string) error {
	view, _, err := r.Replica.View(r.ctx, replica.Stale) // it is no older than r.topo
	if err != nil {
		return err
	}
	defer view.Release()

	f.queues++
	queue, _ := r.topo.GetQueue(name)
	_, hasDefault := r.topo.GetGroup(name, topology.DefaultGroup)
	for group := range r.topo.EachGroup(name) {
		if hasDefault && group.Name != topology.DefaultGroup {
			continue
		}
		count := queuetable.ReadCount(view, group.Number)
		f.consumers += queuetable.ConsumerCount(view, group.Number)
		f.ready += count.Messages - count.Held
		f.unacked += count.Held
		f.bytes += queuetable.BodyBytes(view, &queue, group.Number, &count)
		f.published.total += count.Published
		f.delivered.total += count.Taken
		f.acked.total += count.Acked

		if rates := r.Service.CurrentRates(group.Number); rates == nil {
			f.ratesUnknown = true
		} else {
			f.published.rate += rates.Published
			f.delivered.rate += rates.Delivered
			f.acked.rate += rates.Acked
		}
	}
	return nil
}

func (r *request) figuresOf(hosts ...string) (f figures, err error) {
	for _, host := range hosts {
		for name := range r.topo.QueuesIn(host) {
			if err := f.addQueue(r, name); err != nil {
				return f, err
			}
		}
	}
	return f, nil
}

// withLengths adds the numbers of messages to an object.
func (f *figures) withLengths(o object) object {
	o["messages"] = f.ready + f.unacked
	o["messages_ready"] = f.ready
	o["messages_unacknowledged"] = f.unacked
	return o
}

func (f *figures) messageStats() object {
	stats := object{}
	for name, c := range map[string]counter{"publish": f.published, "deliver_get": f.delivered, "ack": f.acked} {
		stats[name] = c.total
		if !f.ratesUnknown {
			stats[name+"_details"] = object{"rate": c.rate}
		}
	}
	return stats
}
