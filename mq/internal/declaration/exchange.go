package declaration

import (
	"bytes"

	"nekoq/mq/internal/content"
	"nekoq/mq/internal/table/amqptable"
	"nekoq/mq/internal/table/topology"
	"nekoq/services/errs"
)

// maxExchangeArguments limits the encoded arguments of an exchange, which every node keeps in memory.
const maxExchangeArguments = 4 << 10

// Exchange is an exchange.declare that is not passive.
type Exchange struct {
	Name, Type                    string
	Durable, AutoDelete, Internal bool
	Arguments                     content.Table
}

// CheckType rejects an unknown type. Parse does so too, but AMQP has a separate reply code for it.
func (m *Exchange) CheckType() error {
	if _, known := topology.ParseExchangeType(m.Type); !known && m.Type != topology.DelayedExchange {
		return errs.New(errs.InvalidArgument, "unknown exchange type '%.255s'; use direct, fanout, topic, headers or %s", m.Type, topology.DelayedExchange)
	}
	return nil
}

// Parse validates the declaration, and returns its command.
func (m *Exchange) Parse() (_ *amqptable.DeclareExchange, err error) {
	if err := m.CheckType(); err != nil {
		return nil, err
	}
	if err := CheckExchangeName(m.Name); err != nil {
		return nil, err
	}
	if len(m.Arguments) > maxExchangeArguments {
		return nil, errs.New(errs.FailedPrecond, "the exchange's arguments have %d bytes, over the limit of %d; remove some", len(m.Arguments), maxExchangeArguments)
	}

	e := topology.Exchange{Durable: m.Durable, AutoDelete: m.AutoDelete, Internal: m.Internal, Delayed: m.Type == topology.DelayedExchange}
	matching, known := m.Type, false
	if e.Delayed {
		matching = m.Arguments.GetString("x-delayed-type")
	}
	if e.Type, known = topology.ParseExchangeType(matching); !known {
		return nil, errs.New(errs.FailedPrecond, "Invalid argument, 'x-delayed-type' must be an existing exchange type, not '%s'; use direct, fanout, topic or headers", matching)
	}
	if e.Alternate, err = AlternateOf(m.Name, m.Arguments); err != nil {
		return nil, err
	}
	if !bytes.Equal(m.Arguments, e.DeclaredArguments()) {
		e.Arguments = m.Arguments
	}
	return &amqptable.DeclareExchange{Name: m.Name, Exchange: e}, nil
}
