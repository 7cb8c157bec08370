package system

import (
	"context"
	"fmt"
	"time"

	"nekoq/services/clock"
	"nekoq/services/errs"
	"nekoq/services/peer/api"
	"nekoq/services/replica"
	"nekoq/services/state"
)

// Alone implements Cluster for LocalSwitch: a single node that is always the leader. HTTP and Native are
// the addresses of its HTTP listener and its client port.
type Alone struct {
	ID, HTTP, Native, Software string
	Clock                      clock.Clock
	Machine                    *state.Machine
	Replica                    replica.Replica
	Disk                       func() (free, reserve int64, err error) // may be nil
}

// Status describes the node as a healthy cluster with one voter.
func (a *Alone) Status(context.Context) (api.Cluster, error) {
	index, term := a.Machine.Applied()
	view := a.Machine.View()
	if view == nil { // an aborted shutdown closes the state while the sampling loop still runs
		return api.Cluster{}, errs.New(errs.ShuttingDown, "the node has stopped")
	}
	version := view.ClusterVersion()
	view.Release()
	var pending uint32
	if version < state.MaxClusterVersion {
		pending = state.MaxClusterVersion
	}

	now := a.Clock.Now()
	return api.Cluster{
		ClusterID: "localswitch", SeenFrom: a.ID, LeaderID: a.ID, Term: max(term, 1), Version: version, PendingVersion: pending,
		Quorum: api.Quorum{Voters: 1, Needed: 1, Alive: 1, State: "healthy"},
		Nodes: []api.Node{{
			ID: a.ID, HTTPAddress: a.HTTP, NativeAddress: a.Native, Role: "voter", Leader: true, Alive: true,
			LastSeen: &now, AppliedIndex: index, State: api.HashEqual, Version: state.MaxClusterVersion, Software: a.Software, Ready: true,
			Disk: a.disk(),
		}},
	}, nil
}

// Finalize raises the cluster version to that of this binary.
func (a *Alone) Finalize(ctx context.Context) (api.Finalized, error) {
	current, err := replica.Read(ctx, a.Replica, replica.Linearizable, (*state.View).ClusterVersion)
	if err == nil && current < state.MaxClusterVersion {
		cmd := state.SetClusterVersion(state.MaxClusterVersion)
		_, err = replica.Submit(ctx, a.Replica, cmd.Kind, cmd.Payload)
	}
	return api.Finalized{Previous: current, Version: state.MaxClusterVersion}, err
}

// disk returns nil if the free space is unknown.
func (a *Alone) disk() *api.Disk {
	if a.Disk == nil {
		return nil
	}
	free, reserve, err := a.Disk()
	if err != nil {
		return nil
	}
	return &api.Disk{FreeBytes: free, ReserveBytes: reserve}
}

// Members returns the only node.
func (a *Alone) Members() []api.Member { return []api.Member{{ID: a.ID, Role: "voter"}} }

// CompareHashes returns the node's state hashes. Without peers, they are always reported as equal.
func (a *Alone) CompareHashes(ctx context.Context, req api.HashRequest) (api.HashReport, error) {
	h, err := a.Machine.Hash(ctx, req.Content)
	if err != nil {
		return api.HashReport{}, err
	}
	node := api.NodeHash{ID: a.ID, Verdict: api.HashEqual, Index: h.Index, Chain: fmt.Sprintf("%016x", h.Chain)}
	if req.Content {
		node.Content = fmt.Sprintf("%016x", h.Content)
	}
	return api.HashReport{
		At:       a.Clock.Now().UTC().Truncate(time.Millisecond),
		LeaderID: a.ID,
		Index:    h.Index,
		Equal:    true,
		Nodes:    []api.NodeHash{node},
	}, nil
}

func (a *Alone) errNeedsCluster(op string) error {
	return errs.New(errs.FailedPrecond, "%s: LocalSwitch is a single node without peers; this requires mode = \"cluster\"", op)
}

// Security reports no CAs and no invitations, because the node has no peer connections to secure.
func (a *Alone) Security(context.Context) (api.Security, error) {
	return api.Security{ClusterID: "localswitch", Phase: "plain", Authorities: []api.Authority{}, Invitations: []api.Invitation{}}, nil
}

// ChangeSecurity always fails, because it requires cluster mode. So do Invite, Remove, Promote and Transfer.
func (a *Alone) ChangeSecurity(context.Context, api.SecurityRequest) (api.Security, error) {
	return api.Security{}, a.errNeedsCluster("security")
}

func (a *Alone) Invite(context.Context, api.InviteRequest) (api.Invitation, error) {
	return api.Invitation{}, a.errNeedsCluster("invite")
}

func (a *Alone) Remove(context.Context, api.RemoveRequest) (api.Done, error) {
	return api.Done{}, a.errNeedsCluster("remove")
}

func (a *Alone) Promote(context.Context, api.PromoteRequest) (api.Done, error) {
	return api.Done{}, a.errNeedsCluster("promote")
}

func (a *Alone) Transfer(context.Context, api.TransferRequest) (api.Done, error) {
	return api.Done{}, a.errNeedsCluster("transfer")
}
