package mq

import (
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/mq/api"
	"nekoq/mq/internal/table/amqptable"
	migration "nekoq/services/migration/api"
	"nekoq/services/testkit/virtual"
)

func TestRabbitMQMigrationStoresEachBatchOnce(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		n := startNode(t)
		m := &rabbitMQMigration{node: n.node, limiter: n.limiter(Config{MaxMessageBytes: 100, MaxPublishBytes: 150})}
		fence := migration.Fence{System: amqptable.ImportSystem, Token: n.beginMigration(amqptable.ImportSystem), Batch: 1}
		queue := []api.Definition{{Kind: api.QueueDefinition, Name: "moved", Durable: true}}

		_, err := m.importDefinitions(t.Context(), &api.ImportDefinitionsRequest{Fence: fence, Definitions: queue})
		require.NoError(t, err)
		comparison, err := m.compareDefinitions(t.Context(), &api.CompareDefinitionsRequest{Definitions: queue})
		require.NoError(t, err)
		require.Equal(t, api.DefinitionEqual, comparison.Results[0].State)

		fence.Batch++
		importMessages := func(sizes ...int) error {
			req := &api.ImportMessagesRequest{Fence: fence, Queue: "moved"}
			for _, size := range sizes {
				req.Messages = append(req.Messages, api.AMQPMessage{Properties: []byte{0, 0}, Body: make([]byte, size)})
			}
			_, err := m.importMessages(t.Context(), req)
			return err
		}
		require.ErrorContains(t, importMessages(101), "mq.max_message_bytes")
		require.ErrorContains(t, importMessages(80, 80), "mq.max_publish_bytes")
		require.NoError(t, importMessages(10, 10))
		require.NoError(t, importMessages(10, 10))
		require.Equal(t, 2, n.queued("moved"))
	})
}
