package mq_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/internal/clusterversion"
	"nekoq/mq"
	"nekoq/mq/api"
	"nekoq/services/errs"
	"nekoq/services/testkit/virtual"
)

func TestRedriveRejectsAnOversizedReplacement(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		s := startQueue(t)
		taken, err := s.Take(t.Context(), &api.TakeRequest{Queue: "work"})
		require.NoError(t, err)
		_, err = s.Settle(t.Context(), &api.SettleRequest{Queue: "work", Action: api.Reject, Receipts: []string{taken.Messages[0].Receipt}})
		require.NoError(t, err)

		message := &api.NewMessage{Content: api.Content{Data: make([]byte, mq.DefaultConfig().MaxMessageBytes+1)}}
		_, err = s.Redrive(t.Context(), &api.RedriveRequest{Queue: "work", IDs: []string{taken.Messages[0].ID}, Message: message})
		require.Equal(t, errs.TooLarge, errs.CodeOf(err))
	})
}

func TestRedriveKeepsItsRateAndNeedsItsGroup(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		s := startQueue(t)
		taken, err := s.Take(t.Context(), &api.TakeRequest{Queue: "work", Max: 2})
		require.NoError(t, err)
		first, second := taken.Messages[0], taken.Messages[1]
		_, err = s.Settle(t.Context(), &api.SettleRequest{Queue: "work", Action: api.Reject, Receipts: []string{first.Receipt, second.Receipt}})
		require.NoError(t, err)

		_, err = s.Redrive(t.Context(), &api.RedriveRequest{Queue: "work", Group: "missing"})
		require.Equal(t, errs.NotFound, errs.CodeOf(err))
		_, err = s.DropDead(t.Context(), &api.DropDeadRequest{Queue: "work", Group: "missing", All: true})
		require.Equal(t, errs.NotFound, errs.CodeOf(err))

		start := time.Now()
		moved, err := s.Redrive(t.Context(), &api.RedriveRequest{Queue: "work", IDs: []string{first.ID, second.ID}, Rate: 0.1})
		require.NoError(t, err)
		require.EqualValues(t, 2, moved.Messages)
		require.Equal(t, 10*time.Second, time.Since(start).Round(time.Second))
	})
}

// rejectReady makes the ready messages of the queue "work" dead letters, and returns their IDs.
func rejectReady(t *testing.T, s *mq.Service) (ids []string) {
	t.Helper()
	taken, err := s.Take(t.Context(), &api.TakeRequest{Queue: "work", Max: 100})
	require.NoError(t, err)
	for _, m := range taken.Messages {
		_, err = s.Settle(t.Context(), &api.SettleRequest{Queue: "work", Action: api.Reject, Receipts: []string{m.Receipt}})
		require.NoError(t, err)
		ids = append(ids, m.ID)
	}
	return ids
}

// redriveWhileAllFail redrives one message a second to a consumer that rejects each, and returns the IDs of its deliveries.
func redriveWhileAllFail(t *testing.T, s *mq.Service, ids []string, meanwhile func()) (delivered []string) {
	t.Helper()
	var moved *api.Moved
	done := make(chan error, 1)
	go func() {
		var err error
		moved, err = s.Redrive(t.Context(), &api.RedriveRequest{Queue: "work", IDs: ids, Rate: 1})
		done <- err
	}()

	time.Sleep(500 * time.Millisecond)
	meanwhile()
	for range 10 {
		delivered = append(delivered, rejectReady(t, s)...)
		time.Sleep(time.Second)
	}
	require.NoError(t, <-done)
	require.EqualValues(t, len(delivered), moved.Messages, "the reported count")
	return delivered
}

func TestRedriveDeliversEachDeadLetterOnce(t *testing.T) {
	for _, version := range []uint32{clusterversion.RedriveOnce - 1, clusterversion.Latest} {
		virtual.Test(t, func(t *testing.T) {
			s := startQueueOf(t, version, api.QueueSpec{})
			ids := rejectReady(t, s)
			require.Len(t, ids, 3)

			require.Equal(t, ids, redriveWhileAllFail(t, s, nil, func() {}), "all, at version %d", version)
			repeated := []string{ids[2], ids[0], ids[2]}
			require.Equal(t, repeated[:2], redriveWhileAllFail(t, s, repeated, func() {}), "by ID, at version %d", version)
		})
	}
}

func TestRedriveLeavesLaterDeadLetters(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		s := startQueueOf(t, clusterversion.Latest, api.QueueSpec{})
		queued, err := s.Peek(t.Context(), &api.PeekRequest{Queue: "work"})
		require.NoError(t, err)
		selected := []string{queued.Messages[0].ID, queued.Messages[1].ID}
		_, err = s.RejectByID(t.Context(), &api.RejectRequest{Queue: "work", IDs: selected})
		require.NoError(t, err)

		delivered := redriveWhileAllFail(t, s, nil, func() {
			_, err := s.RejectByID(t.Context(), &api.RejectRequest{Queue: "work", IDs: []string{queued.Messages[2].ID}})
			require.NoError(t, err)
		})
		require.Equal(t, selected, delivered)
	})
}
