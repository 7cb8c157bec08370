package system

import (
	"slices"
	"testing"

	"github.com/stretchr/testify/assert"

	"nekoq/services/peer/api"
)

func TestTruncatedClientsKeepEveryListener(t *testing.T) {
	list := &api.ClientList{Clients: slices.Repeat([]api.Client{{Door: "nats"}}, maxListedClients)}
	truncateClients(list)
	assert.False(t, list.Truncated)

	list.Clients = append(list.Clients, api.Client{Door: "nats"}, api.Client{Door: "amqp"})
	truncateClients(list)
	assert.True(t, list.Truncated)
	assert.Len(t, list.Clients, maxListedClients+1)
	assert.Equal(t, "amqp", list.Clients[maxListedClients].Door)
}
