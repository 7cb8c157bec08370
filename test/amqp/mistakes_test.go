package amqp_test

// connectionMistakes close the connection.
var connectionMistakes = []method{
	{"basic.publish", table{"immediate": true}},
	{"basic.qos", table{"size": 1}},
	{"basic.recover", table{"requeue": false}},
	{"channel.flow", table{"active": false}},
	{"channel.open", nil},
	{"exchange.declare", table{"exchange": "invalid", "type": "unknown"}},
}

// channelMistakes close the channel, except for a few that RabbitMQ tolerates.
var channelMistakes = []method{
	{"exchange.declare", table{"exchange": "", "type": "direct"}},
	{"exchange.declare", table{"exchange": "amq.mine", "type": "direct"}},
	{"exchange.declare", table{"exchange": "amq.topic", "type": "direct", "durable": true}},
	{"exchange.declare", table{"exchange": "missing", "passive": true}},
	{"exchange.declare", table{"exchange": "invalid", "type": "direct", "arguments": table{"alternate-exchange": 1}}},
	{"exchange.delete", table{"exchange": ""}},
	{"exchange.delete", table{"exchange": "amq.direct"}},
	{"exchange.delete", table{"exchange": "missing"}},
	{"exchange.bind", table{"exchange": "amq.direct", "destination": ""}},
	{"exchange.bind", table{"exchange": "amq.direct", "destination": "missing"}},
	{"queue.declare", table{"queue": "amq.mine"}},
	{"queue.declare", table{"queue": "missing", "passive": true}},
	{"queue.declare", table{"queue": tap, "exclusive": true}},
	invalidQueue("x-message-ttl", -1),
	invalidQueue("x-message-ttl", "1000"),
	invalidQueue("x-expires", 0),
	invalidQueue("x-max-length", -1),
	invalidQueue("x-max-length-bytes", yes),
	invalidQueue("x-max-priority", 256),
	invalidQueue("x-overflow", "unknown"),
	invalidQueue("x-queue-type", "unknown"),
	invalidQueue("x-dead-letter-exchange", 1),
	invalidQueue("x-dead-letter-routing-key", "without an exchange"),
	invalidQueue("x-single-active-consumer", "yes"),
	{"queue.bind", table{"queue": tap, "exchange": ""}},
	{"queue.bind", table{"queue": tap, "exchange": "missing"}},
	{"queue.bind", table{"queue": tap, "exchange": "amq.match", "arguments": table{"x-match": "most"}}},
	{"queue.unbind", table{"queue": tap, "exchange": ""}},
	{"queue.unbind", table{"queue": "missing", "exchange": "missing"}},
	{"queue.delete", table{"queue": "missing"}},
	{"queue.purge", table{"queue": "missing"}},
	{"basic.publish", table{"exchange": "missing"}},
	{"basic.publish", table{"expiration": "soon"}},
	{"basic.publish", table{"expiration": "-1"}},
	{"basic.publish", table{"user-id": "another"}},
	{"basic.publish", table{"headers": table{"CC": "not an array"}}},
	{"basic.publish", table{"reply-to": replyQueue}},
	{"basic.consume", table{"queue": replyQueue}},
	{"basic.consume", table{"queue": tap, "arguments": table{"x-priority": "high"}}},
	{"basic.cancel", table{"consumer": "missing"}},
	{"basic.ack", table{"tag": 0}},
	{"basic.ack", table{"tag": 1 << 40}},
	{"basic.nack", table{"tag": 1 << 40, "multiple": true}},
	{"basic.reject", table{"tag": 1 << 40}},
	{"tx.commit", nil},
	{"tx.rollback", nil},
}

const replyQueue = "amq.rabbitmq.reply-to"

func invalidQueue(argument string, value any) method {
	return method{"queue.declare", table{"queue": "invalid", "arguments": table{argument: value}}}
}
