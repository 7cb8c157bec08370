package queuetable

import (
	"slices"
	"time"

	"nekoq/mq/internal/table/stored"
	"nekoq/mq/internal/table/topology"
	"nekoq/services/command"
	"nekoq/services/record"
	"nekoq/services/state"
)

// A take can wait on the leader for the next command that feeds its queue. Messages that arrive in other ways, such
// as after a delay, reach the take's node as an event, and it withdraws the take.

// MaxTakeHold limits that wait. A node that is cut off meanwhile cannot withdraw its take, and the messages that it
// gets must time out.
const MaxTakeHold = time.Second

// The leader routes only the start of a large command ahead of its applier, since that delays the command.
const (
	maxFeedMessages = 32
	maxFeedSteps    = 64 << 10
)

func declareFeeds(reg *state.Registry) {
	reg.Feeds(KindPublish, feedsOfPublish)
	reg.Feeds(KindPublishLive, feedsOfPublish)
	reg.Feeds(KindEnqueue, feedsOfPublish)
	reg.Feeds(KindTransfer, feedsOfTransfer)

	// A waiting take may have the queue's old acknowledgement timeout.
	OutdatesTakes(reg, topology.KindSetQueue, func(p *topology.SetQueue) string { return p.Name })
	OutdatesTakes(reg, topology.KindSetQueueV2, func(p *topology.SetQueueV2) string { return p.Name })
}

// OutdatesTakes declares that the waiting takes of a queue must not outlast a command of a kind. They follow it in
// its entry, where they find no message, and their nodes plan again.
func OutdatesTakes[T any, P record.Pointer[T]](reg *state.Registry, kind command.Kind, queueOf func(*T) string) {
	reg.Feeds(kind, func(_ func(string) any, payload []byte) []string {
		p, err := record.Decode[T, P](payload)
		if err != nil || queueOf(&p) == "" {
			return nil
		}
		return []string{queueOf(&p)}
	})
}

func feedsOfPublish(current func(string) any, payload []byte) []string {
	p, err := decodePublish(payload)
	if err != nil || p.At+p.After > 0 {
		return nil
	}
	return queuesReachedBy(current, p.Messages, func(*stored.Message) string { return p.Topic })
}

func feedsOfTransfer(current func(string) any, payload []byte) []string {
	p, err := record.Decode[Transfer](payload)
	if err != nil {
		return nil
	}
	return queuesReachedBy(current, p.Messages, func(m *stored.Message) string {
		if m.AMQP == nil { // the applier rejects it
			return topology.DefaultExchange
		}
		return m.AMQP.Exchange
	})
}

func queuesReachedBy(current func(string) any, messages [][]byte, topicOf func(*stored.Message) string) (queues []string) {
	topo, _ := current(topology.Index).(*topology.Topology)
	stepsLeft := maxFeedSteps

	for _, encoded := range messages[:min(len(messages), maxFeedMessages)] {
		m, err := stored.DecodeMessage(encoded)
		if err != nil || stepsLeft <= 0 || len(queues) >= MaxTargets {
			break
		}

		r := topo.NewRouter(topicOf(&m), m.RoutingKeys(), &m, stepsLeft)
		for _, reached := range r.Routes() {
			queues = append(queues, reached...)
			break // an alternate gets only what no queue takes
		}
		stepsLeft -= r.Steps
	}

	slices.Sort(queues)
	return slices.Compact(queues)
}
