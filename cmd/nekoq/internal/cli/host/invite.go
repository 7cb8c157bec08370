package host

import (
	"context"
	"time"

	"github.com/spf13/cobra"

	"nekoq/client"
	"nekoq/cmd/nekoq/internal/cli/invocation"
	"nekoq/cmd/nekoq/internal/cli/output"
	"nekoq/cmd/nekoq/internal/cli/syntax"
	"nekoq/hosts/api"
	"nekoq/services/errs"
	"nekoq/services/operation"
)

func (a *app) invite() *cobra.Command {
	req := api.InviteRequest{TTL: operation.Duration(time.Hour)}
	cmd := &cobra.Command{
		Use: "invite", Short: "Create an enrolment token", Args: cobra.NoArgs,
		Long: `Create an enrolment token for "nekoq agent join" or "nekoq cluster attach". Standard output gets only
the token, which cannot be shown again.`,
		Example: "  nekoq host invite\n  nekoq host invite --area prod --label role=web --uses 20 --ttl 24h",
	}
	f := cmd.Flags()
	f.StringVar(&req.Area, "area", api.DefaultArea, "area of the hosts that enrol")
	f.VarP((*syntax.Labels)(&req.Labels), "label", "l", "label of the hosts that enrol (repeatable)")
	f.IntVar(&req.Uses, "uses", 1, "number of hosts that may enrol with the token")
	syntax.DurationFlag(f, &req.TTL, "ttl", "lifetime of the token")
	f.StringSliceVar(&req.Addresses, "address", nil,
		"client port `ADDRESS` (host:port) that agents dial; defaults to those of up to three nodes (repeatable)")

	cmd.RunE = a.RunWithClient(func(ctx context.Context, c *client.Client, _ []string) error {
		switch { // the server would replace 0 with its default
		case req.Uses <= 0:
			return errs.Invalid("--uses", req.Uses, "1 or more")
		case req.TTL <= 0:
			return errs.Invalid("--ttl", req.TTL, "a duration above 0, such as 24h")
		}

		invite, err := c.Hosts().Invite(ctx, req)
		return a.PrintResponse(err, invite, func(t *output.Table) {
			a.Notef(`token %s enrols %s in area %s until %s; pass it to "nekoq agent join"`,
				invite.ID, output.Count(invite.UsesLeft, "host"), invite.Area, output.Time(invite.Expires))
			t.Row(invite.Token)
		})
	})
	return cmd
}

func (a *app) invites() *cobra.Command {
	cmd := &cobra.Command{
		Use: "invites", Short: "List the enrolment tokens that are still valid", Args: cobra.NoArgs,
		RunE: invocation.RunCall(a.State, &api.ListInvites, &operation.Empty{}, func(t *output.Table, list *api.InviteList) {
			t.Row("ID", "AREA", "USES LEFT", "EXPIRES", "LABELS")
			for _, invite := range list.Invites {
				t.Row(invite.ID, invite.Area, invite.UsesLeft, output.Time(invite.Expires), output.Labels(invite.Labels))
			}
		}),
	}

	cmd.AddCommand(&cobra.Command{
		Use: "revoke ID", Short: "Revoke an enrolment token; enrolled hosts are unaffected", Args: cobra.ExactArgs(1),
		RunE: a.RunWithClient(func(ctx context.Context, c *client.Client, args []string) error {
			_, err := client.Call(ctx, c, &api.DeleteInvite, &api.DeleteInviteRequest{Invite: args[0]})
			return a.PrintResponse(err, map[string]any{"id": args[0], "revoked": true}, func(t *output.Table) { t.Row("revoked " + args[0]) })
		}),
	})
	a.CompleteSubcommands(cmd, inviteIDs)
	return cmd
}

func inviteIDs(ctx context.Context, c *client.Client, _ string) (ids []string) {
	list, err := client.Call(ctx, c, &api.ListInvites, &operation.Empty{})
	if err != nil {
		return nil
	}
	for _, invite := range list.Invites {
		ids = append(ids, invite.ID+"\t"+invite.Area)
	}
	return ids
}
