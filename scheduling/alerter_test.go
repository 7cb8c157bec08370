package scheduling

import (
	"log/slog"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/scheduling/internal/table"
	"nekoq/services/alerts/engine"
	"nekoq/services/clock"
	"nekoq/services/replica"
	"nekoq/services/seal"
	"nekoq/services/state"
)

func newTestAlerter(b *benchReplica) *alerter {
	return &alerter{
		replica:  b,
		areas:    &topAreas{},
		silences: noSilences,
		keys:     seal.NewKeyring(seal.NewKey()),
		clock:    clock.System(),
		log:      slog.New(slog.DiscardHandler),
	}
}

// subjectsAfter waits, does one round of the engine's work, and returns the subjects of the notifications.
func subjectsAfter(t *testing.T, al *alerter, wait time.Duration) (subjects []string) {
	time.Sleep(wait)
	al.evaluate(t.Context())

	var batches []engine.Batch
	require.NoError(t, replica.WithView(t.Context(), al.replica, replica.Stale, func(v *state.View) (err error) {
		notices := al.newNoticeSource()
		defer notices.outbox.close()
		batches, err = notices.pending(v, nil)
		return err
	}))
	for _, batch := range batches {
		for _, delivery := range batch.Deliveries {
			subjects = append(subjects, delivery.Notification.Subject)
		}
		require.NoError(t, batch.Done(t.Context()))
	}
	return subjects
}

func TestAlerterRemindsUntilTheAlarmIsDeleted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBenchReplica(t)
		b.addJob("report", "")
		b.apply(t, table.KindSetAlarm, &table.Alarm{Name: "ops", Topic: "t", Silence: 60_000, Repeat: 600_000})
		al := newTestAlerter(b)

		require.Empty(t, subjectsAfter(t, al, time.Minute))
		require.Equal(t, []string{"[missing] ops: job default/report"}, subjectsAfter(t, al, time.Second))
		require.Empty(t, subjectsAfter(t, al, 9*time.Minute))
		require.Equal(t, []string{"[still missing] ops: job default/report"}, subjectsAfter(t, al, time.Minute))

		b.apply(t, table.KindDeleteAlarm, &table.Named{Name: "ops"})
		require.Empty(t, subjectsAfter(t, al, 10*time.Minute))
		view := b.m.View()
		defer view.Release()
		_, isOpen, err := table.ReadOpenAlert(view, table.AlertKey{Job: 1, Alarm: "ops"})
		require.NoError(t, err)
		require.False(t, isOpen)
	})
}

func TestAlerterSendsOnceWhenASilenceEnds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBenchReplica(t)
		b.addJob("report", "")
		b.apply(t, table.KindSetAlarm, &table.Alarm{Name: "ops", Topic: "t", Silence: 60_000})
		al := newTestAlerter(b)
		end := time.Now().Add(5 * time.Minute)
		al.silences = func(_ state.Reader, now time.Time) (func(area, name string) bool, error) {
			return func(_, _ string) bool { return now.Before(end) }, nil
		}

		require.Empty(t, subjectsAfter(t, al, 2*time.Minute))
		require.Empty(t, subjectsAfter(t, al, 2*time.Minute))
		require.Equal(t, []string{"[missing] ops: job default/report"}, subjectsAfter(t, al, 2*time.Minute))
		require.Empty(t, subjectsAfter(t, al, 2*time.Minute))
	})
}

func TestAlerterKeepsAHiddenSecretOnlyForTheSameURL(t *testing.T) {
	const url = "https://ops.example/hook"
	b := newBenchReplica(t)
	al := newTestAlerter(b)
	stored := table.Alarm{Name: "ops", URL: url, Secret: "signing secret"}
	require.NoError(t, al.encryptAlarm(t.Context(), &stored))
	require.NotContains(t, stored.Secret, "signing secret")
	b.apply(t, table.KindSetAlarm, &stored)

	same := table.Alarm{Name: "ops", URL: url, Secret: hidden}
	require.NoError(t, al.encryptAlarm(t.Context(), &same))
	require.Equal(t, stored.Secret, same.Secret)

	moved := table.Alarm{Name: "ops", URL: "https://other.example/hook", Secret: hidden}
	require.ErrorContains(t, al.encryptAlarm(t.Context(), &moved), "secret")
}
