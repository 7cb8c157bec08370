package raftnode

import (
	"context"

	"nekoq/internal/clusterversion"
	"nekoq/services/command"
	"nekoq/services/replica"
	"nekoq/services/state"
)

// Nodes before clusterversion.LargeCommands neither forward nor accept a payload above largeCommandBytes.
const largeCommandBytes = 15 << 20

// checkVersion rejects a command that some node could not apply. A follower checks its own commands
// because its leader may be an older release, and the leader checks forwarded ones for the same reason.
func (n *Node) checkVersion(ctx context.Context, cmd *command.Command) error {
	isLarge := len(cmd.Payload) > largeCommandBytes
	if !isLarge && n.machine.CheckVersion(cmd) == nil {
		return nil
	}

	// The version may have been raised by an entry that this node has not applied yet.
	view, _, err := n.View(ctx, replica.Linearizable)
	if err != nil {
		return err
	}
	defer view.Release()

	if isLarge && view.ClusterVersion() < clusterversion.LargeCommands {
		return state.ErrVersionTooOld("a write of more than 15 MiB", clusterversion.LargeCommands, view.ClusterVersion())
	}
	return n.machine.CheckVersion(cmd)
}
