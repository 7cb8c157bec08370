package workloads_test

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/services/testkit/virtual"
)

func TestBatchWithAnIDCanBeRepeated(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		d := startQueueREST(t)
		var events []string
		for _, id := range []string{"1", "2", "3", "2"} {
			events = append(events, `{"specversion":"1.0","source":"/shop","type":"order","id":"`+id+`"}`)
		}
		send := func() string {
			_, body := d.post(201, "topics/orders/publish?id=request-1", "["+strings.Join(events, ",")+"]", "Content-Type: application/cloudevents-batch+json")
			return body
		}

		require.Contains(t, send(), `"duplicates_at":[3]`)
		require.Contains(t, send(), `"duplicates_at":[0,1,2,3]`)
		queue, err := d.mq.GetQueue(t.Context(), "work")
		require.NoError(t, err)
		require.EqualValues(t, 3, queue.Groups[0].Waiting)
	})
}
