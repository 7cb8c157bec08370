package store

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"os"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"go.opentelemetry.io/collector/pdata/pcommon"
	"go.opentelemetry.io/collector/pdata/plog"

	"nekoq/services/operation"
	"nekoq/services/testkit/fakeclock"
	"nekoq/traces/api"
)

func logBatch(service, host, body string) (plog.Logs, plog.LogRecord) {
	ld := plog.NewLogs()
	rl := ld.ResourceLogs().AppendEmpty()
	rl.Resource().Attributes().PutStr("service.name", service)
	rl.Resource().Attributes().PutStr("host.name", host)
	l := rl.ScopeLogs().AppendEmpty().LogRecords().AppendEmpty()
	l.Body().SetStr(body)
	l.SetTimestamp(pcommon.NewTimestampFromTime(epoch))
	return ld, l
}

// addLogs adds records of 4 KiB that all have the same time, and a number as their body.
func addLogs(t *testing.T, s *Store, from, to int) {
	t.Helper()
	for n := from; n < to; n++ {
		ld, l := logBatch("shop", "web-1", strconv.Itoa(n))
		l.Attributes().PutStr("note", noise(n, 4<<10))
		require.NoError(t, s.AddLogs(ld))
	}
}

func bodies(records []api.LogRecord) (list []int) {
	for _, r := range records {
		n, _ := strconv.Atoi(strings.Fields(r.Body)[0])
		list = append(list, n)
	}
	return list
}

// drain follows the logs until the cursor stands still.
func drain(t *testing.T, s *Store, req api.LogsRequest, cursor uint64) (got []int, _ uint64) {
	t.Helper()
	req.Limit = cmp.Or(req.Limit, 7)
	for {
		records, next, _, err := s.Logs(t.Context(), &req, &cursor, nil)
		require.NoError(t, err)
		require.LessOrEqual(t, len(records), req.Limit)
		got = append(got, bodies(records)...)
		if next == cursor {
			return got, cursor
		}
		cursor = next
	}
}

func TestLogFilters(t *testing.T) {
	s := open(t, t.TempDir(), Config{MaxBytes: 2 << 20, Clock: fakeclock.New(epoch.Add(time.Hour))})
	ld, l := logBatch("bank", "db-1", "1 Payment of ÉMILE failed")
	l.SetSeverityNumber(plog.SeverityNumberError4)
	l.SetTraceID(traceID(1))
	l.SetSpanID([8]byte{2})
	l.Attributes().PutInt("order", 4711)
	require.NoError(t, s.AddLogs(ld))
	ld, l = logBatch("bank", "db-2", "2 payment retried")
	l.SetSeverityText("WARNING")
	l.SetTimestamp(0)
	require.NoError(t, s.AddLogs(ld))
	ld, l = logBatch("bank", "db-2", "3 cache miss")
	l.SetSeverityNumber(plog.SeverityNumberDebug)
	require.NoError(t, s.AddLogs(ld))
	ld, _ = logBatch("mail", "db-2", "4 sent")
	require.NoError(t, s.AddLogs(ld))
	id, notShop := fmt.Sprintf("%x", traceID(1)), func(service string) bool { return service != "shop" }

	// The records are first in the head, then in the active segment, and then in a sealed one.
	for _, more := range []int{0, 20, 60} {
		addLogs(t, s, 0, more)
		for _, c := range []struct {
			req  api.LogsRequest
			want []int
		}{
			{api.LogsRequest{}, []int{1, 3, 4, 2}},
			{api.LogsRequest{Limit: 2}, []int{4, 2}},
			{api.LogsRequest{Service: "mail"}, []int{4}},
			{api.LogsRequest{Service: "shop"}, nil},
			{api.LogsRequest{Host: "db-1"}, []int{1}},
			{api.LogsRequest{Level: "info"}, []int{1, 4, 2}},
			{api.LogsRequest{Level: "warn"}, []int{1, 2}},
			{api.LogsRequest{Query: "PAYMENT"}, []int{1, 2}},
			{api.LogsRequest{Query: "4711  émile"}, []int{1}},
			{api.LogsRequest{Query: "order"}, nil},
			{api.LogsRequest{TraceID: id}, []int{1}},
			{api.LogsRequest{Period: api.Period{From: epoch.Add(time.Minute), To: epoch.AddDate(1000, 0, 0)}}, []int{2}},
		} {
			c.req.Limit = cmp.Or(c.req.Limit, 100)
			records, _, incomplete, err := s.Logs(t.Context(), &c.req, nil, notShop)
			require.NoError(t, err)
			assert.False(t, incomplete)
			assert.Equal(t, c.want, bodies(records), "%+v", c.req)
		}
		assert.Equal(t, []string{"bank"}, s.LogServices(epoch.Add(time.Minute), epoch.Add(time.Hour)))
	}

	records, _, _, _ := s.Logs(t.Context(), &api.LogsRequest{TraceID: id, Limit: 1}, nil, nil)
	assert.Equal(t, []api.LogRecord{{
		Time: epoch, Service: "bank", Host: "db-1", Level: "error", Body: "1 Payment of ÉMILE failed",
		TraceID: id, SpanID: "0200000000000000", Attributes: []api.Attribute{{Key: "order", Value: "4711"}},
		SeverityNumber: 20, Resource: []api.Attribute{{Key: "service.name", Value: "bank"}, {Key: "host.name", Value: "db-1"}},
	}}, records)
	assert.Equal(t, []string{"bank", "mail", "shop"}, s.LogServices(epoch, epoch))

	_, _, _, err := s.Logs(t.Context(), &api.LogsRequest{TraceID: "abc", Limit: 1}, nil, nil)
	assert.ErrorContains(t, err, "32 hexadecimal digits")
}

func TestLogQueriesAreBounded(t *testing.T) {
	s := open(t, t.TempDir(), Config{})
	for n := range 100 {
		ld, _ := logBatch("shop", "", fmt.Sprint(n, " ", strings.Repeat("x", 60<<10)))
		require.NoError(t, s.AddLogs(ld))
	}
	records, _, incomplete, _ := s.Logs(t.Context(), &api.LogsRequest{Limit: 1000}, nil, nil)
	assert.True(t, incomplete)
	assert.Equal(t, numbers(100-len(records), 100), bodies(records))
	assert.InDelta(t, maxResultBytes/(60<<10), len(records), 2)

	s.work = 4 * blockBytes
	records, _, incomplete, _ = s.Logs(t.Context(), &api.LogsRequest{Query: "17", Limit: 1}, nil, nil)
	assert.True(t, incomplete)
	assert.Empty(t, records)
	got, _ := drain(t, s, api.LogsRequest{Query: "17"}, 0)
	assert.Equal(t, []int{17}, got, "a follower continues where the work ran out")

	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	_, _, _, err := s.Logs(ctx, &api.LogsRequest{Limit: 1000}, nil, nil)
	assert.ErrorIs(t, err, context.Canceled)
}

func TestLimitsCountTheEncodedSize(t *testing.T) {
	for _, unit := range []string{"\x01", "<", `"`, "\u2028", "a\xff"} {
		s, value := open(t, t.TempDir(), Config{}), strings.Repeat(unit, 60<<10/len(unit))
		for id := range 100 {
			ld, _ := logBatch("shop", "", value)
			require.NoError(t, s.AddLogs(ld))
			require.NoError(t, s.AddSpans(batch(testSpan{trace: 1, id: id, note: value})))
		}
		fills := func(limit int, response any) {
			encoded, err := json.Marshal(response)
			require.NoError(t, err)
			assert.InEpsilon(t, limit, len(encoded), 0.1, "%q", unit)
		}

		for _, after := range []*uint64{nil, new(uint64)} {
			records, _, _, _ := s.Logs(t.Context(), &api.LogsRequest{Limit: 1000}, after, nil)
			fills(maxResultBytes, records)
		}
		spans, _, _ := s.Trace(t.Context(), traceID(1), nil)
		fills(maxTraceBytes, spans)
	}
}

func TestCursorsSurviveRestarts(t *testing.T) {
	dir, clock := t.TempDir(), fakeclock.New(epoch)
	cfg := Config{MaxBytes: 2 << 20, Clock: clock}
	s := open(t, dir, cfg)
	_, cursor, _, _ := s.Logs(t.Context(), &api.LogsRequest{Limit: 1}, nil, nil)

	next := 0
	restart := func(step time.Duration, between func()) {
		t.Helper()
		require.NoError(t, s.Close())
		between()
		clock.Step(step)
		s = open(t, dir, cfg)
		addLogs(t, s, next, next+50)

		var got []int
		got, cursor = drain(t, s, api.LogsRequest{}, cursor)
		require.Equal(t, numbers(next, next+50), got)
		next += 50
	}
	restart(time.Second, func() {})
	restart(-time.Hour, func() {})
	restart(2*time.Hour, func() { require.NoError(t, os.Truncate(s.headPath(&s.logs), 0)) }) // a power cut
	restart(-time.Hour, func() { require.NoError(t, os.RemoveAll(dir)) })
}

func TestFollowWaitsForAMatch(t *testing.T) {
	clock := fakeclock.New(epoch)
	s, results := open(t, t.TempDir(), Config{Clock: clock}), make(chan []int)
	follow := func(query string) {
		go func() {
			records, _, _, err := s.Logs(t.Context(), &api.LogsRequest{Query: query, Limit: 10, Wait: operation.Duration(time.Minute)}, new(uint64), nil)
			assert.NoError(t, err)
			results <- bodies(records)
		}()
		require.NoError(t, clock.BlockUntil(t.Context(), 1))
	}

	follow("late")
	for _, body := range []string{"1 other", "2 late"} {
		ld, l := logBatch("shop", "", body)
		l.SetTimestamp(1) // the sender's clock does not matter
		require.NoError(t, s.AddLogs(ld))
	}
	assert.Equal(t, []int{2}, <-results)
	clock.Advance(syncDelay) // so that only followers wait for the clock

	follow("never")
	clock.Advance(time.Minute)
	assert.Empty(t, <-results)

	follow("never")
	require.NoError(t, s.Close())
	assert.Empty(t, <-results)
}
