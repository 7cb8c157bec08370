package recovery

import (
	"errors"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/internal/backup/backuprepo"
	"nekoq/services/command"
	"nekoq/services/errs"
)

func baseAt(index uint64) backuprepo.Base {
	return backuprepo.Base{Index: index, Revision: 100 + index, Time: minute(index)}
}

func routeAmong(at Moment, bases []backuprepo.Base, segments ...backuprepo.Segment) (route, *logScan) {
	c := backuprepo.Catalog{Bases: bases}
	log := &logScan{at: at.At}
	for _, s := range segments {
		c.Runs = c.Runs.Add(s)
		log.add(s)
	}
	return routeTo(at, c, log), log
}

func TestARouteStartsFromTheBackupsThatLeadToItsMoment(t *testing.T) {
	bases := []backuprepo.Base{baseAt(5), baseAt(20), baseAt(30)}
	for name, c := range map[string]struct {
		at   Moment
		want []uint64
	}{
		"the end":               {Moment{}, []uint64{30, 20}},
		"after the gap":         {Moment{At: minute(25)}, []uint64{20}},
		"before the gap":        {Moment{At: minute(8)}, []uint64{5}},
		"too early":             {Moment{At: minute(4)}, nil},
		"a backup's last write": {Moment{BeforeRevision: 130}, []uint64{20}},
		"the write after that":  {Moment{BeforeRevision: 131}, []uint64{30, 20}},
	} {
		rt, _ := routeAmong(c.at, bases, segment(1, 10), segment(18, 40))
		var got []uint64
		for _, b := range rt.bases {
			got = append(got, b.Index)
		}
		require.Equal(t, c.want, got, name)
	}
}

func TestAClockThatWasAheadDoesNotEndARoute(t *testing.T) {
	ahead := backuprepo.Segment{First: 11, Last: 12, Time: minute(5000)}
	rt, _ := routeAmong(Moment{At: minute(25)}, []backuprepo.Base{baseAt(5)}, segment(1, 10), ahead, segment(13, 20), segment(21, 30))
	require.EqualValues(t, 30, rt.limit.last)

	stops := func(index uint64, at time.Time) bool {
		return rt.limit.stopsBefore(&command.Command{Time: at.UnixNano()}, index, 0)
	}
	require.False(t, stops(12, ahead.Time))
	require.False(t, stops(25, minute(25)))
	require.True(t, stops(26, minute(26)))
}

func TestWithoutALogARouteEndsAtItsFullBackup(t *testing.T) {
	lost := errors.New("the log is missing")
	for name, c := range map[string]struct {
		at        Moment
		lostLog   error
		movedBack bool
		err       string
	}{
		"the end":                    {},
		"a later time":               {at: Moment{At: minute(8)}, movedBack: true},
		"a later revision":           {at: Moment{BeforeRevision: 200}, movedBack: true},
		"the future":                 {at: Moment{At: minute(90)}, err: "does not reach"},
		"the end of a lost log":      {lostLog: lost, err: lost.Error()},
		"the time before a lost log": {at: Moment{At: minute(5)}, lostLog: lost},
	} {
		rt, log := routeAmong(c.at, []backuprepo.Base{baseAt(5)})
		movedBack, err := rt.fitToLog(log, c.lostLog, minute(60))
		if c.err != "" {
			require.ErrorContains(t, err, c.err, name)
			continue
		}
		require.NoError(t, err, name)
		require.Equal(t, c.movedBack, movedBack, name)
		require.EqualValues(t, 5, rt.limit.last, name)
	}
}

func TestDamageAfterTheChosenRevisionDoesNotMatter(t *testing.T) {
	rt := route{Moment: Moment{BeforeRevision: 10}}
	damaged := errs.New(errs.Corrupt, "damaged")
	diverged := errs.New(errs.Corrupt, "another hash").Wrap(errDiverged)

	require.NoError(t, rt.checkArrival(arrival{revision: 9, err: damaged}))
	require.ErrorContains(t, rt.checkArrival(arrival{revision: 8, err: damaged}), "damaged")
	require.ErrorContains(t, rt.checkArrival(arrival{revision: 9, err: diverged}), "another hash")
}
