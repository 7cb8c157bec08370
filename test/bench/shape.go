package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"golang.org/x/sync/errgroup"

	"nekoq/services/testkit/process"
)

// shape says how the clusters of a row are set up.
type shape struct {
	name        string
	security    *security // nil turns TLS and authentication off
	network     *network  // nil is loopback
	farFollower bool      // the last node is far from the others
}

var plainShape = shape{name: "plain"}

func (sh shape) hosts() process.Hosts {
	if sh.network == nil {
		return nil
	}
	return sh.network.hosts
}

// clusterKey identifies one of the clusters of a row. Shapes that differ only in their delays share one.
type clusterKey struct {
	side   string
	secure bool
}

func (sh shape) cluster(side string) clusterKey { return clusterKey{side, sh.security != nil} }

type deployments map[clusterKey]*deployment

func (all deployments) stop() {
	for _, d := range all {
		d.stop()
	}
	clear(all)
}

// sharesClusters reports whether r can reuse the clusters of the row before it. Rows beside JetStream cannot,
// because they leave messages behind, nor can rows without a peer, which each create their queue.
func (r clientRow) sharesClusters(previous clientRow) bool {
	return r.peer.side == previous.peer.side && r.nodes == previous.nodes && r.peer != jetStreamPeer && r.peer != noPeer
}

// measureRows calls report for each row, with a result for each shape. It continues after a row has failed.
func (s *settings) measureRows(ctx context.Context, rows []clientRow, shapes []shape, report func([]clientResult)) (failures error) {
	clusters := deployments{}
	defer clusters.stop()

	for i, row := range rows {
		if i > 0 && !row.sharesClusters(rows[i-1]) {
			clusters.stop()
		}

		results, err := s.measureRow(ctx, row, shapes, clusters)
		switch {
		case ctx.Err() != nil:
			return errors.Join(failures, ctx.Err())
		case err != nil:
			failures = errors.Join(failures, rowFailed(row.name(), err))
			clusters.stop()
		default:
			report(results)
		}
	}
	return failures
}

// rowFailed marks a row as failed in its table, and returns the error for the end of the part.
func rowFailed(name string, err error) error {
	fmt.Printf("| %s | failed |\n", name)
	return fmt.Errorf("%s: %w", name, err)
}

// measureRow runs all shapes and sides in each round, so that drift in the machine's speed affects them alike.
func (s *settings) measureRow(ctx context.Context, row clientRow, shapes []shape, clusters deployments) ([]clientResult, error) {
	if err := s.deployMissing(ctx, row, shapes, clusters); err != nil {
		return nil, err
	}
	workloads := map[clusterKey]*workload{}
	for key, d := range clusters {
		w, err := row.connect(ctx, row, d)
		if err != nil {
			return nil, fmt.Errorf("connect to %s, %s: %w", d.side, d.shape.name, err)
		}
		defer w.close()
		workloads[key] = w
	}

	var results []clientResult
	for _, sh := range shapes {
		results = append(results, clientResult{clientRow: row, shape: sh.name})
	}
	for range s.rounds {
		for i, sh := range shapes {
			label := row.name()
			if sh != plainShape {
				label += ", " + sh.name
			}
			for _, side := range s.sidesOf(row) {
				d, w := clusters[sh.cluster(side)], workloads[sh.cluster(side)]
				m, err := sh.measure(ctx, d, w, s.serverProfiler(ctx, d.nekoq, label))
				if err != nil {
					return nil, fmt.Errorf("%s, %s: %w", side, sh.name, err)
				}
				results[i].add(side, m)
			}
		}
	}
	return results, nil
}

// sidesOf returns the sides of a row that -only allows.
func (s *settings) sidesOf(row clientRow) []string {
	return slices.DeleteFunc(row.sides(), func(side string) bool { return !s.sideSelected(side) })
}

// deployMissing starts the clusters that the row lacks, all at once.
func (s *settings) deployMissing(ctx context.Context, row clientRow, shapes []shape, clusters deployments) error {
	if err := s.findPeer(ctx, row.peer); err != nil {
		return err
	}

	var group errgroup.Group
	for _, sh := range shapes {
		for _, side := range s.sidesOf(row) {
			if clusters[sh.cluster(side)] == nil {
				d := newDeployment(side, row.nodes, sh)
				clusters[sh.cluster(side)] = d
				group.Go(func() error {
					if err := s.deploy(ctx, d, row.peer); err != nil || row.peer != etcdPeer {
						return err
					}
					return d.fillKeySpace(ctx)
				})
			}
		}
	}
	return group.Wait()
}

// measure runs w once, with the delays of the shape.
func (sh shape) measure(ctx context.Context, d *deployment, w *workload, observe observer) (measurement, error) {
	// On loopback only AMQP clients depend on the leader, and RabbitMQ's cannot be moved through AMQP.
	if sh.network != nil || d.nekoq != nil {
		if err := d.awaitFirstLeads(ctx); err != nil {
			return measurement{}, err
		}
	}
	if !sh.farFollower {
		return w.measure(ctx, observe)
	}

	if err := sh.network.setFar(d.nodes - 1); err != nil {
		return measurement{}, err
	}
	m, err := w.measure(ctx, observe)
	resetErr := sh.network.setFar(noHost)
	return m, cmp.Or(err, resetErr)
}

const shapeRowFormat = "| %-48s | %-6s | %-9s | %7s | %9s | %9s | %9s | %9s | %5s | %12s | %13s |\n"

func printShapeHeader(shapes []shape) {
	fmt.Printf(shapeRowFormat, "operation", "shape", "side", "ops/s", "p50", "p99", "server µs", "client µs",
		"ratio", "rate / "+shapes[0].name, "ratio / "+shapes[0].name)
	fmt.Println(strings.Repeat("|---", 11) + "|")
}

// printShapes prints the results of one row, and compares the later shapes with the first.
func printShapes(results []clientResult) {
	first := results[0]
	for i, r := range results {
		line := func(side string, runs, firstRuns []measurement, ratio, ratioChange string) {
			if len(runs) == 0 {
				return
			}
			m, rateChange := medianByRate(runs), formatRatio(runs, firstRuns)
			if i == 0 {
				rateChange, ratioChange = "", ""
			}
			fmt.Printf(shapeRowFormat, r.name(), r.shape, side, fmt.Sprintf("%.0f", m.rate()), formatLatency(m.p50), formatLatency(m.p99),
				fmt.Sprintf("%.1f", m.microsPerOp(m.server)), fmt.Sprintf("%.1f", m.microsPerOp(m.client)), ratio, rateChange, ratioChange)
		}

		var ratio, ratioChange string
		if r.compared() {
			ratio, ratioChange = formatRatio(r.ours, r.theirs), fmt.Sprintf("%.2f", r.ratio()/first.ratio())
		}
		line("nekoq", r.ours, first.ours, ratio, ratioChange)
		line(r.peer.side, r.theirs, first.theirs, "", "")
	}
}
