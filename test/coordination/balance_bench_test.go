package balance

import (
	"testing"

	"nekoq/client"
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
	t := NewTransport(c, Options{})
	b.ReportAllocs()
	for b.Loop() {
		g, err := t.group(b.Context(), "shop")
		if err != nil {
			b.Fatal(err)
		}
		g.Pick(nil).Done(Worked)
	}
}
