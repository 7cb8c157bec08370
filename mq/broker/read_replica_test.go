package broker_test

import (
	"testing"

	"github.com/nats-io/nats.go"
	"github.com/stretchr/testify/require"

	"nekoq/services/testkit/slow"
	"nekoq/services/testkit/wait"
	"nekoq/test/nodes"
)

func TestAReadReplicaIsAskedOnlyAboutInboxesInUse(t *testing.T) {
	slow.Test(t, "JetStream's elections take real time")
	t.Parallel()
	c := nodes.NewCluster(t, nodes.Options{Nodes: 2, Setup: func(n *nodes.Node) {
		enableNATS(&n.Config)
		nodes.TolerateStalls(&n.Config)
	}})
	voter, replica := &node{t, c.Nodes[0].App, c.Nodes[0].Client()}, &node{t: t, app: c.AddReplica().App}
	alice, guest := voter.enableAuth(), voter.addUser("guest")
	for _, n := range []*node{voter, replica} {
		wait.For(t, "authentication is on, and the nodes know each other", func() bool {
			nc, err := dialNATS(n.app.NATSAddr().String())
			nc.Close()
			return err != nil && n.door().InboxPeers() == 2 && n.door().InboxReplicas() == 1
		})
		wait.NoError(t, "the node knows both users", func() error {
			nc, err := dialNATS(n.app.NATSAddr().String(), nats.Token(guest))
			nc.Close()
			return err
		})
	}

	for root, pair := range map[string][2]*node{"_INBOX.one": {voter, replica}, "_INBOX.two": {replica, voter}} {
		owner := connectAs(t, pair[0].app.NATSAddr().String(), alice)
		for _, suffix := range []string{"1.a", "2.*", "3.>", ".*.b"} {
			subscribe(t, owner, root+suffix, "")
		}
		wait.For(t, "the other node knows the subscriptions", func() bool { return pair[1].door().HasInterest(root + ".a.b") })
		for _, subject := range []string{root + "1.*", root + "2.*", root + "3.*", root + ".a.b", root + ".a.*", root + ".>"} {
			other := connectAs(t, pair[1].app.NATSAddr().String(), guest)
			subscribe(t, other, subject, "")
			requireViolation(t, other, subject)
		}
	}

	thaw := replica.door().FreezeInboxes()
	defer thaw()
	wait.NoError(t, "the voters suffice for a new inbox", func() error { return voter.door().AskAboutInbox("_INBOX.new.*") })
	require.Error(t, voter.door().AskAboutInbox("_INBOX.two1.*"))
}
