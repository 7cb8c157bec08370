package table

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/hosts/api"
	"nekoq/internal/clusterversion"
	"nekoq/services/errs"
	"nekoq/services/record"
	"nekoq/services/state"
)

func (f *fleet) enableShares() {
	require.Nil(f.t, f.applyCommand(state.SetClusterVersion(clusterversion.LimitShares)).Err)
}

func requireOverLimit(t *testing.T, res state.Result, text string) {
	t.Helper()
	require.NotNil(t, res.Err)
	require.Equal(t, errs.QuotaExceeded, errs.CodeOf(res.Err))
	require.ErrorContains(t, res.Err, text)
}

func TestLimitsLeaveRoomForSmallAreas(t *testing.T) {
	invite := func(f *fleet, area, id string) state.Result {
		return f.apply(KindInviteCreate, &Invite{ID: id, Area: area, UsesLeft: api.MaxHosts, Expires: int64(time.Hour)})
	}

	for _, c := range []struct {
		limit int
		want  string
		add   func(f *fleet, area, name string) state.Result
	}{
		{api.MaxApps, "too many apps: area shop has 1,000 of 1,000", func(f *fleet, area, name string) state.Result {
			return f.apply(KindAppApply, &ApplyApp{Area: area, Name: name})
		}},
		{api.MaxInvites, "tokens: area shop has 1,000 of 1,000", invite},
		{api.MaxHosts, "too many hosts: area shop has 5,000 of 5,000", func(f *fleet, area, name string) state.Result {
			invite(f, area, area)
			return f.apply(KindEnrol, &Enrolment{Invite: area, Name: name})
		}},
		{64, "does not fit: area shop has 64 MiB of 64 MiB", func(f *fleet, area, name string) state.Result {
			return f.apply(KindPutPackage, &PutPackage{Hash: name, App: area + "/web", Size: 1 << 20, MaxTotalBytes: 64 << 20})
		}},
	} {
		f := newFleet(t)
		f.must(KindInviteDelete, &Invite{ID: "i"})
		for i := range c.limit {
			require.Nil(t, c.add(f, "shop.eu", fmt.Sprint(i)).Err)
		}
		requireOverLimit(t, c.add(f, "pay", "a"), c.want) // older nodes would reject it

		f.enableShares()
		requireOverLimit(t, c.add(f, "shop.us", "a"), c.want)
		require.Nil(t, c.add(f, "pay", "a").Err)
	}
}

func TestAStoredFileAddsNoBytes(t *testing.T) {
	f := newFleet(t)
	f.enableShares()
	put := func(hash, app string, size int64) state.Result {
		return f.apply(KindPutPackage, &PutPackage{Hash: hash, App: app, Size: size, MaxTotalBytes: 800})
	}

	requireOverLimit(t, put("huge", "shop/web", 801), "does not fit")
	require.Nil(t, put("a", "shop/web", 800).Err)
	require.Nil(t, put("b", "pay/web", 100).Err)
	requireOverLimit(t, put("c", "mail/web", 1), "area shop has 800")

	require.Nil(t, put("a", "shop/web", 800).Err)
	require.Nil(t, put("a", "shop/till", 800).Err)
}

func TestResultsLeaveRoomForSmallUsers(t *testing.T) {
	f := newFleet(t)
	f.enableShares()
	dispatch := func(user string) state.Result { // it finishes at once, because its host is unknown
		spec := Spec{Actor: user, BatchSize: 1}
		return f.apply(KindDispatch, &Dispatch{Spec: spec, Hosts: []HostRef{{Name: "gone"}}})
	}
	require.Nil(t, dispatch("pay").Err)
	first, err := record.Decode[Command](dispatch("shop").Data)
	require.NoError(t, err)

	view := f.machine.View()
	full := loadedState{Reader: view, loads: map[string]string{"load": "200001", "user/pay": "1", "user/shop": "200000"}}
	defer view.Release()
	require.Equal(t, "user pay has 1, user shop has 1", ResultUsage(view).ListLargest())

	require.ErrorContains(t, checkLoad(full, "shop", 1), "user shop has 200,000 of 200,000")
	require.NoError(t, checkLoad(full, "pay", 1))
	evicted, err := NextToEvict(full)
	require.NoError(t, err)
	require.Equal(t, first.ID, evicted.ID, "the older command of the small user stays")

	f.must(KindPrune, &CommandRef{ID: first.ID})
	pruned := f.machine.View()
	defer pruned.Release()
	require.Equal(t, "user pay has 1", ResultUsage(pruned).ListLargest())
}

// loadedState replaces the values in CommandLoad, since 200,000 real results would take long.
type loadedState struct {
	state.Reader
	loads map[string]string
}

func (s loadedState) Get(t state.TableID, key []byte) ([]byte, bool) {
	if t != CommandLoad {
		return s.Reader.Get(t, key)
	}
	load, ok := s.loads[string(key)]
	return []byte(load), ok
}

func (s loadedState) Scan(t state.TableID, start, end []byte, fn func(key, value []byte) bool) {
	s.Reader.Scan(t, start, end, func(key, _ []byte) bool {
		value, _ := s.Get(t, key)
		return fn(key, value)
	})
}
