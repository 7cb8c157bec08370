package coordination

import (
	"testing"

	"nekoq/client"
	"nekoq/client/balance"
	"nekoq/services/localswitch"
)

// BenchmarkPick is what the choice of an instance adds to a request: the list from the client's
// copy, and one of 10 instances.
func BenchmarkPick(b *testing.B) {
	c := localswitch.ForTest(b).Client()
	for port := range 10 {
		if _, err := c.Naming().Register(b.Context(), client.Registration{Service: "shop", InstanceSpec: client.InstanceSpec{Port: port + 1}}); err != nil {
			b.Fatal(err)
		}
	}

	group := balance.NewGroup(balance.Options{})
	var seen *client.Instances
	b.ReportAllocs()
	for b.Loop() {
		list, err := c.Naming().Resolve(b.Context(), "shop", client.InstanceFilter{})
		if err != nil {
			b.Fatal(err)
		}
		if list != seen {
			group.Update(list.Instances)
			seen = list
		}
		group.Pick(nil).Done(balance.Worked)
	}
}
