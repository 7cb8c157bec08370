package table

import (
	"nekoq/services/command"
	"nekoq/services/state"
)

// The commands.
const (
	KindSetStream   command.Kind = 0x5030
	KindSetConsumer command.Kind = 0x5031
	KindPurgeStream command.Kind = 0x5032
)

// registerStreams declares the appliers.
func registerStreams(reg *state.Registry) {
	reg.Handle(KindSetStream, "mq_set_stream", 2, applySetStream)
	reg.Handle(KindSetConsumer, "mq_set_consumer", 2, applySetConsumer)
	reg.Handle(KindPurgeStream, "mq_purge_stream", 2, applyPurgeStream)
	reg.Feature("changing streams and consumers over NATS", KindSetStream, KindSetConsumer, KindPurgeStream)
	reg.Audited(KindSetStream, KindSetConsumer, KindPurgeStream)
}
