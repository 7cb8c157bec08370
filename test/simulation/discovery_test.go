package simulation

import (
	"context"
	"fmt"
	"slices"
	"testing"
	"time"

	"nekoq/client"
	"nekoq/services/testkit/wait"
)

// startDiscovery checks that ephemeral instances are eventually consistent: after the faults, every node
// lists exactly those that are still registered. Each client keeps its first instance, and replaces others.
func startDiscovery(w *workload) (check func()) {
	var registered [anyNode + 1][]*client.Registered
	for member := range registered {
		a, own := w.newActor("service", member), &registered[member]
		a.repeat(2*time.Second, func(ctx context.Context, id string) {
			spec := client.InstanceSpec{ID: id, Addresses: []string{"127.0.0.1"}, Port: 80}
			instance, err := a.Naming().Register(ctx, client.Registration{Service: "web", InstanceSpec: spec})
			if a.record(err, "register %s", id) {
				*own = append(*own, instance)
			}

			if len(*own) > 5 {
				old := (*own)[1]
				*own = slices.Delete(*own, 1, 2)
				a.note(old.Close(ctx), "deregister %s", old.ID())
			}
		})
	}

	return func() {
		var want []string
		for _, instance := range slices.Concat(registered[:]...) {
			want = append(want, instance.ID())
		}
		slices.Sort(want)

		for _, n := range w.cluster.Nodes {
			awaitInstances(w, w.cluster.Client(n), want)
		}
	}
}

// awaitInstances waits until the sorted IDs of the service's instances are the given ones.
func awaitInstances(t testing.TB, c *client.Client, want []string) {
	t.Helper()
	wait.NoError(t, "the registered instances are listed", func() error {
		list, err := c.Naming().Query(t.Context(), client.QueryInstances{Service: "web"})
		var got []string
		for _, instance := range list.Instances {
			got = append(got, instance.ID)
		}
		slices.Sort(got)
		if err == nil && !slices.Equal(got, want) {
			return fmt.Errorf("got %s, want %s", got, want)
		}
		return err
	})
}
