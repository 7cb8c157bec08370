package mq

import (
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/mq/api"
	"nekoq/mq/internal/table/queuetable"
	"nekoq/mq/internal/table/topology"
	"nekoq/services/errs"
	"nekoq/services/record"
	"nekoq/services/testkit/virtual"
)

// backUp returns the requests that bring back the queue "work" as it is now.
func (n *testNode) backUp() (queue *api.RestoreQueueRequest, batches []api.RestoreMessagesRequest) {
	view, err := n.view(n.t.Context(), false /* stale */)
	require.NoError(n.t, err)
	defer view.Release()

	past, err := ReadPastQueue(view, "work")
	require.NoError(n.t, err)
	err = past.Batches(topology.DefaultGroup, queuetable.ListQueued, func(req api.RestoreMessagesRequest, _ []string) error {
		batches = append(batches, req)
		return nil
	})
	require.NoError(n.t, err)
	return &past.Definition, batches
}

func TestRestorerBringsBackADeletedQueue(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		n := startNode(t)
		for range 3 {
			n.publish(restoreBatchBytes*2/5, 0)
		}
		queue, batches := n.backUp()
		require.Len(t, batches, 2)
		require.EqualValues(t, 2, batches[1].Offset)
		n.submit(topology.KindDeleteQueue, &topology.Named{Name: "work"})

		r := &queueRestorer{node: n.node, limiter: n.limiter(Config{})}
		_, err := r.restoreQueue(t.Context(), queue)
		require.NoError(t, err)

		restore := func(dryRun bool) (outcomes []string) {
			for _, batch := range batches {
				batch.DryRun = dryRun
				resp, err := r.restoreMessages(t.Context(), &batch)
				require.NoError(t, err)
				outcomes = append(outcomes, resp.Outcomes...)
			}
			return outcomes
		}
		require.Equal(t, []string{"missing", "missing", "missing"}, restore(true /* dryRun */))
		require.Equal(t, []string{"restored", "restored", "restored"}, restore(false /* dryRun */))
		require.Equal(t, []string{"present", "present", "present"}, restore(false /* dryRun */))
		require.Equal(t, 3, n.queued("work"))
	})
}

func TestRestoreRejectsWhatNoBackupHolds(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		n := startNode(t)
		n.publish(1, 0)
		_, batches := n.backUp()
		req := batches[0]
		valid := req.Messages[0]

		for name, messages := range map[string][]api.BackupMessage{
			"repeated":        {valid, valid},
			"without an ID":   {{Record: record.Encode(&queuetable.PastMessage{}), Message: valid.Message}},
			"damaged content": {{Record: valid.Record, Message: []byte{0xff}}},
		} {
			req.Messages = messages
			_, err := parseRestore(&req)
			require.Equal(t, errs.InvalidArgument, errs.CodeOf(err), name)
		}
	})
}
