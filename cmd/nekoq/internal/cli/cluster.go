package cli

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"nekoq/client"
	"nekoq/services/errs"
	"nekoq/services/peer/api"
)

func (a *app) cluster() *cobra.Command {
	cmd := &cobra.Command{
		Use: "cluster", Short: "See and change the cluster", Args: cobra.NoArgs, RunE: help,
		Example: `  nekoq cluster init --nodes 3
  nekoq cluster status
  nekoq cluster invite
  nekoq cluster remove n1
  nekoq cluster verify --content
  nekoq cluster log n2 --level warn`,
	}
	cmd.AddCommand(a.clusterAttention(), a.clusterHistory(), a.clusterSettings(), a.clusterLog(), a.clusterStatus(), a.clusterNode(), a.clusterInit(), a.clusterJoin(), a.clusterInvite(), a.clusterPromote(), a.clusterRemove(), a.clusterTransfer(), a.clusterVerify(), a.clusterSecure(), a.clusterCA(), a.clusterKey(), a.clusterCSR(), a.clusterSign(), a.clusterInstall(), a.clusterMaintenance(), a.clusterRecover())
	a.completeArguments(cmd, memberNames, "join", "invite", "maintenance", "sign", "install")
	return cmd
}

func (a *app) clusterStatus() *cobra.Command {
	return &cobra.Command{
		Use: "status", Short: "Show members, leader and quorum", Args: cobra.NoArgs,
		Long: "Show members, leader and quorum, as the server that answers sees them.",
		RunE: a.request(func(ctx context.Context, c *client.Client, _ []string) error {
			s, err := c.ClusterStatus(ctx)
			if err != nil {
				return err
			}
			if err := a.emit(s, func(t *table) { clusterTable(t, s) }); err != nil || s.Quorum.State != api.QuorumLost {
				return err
			}
			return errs.New(errs.NoLeader, "%d of %d voters live and %d are needed: writes are refused", s.Quorum.Alive, s.Quorum.Voters, s.Quorum.Needed)
		}),
	}
}

func clusterTable(t *table, s api.Cluster) {
	leader := s.LeaderID
	if leader == "" {
		leader = "none known"
	}
	t.row(fmt.Sprintf("cluster %s seen from %s: leader %s, term %d, version %d", s.ClusterID, s.SeenFrom, leader, s.Term, s.Version))
	t.row(fmt.Sprintf("quorum %s: %d of %d voters live, %d needed, %d more may fail",
		s.Quorum.State, s.Quorum.Alive, s.Quorum.Voters, s.Quorum.Needed, s.Quorum.MayFail))
	if h := s.Hashes; h != nil {
		t.row(fmt.Sprintf("state hashes %s at index %d (%s)", hashWord(h), h.Index, h.At.UTC().Format(time.RFC3339)))
	}
	t.row("ID", "ROLE", "STATE", "LAG", "HASH", "CLUSTER", "NATIVE", "HTTP", "NOTE")
	for _, n := range s.Nodes {
		t.row(n.ID, role(n), nodeState(n), n.Lag, n.State, n.Address, n.NativeAddress, n.HTTPAddress, n.Reason)
	}
}

func role(n api.Node) string {
	if n.Leader {
		return "leader"
	}
	return n.Role
}

func nodeState(n api.Node) string {
	switch {
	case n.Alive && n.Maintenance != nil:
		return "maintenance"
	case !n.Alive && n.LastSeen != nil:
		return "dead since " + n.LastSeen.UTC().Format(time.RFC3339)
	case !n.Alive:
		return "dead"
	case n.Ready:
		return "ready"
	}
	return "alive"
}

// hashWord sums a comparison up.
func hashWord(h *api.HashReport) string {
	if h.Equal {
		return "equal"
	}
	for _, n := range h.Nodes {
		if n.Verdict == api.HashDiverged {
			return "DIVERGED"
		}
	}
	return "not all known"
}

func (a *app) clusterNode() *cobra.Command {
	return &cobra.Command{
		Use: "node [ID]", Short: "Show what the server that answers, or the member named, says of itself", Args: cobra.MaximumNArgs(1),
		RunE: a.request(func(ctx context.Context, c *client.Client, args []string) error {
			n, err := client.Call(ctx, c, &api.GetNode, &api.NodeRequest{OnNode: of(args)})
			return a.answer(err, n, func(t *table) {
				t.row("id", n.ID)
				t.row("mode", n.Mode)
				t.row("version", n.Version+" ("+n.Go+")")
				t.row("uptime", n.Uptime)
				t.row("leader", n.LeaderID)
				t.row("term", n.Term)
				t.row("applied index", n.AppliedIndex)
				t.row("durable index", n.DurableIndex)
				t.row("store revision", n.Revision)
				t.row("cluster version", n.Cluster)
				if n.Insecure {
					t.row("INSECURE", "no identities and no TLS")
				}
				if n.Storage != "" {
					t.row("storage", n.Storage)
				}
			})
		}),
	}
}

// done is a command whose answer only names the leader.
func (a *app) done(cmd *cobra.Command, text string, do func(ctx context.Context, c *client.Client) (api.Done, error)) error {
	return a.online(cmd, func(ctx context.Context, c *client.Client) error {
		d, err := do(ctx, c)
		return a.answer(err, d, func(t *table) {
			if d.LeaderID != "" {
				text += "; the leader is " + d.LeaderID
			}
			t.row(text)
		})
	})
}

func (a *app) clusterPromote() *cobra.Command {
	return &cobra.Command{
		Use: "promote ID", Short: "Make a joining member a voter now", Args: cobra.ExactArgs(1),
		Long: "Make a joining member a voter now, without waiting for it to keep up. It happens by itself when it has.",
		RunE: func(cmd *cobra.Command, args []string) error {
			return a.done(cmd, args[0]+" is a voter", func(ctx context.Context, c *client.Client) (api.Done, error) {
				return c.PromoteMember(ctx, args[0])
			})
		},
	}
}

func (a *app) clusterRemove() *cobra.Command {
	var force, stolen bool
	cmd := &cobra.Command{
		Use: "remove ID", Short: "Remove a member for good", Args: cobra.ExactArgs(1),
		Long: `Remove a member for good. Its data folder can not come back; with an empty one it may join again. Who has that folder can make
certificates of the cluster: if it may be in other hands, --stolen gives the cluster another key and another authority at once, and ends
all log-ins and access tokens. Clients then need its certificate ("nekoq cluster ca show --pem").`,
		RunE: func(cmd *cobra.Command, args []string) error {
			err := a.done(cmd, args[0]+" is removed", func(ctx context.Context, c *client.Client) (api.Done, error) {
				return c.RemoveMember(ctx, args[0], force)
			})
			if err != nil || !stolen {
				return err
			}
			return a.online(cmd, a.replaceSecrets)
		},
	}

	cmd.Flags().BoolVar(&stolen, "stolen", false, "its data folder may be in other hands")
	cmd.Flags().BoolVar(&force, "force", false, "even when the rest has no quorum of live nodes")
	return cmd
}

func (a *app) clusterTransfer() *cobra.Command {
	return &cobra.Command{
		Use: "transfer [ID]", Short: "Hand leadership to a member, or to the most advanced one", Args: cobra.MaximumNArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			to := ""
			if len(args) > 0 {
				to = args[0]
			}
			return a.done(cmd, "leadership is handed over", func(ctx context.Context, c *client.Client) (api.Done, error) {
				return c.TransferLeadership(ctx, to)
			})
		},
	}
}

func (a *app) clusterVerify() *cobra.Command {
	var content bool
	cmd := &cobra.Command{
		Use: "verify", Aliases: []string{"hash"}, Short: "Compare the state hashes of all members now", Args: cobra.NoArgs,
		Long: `Compare the hash over all changes on every member at one log index. --content also compares a hash over all rows, which
reads the whole state on every node. The exit code is 4 when a node has diverged.`,
		RunE: a.request(func(ctx context.Context, c *client.Client, _ []string) error {
			h, err := c.CompareHashes(ctx, content)
			if err != nil {
				return err
			}
			err = a.emit(h, func(t *table) {
				t.row(fmt.Sprintf("state hashes %s at index %d", hashWord(&h), h.Index))
				t.row("ID", "VERDICT", "INDEX", "CHAIN", "CONTENT", "NOTE")
				for _, n := range h.Nodes {
					t.row(n.ID, n.Verdict, n.Index, n.Chain, n.Content, n.Reason)
				}
			})
			if err == nil && hashWord(&h) == "DIVERGED" {
				return errs.New(errs.Conflict, "a member has other data than the leader: stop it and let it join anew under a new id")
			}
			return err
		}),
	}

	cmd.Flags().BoolVar(&content, "content", false, "also compare a hash over all rows")
	return cmd
}

func (a *app) components() *cobra.Command {
	return &cobra.Command{
		Use: "components [ID]", Short: "Show the components of the server, or of the member named, what they need and their states", Args: cobra.MaximumNArgs(1),
		ValidArgsFunction: a.completed(memberNames),
		RunE: a.request(func(ctx context.Context, c *client.Client, args []string) error {
			s, err := client.Call(ctx, c, &api.GetServices, &api.NodeRequest{OnNode: of(args)})
			return a.answer(err, s, func(t *table) {
				t.row("NAME", "STATE", "SINCE", "NEEDS", "NOTE")
				for _, c := range s.Services {
					note := c.Error
					if c.OffReason != "" {
						note = c.OffReason
					}
					t.row(c.Name, c.State, c.Since.UTC().Format(time.RFC3339), strings.Join(c.Needs, ","), note)
				}

				if !s.Ready {
					t.row("not ready: " + s.Reason)
				}
			})
		}),
	}
}
