package mq

import (
	"context"
	"errors"
	"strconv"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/mq/api"
	"nekoq/mq/internal/table/topology"
	"nekoq/services/auth"
	"nekoq/services/operation"
	"nekoq/services/testkit/virtual"
	"nekoq/services/wire"
)

// fixedPeers has the node "up", which always sends the same response, and the node "down".
type fixedPeers struct {
	Peers
	response *consumerCounts
}

func (fixedPeers) Others() []string { return []string{"up", "down"} }

func (p fixedPeers) Call(_ context.Context, node string, _ wire.Method, _ []byte) ([]byte, error) {
	if node == "down" {
		return nil, errors.New("unreachable")
	}
	return operation.Encode(nil, p.response)
}

func startDirectory(t *testing.T) *consumerDirectory {
	return &consumerDirectory{
		node:     startNode(t).node,
		sessions: &sessionRegistry{all: map[*session]struct{}{}, closed: map[sessionKey][]*session{}},
		members:  &memberRegistry{},
		nats:     &natsLink{},
	}
}

func TestDirectoryListsAConsumerBetweenItsPolls(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		d := startDirectory(t)
		d.nativeClients = func(fn func(auth.Principal, time.Time)) { fn(auth.Principal{Addr: "stays:1"}, time.Time{}) }
		listed := func() (names []string) {
			list, err := d.list(t.Context(), &api.ListConsumersRequest{Queue: "work"})
			require.NoError(t, err)
			for _, c := range list.Consumers {
				names = append(names, c.Name)
			}
			return names
		}

		stays := d.sessions.open(groupKey{queue: "work"}, "stays", origin{protocolNative, "stays:1"})
		leaves := d.sessions.open(groupKey{queue: "work"}, "leaves", origin{protocolNative, "leaves:1"})
		require.Equal(t, []string{"leaves", "stays"}, listed())

		d.sessions.close(stays, time.Now().Add(time.Second))
		d.sessions.close(leaves, time.Now().Add(time.Second))
		require.Equal(t, []string{"stays"}, listed())

		time.Sleep(time.Second)
		require.Empty(t, listed())
	})
}

func TestDirectoryListsAllConsumersOnRequest(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		d := startDirectory(t)
		for i := range maxListedConsumers + 1 {
			d.sessions.open(groupKey{queue: "work"}, strconv.Itoa(i), origin{protocolNative, "host:1"})
		}

		for all, want := range map[bool]int{false: maxListedConsumers, true: maxListedConsumers + 1} {
			list, err := d.list(t.Context(), &api.ListConsumersRequest{Queue: "work", All: all})
			require.NoError(t, err)
			require.Len(t, list.Consumers, want)
			require.Equal(t, !all, list.Truncated)
		}
	})
}

func TestDirectoryCountsOnTheNodesThatRespond(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		d := startDirectory(t)
		d.amqpConsumers = func(fn func(queue, tag string, client api.ConsumerClient)) { fn("work", "tag", api.ConsumerClient{}) }
		group, _ := d.topology().GetGroup("work", topology.DefaultGroup)
		counts := d.count(t.Context(), []string{"work"})
		require.Equal(t, 1, counts.Groups[group.Number])
		require.False(t, counts.Incomplete)

		d.peers = fixedPeers{response: &consumerCounts{Groups: map[uint64]int{group.Number: 2}}}
		counts = d.count(t.Context(), []string{"work"})
		require.Equal(t, 3, counts.Groups[group.Number])
		require.True(t, counts.Incomplete)
	})
}
