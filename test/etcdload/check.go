package etcdload

import (
	"context"
	"fmt"
	"maps"
	"os"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"nekoq/services/testkit/history"
	"nekoq/services/testkit/wait"
)

// Finish stops the workers, waits until all leases have expired and all watches have caught up, and
// checks the recorded histories. The cluster must have been healed.
func (l *Load) Finish() {
	l.tb.Helper()
	l.stopWorkers()
	ctx, cancel := context.WithTimeout(context.Background(), 2*wait.Timeout)
	defer cancel()

	wait.NoError(l.tb, "all leases end", func() error {
		opCtx, cancel := context.WithTimeout(ctx, opTimeout)
		defer cancel()
		resp, err := l.clusterClient.Leases(opCtx)
		if err == nil && len(resp.Leases) > 0 {
			err = fmt.Errorf("%d are there", len(resp.Leases))
		}
		return err
	})
	for _, id := range l.leases.Open() {
		l.leases.Found(id, "no lease is listed any more")
	}

	got, err := l.clusterClient.Get(ctx, "", clientv3.WithFromKey())
	if err != nil {
		l.tb.Fatal(err)
	}
	head := uint64(got.Header.Revision)
	l.waitForWatches(ctx, head)
	l.cancel()
	l.watching.Wait()

	l.checkHistories(head)
	l.checkFinalState(ctx, got)
}

// waitForWatches waits until the persistent watches have reached head. It requests progress
// notifications, because a watch without matching events would not advance otherwise.
func (l *Load) waitForWatches(ctx context.Context, head uint64) {
	l.tb.Helper()
	lastRequest := time.Now()
	wait.NoError(l.tb, "all watches see everything", func() error {
		var behind *watcher
		for _, w := range l.watchers {
			if w.persistent && w.At() < head {
				behind = w
			}
		}
		if behind == nil {
			return nil
		}

		if time.Since(lastRequest) > 100*time.Millisecond {
			lastRequest = time.Now()
			opCtx, cancel := context.WithTimeout(ctx, opTimeout)
			defer cancel()
			if err := behind.client.RequestProgress(clientv3.WithRequireLeader(opCtx)); err != nil {
				return err
			}
		}
		return fmt.Errorf("the watch %s is at %d of %d", behind.Name, behind.At(), head)
	})
}

// checkHistories checks the watches, keys, locks and leases. It also fails if the run never exercised
// lease expiry, compaction or prev_kv.
func (l *Load) checkHistories(head uint64) {
	l.tb.Helper()
	log := history.NewLog(l.reference.Events(), head)
	log.Acknowledge(l.versions.Acked())
	log.Acknowledge(l.pairs)
	if err := log.Check(); err != nil {
		l.tb.Errorf("what happened: %v", err)
	}

	events, prevs := 0, 0
	for _, w := range l.watchers {
		if err := log.Judge(w.Feed); err != nil {
			l.tb.Errorf("%v; all that it was given is in %s", err, w.saveTrace())
		}
		events += len(w.Events())
		prevs += len(w.prevs)
		for _, p := range w.prevs {
			if err := checkPrev(log, p); err != nil {
				l.tb.Errorf("the watch %s: %v", w.Name, err)
				break
			}
		}
	}

	for _, k := range []lockKind{mutex, lockService, election} {
		if err := history.TokensGrow(log.Of(k.guardedKey()), tokenOf); err != nil {
			l.tb.Error(err)
		}
	}
	l.versions.Check(l.tb)
	l.fences.Check(l.tb)
	l.leases.Check(l.tb, l.opts.Late)

	if l.expiredLeases.Load() == 0 || l.compactedWatches.Load() == 0 || prevs == 0 {
		l.tb.Errorf("nothing tested: %d leases ended, %d watches were overtaken by the compaction, %d values before an event",
			l.expiredLeases.Load(), l.compactedWatches.Load(), prevs)
	}

	l.tb.Logf("revision %d: %d operations on keys, %d on %d tenures of locks and elections, %d leases (%d ended by themselves), %d events to %d watches, %d told of a compaction",
		head, l.versions.Len(), l.fences.Len(), l.acquisitions.Load(), l.leases.Len(),
		l.expiredLeases.Load(), events, len(l.watchers), l.compactedWatches.Load())
}

// saveTrace writes the watch's responses to a temporary file, and returns its path or the text of an error.
func (w *watcher) saveTrace() string {
	f, err := os.CreateTemp("", "watch-*.txt")
	if err != nil {
		return err.Error()
	}
	defer f.Close()
	for _, line := range w.trace {
		_, _ = fmt.Fprintln(f, line) // best effort
	}
	return f.Name()
}

// checkPrev checks that the prev_kv of an event matches the key's previous event in the log.
func checkPrev(log *history.Log, p prevRecord) error {
	var before history.Event
	for _, e := range log.Of(p.event.Key) {
		if e.Revision >= p.event.Revision {
			break
		}
		before = e
	}
	prevKV := p.kv
	if before.Delete || before.Revision != uint64(prevKV.ModRevision) || before.Value != string(prevKV.Value) ||
		before.Create != uint64(prevKV.CreateRevision) || before.Version != uint64(prevKV.Version) {
		return fmt.Errorf("before %s there was %s, and prev_kv says %v", p.event, before, prevKV)
	}
	return nil
}

// checkFinalState checks that the final keys in got match the watched events, and that every node has the
// same keys and hash.
func (l *Load) checkFinalState(ctx context.Context, got *clientv3.GetResponse) {
	l.tb.Helper()
	want := map[string]string{}
	for _, kv := range got.Kvs {
		if kv.Lease != 0 {
			l.tb.Errorf("all leases have ended, and a key of one is there: %v", kv)
		}
		want[string(kv.Key)] = string(kv.Value)
	}

	fromEvents := map[string]string{}
	for _, e := range l.reference.Events() {
		if e.Delete {
			delete(fromEvents, e.Key)
		} else {
			fromEvents[e.Key] = e.Value
		}
	}
	if !maps.Equal(want, fromEvents) {
		l.tb.Errorf("the events lead to %d keys, and %d are there, or they have other values", len(fromEvents), len(want))
	}

	var hash uint32
	for i, c := range l.nodeClients {
		resp, err := c.Get(ctx, "", clientv3.WithFromKey())
		if err != nil {
			l.tb.Fatal(err)
		}
		have := map[string]string{}
		for _, kv := range resp.Kvs {
			have[string(kv.Key)] = string(kv.Value)
		}
		if !maps.Equal(want, have) {
			l.tb.Errorf("node %d has other keys", i+1)
		}

		h, err := c.HashKV(ctx, l.opts.Endpoints[i], got.Header.Revision)
		if err != nil {
			l.tb.Fatal(err)
		}
		if i > 0 && h.Hash != hash {
			l.tb.Errorf("node %d has hash %d, node 1 %d", i+1, h.Hash, hash)
		}
		hash = h.Hash
	}
}
