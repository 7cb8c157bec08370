package workloads_test

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/pipelines/api"
	"nekoq/services/errs"
	"nekoq/services/testkit/virtual"
)

func withTables(members string) string { return strings.Replace(database, `["orders"]`, members, 1) }

func recopy(name string, tables ...string) *api.RecopyRequest {
	return &api.RecopyRequest{Ref: api.Ref{Name: name}, Tables: tables}
}

func TestTablesChangeAtThePosition(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		s := startPipelines(t)
		r := s.runtime("r")
		s.apply("p", database, `"mode":"copy"`)
		task := r.task("p")
		last := r.batch(task, 1, "here")
		last.Complete = true
		succeed(t, s.root, &api.Commit, last)

		for _, tables := range []string{`["items","orders"]`, `["orders","sales.*"]`} {
			s.apply("p", withTables(tables), `"mode":"copy"`)
			task = r.task("p", after(task))
			require.Equal(t, []string{"orders"}, task.InitialTables)
			require.Equal(t, api.Checkpoint{Batch: 1, Position: []byte("here")}, r.resume(task))
		}

		first := succeed(t, s.root, &api.Recopy, recopy("p", "orders", "sales.eu")).Revision
		second := succeed(t, s.root, &api.Recopy, recopy("p", "orders")).Revision
		task = r.task("p", func(t api.Task) bool { return t.Token == second })
		require.Equal(t, []api.TableRecopy{{Table: "sales.eu", Revision: first}, {Table: "orders", Revision: second}}, task.Recopies)

		s.apply("files", fileCopy)
		failWith(t, errs.FailedPrecond, "reads no database", s.root, &api.Recopy, recopy("files", "orders"))
		failWith(t, errs.InvalidArgument, `does not read "items"`, s.root, &api.Recopy, recopy("p", "items"))
		failWith(t, errs.InvalidArgument, `"order.note" belongs to none`, s.root, &api.Apply,
			definition(t, "q", withTables(`["orders"],"exclude_columns":["order.note"]`)))
		r.fail(task, "gap", true)
		failWith(t, errs.FailedPrecond, "gap", s.root, &api.Recopy, recopy("p", "orders"))

		s.do(&api.Reset, "p")
		task = r.task("p", after(task))
		require.Empty(t, task.InitialTables)
		require.Empty(t, task.Recopies)
	})
}

// An older runtime would ignore options such as exclude_tables.
func TestARuntimeGetsTasksOnlyWithASupportedProtocol(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		s := startPipelines(t)
		s.apply("p", database)

		// The runtime of 0.7.0 names its protocol once it has an offer.
		r := s.runtime("r", func(r *fakeRuntime) { r.Protocol = 0 })
		offer := r.poll()
		require.Equal(t, api.OldestProtocol, offer.Protocol)
		require.Empty(t, offer.Tasks)

		r.Version = offer.Version
		for r.Protocol = range api.OldestProtocol {
			failWith(t, errs.VersionTooOld, "upgrade it to 0.7.0", s.root, &api.Poll, &r.PollRequest)
		}
		s.await("p", api.Pending, "start one with nekoq connect")

		r.Protocol, r.Version = api.OldestProtocol, 0
		r.task("p")
	})
}
