package amqp

import (
	"nekoq/mq/amqp/internal/frame"
	"nekoq/mq/internal/table"
)

// A channel has nothing to settle or deliver until it can consume.

func (ch *channel) pendingSettles(int) ([]table.Settle, int)          { return nil, 0 }
func (ch *channel) settled(int)                                       {}
func (ch *channel) rollbackSettles()                                  {}
func (ch *channel) deliverDirect(*frame.BasicDeliver, []byte, []byte) {}
func (ch *channel) restoreCredit()                                    {}
