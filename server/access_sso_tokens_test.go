package server_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/services/access/accesstable"
	"nekoq/services/access/api"
	"nekoq/services/record"
	"nekoq/services/replica"
	"nekoq/services/testkit/virtual"
	"nekoq/services/testkit/wait"
	"nekoq/test/nodes"
)

func TestTheLeaderGivesAStoredTokenOfASingleSignOnUserAnExpiry(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		c := nodes.NewCluster(t, nodes.Options{Secure: true})
		call(t, c.Client(), &api.SetUser, &api.SetUserRequest{User: "oidc/ada"})
		stored := accesstable.Token{ID: "old", Hash: []byte("hash"), User: "oidc/ada"}
		_, err := replica.Submit(replica.AsNode(wait.Context(t), "auth"), c.Leader().App.Replica(), accesstable.KindTokenAdd, record.Encode(&stored))
		require.NoError(t, err)

		for _, n := range c.Nodes {
			wait.For(t, "the token has an expiry", func() bool {
				rights, exists := directoryOf(n.App).Token(stored.ID)
				return exists && rights.Token.Expires != 0
			})
		}
	})
}
