package pipelines_test

import (
	"fmt"
	"os"
	"slices"
	"strings"

	"github.com/stretchr/testify/require"

	"nekoq/pipelines/api"
	"nekoq/services/testkit/wait"
)

// await ends the test as soon as the pipeline fails. It has no on_error, so any bad record fails it.
func (s *scenario) await(what string, holds func(api.Pipeline) bool) {
	wait.NoError(s.t, what, func() error {
		p, err := s.cluster.Client.Pipelines().Get(s.t.Context(), scenarioPipeline)
		require.NoError(s.t, err)
		if p.State == api.Failed {
			s.t.Fatal("The pipeline failed: " + p.Reason)
		}
		if !holds(p) {
			return fmt.Errorf("the pipeline has the status %+v", p.Status)
		}
		return nil
	})
}

// writeMarker commits a row that arrives after all earlier changes.
func (s *scenario) writeMarker() int {
	s.marker++
	s.execute(s.main, fmt.Sprintf("INSERT INTO progress VALUES (%d)", s.marker))
	return s.marker
}

func hasMarker(on session, marker int) bool {
	rows, _ := on(fmt.Sprint("SELECT 1 FROM progress WHERE marker = ", marker)) // A replica may not have the table yet.
	return rows > 0
}

func (s *scenario) awaitReference() {
	marker := s.writeMarker()
	wait.For(s.t, "the reference has all changes", func() bool {
		s.db.checkReplication()
		return hasMarker(s.reference, marker)
	})
}

func (s *scenario) awaitTarget() {
	s.setStopped(false)
	if s.copying {
		s.endSecond()
		s.await("the tables are copied", func(api.Pipeline) bool { return hasMarker(s.target, 0) })
		s.copying = false
	}

	// A marker that is inserted could still be copied ahead of the log, but its deletion cannot.
	marker := s.writeMarker()
	s.await("the target has a new row", func(api.Pipeline) bool { return hasMarker(s.target, marker) })
	s.execute(s.main, fmt.Sprint("DELETE FROM progress WHERE marker = ", marker))
	s.await("the target has all changes", func(api.Pipeline) bool { return !hasMarker(s.target, marker) })
}

func (s *scenario) compare() {
	s.awaitTarget()
	s.awaitReference()
	s.note("compare")

	for _, t := range s.followed {
		var lines []string
		for _, d := range s.db.differences(t) {
			lines = append(lines, fmt.Sprintf("%-9s row %.80q, column %s: %.100q", d[0], d[1], d[2], d[3]))
		}
		if len(lines) > 0 {
			s.t.Errorf("The copies of %s differ:\n%s", t.name, strings.Join(lines, "\n"))
		}
	}
	if s.t.Failed() {
		s.t.FailNow()
	}
}

// verify changes one value in the target. The comparison in SQL and the pipeline's own must both find it, and nothing else.
func (s *scenario) verify() {
	const id = 9999
	t := pick(s.g, slices.DeleteFunc(slices.Clone(s.g.tables), s.g.hasRelatives)...)
	s.endSecond()
	s.execute(s.main, s.g.insert(t, id, 1))
	s.awaitReference()
	s.awaitTarget()

	// The source may still copy a table that a migration has rewritten, and so undo the change.
	var verified api.Verified
	wait.For(s.t, "the change outlasts a verification", func() bool {
		s.executeOnTarget(fmt.Sprintf("UPDATE %s SET code = -1 WHERE id = %d", t.name, id))

		var err error
		verified, err = s.cluster.Client.Pipelines().Verify(s.t.Context(), scenarioPipeline)
		require.NoError(s.t, err)
		return len(s.db.differences(t)) > 0
	})

	require.Len(s.t, verified.Differences, 1)
	require.Contains(s.t, verified.Differences[0].Key, fmt.Sprint(id))
	require.Equal(s.t, api.Different, verified.Differences[0].Kind)
	require.Equal(s.t, verified.Expected, verified.Found)
}

// report prints the schema, and keeps the history in a file, because it has megabytes.
func (s *scenario) report() {
	s.t.Logf("The schema:\n%s;", strings.Join(s.schema, ";\n"))

	file, err := os.CreateTemp("", "nekoq-differential-*.sql")
	require.NoError(s.t, err)
	defer file.Close()
	_, err = fmt.Fprintln(file, strings.Join(s.history, "\n"))
	require.NoError(s.t, err)
	s.t.Log("All statements are in " + file.Name())
}
