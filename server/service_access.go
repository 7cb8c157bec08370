package server

import (
	"context"

	"nekoq/mq/mqtt"
	"nekoq/services/access"
	"nekoq/services/access/oidc"
	"nekoq/services/access/rest"
	"nekoq/services/auth"
	"nekoq/services/peer/trust"
	"nekoq/services/reseal"
	"nekoq/services/state"
	"nekoq/warehouse/areas"
)

var accessService = service{
	name: "access", paths: []string{"/v1/auth"},
	register: func(reg *state.Registry, _ byType) { access.Register(reg) },
	start:    startAccess,
}

// startAccess connects and runs the access service. newNode has already created it, because the listeners need it.
func startAccess(_ context.Context, n *node) (running, error) {
	provider, err := oidc.New(n.cfg.OIDC)
	if err != nil {
		return running{}, err
	}
	if provider != nil {
		n.access.UsePeople(provider)
	}
	if n.isCluster() {
		keeper := instance[*trust.Keeper](n)
		n.access.UseSecurity(keeper.IsSecure)
		n.access.UseKeyExchange(func() bool { return keeper.Founded() && !keeper.IsSecure() })
		n.access.UsePeers(n.cluster)
	}
	// Every node has the tables of areas and topics, even if their services are disabled.
	n.access.UseAreas(func() access.Areas { return areas.Present(n.replica) })
	n.access.UseTopics(func() auth.TopicMap { return mqtt.Topics(n.replica) })
	if !n.dir.Temporary {
		n.access.UseFolder(n.dir.Path, n.cluster.quorum)
	}

	n.replica.OnLeader("stored credentials", n.access.Lead)
	n.background.run(func(ctx context.Context) {
		n.access.Run(ctx)
		if provider != nil {
			provider.Close()
		}
	})
	return running{
		instance: n.access, operations: n.access.Operations(), forms: rest.Forms(), reseal: []reseal.Source{n.access.Reseal},
		attentionRules: n.access.Rules(n.cfg.Node.ID),
	}, nil
}
