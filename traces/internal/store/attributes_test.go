package store

import (
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"go.opentelemetry.io/collector/pdata/plog"

	"nekoq/services/errs"
	"nekoq/services/testkit/shoptraces"
	"nekoq/services/testkit/wait"
	"nekoq/traces/api"
)

// countTraces makes a search that must be complete.
func countTraces(t *testing.T, s *Store, service, filter string) int {
	t.Helper()
	matches, incomplete, err := s.Find(t.Context(), &api.FindRequest{Service: service, Attributes: filter, Limit: 100}, nil)
	require.NoError(t, err, filter)
	require.False(t, incomplete, filter)
	return len(matches)
}

func TestSearchByAttributeReadsOnlyBlocksWithMatches(t *testing.T) {
	s, shop := open(t, t.TempDir(), Config{MaxBytes: 2 << 20}), shoptraces.New(1)
	s.work = 12 * blockBytes
	td, _ := richSpan()
	require.NoError(t, s.AddSpans(td))
	require.NoError(t, s.AddSpans(batch(testSpan{trace: 1, service: "bank", note: `a "b"=c`}, testSpan{trace: 2, service: "bank"})))

	// The spans are first in the head, then in the active segment, and then in a sealed one.
	for _, more := range []int{0, 1, 20} {
		for range more {
			require.NoError(t, s.AddSpans(shop.Batch("shop", 128, epoch)))
		}
		for filter, want := range map[string]int{
			`double=1.5`: 1, ` bool=true  service.name=shop `: 1, `bool=true service.name=bank`: 0, `service.name=bank`: 2,
			`type=EOF otel.event.name=exception`: 1, `otel.scope.name=http`: 1, `map={"list":["x"]}`: 1, `bytes=AQI=`: 1,
			`"note"="a \"b\"=c"`: 1, `note=`: 1, `note=a`: 0, `type=eof`: 0, `double=true`: 0, `url.path=/none`: 0,
		} {
			require.Equal(t, want, countTraces(t, s, "", filter), filter)
		}
		require.Zero(t, countTraces(t, s, "bank", "bool=true"))
	}
}

func TestInvalidAttributeFilters(t *testing.T) {
	s := open(t, t.TempDir(), Config{})
	for _, filter := range []string{`a`, `=b`, `a=b c`, `a = b`, `a="b`, `a="b"c=d`, strings.Repeat("a=b ", api.MaxFilterAttributes+1)} {
		_, _, err := s.Find(t.Context(), &api.FindRequest{Attributes: filter}, nil)
		require.Equal(t, errs.InvalidArgument, errs.CodeOf(err), filter)
		_, _, _, err = s.Logs(t.Context(), &api.LogsRequest{Attributes: filter}, nil, nil)
		require.Equal(t, errs.InvalidArgument, errs.CodeOf(err), filter)
	}
}

func TestLogsAreSearchedAndFollowedByAttribute(t *testing.T) {
	s := open(t, t.TempDir(), Config{MaxBytes: 2 << 20})
	for n := range 100 {
		ld, l := logBatch("shop", fmt.Sprint("web-", n%3), fmt.Sprint(n, " ", noise(n, 4<<10)))
		l.Attributes().PutInt("order", int64(n%11))
		require.NoError(t, s.AddLogs(ld))
	}

	req := api.LogsRequest{Attributes: "host.name=web-0 order=0", Limit: 10}
	records, _, _, err := s.Logs(t.Context(), &req, nil, nil)
	require.NoError(t, err)
	require.Equal(t, []int{0, 33, 66, 99}, bodies(records))
	followed, _ := drain(t, s, req, 0)
	require.Equal(t, bodies(records), followed)
}

func TestFilesWithoutFiltersAreIndexed(t *testing.T) {
	dir := t.TempDir()
	require.NoError(t, os.CopyFS(dir, os.DirFS("testdata/v1")))
	logIndex := files(t, dir, "logs-*.idx")[0]
	require.True(t, lacksFilters(logIndex))

	s := open(t, dir, Config{})
	require.Equal(t, 1, countTraces(t, s, "shop", "double=1.5 type=EOF"))
	wait.For(t, "the index is rebuilt without a search", func() bool { return !lacksFilters(logIndex) })
	got, _ := drain(t, s, api.LogsRequest{Attributes: "host.name=web-1"}, 0)
	require.Equal(t, []int{0, 1, 2}, got)
}

// Stored filters would hide their matches if the hash or the probes changed.
func TestFilterFormatIsStable(t *testing.T) {
	hashes := map[uint64]struct{}{hashAttribute([]byte("order.id"), []byte("4711")): {}, 1: {}, 2: {}}
	require.Equal(t, "264b26301a83", fmt.Sprintf("%x", newBloom(hashes)))
}

func TestSeverityTexts(t *testing.T) {
	for want, names := range map[string]string{
		"trace": "TRACE4 FINEST", "debug": "fine DEBUG-4 Verbose", "info": "Information notice", "warn": "WARNING WRN",
		"error": "SEVERE err ERROR2 ERROR+2", "fatal": "CRITICAL crit alert emerg panic", "": "loud 3",
	} {
		for name := range strings.FieldsSeq(names) {
			l := plog.NewLogRecord()
			l.SetSeverityText(name)
			require.Equal(t, want, levels[levelOf(l)], name)
		}
	}
}
