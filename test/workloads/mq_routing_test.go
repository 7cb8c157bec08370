package workloads_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/mq/api"
	"nekoq/services/testkit/virtual"
)

// Bindings with * match keys, and a queue gets one copy however many bindings match. Each consumer group
// gets all messages, which its members share.
func TestRoutingAndSharing(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		w := startQueue(t, api.TopicSpec{}, api.QueueSpec{})
		call(w, &api.Unbind, &api.UnbindRequest{Binding: api.Binding{Topic: "orders", Queue: "work"}})
		for _, key := range []string{"order.*", "order.created", "*.created"} {
			call(w, &api.Bind, &api.Binding{Topic: "orders", Queue: "work", Key: key})
		}
		for _, name := range []string{"one", "two"} {
			call(w, &api.SetGroup, &api.SetGroupRequest{Queue: "work", Group: name})
		}
		published := call(w, &api.Publish, &api.PublishRequest{Topic: "orders", Messages: []api.NewMessage{
			{Key: "order.created"}, {Key: "order.paid"}, {Key: "user.created"}, {Key: "order.created.late"}, {Key: "user.deleted"},
		}})
		require.EqualValues(t, 2, published.Unrouted)

		member := func(group, name string, most int) []string {
			return keysOf(call(w, &api.Take, &api.TakeRequest{Queue: "work", Group: group, Member: name, Max: most}).Messages)
		}
		require.Equal(t, []string{"order.created", "order.paid"}, member("one", "a", 2))
		require.Equal(t, []string{"user.created"}, member("one", "b", 9))
		require.Equal(t, []string{"order.created", "order.paid", "user.created"}, member("two", "a", 9))
	})
}
