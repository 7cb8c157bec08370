package main

import (
	"context"
	"fmt"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"time"
)

// clientRow is one row of the "clients" part: a typical workload, run through a standard client library.
type clientRow struct {
	work           string
	clients, nodes int
	// start starts a new cluster of the named side and connects the row's clients.
	start func(ctx context.Context, row clientRow, side string) (*workload, error)
	peer  clientPeer
}

// clientPeer is the product that a row compares with.
type clientPeer struct {
	side, title string
	method      string // how the clients connect, and what each side syncs
}

// name returns the row's label, which -match is applied to.
func (r clientRow) name() string {
	return fmt.Sprintf("%s, %s, %s", r.work, plural(r.clients, "client"), plural(r.nodes, "node"))
}

func plural(n int, noun string) string {
	if n != 1 {
		noun += "s"
	}
	return fmt.Sprintf("%d %s", n, noun)
}

// workload is one side of a row, ready to be measured.
type workload struct {
	measure func(context.Context, observer) (measurement, error)
	nekoq   *nekoqSide // nil for a peer
	close   func()
}

// clientResult holds the runs of a row. A side that -only excludes has none.
type clientResult struct {
	clientRow
	ours, theirs []measurement
}

func (s *settings) clientRows() []clientRow {
	return []clientRow{
		{"nats.go publish", 1, 1, s.startNATSPublishWorkload, jetStreamPeer},
		{"nats.go publish", 1, 3, s.startNATSPublishWorkload, jetStreamPeer},
		{"nats.go publish", 64, 3, s.startNATSPublishWorkload, jetStreamPeer},
		{"nats.go publish", 256, 3, s.startNATSPublishWorkload, jetStreamPeer},
		{"nats.go consume", batchClients, 3, s.startNATSConsumeWorkload, jetStreamPeer},
		{takeHundred, batchClients, 3, s.startDrainWorkload, rabbitMQPeer},
		{"amqp publish", 1, 3, s.startAMQPPublishWorkload, amqpPeer},
		{"amqp publish", 64, 3, s.startAMQPPublishWorkload, amqpPeer},
		{"amqp consume", batchClients, 3, s.startAMQPConsumeWorkload, amqpPeer},
		{"etcd put", 64, 1, s.etcdWorkload(etcdPut), etcdPeer},
		{"etcd put", 1000, 1, s.etcdWorkload(etcdPut), etcdPeer},
		{"etcd get", 64, 1, s.etcdWorkload(etcdGet()), etcdPeer},
		{"etcd transaction", 64, 1, s.etcdWorkload(etcdTxn), etcdPeer},
	}
}

// selectedRows returns the rows that pass -match, -nodes and -only.
func (s *settings) selectedRows() []clientRow {
	return slices.DeleteFunc(s.clientRows(), func(r clientRow) bool {
		return !s.opSelected(r.name()) || !slices.Contains(s.nodes, r.nodes) || !s.sideSelected("nekoq") && !s.sideSelected(r.peer.side)
	})
}

const clientRowFormat = "| %-40s | %7s | %-9s | %7s | %9s | %9s | %9s | %9s | %5s | %9s | %13s |\n"

// measureStandardClients measures NekoQ through the clients that users already have. Each row gets new
// clusters, so it gives the same result alone as after other rows.
func (s *settings) measureStandardClients(ctx context.Context) error {
	rows := s.selectedRows()
	if len(rows) == 0 {
		fmt.Println("\nNo row of the part clients passes -match, -nodes and -only.")
		return nil
	}

	fmt.Printf("\n## Standard clients, 256 B values\n\n")
	fmt.Printf(clientRowFormat, "operation", "clients", "side", "ops/s", "p50",
		"p99", "server µs", "client µs", "ratio", "ceiling/s", "ceiling ratio")
	fmt.Println(strings.Repeat("|---", 11) + "|")

	var results []clientResult
	for _, row := range rows {
		result, err := s.measureRow(ctx, row)
		if err != nil {
			return fmt.Errorf("%s: %w", row.name(), err)
		}
		result.print()
		results = append(results, result)
	}

	if err := s.printClientNotes(ctx, rows); err != nil {
		return err
	}
	if s.chart == "" {
		return nil
	}
	return writeChart(s.chart, results)
}

func (s *settings) measureRow(ctx context.Context, row clientRow) (clientResult, error) {
	names := [2]string{"nekoq", row.peer.side}
	var sides [2]*workload
	for i, name := range names {
		if !s.sideSelected(name) {
			continue
		}
		w, err := row.start(ctx, row, name)
		if err != nil {
			return clientResult{}, fmt.Errorf("%s: %w", name, err)
		}
		defer w.close()
		sides[i] = w
	}

	var runs [2][]measurement
	for range s.rounds {
		for i, w := range sides {
			if w == nil {
				continue
			}
			r, err := w.measure(ctx, s.serverProfiler(ctx, w.nekoq, row.name()))
			if err != nil {
				return clientResult{}, fmt.Errorf("%s: %w", names[i], err)
			}
			runs[i] = append(runs[i], r)
		}
	}
	return clientResult{row, runs[0], runs[1]}, nil
}

// ceiling returns the rate at which the clients alone would use all cores.
func (m measurement) ceiling() float64 {
	return float64(runtime.NumCPU()) * float64(m.ops) / m.client.Seconds()
}

func (r clientResult) print() {
	line := func(side string, m measurement, ratio, ceilingRatio string) {
		fmt.Printf(clientRowFormat, r.name(), strconv.Itoa(r.clients), side,
			fmt.Sprintf("%.0f", m.rate()), formatLatency(m.p50), formatLatency(m.p99),
			fmt.Sprintf("%.1f", m.microsPerOp(m.server)), fmt.Sprintf("%.1f", m.microsPerOp(m.client)),
			ratio, fmt.Sprintf("%.0f", m.ceiling()), ceilingRatio)
	}

	if len(r.ours) > 0 {
		var ratio, ceilingRatio string
		if len(r.theirs) > 0 {
			ratio = formatRatio(r.ours, r.theirs)
			ceilingRatio = fmt.Sprintf("%.1f", medianByRate(r.ours).ceiling()/medianByRate(r.theirs).rate())
		}
		line("nekoq", medianByRate(r.ours), ratio, ceilingRatio)
	}
	if len(r.theirs) > 0 {
		line(r.peer.side, medianByRate(r.theirs), "", "")
	}
}

func (s *settings) printClientNotes(ctx context.Context, rows []clientRow) error {
	fmt.Printf("\n- Ceiling: the rate if the servers cost nothing, %s / client CPU per operation; and that rate over the peer's.\n",
		plural(runtime.NumCPU(), "core"))
	for i, row := range rows {
		if i == 0 || row.peer != rows[i-1].peer {
			fmt.Printf("- Beside %s: %s\n", row.peer.side, row.peer.method)
		}
	}
	if !slices.ContainsFunc(rows, func(r clientRow) bool { return r.clients == 1 }) {
		return nil
	}

	sync, err := measureSync(ctx, s.dir)
	if err != nil {
		return err
	}
	roundTrip, err := measureRoundTrip(ctx)
	if err != nil {
		return err
	}
	fmt.Printf("- One client waits for each response, so latency bounds it before the ceiling does. Here an fdatasync takes %s and a loopback round trip %s. "+
		"One node needs one of each: at most %.0f/s. Three nodes need a second round trip: at most %.0f/s. The rest of its latency is processing and scheduling.\n",
		formatLatency(sync), formatLatency(roundTrip), float64(time.Second)/float64(sync+roundTrip),
		float64(time.Second)/float64(sync+2*roundTrip))
	return nil
}

var rabbitMQPeer = clientPeer{
	"rabbitmq", "RabbitMQ",
	"an operation is 100 messages, and each product has its own Go client. NekoQ syncs takes and acks on a majority before it responds. " +
		"RabbitMQ pushes from a quorum queue, with a prefetch of 200, and does not confirm acks.",
}

// startDrainWorkload sets up a workload that drains a queue in batches of 100 messages.
func (s *settings) startDrainWorkload(ctx context.Context, row clientRow, side string) (*workload, error) {
	start := s.startRabbitMQ
	if side == "nekoq" {
		start = s.startQueue
	}
	q, err := start(ctx, row.nodes)
	if err != nil {
		return nil, err
	}

	w := &workload{close: q.close, measure: func(ctx context.Context, observe observer) (measurement, error) {
		return fillAndDrain(ctx, q, s.backlogSize/100, observe)
	}}
	if ours, ok := q.(nekoqQueue); ok {
		w.nekoq = ours.nekoqSide
	}
	return w, nil
}
