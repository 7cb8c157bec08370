package server_test

import (
	"net/http/httptest"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/client"
	"nekoq/configs"
	"nekoq/server"
	auditapi "nekoq/services/audit/api"
	"nekoq/services/clock"
	peerapi "nekoq/services/peer/api"
	"nekoq/services/state"
	"nekoq/services/testkit/slow"
	"nekoq/services/testkit/virtual"
	"nekoq/services/testkit/wait"
	"nekoq/warehouse"
)

const clockError = 100 * 24 * time.Hour

// wrongClock is the system's clock with an offset, which leaves timers alone.
type wrongClock struct {
	clock.Clock
	offset atomic.Int64
}

func (c *wrongClock) Now() time.Time {
	return c.Clock.Now().Round(0).Add(time.Duration(c.offset.Load()))
}

type steppedNode struct {
	*server.App
	t      *testing.T
	clock  *wrongClock
	client *client.Client
}

func startSteppedNode(t *testing.T) *steppedNode {
	n := &steppedNode{t: t, clock: &wrongClock{Clock: clock.System()}}
	n.App = startInProcess(t, server.Deps{Log: testLog{t}, Clock: n.clock}, func(cfg *configs.Config) {
		cfg.Warehouse.CompactMode = warehouse.CompactPeriodic
		cfg.Config.HistoryAge, cfg.Config.RetentionInterval = time.Hour, time.Minute
	})
	n.client = dial(t, n.App, "")
	time.Sleep(time.Second)
	return n
}

// setOffset steps the clock, and waits until every loop has had a turn.
func (n *steppedNode) setOffset(d time.Duration) {
	n.clock.offset.Store(int64(d))
	time.Sleep(2 * time.Minute)
}

func (n *steppedNode) request(method, path, body string, header ...string) {
	req := httptest.NewRequestWithContext(n.t.Context(), method, "/v1/"+path, strings.NewReader(body))
	if header != nil {
		req.Header.Set(header[0], header[1])
	}
	rec := httptest.NewRecorder()
	n.Handler().ServeHTTP(rec, req)
	require.Less(n.t, rec.Code, 300, "%s: %s", path, rec.Body)
}

func (n *steppedNode) rows() map[string]uint64 {
	tables, err := n.Machine().Contents(n.t.Context())
	require.NoError(n.t, err)
	rows := map[string]uint64{}
	for _, table := range tables {
		rows[table.Name] = table.Rows
	}
	return rows
}

func (n *steppedNode) needsAttention() bool {
	notices := call(n.t, n.client, &peerapi.GetAttention, &peerapi.NodeRequest{}).Notices
	return slices.ContainsFunc(notices, func(n peerapi.Notice) bool { return n.Code == "clock_stepped" })
}

func (n *steppedNode) audit(f auditapi.Filter) (names []string) {
	f.Kind = "key"
	for _, line := range call(n.t, n.client, &auditapi.List, &auditapi.ListRequest{Filter: f}).Lines {
		names = append(names, line.Name)
	}
	return names
}

// sweep makes the changes that also delete what has expired.
func (n *steppedNode) sweep() {
	n.request("POST", "auth/tokens", `{"user":"alice"}`)
	n.request("PUT", "alerts/silences/new", `{"rule":"*","for":"1h"}`)
}

// No table loses a row after a step. The kinds of messages and MQTT are enumerated in mq/internal/table.
func TestClockStepDeletesNothingForAnHour(t *testing.T) {
	slow.Test(t, "it computes for seconds")
	virtual.Test(t, func(t *testing.T) {
		n := startSteppedNode(t)
		for _, r := range [][3]string{
			{"PUT", "mq/topics/t", `{"keep_age":"1h","dedupe_window":"1h"}`},
			{"PUT", "mq/queues/q", `{"ttl":"1h","dead_letters":"drop"}`},
			{"PUT", "mq/queues/dead", `{"ttl":"1s"}`},
			{"POST", "mq/bindings", `{"topic":"t","queue":"q"}`},
			{"POST", "mq/bindings", `{"topic":"t","queue":"dead"}`},
			{"POST", "mq/topics/t/messages", `{"messages":[{"text":"a","id":"a"}]}`},
			{"POST", "mq/topics/t/prepared", `{"producer":"p","messages":[{"text":"b"}]}`},
			{"POST", "warehouse/config/items/default/shop/prices/publish", `{"content":"a=1"}`},
			{"POST", "warehouse/config/items/default/shop/prices/publish", `{"content":"a=2"}`},
			{"PUT", "naming/services/web/instances/gone/edit", `{"weight":0}`},
			{"PUT", "auth/users/alice", `{}`},
			{"POST", "auth/tokens", `{"user":"alice","ttl":"1h"}`},
			{"POST", "auth/tokens", `{"user":"alice","ttl":"1h"}`},
			{"PUT", "alerts/silences/old", `{"rule":"*","for":"1h"}`},
		} {
			n.request(r[0], r[1], r[2])
		}
		n.request("PUT", "warehouse/kv/once", "v", "Idempotency-Key", "once")
		for i := range 100 {
			_, err := n.client.KV().Put(wait.Context(t), "k", []byte{byte(i)})
			require.NoError(t, err)
		}
		n.setOffset(0)
		require.False(t, n.needsAttention())
		before := n.rows()

		n.setOffset(clockError)
		n.sweep()
		held := n.rows()
		for table, rows := range before {
			if table != "mq_due" { // a postponed timer may join another
				require.GreaterOrEqual(t, held[table], rows, table)
			}
		}
		require.EqualValues(t, 3, held["auth_tokens"])
		require.EqualValues(t, 2, held["alert_silences"])

		time.Sleep(state.RetentionHold - 3*time.Minute)
		require.True(t, n.needsAttention())
		require.Equal(t, held["audit_blocks"], n.rows()["audit_blocks"])
		time.Sleep(15 * time.Minute)
		require.False(t, n.needsAttention())
		n.sweep()
		after := n.rows()
		for _, table := range []string{
			"mq_messages", "mq_dead", "mq_logs", "mq_seen", "audit_blocks", "warehouse_hist", "conf_history",
			"naming_edits", "idempotency", "sessions", "auth_tokens", "alert_silences",
		} {
			require.Less(t, after[table], held[table], table)
		}
		require.EqualValues(t, 1, after["mq_prepared"], "an undecided prepared message stays")
	})
}

func TestClockBackEndsTheHoldAndKeepsAuditQueriesRight(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		n := startSteppedNode(t)
		n.request("PUT", "warehouse/kv/before", "v")
		n.setOffset(clockError)
		n.request("PUT", "warehouse/kv/ahead", "v")
		n.setOffset(0)
		n.request("PUT", "warehouse/kv/after", "v")

		view := n.Machine().View()
		step, _ := state.LastClockStep(view)
		now := view.Time()
		view.Release()
		require.Zero(t, step.Hold)
		require.Equal(t, time.Now().UnixNano(), now)
		require.True(t, n.needsAttention())

		tomorrow := time.Now().Add(24 * time.Hour)
		require.Equal(t, []string{"ahead"}, n.audit(auditapi.Filter{Since: tomorrow}))
		require.Equal(t, []string{"after", "before"}, n.audit(auditapi.Filter{Until: tomorrow}))
		require.Empty(t, n.audit(auditapi.Filter{Until: time.Unix(0, 0)}))
		rec := httptest.NewRecorder()
		n.Handler().ServeHTTP(rec, httptest.NewRequestWithContext(t.Context(), "GET",
			strings.TrimPrefix(auditapi.Export.Route, "GET ")+"?kind=key&until="+tomorrow.UTC().Format(time.RFC3339), nil))
		require.Contains(t, rec.Body.String(), `"after"`)
		require.NotContains(t, rec.Body.String(), `"ahead"`)
	})
}

func TestRetentionPassesStampsOfTheFuture(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		n := startSteppedNode(t)
		n.setOffset(2 * clockError)
		for range 100 {
			n.request("PUT", "warehouse/kv/ahead", "v")
		}
		n.setOffset(0)
		before := n.rows()

		n.setOffset(clockError)
		_, err := n.Replica().Propose(t.Context(), state.ClockTick(state.RetentionHold))
		require.NoError(t, err)
		time.Sleep(2 * time.Minute)
		require.Less(t, n.rows()["audit_blocks"], before["audit_blocks"]-1)
		require.Less(t, n.rows()["warehouse_hist"], before["warehouse_hist"])
	})
}
