package postgres

import (
	"strconv"
	"testing"

	"github.com/jackc/pgx/v5/pgconn"
	"github.com/stretchr/testify/require"

	"nekoq/pipelines/api"
	"nekoq/pipelines/internal/sqlsink"
)

// These tables differ in how they can lose a change.
var (
	plainTable    = sinkTable{}
	skippingTable = sinkTable{maySkip: true}
	filteredTable = sinkTable{maySkip: true, filtered: true}
	alteringTable = sinkTable{maySkip: true, triggers: triggers{modes: "O"}}

	alteringFilteredTable  = sinkTable{maySkip: true, filtered: true, triggers: triggers{modes: "O"}}
	alteringTableWithRules = sinkTable{maySkip: true, hasRules: true, triggers: triggers{modes: "O"}}
)

func shapeWithKey(t sinkTable, action sqlsink.Action) *rowShape {
	return &rowShape{table: &t, action: action, key: []int{0}}
}

func shapeWithoutKey(t sinkTable) *rowShape {
	return &rowShape{table: &t, action: sqlsink.Upsert}
}

func TestTriggersAlterUnlessTheyAreTurnedOff(t *testing.T) {
	for given, want := range map[triggers]bool{
		{}:                           false,
		{modes: "O"}:                 true,
		{modes: "O", replica: true}:  false,
		{modes: "R", replica: true}:  true,
		{modes: "AO", replica: true}: true,
	} {
		require.Equal(t, want, given.mayAlter(), "%+v", given)
	}
}

func TestVerificationOfAWrite(t *testing.T) {
	for name, c := range map[string]struct {
		shape          *rowShape
		usual, careful verification
	}{
		"plain upsert":  {shapeWithKey(plainTable, sqlsink.Upsert), trustStatement, trustStatement},
		"plain delete":  {shapeWithKey(plainTable, sqlsink.Delete), trustStatement, trustStatement},
		"plain update":  {shapeWithKey(plainTable, sqlsink.Update), warnOnShortfall, warnOnShortfall},
		"plain, no key": {shapeWithoutKey(plainTable), trustStatement, trustStatement},

		"skipping upsert":  {shapeWithKey(skippingTable, sqlsink.Upsert), retryOnShortfall, readRowsBack},
		"skipping update":  {shapeWithKey(skippingTable, sqlsink.Update), retryOnShortfall, readRowsBack},
		"skipping, no key": {shapeWithoutKey(skippingTable), skipOnShortfall, skipOnShortfall},

		"filtered upsert": {shapeWithKey(filteredTable, sqlsink.Upsert), retryOnShortfall, readRowsBack},
		"filtered update": {shapeWithKey(filteredTable, sqlsink.Update), skipOnShortfall, skipOnShortfall},
		"filtered delete": {shapeWithKey(filteredTable, sqlsink.Delete), skipOnShortfall, skipOnShortfall},

		"altering upsert":  {shapeWithKey(alteringTable, sqlsink.Upsert), readRowsBack, readRowsBack},
		"altering delete":  {shapeWithKey(alteringTable, sqlsink.Delete), retryOnShortfall, readRowsBack},
		"altering, no key": {shapeWithoutKey(alteringTable), compareReturned, compareReturned},

		"altering and filtered update":  {shapeWithKey(alteringFilteredTable, sqlsink.Update), readRowsBack, readRowsBack},
		"altering and filtered, no key": {shapeWithoutKey(alteringFilteredTable), skipOnShortfall, skipOnShortfall},
		"altering with rules, no key":   {shapeWithoutKey(alteringTableWithRules), skipOnShortfall, skipOnShortfall},
	} {
		t.Run(name, func(t *testing.T) {
			require.Equal(t, c.usual, (&sinkSession{}).verificationFor(c.shape))
			require.Equal(t, c.careful, (&sinkSession{careful: true}).verificationFor(c.shape))
			require.Equal(t, c.careful, (&sinkSession{fellShort: true}).verificationFor(c.shape))
		})
	}
}

// offlineSession is a session without a server. The test supplies the results of its statements.
type offlineSession struct {
	sinkSession
	warnings []error
}

func newOfflineSession(accept ...string) *offlineSession {
	s := &offlineSession{}
	s.sinkDatabase = &sinkDatabase{decoder: &rowDecoder{Decoder: &sqlsink.Decoder{}}}
	s.pooled = true // so that nothing is prepared
	s.prepared = map[string]string{}
	s.env.Task.Spec.Accept = accept
	s.env.OnWarning = func(err error) { s.warnings = append(s.warnings, err) }
	return s
}

// writeThreeRows expects one statement for each of the counts, and reports that it has affected so many rows.
func (s *offlineSession) writeThreeRows(t *testing.T, shape *rowShape, counts ...int) error {
	s.queue = statementQueue{}
	rows := []sinkRow{{shape: shape}, {shape: shape}, {shape: shape}}
	require.NoError(t, s.write(t.Context(), rows, nil))
	require.Len(t, s.queue.handlers, len(counts))

	for i, handle := range s.queue.handlers {
		tag := pgconn.NewCommandTag("SELECT " + strconv.Itoa(counts[i]))
		if err := handle(&pgconn.Result{CommandTag: tag}); err != nil {
			return err
		}
	}
	return nil
}

func TestOutcomeOfAWrite(t *testing.T) {
	upsert := shapeWithKey(alteringTable, sqlsink.Upsert)

	for name, c := range map[string]struct {
		shape  *rowShape
		counts []int // affected rows, and then unapplied ones

		err               error // unless the pipeline accepts skipped rows
		skipped, warnings int   // if it does
	}{
		"all applied":           {shape: upsert, counts: []int{3, 0}},
		"already applied":       {shape: upsert, counts: []int{1, 0}},
		"one of two is skipped": {shape: upsert, counts: []int{1, 1}, err: errSkipped, skipped: 1, warnings: 1},
		"altered":               {shape: upsert, counts: []int{3, 1}, err: errAltered, warnings: 1},
		"skipped and altered":   {shape: upsert, counts: []int{2, 2}, err: errSkipped, skipped: 1, warnings: 2},

		"missing row":            {shape: shapeWithKey(plainTable, sqlsink.Update), counts: []int{2}, warnings: 1},
		"missing row, read back": {shape: shapeWithKey(alteringTable, sqlsink.Update), counts: []int{2, 0}, warnings: 1},

		"hidden rows": {
			shape: shapeWithKey(filteredTable, sqlsink.Delete), counts: []int{1},
			err: errSkipped, skipped: 2, warnings: 1,
		},
		"hidden rows, read back": {
			shape: shapeWithKey(alteringFilteredTable, sqlsink.Update), counts: []int{1, 0},
			err: errSkipped, skipped: 2, warnings: 2,
		},
	} {
		t.Run(name, func(t *testing.T) {
			require.ErrorIs(t, newOfflineSession().writeThreeRows(t, c.shape, c.counts...), c.err)

			s := newOfflineSession(api.AcceptSkippedRows)
			require.NoError(t, s.writeThreeRows(t, c.shape, c.counts...))
			require.Equal(t, c.skipped, s.decoder.Skipped)
			require.Len(t, s.warnings, c.warnings)
		})
	}
}

func TestSessionReadsBackFromItsFirstShortfallOn(t *testing.T) {
	s := newOfflineSession()
	shape := shapeWithKey(skippingTable, sqlsink.Delete)

	require.NoError(t, s.writeThreeRows(t, shape, 3))
	require.ErrorIs(t, s.writeThreeRows(t, shape, 2), errShortfall)
	require.NoError(t, s.writeThreeRows(t, shape, 2, 0))
}
