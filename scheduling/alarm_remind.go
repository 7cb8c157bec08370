package scheduling

import (
	"cmp"
	"context"
	"time"

	"nekoq/scheduling/internal/table"
	"nekoq/services/replica"
	"nekoq/services/state"
)

// Silences returns a function that reports whether a job is silenced at a time.
type Silences func(r state.Reader, now time.Time) (func(area, name string) bool, error)

func noSilences(state.Reader, time.Time) (func(area, name string) bool, error) {
	return func(_, _ string) bool { return false }, nil
}

// isWithheld reports whether a silence keeps a notice from an alarm. A recovery is sent if its problem was.
func isWithheld(v *state.View, a *table.Alarm, n *table.Notice, silenced bool) (bool, error) {
	open, isOpen, err := table.ReadOpenAlert(v, table.AlertKey{Job: n.Job, Alarm: a.Name})
	if n.Recovered && isOpen {
		return open.Sent == 0, err
	}
	return silenced, err
}

// remind queues a notice for each open alert whose silence has ended or whose reminder is due.
func (al *alerter) remind(ctx context.Context) {
	var remind table.Remind
	err := replica.WithView(ctx, al.replica, replica.Stale, func(v *state.View) (err error) {
		remind, err = al.findReminders(v, al.clock.Now())
		return err
	})

	if err == nil && len(remind.Due)+len(remind.Obsolete) > 0 {
		err = submit(ctx, al.replica, table.KindRemind, &remind)
	}
	if err != nil && ctx.Err() == nil {
		al.log.Warn("jobs: failed to queue reminders; will retry", "error", err)
	}
}

// findReminders returns as many due and obsolete alerts as fit into one command. Paused jobs get no reminders.
func (al *alerter) findReminders(v *state.View, now time.Time) (remind table.Remind, err error) {
	isSilenced, err := al.silences(v, now)
	if err != nil {
		return remind, err
	}

	scanErr := table.EachNamed(v, table.OpenAlerts, func(open *table.OpenAlert) {
		if err != nil || len(remind.Due)+len(remind.Obsolete) == table.MaxSet {
			return
		}
		key := table.AlertKey{Job: open.Notice.Job, Alarm: open.Alarm}
		alarm, hasAlarm, alarmErr := table.ReadNamed[table.Alarm](v, table.Alarms, key.Alarm)
		head, plan, hasJob, jobErr := table.ReadJob(v, key.Job)
		err = cmp.Or(alarmErr, jobErr)
		if err != nil {
			return
		}

		watched := hasAlarm && hasJob && watchesJob(&alarm, head.Area, head.Rules.Labels) && watchesAny(&alarm, open.Notice.Trouble)
		if !watched {
			remind.Obsolete = append(remind.Obsolete, key)
			return
		}
		if open.Queued || plan.Paused || !open.Notice.Persists(plan) || isSilenced(head.Area, head.Name) {
			return
		}

		sinceLastSent := uint64(now.Sub(timeOf(open.LastSent)).Abs().Milliseconds())
		repeats := alarm.Repeat > 0 && sinceLastSent >= alarm.Repeat
		if open.Withheld || repeats {
			remind.Due = append(remind.Due, key)
		}
	})
	return remind, cmp.Or(err, scanErr)
}
