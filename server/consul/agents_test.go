package consul

import "testing"

// Nodes of different releases must report the same ID.
func TestNodeIDIsStable(t *testing.T) {
	const want = "2ed6657d-e927-568b-95e1-2665a8aea6a2"
	if got := nodeID("www.example.com"); got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}
