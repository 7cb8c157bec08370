package mq_test

import (
	"testing"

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
