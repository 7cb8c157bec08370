package cli

import (
	"bufio"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"nekoq/client"
	"nekoq/services/datafile"
	"nekoq/services/errs"
	"nekoq/services/maintenance/api"
	"nekoq/services/peer/trust"
)

func (a *app) clusterMaintenance() *cobra.Command {
	r := api.SetRequest{}
	cmd := &cobra.Command{
		Use: "maintenance on|off ID", Short: "Have a member take no new work, or take it again", Args: cobra.ExactArgs(2),
		Long: `Have a member take no new work: it refuses that and names another one, what runs ends, it hands leadership over and leaves discovery. It
goes on to replicate and to vote, so it counts for the majority. That lasts over restarts, until it is taken out again.`,
		Example: `  nekoq cluster maintenance on n2 --reason "new disk"
  nekoq cluster maintenance off n2`,
		ValidArgsFunction: func(cmd *cobra.Command, args []string, prefix string) ([]string, cobra.ShellCompDirective) {
			if len(args) == 0 {
				return []string{"on", "off"}, cobra.ShellCompDirectiveNoFileComp
			}
			return a.completed(memberNames)(cmd, nil, prefix)
		},
		RunE: a.request(func(ctx context.Context, c *client.Client, args []string) error {
			if !slices.Contains([]string{"on", "off"}, args[0]) {
				return errs.Invalid("maintenance", args[0], "on or off, and then the id of the member")
			}

			r.On, r.ID = args[0] == "on", args[1]
			_, err := client.Call(ctx, c, &api.Set, &r)
			return a.answer(err, r, func(t *table) {
				if r.On {
					t.row(r.ID + " is in maintenance and takes no new work")
				} else {
					t.row(r.ID + " takes work again")
				}
			})
		}),
	}

	cmd.Flags().StringVar(&r.Reason, "reason", "", "why, for others to read")
	cmd.Flags().BoolVar(&r.Force, "force", false, "even if no member is left that serves")
	return cmd
}

// Survivor is what a stopped node has.
type Survivor struct {
	DataDir   string    `json:"data_dir"`
	NodeID    string    `json:"node_id"`
	ClusterID string    `json:"cluster_id"`
	Members   []string  `json:"members"`
	Index     uint64    `json:"index"`
	Revision  uint64    `json:"revision"`
	Written   time.Time `json:"written"`
}

func (a *app) clusterRecover() *cobra.Command {
	var f configFlags
	var yes bool
	cmd := &cobra.Command{
		Use: "recover", Short: "Make a stopped node the first one of a new cluster, when the majority is lost", Args: cobra.NoArgs,
		Long: `Make a stopped node the first one of a new cluster, when the folders of a majority are lost for good. It takes the settings of the node.

First it tells what the node has and what may be lost: writes that the others had acknowledged and this one has not received. If
several nodes are left, run it on the one with the highest log index, and with --yes only there. The others join it with empty folders. Never
start a former member with its old folder again.`,
		Example: `  nekoq cluster recover --config n1.toml
  nekoq cluster recover --config n1.toml --yes`,
		RunE: func(cmd *cobra.Command, _ []string) error {
			a.offline = true
			loaded, err := f.load(a, cmd)
			if err != nil {
				return err
			}
			s, err := a.LookAt(loaded.Config, a.Stderr)
			if err != nil {
				return err
			}
			if !yes {
				a.tellLoss(s)
				if !a.confirm("Type the id of the node to go on: ", s.NodeID) {
					return errs.New(errs.FailedPrecond, "nothing was changed; --yes does it without a question")
				}
			}

			before := trust.ClusterOf(loaded.Node.DataDir)
			revision, err := a.Recover(cmd.Context(), loaded.Config, a.Stderr)
			s.Revision = revision
			a.moveLogin(before, trust.ClusterOf(loaded.Node.DataDir))
			return a.answer(err, s, func(t *table) {
				t.row(fmt.Sprintf("%s is the first node of a new cluster; revisions go on at %d", s.NodeID, revision))
				t.row("start it as before, and let others join it with empty folders")
				if before != "" {
					t.row("it has a new authority: clients need its secrets/ca.pem")
				}
			})
		},
	}
	f.add(a, cmd)
	cmd.Flags().BoolVar(&yes, "yes", false, "do it without a question")
	return cmd
}

// moveLogin keeps a person logged in to a cluster that has another id now.
func (a *app) moveLogin(from, to string) {
	logins := map[string]string{}
	if path := a.loginsFile(); path == "" || datafile.LoadJSON(path, &logins) != nil || from == to || logins[from] == "" {
		return
	}
	a.keepLogin(to, logins[from])
}

func (a *app) tellLoss(s *Survivor) {
	fmt.Fprintf(a.Stderr, `Node %s of cluster %s (members: %s) has all up to log index %d. Its last write is of %s.

What the other members had acknowledged after that is lost for good. What this node has and they had not
acknowledged takes effect. Revisions, fencing tokens and ids go on far above the old ones.
The other members must never start again with their old folders.

`, s.NodeID, s.ClusterID, strings.Join(s.Members, ", "), s.Index, s.Written.UTC().Format(time.RFC3339))
}

// confirm asks a question, to which only one answer is a yes.
func (a *app) confirm(question, want string) bool {
	fmt.Fprint(a.Stderr, question)
	line, err := bufio.NewReader(a.Stdin).ReadString('\n')
	if err != nil {
		fmt.Fprintln(a.Stderr)
	}
	return strings.TrimSpace(line) == want
}
