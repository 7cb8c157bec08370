package frame

import "nekoq/mq/internal/content"

// A field list reads or writes the arguments in their wire order. An argument of new(T) is a reserved field.

// The methods of the class connection.
type (
	ConnectionStart struct {
		Major, Minor        uint8
		ServerProperties    content.Table
		Mechanisms, Locales string
	}
	ConnectionStartOk struct {
		ClientProperties            content.Table
		Mechanism, Response, Locale string
	}
	ConnectionSecure   struct{ Challenge string }
	ConnectionSecureOk struct{ Response string }
	ConnectionTune     struct {
		ChannelMax uint16
		FrameMax   uint32
		Heartbeat  uint16
	}
	ConnectionTuneOk ConnectionTune
	ConnectionOpen   struct{ VirtualHost string }
	ConnectionOpenOk struct{}
	ConnectionClose  struct {
		ReplyCode Code
		ReplyText string
		Method    ID
	}
	ConnectionCloseOk        struct{ noFields }
	ConnectionBlocked        struct{ Reason string }
	ConnectionUnblocked      struct{ noFields }
	ConnectionUpdateSecret   struct{ NewSecret, Reason string }
	ConnectionUpdateSecretOk struct{ noFields }
)

func (m *ConnectionStart) fields(c codec) codec {
	return c.octet(&m.Major).octet(&m.Minor).table(&m.ServerProperties).longString(&m.Mechanisms).longString(&m.Locales)
}

func (m *ConnectionStartOk) fields(c codec) codec {
	return c.table(&m.ClientProperties).shortString(&m.Mechanism).longString(&m.Response).shortString(&m.Locale)
}

func (m *ConnectionSecure) fields(c codec) codec { return c.longString(&m.Challenge) }

func (m *ConnectionSecureOk) fields(c codec) codec { return c.longString(&m.Response) }

func (m *ConnectionTune) fields(c codec) codec {
	return c.short(&m.ChannelMax).long(&m.FrameMax).short(&m.Heartbeat)
}

func (m *ConnectionTuneOk) fields(c codec) codec { return (*ConnectionTune)(m).fields(c) }

func (m *ConnectionOpen) fields(c codec) codec {
	return c.shortString(&m.VirtualHost).shortString(new(string)).octet(new(uint8))
}

func (*ConnectionOpenOk) fields(c codec) codec { return c.shortString(new(string)) }

func (m *ConnectionClose) fields(c codec) codec {
	return c.short((*uint16)(&m.ReplyCode)).shortString(&m.ReplyText).long((*uint32)(&m.Method))
}

func (m *ConnectionBlocked) fields(c codec) codec { return c.shortString(&m.Reason) }

func (m *ConnectionUpdateSecret) fields(c codec) codec {
	return c.longString(&m.NewSecret).shortString(&m.Reason)
}

// The methods of the class channel.
type (
	ChannelOpen    struct{}
	ChannelOpenOk  struct{}
	ChannelFlow    struct{ Active bool }
	ChannelFlowOk  struct{ Active bool }
	ChannelClose   ConnectionClose
	ChannelCloseOk struct{ noFields }
)

func (*ChannelOpen) fields(c codec) codec { return c.shortString(new(string)) }

func (*ChannelOpenOk) fields(c codec) codec { return c.longString(new(string)) }

func (m *ChannelFlow) fields(c codec) codec { return c.bits(&m.Active) }

func (m *ChannelFlowOk) fields(c codec) codec { return c.bits(&m.Active) }

func (m *ChannelClose) fields(c codec) codec { return (*ConnectionClose)(m).fields(c) }

// The methods of the class access, which only clients of AMQP 0-8 still send.
type (
	AccessRequest   struct{ Realm string }
	AccessRequestOk struct{ Ticket uint16 }
)

func (m *AccessRequest) fields(c codec) codec { return c.shortString(&m.Realm).octet(new(uint8)) }

func (m *AccessRequestOk) fields(c codec) codec { return c.short(&m.Ticket) }

// The methods of the class exchange.
type (
	ExchangeDeclare struct {
		Exchange, Type                                 string
		Passive, Durable, AutoDelete, Internal, NoWait bool
		Arguments                                      content.Table
	}
	ExchangeDeclareOk struct{ noFields }
	ExchangeDelete    struct {
		Exchange         string
		IfUnused, NoWait bool
	}
	ExchangeDeleteOk struct{ noFields }
	ExchangeBind     struct {
		Destination, Source, RoutingKey string
		NoWait                          bool
		Arguments                       content.Table
	}
	ExchangeBindOk   struct{ noFields }
	ExchangeUnbind   ExchangeBind
	ExchangeUnbindOk struct{ noFields }
)

func (m *ExchangeDeclare) fields(c codec) codec {
	return c.short(new(uint16)).shortString(&m.Exchange).shortString(&m.Type).
		bits(&m.Passive, &m.Durable, &m.AutoDelete, &m.Internal, &m.NoWait).table(&m.Arguments)
}

func (m *ExchangeDelete) fields(c codec) codec {
	return c.short(new(uint16)).shortString(&m.Exchange).bits(&m.IfUnused, &m.NoWait)
}

func (m *ExchangeBind) fields(c codec) codec {
	return c.short(new(uint16)).shortString(&m.Destination).shortString(&m.Source).shortString(&m.RoutingKey).bits(&m.NoWait).
		table(&m.Arguments)
}

func (m *ExchangeUnbind) fields(c codec) codec { return (*ExchangeBind)(m).fields(c) }

// The methods of the class queue.
type (
	QueueDeclare struct {
		Queue                                           string
		Passive, Durable, Exclusive, AutoDelete, NoWait bool
		Arguments                                       content.Table
	}
	QueueDeclareOk struct {
		Queue                       string
		MessageCount, ConsumerCount uint32
	}
	QueueBind struct {
		Queue, Exchange, RoutingKey string
		NoWait                      bool
		Arguments                   content.Table
	}
	QueueBindOk struct{ noFields }
	QueuePurge  struct {
		Queue  string
		NoWait bool
	}
	QueuePurgeOk struct{ MessageCount uint32 }
	QueueDelete  struct {
		Queue                     string
		IfUnused, IfEmpty, NoWait bool
	}
	QueueDeleteOk struct{ MessageCount uint32 }
	QueueUnbind   struct {
		Queue, Exchange, RoutingKey string
		Arguments                   content.Table
	}
	QueueUnbindOk struct{ noFields }
)

func (m *QueueDeclare) fields(c codec) codec {
	return c.short(new(uint16)).shortString(&m.Queue).bits(&m.Passive, &m.Durable, &m.Exclusive, &m.AutoDelete, &m.NoWait).
		table(&m.Arguments)
}

func (m *QueueDeclareOk) fields(c codec) codec {
	return c.shortString(&m.Queue).long(&m.MessageCount).long(&m.ConsumerCount)
}

func (m *QueueBind) fields(c codec) codec {
	return c.short(new(uint16)).shortString(&m.Queue).shortString(&m.Exchange).shortString(&m.RoutingKey).bits(&m.NoWait).
		table(&m.Arguments)
}

func (m *QueuePurge) fields(c codec) codec {
	return c.short(new(uint16)).shortString(&m.Queue).bits(&m.NoWait)
}

func (m *QueuePurgeOk) fields(c codec) codec { return c.long(&m.MessageCount) }

func (m *QueueDelete) fields(c codec) codec {
	return c.short(new(uint16)).shortString(&m.Queue).bits(&m.IfUnused, &m.IfEmpty, &m.NoWait)
}

func (m *QueueDeleteOk) fields(c codec) codec { return c.long(&m.MessageCount) }

func (m *QueueUnbind) fields(c codec) codec {
	return c.short(new(uint16)).shortString(&m.Queue).shortString(&m.Exchange).shortString(&m.RoutingKey).table(&m.Arguments)
}

// The methods of the class basic.
type (
	BasicQos struct {
		PrefetchSize  uint32
		PrefetchCount uint16
		Global        bool
	}
	BasicQosOk   struct{ noFields }
	BasicConsume struct {
		Queue, ConsumerTag                string
		NoLocal, NoAck, Exclusive, NoWait bool
		Arguments                         content.Table
	}
	BasicConsumeOk struct{ ConsumerTag string }
	BasicCancel    struct {
		ConsumerTag string
		NoWait      bool
	}
	BasicCancelOk struct{ ConsumerTag string }
	BasicPublish  struct {
		Exchange, RoutingKey string
		Mandatory, Immediate bool
		Content
	}
	BasicReturn struct {
		ReplyCode                       Code
		ReplyText, Exchange, RoutingKey string
		Content
	}
	BasicDeliver struct {
		ConsumerTag          string
		DeliveryTag          uint64
		Redelivered          bool
		Exchange, RoutingKey string
		Content
	}
	BasicGet struct {
		Queue string
		NoAck bool
	}
	BasicGetOk struct {
		DeliveryTag          uint64
		Redelivered          bool
		Exchange, RoutingKey string
		MessageCount         uint32
		Content
	}
	BasicGetEmpty struct{}
	BasicAck      struct {
		DeliveryTag uint64
		Multiple    bool
	}
	BasicReject struct {
		DeliveryTag uint64
		Requeue     bool
	}
	BasicRecoverAsync struct{ Requeue bool }
	BasicRecover      struct{ Requeue bool }
	BasicRecoverOk    struct{ noFields }
	BasicNack         struct {
		DeliveryTag       uint64
		Multiple, Requeue bool
	}
)

func (m *BasicQos) fields(c codec) codec {
	return c.long(&m.PrefetchSize).short(&m.PrefetchCount).bits(&m.Global)
}

func (m *BasicConsume) fields(c codec) codec {
	return c.short(new(uint16)).shortString(&m.Queue).shortString(&m.ConsumerTag).bits(&m.NoLocal, &m.NoAck, &m.Exclusive, &m.NoWait).
		table(&m.Arguments)
}

func (m *BasicConsumeOk) fields(c codec) codec { return c.shortString(&m.ConsumerTag) }

func (m *BasicCancel) fields(c codec) codec { return c.shortString(&m.ConsumerTag).bits(&m.NoWait) }

func (m *BasicCancelOk) fields(c codec) codec { return c.shortString(&m.ConsumerTag) }

func (m *BasicPublish) fields(c codec) codec {
	return c.short(new(uint16)).shortString(&m.Exchange).shortString(&m.RoutingKey).bits(&m.Mandatory, &m.Immediate)
}

func (m *BasicReturn) fields(c codec) codec {
	return c.short((*uint16)(&m.ReplyCode)).shortString(&m.ReplyText).shortString(&m.Exchange).shortString(&m.RoutingKey)
}

func (m *BasicDeliver) fields(c codec) codec {
	return c.shortString(&m.ConsumerTag).longLong(&m.DeliveryTag).bits(&m.Redelivered).shortString(&m.Exchange).shortString(&m.RoutingKey)
}

func (m *BasicGet) fields(c codec) codec {
	return c.short(new(uint16)).shortString(&m.Queue).bits(&m.NoAck)
}

func (m *BasicGetOk) fields(c codec) codec {
	return c.longLong(&m.DeliveryTag).bits(&m.Redelivered).shortString(&m.Exchange).shortString(&m.RoutingKey).long(&m.MessageCount)
}

func (*BasicGetEmpty) fields(c codec) codec { return c.shortString(new(string)) }

func (m *BasicAck) fields(c codec) codec { return c.longLong(&m.DeliveryTag).bits(&m.Multiple) }

func (m *BasicReject) fields(c codec) codec { return c.longLong(&m.DeliveryTag).bits(&m.Requeue) }

func (m *BasicRecoverAsync) fields(c codec) codec { return c.bits(&m.Requeue) }

func (m *BasicRecover) fields(c codec) codec { return c.bits(&m.Requeue) }

func (m *BasicNack) fields(c codec) codec {
	return c.longLong(&m.DeliveryTag).bits(&m.Multiple, &m.Requeue)
}

// The methods of the class confirm.
type (
	ConfirmSelect   struct{ NoWait bool }
	ConfirmSelectOk struct{ noFields }
)

func (m *ConfirmSelect) fields(c codec) codec { return c.bits(&m.NoWait) }

// The methods of the class tx.
type (
	TxSelect     struct{ noFields }
	TxSelectOk   struct{ noFields }
	TxCommit     struct{ noFields }
	TxCommitOk   struct{ noFields }
	TxRollback   struct{ noFields }
	TxRollbackOk struct{ noFields }
)
