package client

import (
	"context"

	"nekoq/services/operation"
	"nekoq/services/peer/api"
)

// Types that describe a server and its components.
type (
	Node     = api.Self
	Services = api.Services
)

// Node returns information about the current server.
func (c *Client) Node(ctx context.Context) (Node, error) {
	return value(Call(ctx, c, &api.GetNode, &api.NodeRequest{}))
}

// Services returns the components of the current server and their states.
func (c *Client) Services(ctx context.Context) (Services, error) {
	return value(Call(ctx, c, &api.GetServices, &api.NodeRequest{}))
}

// ClusterStatus returns the members, leader and quorum as the current server sees them.
func (c *Client) ClusterStatus(ctx context.Context) (api.Cluster, error) {
	return value(Call(ctx, c, &api.GetCluster, &operation.Empty{}))
}

// RemoveMember permanently removes a member. With force it does so even if the remaining live nodes are not a quorum.
func (c *Client) RemoveMember(ctx context.Context, id string, force bool) (api.Done, error) {
	return value(Call(ctx, c, &api.RemoveMember, &api.RemoveRequest{ID: id, Force: force}))
}

// PromoteMember makes a read replica or a joining member a voter now.
func (c *Client) PromoteMember(ctx context.Context, id string) (api.Done, error) {
	return value(Call(ctx, c, &api.PromoteMember, &api.PromoteRequest{ID: id}))
}

// TransferLeadership transfers leadership to a voter. If to is empty, it chooses the most up-to-date one.
func (c *Client) TransferLeadership(ctx context.Context, to string) (api.Done, error) {
	return value(Call(ctx, c, &api.TransferLeadership, &api.TransferRequest{To: to}))
}

// FinalizeUpgrade raises the cluster version if cluster.auto_upgrade is off. The previous binary cannot return afterwards.
func (c *Client) FinalizeUpgrade(ctx context.Context) (api.Finalized, error) {
	return value(Call(ctx, c, &api.FinalizeUpgrade, &operation.Empty{}))
}

// CompareHashes compares the state hashes of all members now. content also
// compares the hash over all rows, which reads the whole state on every node.
func (c *Client) CompareHashes(ctx context.Context, content bool) (api.HashReport, error) {
	return value(Call(ctx, c, &api.CompareHashes, &api.HashRequest{Content: content}))
}
