package mq

import (
	"context"

	"nekoq/mq/internal/table/queuetable"
	"nekoq/mq/internal/table/topology"
	"nekoq/services/auth"
	"nekoq/services/console"
	peerapi "nekoq/services/peer/api"
)

// DiskUsers returns the queues and topics that hold messages in the state.
func (s *Service) DiskUsers(ctx context.Context) (users []console.DiskUser) {
	view, err := s.view(ctx, true /* stale */)
	if err != nil {
		return nil
	}
	defer view.Release()

	add := func(kind, name string, resource auth.Resource, bytes uint64) {
		if bytes > 0 {
			users = append(users, console.DiskUser{Kind: kind, Name: name, Bytes: int64(bytes), Action: auth.Read, Resource: resource})
		}
	}
	for name := range topology.Read(view).Queues() {
		add(peerapi.DiskQueue, name, queueSource(name), queuetable.QueueBytes(view, name))
	}
	for name, topic := range topology.Read(view).Topics() {
		add(peerapi.DiskTopic, name, auth.Resource{Service: "mq", Kind: "topic", Name: name}, queuetable.TopicBytes(view, &topic))
	}
	return users
}
