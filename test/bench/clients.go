package main

import (
	"context"
	"errors"
	"fmt"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"time"

	"nekoq/client"
)

// clientRow is one row of the parts "clients", "secure", "zones" and "delivery": a typical workload, run through a standard client library.
type clientRow struct {
	work           string
	clients, nodes int
	connect        connector
	peer           clientPeer
}

// A connector connects the clients of a row to one side.
type connector func(context.Context, clientRow, *deployment) (*workload, error)

// clientPeer is the product that a row compares with.
type clientPeer struct {
	side, title string
	method      string // how the clients connect, and what each side syncs
}

// noPeer is the peer of a row that measures only NekoQ, through its Go client.
var noPeer clientPeer

// sides returns the names of the row's sides.
func (r clientRow) sides() []string {
	if r.peer == noPeer {
		return []string{"nekoq"}
	}
	return []string{"nekoq", r.peer.side}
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
	close   func()
}

// clientResult holds the runs of a row. A side that -only excludes has none.
type clientResult struct {
	clientRow
	shape        string
	ours, theirs []measurement
}

func (r *clientResult) add(side string, m measurement) {
	if side == "nekoq" {
		r.ours = append(r.ours, m)
	} else {
		r.theirs = append(r.theirs, m)
	}
}

// compared reports whether both sides ran, so that the row has a ratio.
func (r clientResult) compared() bool { return len(r.ours) > 0 && len(r.theirs) > 0 }

func (s *settings) clientRows() []clientRow {
	return []clientRow{
		{"nats.go publish", 1, 1, s.natsPublishWorkload, jetStreamPeer},
		{"nats.go publish", 1, 3, s.natsPublishWorkload, jetStreamPeer},
		{"nats.go publish", 64, 3, s.natsPublishWorkload, jetStreamPeer},
		{"nats.go publish", 256, 3, s.natsPublishWorkload, jetStreamPeer},
		{"nats.go consume", batchClients, 3, s.natsConsumeWorkload, jetStreamPeer},
		{takeHundred, batchClients, 3, s.drainWorkload, noPeer},
		{"amqp publish", 1, 3, s.amqpPublishWorkload, amqpPeer},
		{"amqp publish", 64, 3, s.amqpPublishWorkload, amqpPeer},
		{"amqp consume", batchClients, 3, s.amqpConsumeWorkload, amqpPeer},
		{"etcd put", 64, 1, s.etcdWorkload(etcdPut), etcdPeer},
		{"etcd put", 1000, 1, s.etcdWorkload(etcdPut), etcdPeer},
		{"etcd get", 64, 1, s.etcdWorkload(etcdGet()), etcdPeer},
		{"etcd transaction", 64, 1, s.etcdWorkload(etcdTxn), etcdPeer},
	}
}

// selectedRows returns the rows that pass -match, -nodes and -only.
func (s *settings) selectedRows() []clientRow {
	return slices.DeleteFunc(s.filterRows(s.clientRows()), func(r clientRow) bool { return !slices.Contains(s.nodes, r.nodes) })
}

// filterRows returns the rows that pass -match and -only.
func (s *settings) filterRows(rows []clientRow) []clientRow {
	return slices.DeleteFunc(rows, func(r clientRow) bool { return !s.opSelected(r.name()) || len(s.sidesOf(r)) == 0 })
}

const clientRowFormat = "| %-40s | %7s | %-9s | %7s | %9s | %9s | %9s | %9s | %5s | %9s | %13s |\n"

// measureStandardClients measures NekoQ through the clients that users already have. If the part
// "secure" is selected, it measures secure clusters in the same rounds, and prints a second table.
func (s *settings) measureStandardClients(ctx context.Context) error {
	rows := s.selectedRows()
	if len(rows) == 0 {
		fmt.Println("\nNo row of the part clients passes -match, -nodes and -only.")
		return nil
	}

	shapes := []shape{plainShape}
	if s.parts["secure"] {
		security, err := newSecurity(s.dir)
		if err != nil {
			return err
		}
		shapes = append(shapes, shape{name: "secure", security: security})
	}

	fmt.Printf("\n## Standard clients, 256 B values\n\n")
	fmt.Printf(clientRowFormat, "operation", "clients", "side", "ops/s", "p50",
		"p99", "server µs", "client µs", "ratio", "ceiling/s", "ceiling ratio")
	fmt.Println(strings.Repeat("|---", 11) + "|")

	var all [][]clientResult
	err := s.measureRows(ctx, rows, shapes, func(results []clientResult) {
		results[0].print()
		s.charted, all = append(s.charted, results[0]), append(all, results)
	})
	if ctx.Err() != nil {
		return err
	}
	err = errors.Join(err, s.printClientNotes(ctx, rows))

	if s.parts["secure"] {
		fmt.Printf("\n## Standard clients with TLS and authentication, 256 B values\n\n")
		printShapeHeader(shapes)
		for _, results := range all {
			printShapes(results)
		}
		fmt.Printf("\n- %s\n", secureMethod)
	}
	return err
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
		switch {
		case row.peer == noPeer:
			fmt.Printf("- %s\n", takeMethod)
		case i == 0 || row.peer != rows[i-1].peer:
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

const takeMethod = "Take 100: an operation is 100 messages through NekoQ's Go client, whose takes and acks are synced on a majority before the response. " +
	"The row has no peer, because RabbitMQ does not confirm acks."

// drainWorkload sets up a workload that drains a queue in batches of 100 messages.
func (s *settings) drainWorkload(ctx context.Context, _ clientRow, d *deployment) (*workload, error) {
	if err := d.nekoq.createTopicAndQueue(ctx, "orders", client.QueueSpec{MaxBytes: 32 << 30}); err != nil {
		return nil, err
	}
	user, err := d.nekoq.dial(d.login.password)
	if err != nil {
		return nil, err
	}

	q := nekoqQueue{&nekoqSide{nodes: d.nekoq.nodes, c: user}}
	return &workload{close: func() { _ = user.Close() }, measure: func(ctx context.Context, observe observer) (measurement, error) {
		return fillAndDrain(ctx, q, s.backlogSize/100, observe)
	}}, nil
}
