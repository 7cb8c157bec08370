package etcdload

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"time"

	"go.etcd.io/etcd/api/v3/mvccpb"
	clientv3 "go.etcd.io/etcd/client/v3"

	"nekoq/services/testkit/history"
)

// watcher records one watch, and tracks the revision at which it can resume.
type watcher struct {
	*history.Feed
	client      *clientv3.Client
	key         string
	opts        []clientv3.OpOption
	persistent  bool   // resumed until the end of the test
	resumeAfter uint64 // the next run starts after this revision

	mu    sync.Mutex
	prevs []prevRecord
	trace []traceLine // every response, for debugging a failure
}

// traceLine is formatted only after a failure, because formatting events is expensive.
type traceLine struct {
	at     time.Time
	format string
	args   []any
}

func (l traceLine) String() string { return l.at.Format("05.000 ") + fmt.Sprintf(l.format, l.args...) }

// prevRecord is an event and the prev_kv that came with it.
type prevRecord struct {
	event history.Event
	kv    *mvccpb.KeyValue
}

// hotKey is the target of the single-key watches.
const hotKey = "guard/lock/m"

// startWatches starts the reference watch, which may use any node, and three watches on each node: of one
// key, of a prefix with prev_kv, and of all keys with progress notifications and fragments.
func (l *Load) startWatches() {
	everything := func(*history.Event) bool { return true }
	l.reference = l.startWatch("of everything", l.clusterClient, "", everything, clientv3.WithFromKey())
	for i, c := range l.nodeClients {
		suffix := fmt.Sprintf(" on node %d", i+1)
		l.startWatch("of one key"+suffix, c, hotKey, func(e *history.Event) bool { return e.Key == hotKey })
		l.startWatch("of a prefix"+suffix, c, "v/", func(e *history.Event) bool { return strings.HasPrefix(e.Key, "v/") },
			clientv3.WithPrefix(), clientv3.WithPrevKV())
		l.startWatch("of everything"+suffix, c, "", everything, clientv3.WithFromKey(), clientv3.WithProgressNotify(), clientv3.WithFragment())
	}
}

// startWatch starts a watch that is resumed whenever it ends.
func (l *Load) startWatch(
	name string, c *clientv3.Client, key string, wants func(*history.Event) bool, opts ...clientv3.OpOption,
) *watcher {
	w := &watcher{Feed: history.NewFeed(name, 0, wants), client: c, key: key, opts: opts, persistent: true}
	l.watchers = append(l.watchers, w)
	l.watching.Go(func() {
		for l.ctx.Err() == nil {
			w.run(l, clientv3.WithRequireLeader(l.ctx), 1<<62)
			time.Sleep(opInterval) // a node without a leader rejects the watch at once
		}
	})
	return w
}

// run records responses until the watch ends or has delivered maxEvents events.
func (w *watcher) run(l *Load, ctx context.Context, maxEvents int) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()

	opts := append([]clientv3.OpOption{clientv3.WithRev(int64(w.resumeAfter + 1))}, w.opts...)
	n := 0
	w.tracef("watch from %d", w.resumeAfter+1)
	for r := range w.client.Watch(ctx, w.key, opts...) {
		w.tracef("member %x revision %d created %v canceled %v compacted %d: %v",
			r.Header.MemberId, r.Header.Revision, r.Created, r.Canceled, r.CompactRevision, r.Events)
		switch {
		case r.CompactRevision > 0:
			l.compactedWatches.Add(1)
			w.Compacted(uint64(r.CompactRevision))
			w.resumeAfter = uint64(r.CompactRevision) - 1
			w.Begin(w.resumeAfter)
			return
		case r.Err() != nil: // there is no leader, or the node is shutting down
		case len(r.Events) > 0:
			w.record(r.Events)
			if n += len(r.Events); n >= maxEvents {
				return
			}
		case r.IsProgressNotify():
			w.resumeAfter = uint64(r.Header.Revision)
			w.Batch(w.resumeAfter)
		}
	}
	w.Begin(w.resumeAfter)
}

func (w *watcher) tracef(format string, args ...any) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.trace = append(w.trace, traceLine{time.Now(), format, args})
}

func (w *watcher) record(in []*clientv3.Event) {
	out := make([]history.Event, len(in))
	for i, e := range in {
		out[i] = toEvent(e)
		if e.PrevKv != nil {
			w.mu.Lock()
			w.prevs = append(w.prevs, prevRecord{out[i], e.PrevKv})
			w.mu.Unlock()
		}
	}
	w.resumeAfter = out[len(out)-1].Revision
	w.Batch(0, out...)
}

func toEvent(e *clientv3.Event) history.Event {
	out := history.Event{
		Key: string(e.Kv.Key), Value: string(e.Kv.Value), Delete: e.Type == mvccpb.DELETE, Revision: uint64(e.Kv.ModRevision),
		Create: uint64(e.Kv.CreateRevision), Version: uint64(e.Kv.Version),
	}
	if strings.HasSuffix(out.Key, "#1") { // the second write of putPair
		out.Sub = 1
	}
	return out
}

// watchPastRevisions runs short watches that start at past revisions, some of which are already compacted.
func (l *Load) watchPastRevisions(node int, c *clientv3.Client) {
	tick := time.NewTicker(200 * time.Millisecond)
	defer tick.Stop()

	for i := 0; l.waitTick(tick); i++ {
		distance := uint64(20 + 15*(i%8))
		at := l.reference.At()
		if at < distance+1 {
			continue
		}

		const firstKey = "lease0" // covers lock/ and v/, but not lease/
		name := fmt.Sprintf("number %d from %d on node %d", i, at-distance, node+1)
		w := &watcher{
			Feed:   history.NewFeed(name, at-distance, func(e *history.Event) bool { return e.Key >= firstKey }),
			client: c, key: firstKey, opts: []clientv3.OpOption{clientv3.WithFromKey()}, resumeAfter: at - distance,
		}

		ctx, cancel := context.WithTimeout(l.ctx, opTimeout)
		w.run(l, ctx, 40)
		cancel()

		l.mu.Lock()
		l.watchers = append(l.watchers, w)
		l.mu.Unlock()
	}
}
