package mq_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/mq"
	"nekoq/mq/api"
	"nekoq/mq/internal/table/topology"
	"nekoq/services/command"
	"nekoq/services/operation"
	"nekoq/services/record"
	"nekoq/services/testkit/virtual"
)

func TestOptionsWithoutEffectAreRejected(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		g, s := startQueueIn(t)
		for option, spec := range map[string]api.TopicSpec{
			"alternate":     {Kind: "log", Alternate: "other"},
			"dedupe_window": {Kind: "log", DedupeWindow: operation.Duration(-time.Second)},
			"order_by":      {Level: api.AtMostOnce, OrderBy: "key"},
			"keep_age":      {Level: api.AtMostOnce, KeepAge: operation.Duration(time.Hour)},
			"keep_bytes":    {Level: api.AtMostOnce, KeepBytes: 1},
			"keep_messages": {Level: api.AtMostOnce, KeepMessages: 1},
		} {
			_, err := s.SetTopic(t.Context(), &api.SetTopicRequest{Topic: "rates", TopicSpec: spec})
			require.ErrorContains(t, err, option+" would have no effect")
		}

		// Earlier releases stored such options.
		stored := topology.SetTopic{Name: "old", Spec: topology.TopicSpec{Level: topology.AtMostOnce, OrderBy: "key"}}
		g.submit(t, command.Command{Kind: topology.KindSetTopic, Payload: record.Encode(&stored)})
		old, err := s.GetTopic(t.Context(), &api.GetTopicRequest{Topic: "old"})
		require.NoError(t, err)
		_, err = s.SetTopic(t.Context(), &api.SetTopicRequest{Topic: "old", TopicSpec: old.TopicSpec, IfRevision: &old.Revision})
		require.NoError(t, err)
		_, err = s.SetTopic(t.Context(), &api.SetTopicRequest{Topic: "copy", TopicSpec: mq.EffectiveSpec(old.TopicSpec)})
		require.NoError(t, err)
	})
}
