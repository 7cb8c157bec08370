// Command jobpeers uses River or asynq to run jobs that are all due in the same second, and reports how
// late each one started. test/bench starts, measures and kills the process.
//
// It is a separate module, so that NekoQ does not depend on the systems that it is compared with.
package main

import (
	"context"
	"encoding/json"
	"flag"
	"fmt"
	"log"
	"os"
	"time"
)

// Both systems poll as often as NekoQ; with their defaults they would be seconds late. They get River's
// maximum concurrency, because with fewer workers than jobs its later runs wait for the results of
// earlier ones.
const (
	slots = 10_000                // concurrent runs
	tick  = 50 * time.Millisecond // the interval between polls for due jobs
)

// burst is a set of no-op jobs that are due at the same time.
type burst struct {
	store string
	jobs  int
	due   time.Time
	late  chan time.Duration
}

func (b *burst) noteRun() { b.late <- time.Since(b.due) }

func main() {
	peer := flag.String("peer", "", "river or asynq")
	store := flag.String("store", "", "the data source name of SQLite, or the address of redis")
	jobs := flag.Int("jobs", 10_000, "how many jobs")
	due := flag.Int64("due", 0, "when they are due, in Unix seconds")
	report := flag.String("report", "", "file for how late each run was: a JSON list of nanoseconds")
	flag.Parse()

	ctx, cancel := context.WithTimeout(context.Background(), 5*time.Minute)
	defer cancel()
	b := &burst{store: *store, jobs: *jobs, due: time.Unix(*due, 0), late: make(chan time.Duration, *jobs)}
	if err := b.measure(ctx, *peer, *report); err != nil {
		log.Fatal(err)
	}
	<-ctx.Done() // stay alive, so that the benchmark can read this process's CPU time
}

func (b *burst) measure(ctx context.Context, peer, report string) error {
	start := map[string]func(context.Context) error{"river": b.startRiver, "asynq": b.startAsynq}[peer]
	if start == nil {
		return fmt.Errorf("-peer is %q: want river or asynq", peer)
	}
	if err := start(ctx); err != nil {
		return err
	}
	if left := time.Until(b.due); left < 2*time.Second {
		return fmt.Errorf("the jobs were made too late, %s before they are due", left)
	}

	late := make([]time.Duration, b.jobs)
	for i := range late {
		select {
		case late[i] = <-b.late:
		case <-ctx.Done():
			return fmt.Errorf("%d of %d runs came", i, b.jobs)
		}
	}

	text, err := json.Marshal(late)
	if err != nil {
		return err
	}
	return os.WriteFile(report, text, 0o644)
}
