package main

import (
	"context"
	"fmt"
	"strconv"
	"strings"
)

const (
	smallMessage = 256
	// ordinaryPrefetch leaves a consumer's prefetch to its transport.
	ordinaryPrefetch = 0
)

// The nodes of a deployment in the part "delivery". The first one leads on every side.
const (
	leaderNode = iota
	firstFollower
	secondFollower
)

// deliveryLoad is the work of a row of the part "delivery".
type deliveryLoad struct {
	name                 string
	producers, consumers []int // the node of each connection
	size                 int   // of a message, in bytes
	window               int   // unconfirmed messages of a producer
	prefetch             int

	perSecond int  // the pace of the producer; 0 is as fast as possible
	backlog   bool // the producers finish before the consumers begin
}

func pacedLoad(perSecond int) deliveryLoad {
	return deliveryLoad{
		name: fmt.Sprintf("latency at %d/s", perSecond), producers: []int{firstFollower}, consumers: []int{secondFollower},
		size: smallMessage, window: 1000, perSecond: perSecond,
	}
}

func deliveryLoads() []deliveryLoad {
	return []deliveryLoad{
		pacedLoad(500),
		pacedLoad(100),
		{name: "prefetch 1", producers: []int{leaderNode}, consumers: []int{firstFollower}, size: smallMessage, window: 100, prefetch: 1, backlog: true},
		{name: "flood", producers: spreadOverNodes(3), consumers: spreadOverNodes(6), size: smallMessage, window: 1000},
		{name: "1000 in flight", producers: []int{leaderNode}, size: smallMessage, window: 1000},
		{name: "16 KiB", producers: spreadOverNodes(64), size: 16 << 10, window: 1},
		{name: "256 KiB", producers: spreadOverNodes(16), size: 256 << 10, window: 1},
	}
}

func spreadOverNodes(connections int) []int {
	nodes := make([]int, connections)
	for i := range nodes {
		nodes[i] = i % 3
	}
	return nodes
}

func (s *settings) deliveryRows() (rows []clientRow) {
	add := func(library string, open transportOpener, peer clientPeer, loads ...deliveryLoad) {
		for _, load := range loads {
			clients := len(load.producers) + len(load.consumers)
			rows = append(rows, clientRow{library + " " + load.name, clients, 3, s.deliveryWorkload(open, load), peer})
		}
	}
	add("nats.go", openNATSTransport, jetStreamPeer, deliveryLoads()...)
	add("amqp", openAMQPTransport, amqpPeer, deliveryLoads()...)
	add("native", openNativeTransport, noPeer, pacedLoad(500), pacedLoad(100))
	return rows
}

const deliveryRowFormat = "| %-44s | %7s | %-9s | %7s | %9s | %9s | %9s | %9s | %6s | %4s | %8s | %5s |\n"

// measureDelivery measures the work that most teams have: few messages, larger ones, and consumers beside producers.
func (s *settings) measureDelivery(ctx context.Context) error {
	rows := s.filterRows(s.deliveryRows())
	if len(rows) == 0 {
		fmt.Println("\nNo row of the part delivery passes -match and -only.")
		return nil
	}

	fmt.Printf("\n## Delivery, 3 nodes, 256 B messages unless stated\n\n")
	fmt.Printf(deliveryRowFormat, "operation", "clients", "side", "msgs/s", "p50", "p99", "server µs", "client µs", "syncs", "idle", "stored/s", "ratio")
	fmt.Println(strings.Repeat("|---", 12) + "|")

	err := s.measureRows(ctx, rows, []shape{plainShape}, func(results []clientResult) {
		results[0].printDelivery()
		s.charted = append(s.charted, results[0])
	})
	fmt.Print(deliveryNotes)
	if _, err := syncTracepoints(); err != nil {
		fmt.Printf("- Syncs are not counted, which needs root and a kernel that traces system calls: %v.\n", err)
	}
	return err
}

const deliveryNotes = `
- Both sides run the same client code against one queue with three replicas, which the first node leads. Both sync a message on a majority before they confirm it.
- Consumers acknowledge each message: with Consume and Ack of nats.go, or with a prefetch of 200 in amqp091-go and in NekoQ's Go client ("native", which connects to the leader).
- Latency: from the publish call to the handler, with the producer and the consumer on different followers. The ratio is the peer's p50 over NekoQ's.
- Prefetch 1: a consumer on a follower drains a backlog. Flood: deliveries to six consumers, while a producer on each node has 1000 messages in flight.
- The other rows count confirmed publishes: of one connection to the leader, or of connections to all nodes that each have one large message in flight.
- CPU time and syncs are for each counted message, so those of a flood include storing its backlog. Syncs are the fsync and fdatasync calls of all nodes. Idle is the share of the machine's CPU time, including waits for the disk.
`

func (r clientResult) printDelivery() {
	line := func(side string, runs []measurement, ratio string) {
		if len(runs) == 0 {
			return
		}

		m := medianByRate(runs)
		syncs := "-"
		if m.syncs != uncounted {
			syncs = fmt.Sprintf("%.3f", float64(m.syncs)/float64(m.ops))
		}
		fmt.Printf(deliveryRowFormat, r.name(), strconv.Itoa(r.clients), side,
			fmt.Sprintf("%.0f", m.rate()), formatLatency(m.p50), formatLatency(m.p99),
			fmt.Sprintf("%.1f", m.microsPerOp(m.server)), fmt.Sprintf("%.1f", m.microsPerOp(m.client)),
			syncs, fmt.Sprintf("%.0f%%", 100*m.idle), fmt.Sprintf("%.0f", float64(m.stored)/m.took.Seconds()), ratio)
	}

	var ratio string
	if r.compared() {
		ratio = formatRatio(r.ours, r.theirs)
	}
	line("nekoq", r.ours, ratio)
	line(r.peer.side, r.theirs, "")
}

// warmUp returns the load that runs uncounted before l. A slow load would take minutes to grow the servers'
// heaps, and page faults would distort the rounds until then.
func (l deliveryLoad) warmUp() deliveryLoad {
	if l.perSecond == 0 && !l.backlog {
		return l
	}
	return deliveryLoad{producers: l.producers, consumers: l.consumers, size: l.size, window: 100}
}
