package table

import (
	"nekoq/mq/internal/table/queuetable"
	"nekoq/mq/internal/table/stored"
	"nekoq/mq/internal/table/topology"
	"nekoq/services/record"
	"nekoq/services/testkit/formats"
)

// lateSamples have a message that fails twice with a stack, and whose first handler then completes.
func lateSamples() []formats.Command {
	const group, published = 54, 179
	publish := queuetable.Publish{Topic: "videos", Messages: [][]byte{stored.EncodeMessage(&stored.Message{Data: []byte("a")})}}
	take := formats.Command{Kind: queuetable.KindTake, Payload: record.Encode(&queuetable.Take{Queue: "videos", Workers: []queuetable.Worker{{MaxMessages: 1}}})}
	first := []queuetable.Receipt{{Group: group, ID: stored.ID{Revision: published}, Token: published + 1}}
	second := []queuetable.Receipt{{Group: group, ID: stored.ID{Revision: published}, Token: published + 3}}
	settle := func(s queuetable.Settle) formats.Command {
		return formats.Command{Kind: queuetable.KindSettle, Payload: record.Encode(&s)}
	}

	return []formats.Command{
		{Kind: topology.KindSetTopic, Payload: record.Encode(&topology.SetTopic{Name: "videos"})},
		{Kind: topology.KindSetQueue, Payload: record.Encode(&topology.SetQueue{Name: "videos", Spec: topology.QueueSpec{MaxDeliveries: 2}})},
		{Kind: topology.KindBind, Payload: record.Encode(&topology.Binding{Topic: "videos", Queue: "videos"})},
		{Kind: queuetable.KindPublish, Payload: publish.Encode()},
		take,
		settle(queuetable.Settle{Action: queuetable.Retry, Receipts: first, Stack: "read (a.py:1)"}),
		take,
		settle(queuetable.Settle{Action: queuetable.Retry, Receipts: second, Stack: "write (a.py:2)"}),
		settle(queuetable.Settle{Action: queuetable.Ack, Receipts: first, Late: true, Unstarted: second}),
	}
}
