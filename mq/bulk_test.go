package mq_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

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
		_, err = s.DropDead(t.Context(), &api.DropDeadRequest{Queue: "work", Group: "missing"})
		require.Equal(t, errs.NotFound, errs.CodeOf(err))

		start := time.Now()
		moved, err := s.Redrive(t.Context(), &api.RedriveRequest{Queue: "work", IDs: []string{first.ID, second.ID}, Rate: 0.1})
		require.NoError(t, err)
		require.EqualValues(t, 2, moved.Messages)
		require.Equal(t, 10*time.Second, time.Since(start).Round(time.Second))
	})
}
