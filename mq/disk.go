package mq

import (
	"context"

	"nekoq/mq/internal/table/queuetable"
	"nekoq/mq/internal/table/topology"
	"nekoq/services/auth"
	"nekoq/services/console"
)

// DiskUsers returns the queues and topics that hold messages, for the warning of a nearly full disk.
func (s *Service) DiskUsers(ctx context.Context) (users []console.DiskUser) {
	view, err := s.view(ctx, true /* stale */)
	if err != nil {
		return nil
	}
	defer view.Release()

	add := func(resource auth.Resource, bytes uint64) {
		if bytes > 0 {
			users = append(users, console.DiskUser{Resource: resource, Bytes: int64(bytes)})
		}
	}
	for name := range topology.Read(view).Queues() {
		add(queueSource(name), queuetable.QueueBytes(view, name))
	}
	for name, topic := range topology.Read(view).Topics() {
		add(auth.Resource{Service: "mq", Kind: "topic", Name: name}, queuetable.TopicBytes(view, &topic))
	}
	return users
}
