package system

import (
	"context"

	"nekoq/services/operation"
	"nekoq/services/peer/api"
	"nekoq/services/wire"
)

// Operations returns the node and cluster operations for the listeners to serve. hello returns the server
// information that a client receives when it connects.
func (s *Service) Operations(hello func() wire.ServerInfo) []*operation.Operation {
	return []*operation.Operation{
		api.OpenSession.Do(s.OpenSession),
		api.CloseSession.Do(s.CloseSession),
		api.Ping.Do(func(_ context.Context, p *api.Payload) (*api.Payload, error) { return p, nil }),
		api.Hello.Do(func(context.Context, *operation.Empty) (*wire.ServerInfo, error) {
			return new(hello()), nil
		}),
		api.GetNode.Do(s.Self),
		api.GetServices.Do(s.Services),
		api.GetCluster.Do(func(ctx context.Context, _ *operation.Empty) (*api.Cluster, error) {
			return pointerTo(s.Cluster.Status(ctx))
		}),

		api.GetHistory.Do(s.History),
		api.GetSettings.Do(s.ListSettings),
		api.GetLog.Do(s.ReadLog),
		api.FollowLog.Open(s.FollowLog),
		api.GetAttention.Do(s.Attention),
		api.GetDiskUsage.Do(s.DiskUsage),
		api.Invite.Do(s.Invite),

		api.GetSecurity.Do(func(ctx context.Context, _ *operation.Empty) (*api.Security, error) {
			return pointerTo(s.Cluster.Security(ctx))
		}),
		api.ChangeSecurity.Do(byValue(s.Cluster.ChangeSecurity)),

		api.GetClients.Do(s.ListClients),
		api.RedirectClients.Do(s.RedirectClients),
		api.RefuseClients.Do(s.RefuseClients),
		api.RemoveMember.Do(byValue(s.Cluster.Remove)),
		api.PromoteMember.Do(byValue(s.Cluster.Promote)),
		api.TransferLeadership.Do(byValue(s.Cluster.Transfer)),
		api.FinalizeUpgrade.Do(func(ctx context.Context, _ *operation.Empty) (*api.Finalized, error) {
			return pointerTo(s.Cluster.Finalize(ctx))
		}),
		api.CompareHashes.Do(byValue(s.Cluster.CompareHashes)),
	}
}

// byValue adapts a handler that takes and returns values to one that uses pointers.
func byValue[Q, A any](do func(context.Context, Q) (A, error)) func(context.Context, *Q) (*A, error) {
	return func(ctx context.Context, req *Q) (*A, error) { return pointerTo(do(ctx, *req)) }
}

func pointerTo[A any](resp A, err error) (*A, error) { return &resp, err }
