package frame

import (
	"fmt"
	"reflect"
)

// ID identifies a method: the class is in the high half, and the method's number in the low half.
type ID uint32

// ClassBasic is the only class whose methods have content.
const ClassBasic = 60

// IDOf returns the ID of m, or 0 if m is nil.
func IDOf(m Method) ID { return ids[reflect.TypeOf(m)] }

// Class returns the number of the method's class.
func (id ID) Class() uint16 { return uint16(id >> 16) }

// String returns a name such as "queue.declare".
func (id ID) String() string {
	if d, ok := definitions[id]; ok {
		return d.name
	}
	return fmt.Sprintf("%d.%d", id.Class(), uint16(id))
}

type definition struct {
	name string
	new  func() Method
}

func define[M any](name string) definition {
	return definition{name, func() Method { return any(new(M)).(Method) }}
}

var ids = func() map[reflect.Type]ID {
	ids := map[reflect.Type]ID{}
	for id, d := range definitions {
		ids[reflect.TypeOf(d.new())] = id
	}
	return ids
}()

var definitions = map[ID]definition{
	10<<16 | 10: define[ConnectionStart]("connection.start"),
	10<<16 | 11: define[ConnectionStartOk]("connection.start-ok"),
	10<<16 | 20: define[ConnectionSecure]("connection.secure"),
	10<<16 | 21: define[ConnectionSecureOk]("connection.secure-ok"),
	10<<16 | 30: define[ConnectionTune]("connection.tune"),
	10<<16 | 31: define[ConnectionTuneOk]("connection.tune-ok"),
	10<<16 | 40: define[ConnectionOpen]("connection.open"),
	10<<16 | 41: define[ConnectionOpenOk]("connection.open-ok"),
	10<<16 | 50: define[ConnectionClose]("connection.close"),
	10<<16 | 51: define[ConnectionCloseOk]("connection.close-ok"),
	10<<16 | 60: define[ConnectionBlocked]("connection.blocked"),
	10<<16 | 61: define[ConnectionUnblocked]("connection.unblocked"),
	10<<16 | 70: define[ConnectionUpdateSecret]("connection.update-secret"),
	10<<16 | 71: define[ConnectionUpdateSecretOk]("connection.update-secret-ok"),

	20<<16 | 10: define[ChannelOpen]("channel.open"),
	20<<16 | 11: define[ChannelOpenOk]("channel.open-ok"),
	20<<16 | 20: define[ChannelFlow]("channel.flow"),
	20<<16 | 21: define[ChannelFlowOk]("channel.flow-ok"),
	20<<16 | 40: define[ChannelClose]("channel.close"),
	20<<16 | 41: define[ChannelCloseOk]("channel.close-ok"),

	30<<16 | 10: define[AccessRequest]("access.request"),
	30<<16 | 11: define[AccessRequestOk]("access.request-ok"),

	40<<16 | 10: define[ExchangeDeclare]("exchange.declare"),
	40<<16 | 11: define[ExchangeDeclareOk]("exchange.declare-ok"),
	40<<16 | 20: define[ExchangeDelete]("exchange.delete"),
	40<<16 | 21: define[ExchangeDeleteOk]("exchange.delete-ok"),
	40<<16 | 30: define[ExchangeBind]("exchange.bind"),
	40<<16 | 31: define[ExchangeBindOk]("exchange.bind-ok"),
	40<<16 | 40: define[ExchangeUnbind]("exchange.unbind"),
	40<<16 | 51: define[ExchangeUnbindOk]("exchange.unbind-ok"),

	50<<16 | 10: define[QueueDeclare]("queue.declare"),
	50<<16 | 11: define[QueueDeclareOk]("queue.declare-ok"),
	50<<16 | 20: define[QueueBind]("queue.bind"),
	50<<16 | 21: define[QueueBindOk]("queue.bind-ok"),
	50<<16 | 30: define[QueuePurge]("queue.purge"),
	50<<16 | 31: define[QueuePurgeOk]("queue.purge-ok"),
	50<<16 | 40: define[QueueDelete]("queue.delete"),
	50<<16 | 41: define[QueueDeleteOk]("queue.delete-ok"),
	50<<16 | 50: define[QueueUnbind]("queue.unbind"),
	50<<16 | 51: define[QueueUnbindOk]("queue.unbind-ok"),

	60<<16 | 10:  define[BasicQos]("basic.qos"),
	60<<16 | 11:  define[BasicQosOk]("basic.qos-ok"),
	60<<16 | 20:  define[BasicConsume]("basic.consume"),
	60<<16 | 21:  define[BasicConsumeOk]("basic.consume-ok"),
	60<<16 | 30:  define[BasicCancel]("basic.cancel"),
	60<<16 | 31:  define[BasicCancelOk]("basic.cancel-ok"),
	60<<16 | 40:  define[BasicPublish]("basic.publish"),
	60<<16 | 50:  define[BasicReturn]("basic.return"),
	60<<16 | 60:  define[BasicDeliver]("basic.deliver"),
	60<<16 | 70:  define[BasicGet]("basic.get"),
	60<<16 | 71:  define[BasicGetOk]("basic.get-ok"),
	60<<16 | 72:  define[BasicGetEmpty]("basic.get-empty"),
	60<<16 | 80:  define[BasicAck]("basic.ack"),
	60<<16 | 90:  define[BasicReject]("basic.reject"),
	60<<16 | 100: define[BasicRecoverAsync]("basic.recover-async"),
	60<<16 | 110: define[BasicRecover]("basic.recover"),
	60<<16 | 111: define[BasicRecoverOk]("basic.recover-ok"),
	60<<16 | 120: define[BasicNack]("basic.nack"),

	85<<16 | 10: define[ConfirmSelect]("confirm.select"),
	85<<16 | 11: define[ConfirmSelectOk]("confirm.select-ok"),

	90<<16 | 10: define[TxSelect]("tx.select"),
	90<<16 | 11: define[TxSelectOk]("tx.select-ok"),
	90<<16 | 20: define[TxCommit]("tx.commit"),
	90<<16 | 21: define[TxCommitOk]("tx.commit-ok"),
	90<<16 | 30: define[TxRollback]("tx.rollback"),
	90<<16 | 31: define[TxRollbackOk]("tx.rollback-ok"),
}
