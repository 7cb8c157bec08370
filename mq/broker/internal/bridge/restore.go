package bridge

import (
	"context"
	"encoding/json"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"

	"nekoq/mq/broker/internal/jsapi"
	"nekoq/mq/broker/internal/replicas"
	"nekoq/services/errs"
)

// restorePrefix begins the subjects for the chunks of a restore: the stream's name and an ID follow.
const restorePrefix = "$JS.SNAPSHOT.RESTORE."

const (
	maxRestoreWait = 10 * time.Minute // the end of a large restore takes long
	maxRestores    = 256              // further ones get JetStream's own response
)

// endRestore passes on the empty chunk that ends a client's restore. It delays the response until a crash
// can no longer undo the restore.
func (b *Bridge) endRestore(m *nats.Msg) {
	ctx, cancel := context.WithTimeout(b.ctx, maxRestoreWait)
	defer cancel()
	response, err := b.Conn.RequestWithContext(ctx, m.Subject, nil)

	var restored server.JSApiStreamCreateResponse
	if err == nil && json.Unmarshal(response.Data, &restored) == nil && restored.StreamInfo != nil {
		err = replicas.AwaitRestored(ctx, b.ReplicaServer(), restored.Config.Name, &restored.State)
	}
	if err != nil {
		response = &nats.Msg{Data: jsapi.Failure(m.Subject, errs.New(errs.OutcomeUnknown,
			"the restore is unconfirmed: %v; check the stream, or delete it and restore it again", err)).Data}
	}
	_ = b.Conn.Publish(m.Reply, response.Data) // fails only if the connection is closed
}
