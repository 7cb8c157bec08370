package server_test

import (
	"io"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/server"
	"nekoq/services/errs"
	"nekoq/services/operation"
	"nekoq/services/replica"
	"nekoq/services/testkit/loopback"
	"nekoq/services/testkit/register"
	"nekoq/services/testkit/virtual"
	"nekoq/services/testkit/wait"
	"nekoq/services/watch"
)

// defective has an applier with a bug: register.Halt.
var defective = server.Extra{
	Name: "defective", Register: register.Register,
	Start: func(replica.Replica, watch.Source) []*operation.Operation { return nil },
}

// stuckNode returns the only node of a cluster, stopped at an entry that it cannot apply.
func stuckNode(t *testing.T) (m *member, index uint64) {
	m = newMember(t, "m1", nil)
	m.Deps.Extra = []server.Extra{defective}
	m.Start().WaitReady()
	code, body := m.put("before", "kept")
	require.Equal(t, 200, code, body)

	ctx := wait.Context(t)
	_, err := m.App.Replica().Propose(ctx, register.Halt())
	require.Error(t, err)
	m.Stop()

	// It stops again at every start, and names the way out.
	a, err := server.New(m.Config, server.Deps{Log: testLog{t}, Extra: m.Deps.Extra, Network: loopback.For(t)})
	require.NoError(t, err)
	if virtual.Network(t) == nil {
		err = a.Run(t.Context())
	} else {
		err = a.Graph().Run(t.Context(), nil) // signal handlers need the real clock
	}
	require.Error(t, err)
	named := regexp.MustCompile(`nekoq cluster skip-entry (\d+)`).FindStringSubmatch(err.Error())
	require.NotNil(t, named, err)
	index, err = strconv.ParseUint(named[1], 10, 64)
	require.NoError(t, err)
	return m, index
}

func skip(m *member, index uint64, agree bool) (*server.LogEntry, error) {
	return server.SkipEntry(m.Config, io.Discard, index, func(*server.LogEntry) bool { return agree })
}

func TestRunNamesTheEntryThatCannotBeApplied(t *testing.T) {
	t.Parallel()
	_, index := stuckNode(t)
	require.Positive(t, index)
}

func TestSkipEntry(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		m, index := stuckNode(t)
		_, err := skip(m, index+1000, true)
		require.Equal(t, errs.NotFound, errs.CodeOf(err))
		_, err = skip(m, index-1, true)
		require.Equal(t, errs.FailedPrecond, errs.CodeOf(err), "an entry that can be applied")
		entry, err := skip(m, index, false)
		require.NoError(t, err)
		require.False(t, entry.Skipped)
		require.NoFileExists(t, entry.File)

		for range 2 {
			entry, err = skip(m, index, true)
			require.NoError(t, err)
			require.True(t, entry.Skipped)
		}
		saved, err := os.ReadFile(entry.File)
		require.NoError(t, err)
		require.Len(t, saved, entry.Bytes)

		// A node that joins gets the replacement from the leader's log.
		m.Start().WaitReady()
		second := newMember(t, "m2", m)
		second.Deps.Extra = m.Deps.Extra
		second.Start().WaitReady()
		for _, n := range []*member{m, second} {
			require.Equal(t, "kept", n.read("before"))
			code, body := request(t, "GET", n.addr(), "/v1/audit", "")
			require.Equal(t, 200, code, body)
			require.Contains(t, body, entry.SHA256)
		}

		second.Stop()
		m.Stop()
		_, err = skip(m, index-1, true)
		require.ErrorContains(t, err, "has applied entry")
	})
}

func TestFailedRecoveryChangesNothingAndCanBeRunAgain(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		m, index := stuckNode(t)
		names := func() []string {
			all, err := filepath.Glob(filepath.Join(m.Config.Node.DataDir, "*"))
			require.NoError(t, err)
			return all
		}
		before := names()
		for range 2 {
			_, err := server.Recover(t.Context(), m.Config, io.Discard)
			require.ErrorContains(t, err, "skip-entry "+strconv.FormatUint(index, 10))
			require.Equal(t, before, names())
		}

		_, err := skip(m, index, true)
		require.NoError(t, err)
		_, err = server.Recover(t.Context(), m.Config, io.Discard)
		require.NoError(t, err)
		m.Start().WaitReady()
		require.Equal(t, "kept", m.read("before"))
	})
}
