package numgen_test

import (
	"testing"

	"nekoq/numgen/numgentest"
	"nekoq/services/clock"
	"nekoq/services/testkit/leaks"
)

func TestMain(m *testing.M) { leaks.Main(m) }

func TestSuiteLocal(t *testing.T) {
	numgentest.Suite(t, func(t *testing.T) []numgentest.Node {
		return []numgentest.Node{numgentest.Local(t, clock.System())}
	})
}

// Three nodes share one state, which covers everything except the network.
func TestSuiteThreeNodesOneState(t *testing.T) {
	numgentest.Suite(t, func(t *testing.T) []numgentest.Node {
		n := numgentest.Local(t, clock.System())
		var out []numgentest.Node
		for _, id := range []string{"n1", "n2", "n3"} {
			out = append(out, numgentest.Node{Replica: numgentest.Named{Replica: n.Replica, ID: id}, Events: n.Events})
		}
		return out
	})
}
