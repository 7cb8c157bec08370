package watch_test

import (
	"testing"

	"nekoq/services/errs"
	"nekoq/services/watch"
)

func TestFollowerResubscribes(t *testing.T) {
	h := watch.NewHub(watch.Options{})
	f := watch.Follow(h, watch.Filter{Topic: watch.TopicKV}, 1)
	defer f.Close()
	publish := func(revision uint64) {
		h.Publish([]watch.Event{{Topic: watch.TopicKV, Revision: revision, Key: []byte("a")}})
	}
	next := func(want uint64, wantMissed bool) {
		t.Helper()
		events, missed, err := f.Next(t.Context())
		if err != nil || missed != wantMissed || (!missed && (len(events) != 1 || events[0].Revision != want)) {
			t.Fatalf("%+v %v %v; want revision %d, missed %v", events, missed, err, want, wantMissed)
		}
	}

	publish(1)
	next(1, false)

	if events, missed, err := f.Poll(); events != nil || missed || err != nil {
		t.Fatalf("%+v %v %v where nothing is new", events, missed, err)
	}

	// Events published after a reset are delivered.
	h.Reset()
	next(0, true)
	publish(2)
	next(2, false)

	h.Close()
	if _, missed, err := f.Next(t.Context()); missed || !errs.Has(err, errs.ShuttingDown) {
		t.Fatalf("%v %v after the hub was closed", missed, err)
	}
}
