package main

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"github.com/jackc/pgx/v5/pgconn"

	"nekoq/client"
	"nekoq/pipelines/api"
	"nekoq/pipelines/pipelinestest"
)

// A row of orders has about 200 bytes as JSON, and 260 as a change.
const (
	createOrders = `CREATE TABLE orders (id bigint PRIMARY KEY, customer text NOT NULL, amount numeric(12,2), paid boolean,
		created timestamptz, note text)`
	insertOrders = `INSERT INTO orders SELECT id, 'customer-' || id %% 1000, id %% 100000 / 100.0, id %% 2 = 0, now(), repeat('note ', 17)
		FROM generate_series(%d, %d) id`

	rowsPerTransaction = 100
)

// database is a server with one connection to the database of the current round.
type database struct {
	*pipelinestest.Postgres
	url  string
	conn *pgconn.PgConn
}

// startDatabase starts a server with durable commits, and without background work that would count
// towards whichever side runs at the time.
func startDatabase() (*database, error) {
	p, err := pipelinestest.StartPostgres(pipelinestest.PostgresOptions{
		Fsync: true, Settings: []string{"autovacuum=off", "max_wal_size=8GB", "checkpoint_timeout=1h", "wal_retrieve_retry_interval=100ms"},
	})
	return &database{Postgres: p}, err
}

// use creates a database with the empty table orders, and connects to it.
func (d *database) use(ctx context.Context, name string) (err error) {
	if d.conn != nil {
		_ = d.conn.Close(ctx)
	}
	if d.url, err = d.CreateDatabase(name); err != nil {
		return err
	}
	if d.conn, err = pgconn.Connect(ctx, d.url); err != nil {
		return err
	}
	return d.exec(ctx, createOrders)
}

// exec runs each statement in a transaction of its own.
func (d *database) exec(ctx context.Context, statements ...string) error {
	for _, sql := range statements {
		if err := d.conn.Exec(ctx, sql).Close(); err != nil {
			return fmt.Errorf("%.60s: %w", sql, err)
		}
	}
	return nil
}

func (d *database) value(ctx context.Context, sql string) (string, error) {
	result := d.conn.ExecParams(ctx, sql, nil, nil, nil, nil).Read()
	if result.Err != nil || len(result.Rows) == 0 {
		return "", result.Err
	}
	return string(result.Rows[0][0]), nil
}

func (d *database) await(ctx context.Context, condition string) error {
	return pollUntil(ctx, func() (bool, error) {
		value, err := d.value(ctx, "SELECT "+condition)
		return value == "t", err
	})
}

// fill inserts the orders from 1 to count.
func (d *database) fill(ctx context.Context, count int) error {
	statements := []string{"SET synchronous_commit = off"}
	for id := 1; id <= count; id += rowsPerTransaction {
		statements = append(statements, fmt.Sprintf(insertOrders, id, id+rowsPerTransaction-1))
	}
	return d.exec(ctx, append(statements, "RESET synchronous_commit", "CHECKPOINT")...)
}

// cpu returns the CPU time of the server and its processes, including those that have ended.
func (d *database) cpu() time.Duration {
	if d == nil {
		return 0
	}
	for {
		_, own, ended := processTicks(strconv.Itoa(d.PID))
		entries, _ := os.ReadDir("/proc")
		for _, entry := range entries {
			if parent, ticks, _ := processTicks(entry.Name()); parent == d.PID {
				own += ticks
			}
		}
		if _, _, now := processTicks(strconv.Itoa(d.PID)); now == ended { // otherwise a child exited during the scan, so retry
			return time.Duration(own+ended) * 10 * time.Millisecond
		}
	}
}

// processTicks returns a process's parent, its CPU time, and that of its children that have ended.
func processTicks(pid string) (parent, own, children int) {
	stat, err := os.ReadFile("/proc/" + pid + "/stat")
	if err != nil {
		return 0, 0, 0
	}
	fields := strings.Fields(string(stat[strings.LastIndexByte(string(stat), ')')+1:]))
	field := func(i int) int { n, _ := strconv.Atoi(fields[i]); return n }
	return field(1), field(11) + field(12), field(13) + field(14)
}

// postgresRig is a pipelineRig with a source database server and an optional target server.
type postgresRig struct {
	*pipelineRig
	source, target *database
}

func (s *settings) withPostgres(ctx context.Context, withTarget bool, measure func(*postgresRig) error) (err error) {
	r := &postgresRig{}
	if r.source, err = startDatabase(); err != nil {
		return err
	}
	defer r.source.Stop()
	if withTarget {
		if r.target, err = startDatabase(); err != nil {
			return err
		}
		defer r.target.Stop()
	}
	if r.pipelineRig, err = s.startPipelineRig(ctx); err != nil {
		return err
	}
	defer r.close()
	if err := r.createTopicAndQueue(ctx, "orders", client.QueueSpec{MaxBytes: 32 << 30}); err != nil {
		return err
	}
	return measure(r)
}

// inOrder runs steps until one fails.
func inOrder(steps ...func() error) error {
	for _, step := range steps {
		if err := step(); err != nil {
			return err
		}
	}
	return nil
}

// measure returns the CPU time that all processes use during the steps.
func (r *postgresRig) measure(steps ...func() error) (usage, error) {
	now := func() usage { return usage{r.source.cpu(), r.target.cpu(), r.cpu(), r.runtimeCPU()} }
	start := now()
	err := inOrder(steps...)
	return now().since(start), err
}

// measurePeer is like measure, for the side without NekoQ. run returns the CPU time of the programs that it starts.
func (r *postgresRig) measurePeer(run func() (time.Duration, error)) (usage, error) {
	var programs time.Duration
	u, err := r.measure(func() (err error) { programs, err = run(); return err })
	return usage{source: u.source, target: u.target, mover: programs}, err
}

func (r *postgresRig) spec(mode string, sink api.Sink) api.Spec {
	return api.Spec{
		Source: api.Source{Postgres: &api.DatabaseSource{URL: api.Credential{Value: r.source.url}, Tables: []string{"orders"}}},
		Mode:   mode, Sink: sink,
	}
}

func (r *postgresRig) targetSink() api.Sink {
	return api.Sink{Postgres: &api.DatabaseSink{URL: api.Credential{Value: r.target.url}}}
}

// follow starts a pipeline on a new source database, and waits until it follows the log.
func (r *postgresRig) follow(ctx context.Context, name string, sink api.Sink) error {
	return inOrder(
		func() error { return r.source.use(ctx, name) },
		func() error { return r.apply(ctx, name, r.spec(api.ModeFollow, sink)) },
		func() error { return r.await(ctx, name, func(p api.Pipeline) bool { return p.State == api.Running }) },
		func() error {
			return r.source.await(ctx, "EXISTS (SELECT FROM pg_stat_replication WHERE state = 'streaming')")
		},
	)
}

// measureFollowing fills the source while the pipeline is stopped, and measures how the pipeline catches
// up. It leaves a replication slot and a publication named "peer", from which the other side reads the
// same changes.
func (r *postgresRig) measureFollowing(ctx context.Context, name string, sink api.Sink, rows int) (usage, error) {
	err := inOrder(
		func() error { return r.follow(ctx, name, sink) },
		func() error { _, err := r.c.Pipelines().Stop(ctx, name); return err },
		func() error { return r.source.await(ctx, "NOT EXISTS (SELECT FROM pg_stat_replication)") },
		func() error {
			return r.source.exec(ctx, "CREATE PUBLICATION peer FOR TABLE orders", "SELECT pg_create_logical_replication_slot('peer', 'pgoutput')")
		},
		func() error { return r.source.fill(ctx, rows) },
	)
	if err != nil {
		return usage{}, err
	}

	u, err := r.measure(
		func() error { _, err := r.c.Pipelines().Start(ctx, name); return err },
		func() error { return r.awaitWritten(ctx, name, rows, rows) },
	)
	if err != nil {
		return u, err
	}
	return u, r.remove(ctx, name)
}

// measureChangeCapture compares a pipeline from PostgreSQL to a queue with pg_recvlogical.
func (s *settings) measureChangeCapture(ctx context.Context) error {
	return s.withPostgres(ctx, false, func(r *postgresRig) error {
		return s.compareUsage("PostgreSQL to queue", "pg_recvlogical to nowhere", 3, func(name string) (ours, theirs usage, err error) {
			if ours, err = r.measureFollowing(ctx, name, api.Sink{Topic: "orders"}, s.rows); err != nil {
				return ours, theirs, err
			}
			end, err := r.source.value(ctx, "SELECT pg_current_wal_flush_lsn()")
			if err != nil {
				return ours, theirs, err
			}

			theirs, err = r.measurePeer(func() (time.Duration, error) {
				return runForCPU(exec.CommandContext(ctx, filepath.Join(r.source.Bin, "pg_recvlogical"), "-d", r.source.url, "--slot=peer", "--start",
					"--no-loop", "--endpos="+end, "--fsync-interval=0", "--file="+os.DevNull, "-o", "proto_version=1", "-o", "publication_names=peer"))
			})
			if err != nil {
				return ours, theirs, err
			}
			return ours, theirs, inOrder(
				func() error { return r.source.await(ctx, "NOT EXISTS (SELECT FROM pg_stat_replication)") },
				func() error { return r.source.exec(ctx, "SELECT pg_drop_replication_slot('peer')") },
			)
		})
	})
}

// measureTableReplication compares a pipeline between two PostgreSQL servers with a logical replication subscription.
func (s *settings) measureTableReplication(ctx context.Context) error {
	return s.withPostgres(ctx, true, func(r *postgresRig) error {
		return s.compareUsage("PostgreSQL to PostgreSQL", "CREATE SUBSCRIPTION", 1.5, func(name string) (ours, theirs usage, err error) {
			err = inOrder(
				func() error { return r.target.use(ctx, name) },
				func() error { ours, err = r.measureFollowing(ctx, name, r.targetSink(), s.rows); return err },
				func() error { return r.compareTables(ctx) },
				func() error { return r.target.use(ctx, name+"peer") },
			)
			if err != nil {
				return ours, theirs, err
			}

			theirs, err = r.measurePeer(func() (time.Duration, error) {
				if err := r.target.exec(ctx,
					"CREATE SUBSCRIPTION peer CONNECTION '"+r.source.url+"' PUBLICATION peer WITH (create_slot = false, copy_data = false)"); err != nil {
					return 0, err
				}
				return 0, r.target.await(ctx, fmt.Sprintf("EXISTS (SELECT FROM orders WHERE id = %d)", s.rows))
			})
			if err != nil {
				return ours, theirs, err
			}
			return ours, theirs, r.target.exec(ctx, "DROP SUBSCRIPTION peer")
		})
	})
}

// measureInitialCopy compares an initial copy with COPY.
func (s *settings) measureInitialCopy(ctx context.Context) error {
	return s.withPostgres(ctx, true, func(r *postgresRig) error {
		err := inOrder(
			func() error { return r.source.use(ctx, "source") },
			func() error { return r.source.fill(ctx, s.rows) },
			func() error { return r.source.exec(ctx, "VACUUM ANALYZE orders") },
		)
		if err != nil {
			return err
		}

		return s.compareUsage("Initial copy, table to table", "COPY out and in", 2.5, func(name string) (ours, theirs usage, err error) {
			if err := r.target.use(ctx, name); err != nil {
				return ours, theirs, err
			}
			ours, err = r.measure(
				func() error { return r.apply(ctx, name, r.spec(api.ModeCopy, r.targetSink())) },
				func() error { return r.awaitWritten(ctx, name, s.rows, s.rows) },
			)
			if err == nil {
				err = inOrder(
					func() error { return r.compareTables(ctx) },
					func() error { return r.remove(ctx, name) },
					func() error { return r.target.use(ctx, name+"peer") },
				)
			}
			if err != nil {
				return ours, theirs, err
			}

			theirs, err = r.measurePeer(func() (time.Duration, error) {
				return runForCPU(exec.CommandContext(ctx, "/bin/sh", "-c",
					`"$0" -X "$1" -c 'COPY orders TO STDOUT' | "$0" -X "$2" -c 'COPY orders FROM STDIN'`,
					filepath.Join(r.source.Bin, "psql"), r.source.url, r.target.url))
			})
			if err != nil {
				return ours, theirs, err
			}
			return ours, theirs, r.compareTables(ctx)
		})
	})
}

func (r *postgresRig) compareTables(ctx context.Context) error {
	const digest = "SELECT count(*) || ' rows with hash ' || coalesce(sum(hashtext(o::text)), 0) FROM orders o"
	want, err := r.source.value(ctx, digest)
	if err != nil {
		return err
	}
	got, err := r.target.value(ctx, digest)
	if err == nil && got != want {
		return fmt.Errorf("the source has %s, the target %s", want, got)
	}
	return err
}
