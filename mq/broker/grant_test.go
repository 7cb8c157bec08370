package broker_test

import (
	"testing"

	"nekoq/server"
	"nekoq/services/testkit/growth"
)

func TestAConnectionCostsTheSameAmongManyTopics(t *testing.T) {
	const batch = 50
	n := startNode(t, server.Deps{}, nil)
	token := n.enableAuth("allow * topic/t1", "allow * queue/t2")

	growth.CheckConstant(t, 1, func(i int) { n.addTopics(i*batch, (i+1)*batch) }, func() {
		connectAs(t, n.app.NATSAddr().String(), token).Close()
	})
}
