package main

import (
	"context"
	"fmt"
	"time"

	"nekoq/pipelines/api"
)

// copyTimeGoal is the speed that an initial copy should reach, as a fraction of logical replication's.
const copyTimeGoal = 0.6

// measureCopyTime compares the elapsed time of a pipeline's initial copy with that of a subscription.
// Both sides also create a replication slot, to follow the table afterwards.
func (s *settings) measureCopyTime(ctx context.Context) error {
	return s.withPostgres(ctx, true, func(r *postgresRig) error {
		err := inOrder(
			func() error { return r.source.use(ctx, "source") },
			func() error { return r.source.fill(ctx, s.rows) },
			func() error {
				return r.source.exec(ctx, "VACUUM ANALYZE orders", "CREATE PUBLICATION peer FOR TABLE orders")
			},
		)
		if err != nil {
			return err
		}

		var ours, theirs []float64
		for i := range s.rounds {
			name := fmt.Sprintf("round%d", i)
			seconds, err := r.timeCopy(ctx, name, s.rows,
				func() error { return r.apply(ctx, name, r.spec(api.ModeCopyAndFollow, r.targetSink())) },
				func() error { return r.remove(ctx, name) },
			)
			if err != nil {
				return err
			}
			ours = append(ours, seconds)

			seconds, err = r.timeCopy(ctx, name+"peer", s.rows,
				func() error {
					return r.target.exec(ctx, "CREATE SUBSCRIPTION peer CONNECTION '"+r.source.url+"' PUBLICATION peer")
				},
				func() error { return r.target.exec(ctx, "DROP SUBSCRIPTION peer") },
			)
			if err != nil {
				return err
			}
			theirs = append(theirs, seconds)
		}

		fmt.Printf("\n## Initial copy, table to table: seconds for %d rows\n\n", s.rows)
		w := newTable()
		fmt.Fprintf(w, "nekoq\t%.2f\n", medianOf(ours))
		fmt.Fprintf(w, "CREATE SUBSCRIPTION\t%.2f\n", medianOf(theirs))
		fmt.Fprintf(w, "ratio of speeds (goal: at least %g)\t%.2f\n", copyTimeGoal, medianOf(theirs)/medianOf(ours))
		return w.Flush()
	})
}

// timeCopy returns the seconds from start until a new database of the target has the last row. It fails unless
// both tables are equal at that point.
func (r *postgresRig) timeCopy(ctx context.Context, database string, rows int, start, stop func() error) (seconds float64, err error) {
	if err := r.target.use(ctx, database); err != nil {
		return 0, err
	}

	began := time.Now()
	if err := start(); err != nil {
		return 0, err
	}
	if err := r.target.await(ctx, fmt.Sprintf("EXISTS (SELECT FROM orders WHERE id = %d)", rows)); err != nil {
		return 0, err
	}
	seconds = time.Since(began).Seconds()

	return seconds, inOrder(func() error { return r.compareTables(ctx) }, stop)
}
