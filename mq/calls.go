package mq

import (
	"context"
	"time"

	"nekoq/mq/api"
)

// callSet is the requests of Call and Ask that wait for replies.
type callSet struct {
	ended context.Context
	end   context.CancelFunc
}

// EndCalls fails the requests of Call and Ask, now and later. It is for a node that stops while no other one
// could pass a reply on.
func (s *Service) EndCalls() { s.calls.end() }

// request sends a message and gathers its replies.
func (c callSet) request(
	ctx context.Context, network Network, timeout time.Duration, root string, m *api.NewMessage, answers int,
) ([]api.Answer, error) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	defer context.AfterFunc(c.ended, cancel)()

	replies, err := network.Request(ctx, root, m, answers)
	if err != nil && c.ended.Err() != nil {
		return nil, errStopping
	}
	return replies, err
}
