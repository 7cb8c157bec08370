package mqtttable

import (
	"maps"
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/services/record"
)

func TestSubscribersFollowTheSessions(t *testing.T) {
	var filters Filters
	expect := func(f *Filters, want map[uint64]subscriber) {
		t.Helper()
		require.Equal(t, want, maps.Collect(f.subscribers.byBacklog.Scan))
		require.Equal(t, len(want), f.subscribers.backlogs.Len())
	}
	put := func(backlog uint64, user string) {
		filters.Change(Sessions, []byte("m7"), record.Encode(&Session{Backlog: backlog, Login: Login{Owner: user}}))
	}

	put(1, "")
	expect(&filters, map[uint64]subscriber{})
	put(1, "ann")
	frozen := filters.Freeze().(*Filters)

	put(2, "bob")
	expect(&filters, map[uint64]subscriber{2: {"bob", "m7"}})
	expect(frozen, map[uint64]subscriber{1: {"ann", "m7"}})

	put(0, "bob")
	expect(&filters, map[uint64]subscriber{})
	put(3, "bob")
	filters.Change(Sessions, []byte("m7"), nil)
	expect(&filters, map[uint64]subscriber{})
}
