package client_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/client"
	"nekoq/services/errs"
	"nekoq/services/testkit/virtual"
	"nekoq/test/nodes"
)

func TestReplacedRegistrationLeavesItsSuccessor(t *testing.T) {
	for name, test := range map[string]struct{ persistent, sameClient bool }{
		"ephemeral":   {},
		"persistent":  {persistent: true},
		"same client": {sameClient: true},
	} {
		t.Run(name, func(t *testing.T) {
			virtual.Test(t, func(t *testing.T) {
				node, ctx := nodes.Local(t), t.Context()
				first, next := node.Client(), node.Client()
				if test.sameClient {
					next = first
				}
				listed := func() []client.Instance {
					found, err := first.Naming().Query(ctx, client.QueryInstances{Service: "web"})
					require.NoError(t, err)
					return found.Instances
				}

				spec := client.InstanceSpec{Addresses: []string{"10.0.0.1"}, Port: 80, Persistent: test.persistent}
				old, err := first.Naming().Register(ctx, client.Registration{Service: "web", InstanceSpec: spec})
				require.NoError(t, err)
				successor, err := next.Naming().Register(ctx, client.Registration{Service: "web", InstanceSpec: spec})
				require.NoError(t, err)

				require.Equal(t, errs.Conflict, errs.CodeOf(old.Update(ctx, func(s *client.InstanceSpec) { s.Disabled = true })))
				require.NoError(t, successor.Update(ctx, func(s *client.InstanceSpec) { s.Version = "2" }))
				require.NoError(t, old.Close(ctx))
				require.Len(t, listed(), 1)

				require.NoError(t, successor.Close(ctx))
				require.Empty(t, listed())
			})
		})
	}
}
