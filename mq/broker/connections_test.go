package broker_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/mq/api"
	"nekoq/server"
	"nekoq/services/testkit/wait"
)

func TestConnectionLimitOfTheDefaultVirtualHost(t *testing.T) {
	t.Parallel()
	n := startNode(t, server.Deps{}, nil)
	limits := api.VirtualHostSpec{MaxConnections: new(int64(1))}
	call(n, &api.SetVirtualHost, &api.SetVirtualHostRequest{VirtualHost: "/", VirtualHostSpec: limits, IfRevision: new(uint64)})
	url := "nats://" + n.app.NATSAddr().String()

	only := n.connect()
	_, err := dialNATS(url)
	require.ErrorContains(t, err, "maximum connections exceeded")

	only.Close()
	wait.NoError(t, "the next client is admitted", func() error {
		next, err := dialNATS(url)
		if err == nil {
			next.Close()
		}
		return err
	})
}
