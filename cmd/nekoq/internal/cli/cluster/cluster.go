// Package cluster implements "nekoq cluster": creating, inspecting, securing and recovering a cluster.
package cluster

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"nekoq/client"
	"nekoq/cmd/nekoq/internal/cli/invocation"
	"nekoq/cmd/nekoq/internal/cli/output"
	"nekoq/cmd/nekoq/internal/cli/syntax"
	"nekoq/services/errs"
	"nekoq/services/operation"
	"nekoq/services/peer/api"
)

// app builds the commands of this package for one invocation.
type app struct{ *invocation.State }

// Command returns "nekoq cluster".
func Command(state *invocation.State) *cobra.Command {
	a := &app{State: state}
	cmd := &cobra.Command{
		Use: "cluster", Short: "Create, inspect and manage the cluster", Args: cobra.NoArgs, RunE: syntax.ShowHelp,
		Example: `  nekoq cluster init --nodes 3
  nekoq cluster status
  nekoq cluster invite
  nekoq cluster remove n1
  nekoq cluster verify --content
  nekoq cluster log n2 --level warn`,
	}
	cmd.AddCommand(a.clusterAttention(), a.clusterDisk(), a.clusterHistory(), a.clusterSettings(), a.clusterLog(), a.clusterStatus(),
		a.clusterNode(), a.clusterInit(), a.clusterJoin(), a.clusterInvite(), a.clusterPromote(), a.clusterRemove(),
		a.clusterTransfer(), a.clusterVerify(), a.clusterSecure(), a.clusterCA(), a.clusterKey(), a.clusterCSR(),
		a.clusterSign(), a.clusterInstall(), a.clusterMaintenance(), a.clusterRecover(), a.clusterSkipEntry())
	cmd.AddCommand(a.clusterAttach(), a.clusterDetach(), a.clusterUplink(), a.clusterResume(), a.clusterHandover(), a.clusterFinalize())
	a.CompleteSubcommands(cmd, invocation.NodeNames, "join", "invite", "maintenance", "sign", "install", "attach")
	cmd.AddCommand(a.clusterPod())
	return cmd
}

func (a *app) clusterStatus() *cobra.Command {
	return &cobra.Command{
		Use: "status", Short: "Show the nodes, the leader and the quorum", Args: cobra.NoArgs,
		Long: `Show the nodes, the leader, the quorum and the health of JetStream streams, as seen by the connected
node. With -o json, it also lists the nodes of each stream that is at risk.`,
		RunE: a.RunWithClient(func(ctx context.Context, c *client.Client, _ []string) error {
			s, err := c.ClusterStatus(ctx)
			err = a.PrintResponse(err, s, func(t *output.Table) { printCluster(t, s) })
			if err != nil || s.Quorum.State != api.QuorumLost {
				return err
			}
			return errs.New(errs.NoLeader, "%d of %d voters are alive and %d are needed: writes are rejected",
				s.Quorum.Alive, s.Quorum.Voters, s.Quorum.Needed)
		}),
	}
}

func printCluster(t *output.Table, s api.Cluster) {
	leader := cmp.Or(s.LeaderID, "unknown")
	t.Row(fmt.Sprintf("cluster %s seen from %s: leader %s, term %d, version %d", s.ClusterID, s.SeenFrom, leader, s.Term, s.Version))
	t.Row(fmt.Sprintf("quorum %s: %d of %d voters live, %d needed, %d more may fail%s",
		s.Quorum.State, s.Quorum.Alive, s.Quorum.Voters, s.Quorum.Needed, s.Quorum.MayFail, exceptions(s)))
	if s.PendingVersion != 0 {
		t.Row(fmt.Sprintf("upgrade to version %d pending: the previous binary can return until you run `nekoq cluster finalize`", s.PendingVersion))
	}
	if note := siteNotes[s.Site]; note != "" {
		t.Row(note)
	}
	if c := s.Streams; c != nil {
		t.Row(fmt.Sprintf("streams: %d in all, %d under-replicated, %d without a leader, %d lost", c.Total, c.UnderReplicated, c.NoLeader, c.Lost))
	}
	if h := s.Hashes; h != nil {
		t.Row(fmt.Sprintf("state hashes %s at index %d (%s)", hashSummary(h), h.Index, output.UTC(h.At)))
	}

	t.Row("ID", "ROLE", "STATE", "LAG", "HASH", "CLUSTER", "NATIVE", "HTTP", "VERSION", "NOTE")
	for _, n := range s.Nodes {
		var lag any = n.Lag
		if !n.Alive && n.LastSeen == nil {
			lag = "unknown"
		} else if n.Behind {
			lag = fmt.Sprintf("%d (%s)", n.Lag, time.Duration(n.LagAge).Round(time.Second))
		}
		t.Row(n.ID, output.NodeRole(n), output.NodeState(n), lag, n.State, n.Address, n.NativeAddress, n.HTTPAddress, n.Software, n.Reason)
	}
}

// exceptions names the streams that tolerate fewer failures than the quorum.
func exceptions(c api.Cluster) string {
	if c.Streams == nil || c.Streams.Exceptions == 0 {
		return ""
	}
	names := c.Streams.Names(func(s *api.Stream) bool { return s.MayFail < c.Quorum.MayFail })
	return ", except for " + api.NameStreams(names, c.Streams.Exceptions)
}

// hashSummary describes a comparison of state hashes in one word.
func hashSummary(h *api.HashReport) string {
	if h.Equal {
		return "equal"
	}
	if slices.ContainsFunc(h.Nodes, func(n api.NodeHash) bool { return n.Verdict == api.HashDiverged }) {
		return "DIVERGED"
	}
	return "incomplete"
}

func (a *app) clusterNode() *cobra.Command {
	return &cobra.Command{
		Use: "node [ID]", Short: "Show the status of a node (default: the connected node)", Args: cobra.MaximumNArgs(1),
		RunE: a.RunWithClient(func(ctx context.Context, c *client.Client, args []string) error {
			n, err := client.Call(ctx, c, &api.GetNode, &api.NodeRequest{OnNode: syntax.OptionalNode(args)})
			return a.PrintResponse(err, n, func(t *output.Table) {
				t.Row("id", n.ID)
				t.Row("mode", n.Mode)
				t.Row("version", n.Version+" ("+n.Go+")")
				t.Row("uptime", n.Uptime)
				t.Row("leader", n.LeaderID)
				t.Row("term", n.Term)
				t.Row("applied index", n.AppliedIndex)
				t.Row("durable index", n.DurableIndex)
				t.Row("store revision", n.Revision)
				t.Row("cluster version", n.Cluster)
				if n.Insecure {
					t.Row("INSECURE", "no authentication and no TLS")
				}
				t.OptionalRow("storage", n.Storage)
			})
		}),
	}
}

// printDone returns err if the request failed. Otherwise it prints text, and the leader if the response names one.
func (a *app) printDone(err error, resp api.Done, text string) error {
	return a.PrintResponse(err, resp, func(t *output.Table) {
		if resp.LeaderID != "" {
			text += "; the leader is " + resp.LeaderID
		}
		t.Row(text)
	})
}

func (a *app) clusterPromote() *cobra.Command {
	return &cobra.Command{
		Use: "promote ID", Short: "Promote a read replica or a joining node to voter", Args: cobra.ExactArgs(1),
		Long: `Promote a read replica or a joining node to voter. A read replica must have caught up. A joining node
is promoted at once; without this command, it is promoted when it has caught up.`,
		RunE: a.RunWithClient(func(ctx context.Context, c *client.Client, args []string) error {
			resp, err := c.PromoteMember(ctx, args[0])
			return a.printDone(err, resp, args[0]+" is a voter")
		}),
	}
}

func (a *app) clusterRemove() *cobra.Command {
	var force, stolen bool
	cmd := &cobra.Command{
		Use: "remove ID", Short: "Remove a node permanently", Args: cobra.ExactArgs(1),
		Long: `Remove a node permanently. It can rejoin only with an empty data directory.

Anyone who has its data directory can issue cluster certificates. If it may be compromised, use
--stolen. Clients then need the new CA certificate ("nekoq cluster ca show --pem").`,
		RunE: func(cmd *cobra.Command, args []string) error {
			err := a.WithClient(cmd, func(ctx context.Context, c *client.Client) error {
				resp, err := c.RemoveMember(ctx, args[0], force)
				return a.printDone(err, resp, args[0]+" was removed")
			})
			if err != nil || !stolen {
				return err
			}
			return a.WithClient(cmd, a.replaceSecrets)
		},
	}

	cmd.Flags().BoolVar(&stolen, "stolen", false, "also replace the cluster key and the CA, and invalidate all sessions and access tokens")
	cmd.Flags().BoolVar(&force, "force", false, "remove the node even if the cluster or a stream loses its quorum, or a stream its last copy")
	return cmd
}

func (a *app) clusterTransfer() *cobra.Command {
	return &cobra.Command{
		Use: "transfer [ID]", Short: "Transfer leadership to a node (default: the most up-to-date one)", Args: cobra.MaximumNArgs(1),
		RunE: a.RunWithClient(func(ctx context.Context, c *client.Client, args []string) error {
			resp, err := c.TransferLeadership(ctx, syntax.OptionalNode(args).Node)
			return a.printDone(err, resp, "leadership transferred")
		}),
	}
}

func (a *app) clusterFinalize() *cobra.Command {
	return &cobra.Command{
		Use: "finalize", Short: "Finalize an upgrade and enable its new features", Args: cobra.NoArgs,
		Long: `Finalize an upgrade by raising the cluster version, which waits for this command if cluster.auto_upgrade
is false. All nodes must run the new binary. The previous binary cannot return afterwards.`,
		RunE: invocation.RunCall(a.State, &api.FinalizeUpgrade, &operation.Empty{}, func(t *output.Table, resp *api.Finalized) {
			if resp.Previous == resp.Version {
				t.Row(fmt.Sprintf("the cluster is already at version %d", resp.Version))
			} else {
				t.Row(fmt.Sprintf("raised the cluster version from %d to %d", resp.Previous, resp.Version))
			}
		}),
	}
}

func (a *app) clusterVerify() *cobra.Command {
	var content bool
	cmd := &cobra.Command{
		Use: "verify", Aliases: []string{"hash"}, Short: "Compare the state hashes of all nodes", Args: cobra.NoArgs,
		Long: `Compare the hash of all applied changes on every node at the same log index. Exits with code 4 if a
node has diverged. A node that cannot be compared is listed as unknown and does not affect the exit code.`,
		RunE: a.RunWithClient(func(ctx context.Context, c *client.Client, _ []string) error {
			h, err := c.CompareHashes(ctx, content)
			err = a.PrintResponse(err, h, func(t *output.Table) {
				t.Row(fmt.Sprintf("state hashes %s at index %d", hashSummary(&h), h.Index))
				t.Row("ID", "VERDICT", "INDEX", "CHAIN", "CONTENT", "NOTE")
				for _, n := range h.Nodes {
					t.Row(n.ID, n.Verdict, n.Index, n.Chain, n.Content, n.Reason)
				}
			})
			if err == nil && hashSummary(&h) == "DIVERGED" {
				return errs.New(errs.Conflict, "a node's data differs from the leader's; stop it and join it again under a new ID")
			}
			return err
		}),
	}

	cmd.Flags().BoolVar(&content, "content", false, "also compare a hash of all rows, which reads the whole state on every node")
	return cmd
}
