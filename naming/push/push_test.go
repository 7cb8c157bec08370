package push

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"net"
	"net/netip"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/naming/api"
	"nekoq/services/auth"
	"nekoq/services/errs"
	"nekoq/services/testkit/leaks"
	"nekoq/services/testkit/wait"
)

func TestMain(m *testing.M) { leaks.Main(m) }

type finder struct{ list atomic.Pointer[api.Instances] }

func (f *finder) Query(context.Context, *api.QueryRequest) (*api.Instances, error) {
	return f.list.Load(), nil
}

func instances(index uint64, count int) *api.Instances {
	out := &api.Instances{Service: "web", Area: "default", Index: index}
	for i := range count {
		out.Instances = append(out.Instances, api.Instance{InstanceSpec: api.InstanceSpec{ID: fmt.Sprint("<instance> & ünit ", i), Port: i}})
	}
	return out
}

func TestSubscriptionEndsUnlessRefreshed(t *testing.T) {
	f := &finder{}
	f.list.Store(instances(7, 1))
	d, err := Start(Deps{Service: f}, Config{Listen: "127.0.0.1:0", MaxSubscribers: 1, KeptFor: time.Millisecond, Interval: 20 * time.Millisecond})
	require.NoError(t, err)
	defer func() { require.NoError(t, d.Stop(t.Context())) }()
	count := func() int {
		d.mu.Lock()
		defer d.mu.Unlock()
		return len(d.subs)
	}

	conn, err := net.Dial("udp", d.Addr().String())
	require.NoError(t, err)
	defer conn.Close()
	from := netip.MustParseAddrPort(conn.LocalAddr().String())
	b, _ := json.Marshal(request{Service: "web", Token: d.token(from)})
	d.handleRequest(from, b)
	wait.For(t, "the subscription ends", func() bool { return count() == 0 })
}

type revocable struct{ revoked atomic.Bool }

func (r *revocable) Allow(context.Context, auth.Principal, auth.Action, auth.Resource) error {
	if r.revoked.Load() {
		return errs.New(errs.Forbidden, "revoked")
	}
	return nil
}

func TestSubscriptionEndsWithItsPermission(t *testing.T) {
	f, rules, now := &finder{}, &revocable{}, time.Now()
	f.list.Store(instances(7, 1))
	d := &Door{deps: Deps{Service: f, Auth: rules}, ctx: t.Context(), subs: map[subscriberKey]*subscriber{{service: "web"}: {expires: now}}}
	require.Len(t, d.dueDeliveries(now), 1)

	rules.revoked.Store(true)
	require.Empty(t, d.dueDeliveries(now))
	require.Empty(t, d.subs)
}

// A subscriber gets the whole list after each change, also one above 64 KiB, and again until it has acknowledged
// it.
func TestSubscriberGetsEachList(t *testing.T) {
	f := &finder{}
	f.list.Store(instances(7, 2))
	d, err := Start(Deps{Service: f}, Config{Listen: "127.0.0.1:0", MaxSubscribers: 1, KeptFor: 10 * time.Minute, Interval: 20 * time.Millisecond})
	require.NoError(t, err)
	defer func() { require.NoError(t, d.Stop(t.Context())) }()
	conn, err := net.Dial("udp", d.Addr().String())
	require.NoError(t, err)
	defer conn.Close()

	say := func(r request) {
		b, _ := json.Marshal(r)
		_, err := conn.Write(b)
		require.NoError(t, err)
	}
	hear := func() (m message) {
		b := make([]byte, 64<<10)
		require.NoError(t, conn.SetReadDeadline(time.Now().Add(wait.Timeout)))
		n, err := conn.Read(b)
		require.NoError(t, err)
		require.LessOrEqual(t, n, 1400)
		require.NoError(t, json.Unmarshal(b[:n], &m))
		return m
	}
	list := func(index uint64) (out api.Instances) {
		parts := map[int]string{}
		for {
			m := hear()
			if m.Index != index {
				continue // of a list before
			}
			parts[m.Part] = m.Data
			if len(parts) < m.Parts {
				continue
			}
			whole := ""
			for i := range m.Parts {
				whole += parts[i+1]
			}
			require.Equal(t, m.CRC32, crc32.ChecksumIEEE([]byte(whole)))
			require.NoError(t, json.Unmarshal([]byte(whole), &out))
			return out
		}
	}

	say(request{Service: "web"})
	token := hear().Token
	require.NotEmpty(t, token, "an address that was not verified gets no list")
	say(request{Service: "web", Token: token})
	require.Len(t, list(7).Instances, 2)
	require.Len(t, list(7).Instances, 2, "it comes again until it is acknowledged")
	say(request{Service: "web", Token: token, Index: 7})
	f.list.Store(instances(8, 2000))
	require.Len(t, list(8).Instances, 2000)
}

func FuzzRequest(f *testing.F) {
	f.Add([]byte(`{"service":"web","index":"7"}`))
	f.Fuzz(func(_ *testing.T, b []byte) { _, _ = readRequest(b) })
}

func TestMaintenanceRenewsSubscriptionsAndAcceptsNoNewOne(t *testing.T) {
	f := &finder{}
	f.list.Store(instances(7, 2))
	var rejection error
	deps := Deps{Service: f, Admit: func() error { return rejection }}
	d, err := Start(deps, Config{Listen: "127.0.0.1:0", MaxSubscribers: 2, KeptFor: time.Hour, Interval: time.Minute})
	require.NoError(t, err)
	defer func() { require.NoError(t, d.Stop(t.Context())) }()

	conn, err := net.Dial("udp", d.Addr().String())
	require.NoError(t, err)
	defer conn.Close()
	from := netip.MustParseAddrPort(conn.LocalAddr().String())
	subscribe := func(service string, index uint64) {
		b, _ := json.Marshal(request{Service: service, Token: d.token(from), Index: index})
		d.handleRequest(from, b)
	}

	subscribe("web", 1)
	rejection = errors.New("in maintenance")
	subscribe("web", 7)
	subscribe("db", 1)

	d.mu.Lock()
	defer d.mu.Unlock()
	require.Len(t, d.subs, 1)
	require.EqualValues(t, 7, d.subs[subscriberKey{from: from, service: "web"}].ackedIndex)
}

func TestTheLimitLeavesRoomForOtherAddresses(t *testing.T) {
	f := &finder{}
	f.list.Store(instances(7, 1))
	d, err := Start(Deps{Service: f}, Config{Listen: "127.0.0.1:0", MaxSubscribers: 2, KeptFor: time.Hour, Interval: time.Minute})
	require.NoError(t, err)
	require.NoError(t, d.Stop(t.Context())) // the test drives it, and no datagram leaves
	subscribe := func(address string) {
		from := netip.MustParseAddrPort(address)
		b, _ := json.Marshal(request{Service: "web", Token: d.token(from)})
		d.handleRequest(from, b)
	}

	for _, address := range []string{"127.0.0.1:1", "127.0.0.1:2", "127.0.0.1:3", "127.0.0.2:1"} {
		subscribe(address)
	}
	require.Equal(t, "address 127.0.0.1 has 2, address 127.0.0.2 has 1", d.usage(t.Context()).ListLargest())

	d.dueDeliveries(time.Now().Add(2 * time.Hour))
	require.Zero(t, d.byAddress.Used())
}
