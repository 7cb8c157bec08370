package etcd_test

import (
	"testing"

	"github.com/stretchr/testify/require"
	clientv3 "go.etcd.io/etcd/client/v3"

	"nekoq/services/testkit/virtual"
	"nekoq/services/testkit/wait"
	"nekoq/warehouse/etcd/electionpb"
)

func TestCandidateThatLostItsLeaseIsNotElected(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		c, ctx := client(t, node(t)), wait.Context(t)
		election := electionpb.NewElectionClient(c.ActiveConnection())
		first, err := election.Campaign(ctx, &electionpb.CampaignRequest{Name: []byte("e")})
		require.NoError(t, err)

		candidates := c.Watch(ctx, "e/", clientv3.WithPrefix(), clientv3.WithRev(first.Leader.Rev+1))
		result := make(chan error, 1)
		go func() {
			_, err := election.Campaign(ctx, &electionpb.CampaignRequest{Name: []byte("e")})
			result <- err
		}()
		second := (<-candidates).Events[0].Kv
		_, err = c.Revoke(ctx, clientv3.LeaseID(second.Lease))
		require.NoError(t, err)

		_, err = election.Resign(ctx, &electionpb.ResignRequest{Leader: first.Leader})
		require.NoError(t, err)
		require.ErrorContains(t, <-result, "election: not leader")
	})
}
