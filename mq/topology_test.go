package mq_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/mq/api"
	"nekoq/services/operation"
	"nekoq/services/testkit/virtual"
)

func TestOptionsWithoutEffectAreRejected(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		s := startQueue(t)
		for option, spec := range map[string]api.TopicSpec{
			"alternate":     {Kind: "log", Alternate: "other"},
			"order_by":      {Level: api.AtMostOnce, OrderBy: "key"},
			"keep_age":      {Level: api.AtMostOnce, KeepAge: operation.Duration(time.Hour)},
			"keep_bytes":    {Level: api.AtMostOnce, KeepBytes: 1},
			"keep_messages": {Level: api.AtMostOnce, KeepMessages: 1},
		} {
			_, err := s.SetTopic(t.Context(), &api.SetTopicRequest{Topic: "rates", TopicSpec: spec})
			require.ErrorContains(t, err, option+" would have no effect")
		}
	})
}
