package simulation

import (
	"context"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/client"
	"nekoq/hosts/api"
	"nekoq/hosts/enrol"
	"nekoq/test/nodes"
)

// startAgent enrols a host with the workload's name as its role, and passes its assignments to handle.
// It speaks the protocol of hosts/agent, which cannot run in virtual time because it starts processes.
// An error of handle reopens the stream, whose first message repeats everything that is unfinished.
func startAgent(w *workload, handle func(context.Context, *actor, *api.Assignment) error) {
	a := w.newHost("agent")
	invite, err := w.admin.Hosts().Invite(w.Context(), api.InviteRequest{Labels: agentLabels(w)})
	require.NoError(w, err)
	request := api.EnrolRequest{HostRequest: api.HostRequest{Host: a.name}, Hardware: a.name}
	credentials, err := enrol.JoinThrough(w.Context(), a.host.Dial, invite.Token, enrol.NewSecret(), request)
	require.NoError(w, err)

	cfg := credentials.ClientConfig(a.name)
	cfg.Dialer = a.host.Dial
	a.Client = nodes.Connect(w, cfg)

	a.serve(func(ctx context.Context) error {
		ack, err := client.Call(ctx, a.Client, &api.SendHeartbeat, &api.Heartbeat{})
		if err == nil {
			time.Sleep(time.Duration(ack.NextIn))
		}
		return err
	})
	a.serve(func(ctx context.Context) error {
		stream, err := client.Watch(ctx, a.Client, &api.WatchAssignments, func() *api.Hello { return &api.Hello{} })
		if err != nil {
			return err
		}
		defer stream.Close()

		for {
			assignment, err := stream.Next(ctx)
			if err != nil {
				return err
			}
			if err := handle(ctx, a, assignment); err != nil {
				return err
			}
		}
	})
}

func agentLabels(w *workload) map[string]string { return map[string]string{"role": w.name} }
