package warehouse_test

import (
	"bytes"
	"context"
	"fmt"
	"testing"

	"nekoq/services/testkit/history"
	"nekoq/services/testkit/wait"
	"nekoq/warehouse"
	"nekoq/warehouse/api"
)

// A watch that is read with expiring contexts, as in a long poll, loses no event, even if the event needs
// data from the history.
func TestWatchOutlivesItsContexts(t *testing.T) {
	n := localNode(t, nil)
	ctx := wait.Context(t)
	w, err := n.KV.Watch(ctx, &api.WatchRequest{Now: true, Prev: true})
	if err != nil {
		t.Fatal(err)
	}
	defer w.Close()
	ended, end := context.WithCancel(ctx)
	end()
	large := bytes.Repeat([]byte("x"), 100_000) // not kept in the buffer
	const writes = 20
	next := 2
	for i := range writes {
		value := []byte(fmt.Sprint(i))
		if i%2 == 0 {
			value = large
		}
		if _, err := n.KV.Put(ctx, &api.PutOp{Key: []byte("k"), Value: value}); err != nil {
			t.Fatal(err)
		}
		for range 100 { // the event is buffered during one of these
			b, _ := w.Next(ended)
			next += len(b.Events)
		}
	}
	for next < writes+2 {
		b, err := w.NextEvents(ctx)
		if err != nil {
			t.Fatal(err)
		}
		for i := range b.Events {
			e := &b.Events[i]
			if e.KV.ModRevision != uint64(next) || (e.Prev == nil) != (next == 2) {
				t.Fatalf("event at revision %d (with the one before: %v), want %d", e.KV.ModRevision, e.Prev != nil, next)
			}
			next++
		}
	}
}

// reading adds a watch's events to a feed until it reaches a revision.
func reading(ctx context.Context, w *warehouse.Watcher, f *history.Feed, until uint64) error {
	for f.At() < until {
		b, err := w.Next(ctx)
		if rev, ok := api.CompactRevision(err); ok {
			f.Compacted(rev)
			return err
		}
		if err != nil {
			return err
		}
		f.Batch(b.Revision, asEvents(&b)...)
	}
	return nil
}

// logOf reads the whole history of a store that was never compacted.
func logOf(ctx context.Context, t *testing.T, kv *warehouse.Service) (log *history.Log, head uint64) {
	t.Helper()
	h, err := kv.Head(ctx, false)
	if err != nil {
		t.Fatal(err)
	}
	w, err := kv.Watch(ctx, &api.WatchRequest{})
	if err != nil {
		t.Fatal(err)
	}
	defer w.Close()
	f := history.NewFeed("the history", 0, nil)
	if err := reading(ctx, w, f, h.Revision); err != nil {
		t.Fatal(err)
	}
	log = history.NewLog(f.Events(), h.Revision)
	if err := log.Check(); err != nil {
		t.Fatal(err)
	}
	return log, h.Revision
}

// An unread watch, alone or in a set, retains only its event buffer, and later catches up from the
// history. If that is compacted, it fails, and a new watch can start at the oldest remaining revision.
func TestSlowWatchers(t *testing.T) {
	ctx := wait.Context(t)
	n := localNode(t, nil)
	feeds := map[*history.Feed]*warehouse.Watcher{}
	for i := range 4 {
		w, err := n.KV.Watch(ctx, &api.WatchRequest{Now: true})
		if err != nil {
			t.Fatal(err)
		}
		defer w.Close()
		feeds[history.NewFeed(fmt.Sprint("alone ", i), 0, nil)] = w
	}
	set, inSet := n.KV.NewWatches(), []*history.Feed{}
	defer set.Close()
	for i := range 50 {
		if _, err := set.Add(ctx, int64(i), &api.WatchRequest{Now: true}); err != nil {
			t.Fatal(err)
		}
		inSet = append(inSet, history.NewFeed(fmt.Sprint("in a set ", i), 0, nil))
	}
	for i := range 8000 {
		value := bytes.Repeat([]byte{byte(i)}, 4<<10)
		if _, err := n.KV.Put(ctx, &api.PutOp{Key: fmt.Appendf(nil, "k%d", i%100), Value: value}); err != nil {
			t.Fatal(err)
		}
	}
	log, head := logOf(ctx, t, n.KV)
	for f, w := range feeds {
		if err := reading(ctx, w, f, head-10); err != nil {
			t.Fatalf("%s: %v", f.Name, err)
		}
	}
	verifyAll(t, log, keysOf(feeds))

	if _, err := n.KV.Compact(ctx, head); err != nil {
		t.Fatal(err)
	}
	for told := 0; told < len(inSet); {
		s, err := set.Next(ctx)
		if err != nil {
			t.Fatal(err)
		}
		f := inSet[s.ID]
		if rev, ok := api.CompactRevision(s.Err); ok {
			told++
			// The history is gone, so what came before this was in memory.
			if kept, most := len(f.Events()), n.KV.Limits().WatchBuffer; kept > most {
				t.Errorf("%d events were kept for a watch, the limit is %d", kept, most)
			}
			f.Compacted(rev)
			f.Begin(rev - 1)
		} else if s.Err != nil || s.Batch.Revision >= head {
			t.Fatalf("a watch that was overtaken: %+v", s)
		} else { // the few that its buffer held
			f.Batch(s.Batch.Revision, asEvents(&s.Batch)...)
		}
	}
	for i, f := range inSet {
		if _, err := set.Add(ctx, int64(100+i), &api.WatchRequest{After: f.At()}); err != nil {
			t.Fatal(err)
		}
	}
	for left := len(inSet); left > 0; left-- {
		s, err := set.Next(ctx)
		if err != nil || s.Err != nil || s.Batch.Revision != head {
			t.Fatalf("after the compact revision: %+v %v", s, err)
		}
		inSet[s.ID-100].Batch(s.Batch.Revision, asEvents(&s.Batch)...)
	}
	verifyAll(t, log, inSet)
}

func keysOf(m map[*history.Feed]*warehouse.Watcher) (out []*history.Feed) {
	for f := range m {
		out = append(out, f)
	}
	return out
}

func verifyAll(t *testing.T, log *history.Log, feeds []*history.Feed) {
	t.Helper()
	for _, f := range feeds {
		if err := log.Judge(f); err != nil {
			t.Error(err)
		}
	}
}
