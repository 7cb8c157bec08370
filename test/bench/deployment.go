package main

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"os"
	"time"

	"nekoq/services/testkit/process"
)

// deployment is a cluster of NekoQ or of a peer, as the clients of one protocol see it.
type deployment struct {
	side  string
	nodes int
	shape shape

	addrs []string // of the nodes that clients may use
	login login
	vhost string // of AMQP clients; "" is /
	procs []*process.Process
	nekoq *nekoqSide // nil for a peer

	// leadAtFirst returns nil if the first node leads, and otherwise requests that it does.
	leadAtFirst func(context.Context) error
	stop        func()
}

// login is what clients need for a secure cluster. The zero value uses neither TLS nor authentication.
type login struct {
	tls            *tls.Config
	user, password string
}

var errOtherLeader = errors.New("the first node does not lead")

func newDeployment(side string, nodes int, sh shape) *deployment {
	return &deployment{side: side, nodes: nodes, shape: sh, leadAtFirst: func(context.Context) error { return nil }, stop: func() {}}
}

func (d *deployment) cpu() time.Duration { return totalCPU(d.procs) }

func (d *deployment) awaitFirstLeads(ctx context.Context) error {
	return process.Until(ctx, 30*time.Second, func(ctx context.Context) error {
		ctx, cancel := context.WithTimeout(ctx, 2*time.Second)
		defer cancel()
		err := d.leadAtFirst(ctx)
		if err != nil {
			pause(ctx, 100*time.Millisecond) // let the election finish
		}
		return err
	})
}

// deploy starts the servers of d for the clients of peer. Call findPeer before, and d.stop even after an error.
func (s *settings) deploy(ctx context.Context, d *deployment, peer clientPeer) (err error) {
	if d.shape.security != nil {
		d.login = d.shape.security.login
	}

	switch d.side {
	case "nekoq":
		err = s.deployNekoq(ctx, d, peer)
	case etcdPeer.side:
		err = s.deployEtcd(ctx, d)
	case jetStreamPeer.side:
		err = s.deployJetStream(d)
	case amqpPeer.side:
		_, err = s.deployRabbitMQ(ctx, d)
	}
	if err != nil {
		return fmt.Errorf("start %s, %s: %w", d.side, d.shape.name, err)
	}

	if d.shape.network != nil {
		d.addrs = d.addrs[:d.nodes-1] // the last node may become the far follower
	}
	return nil
}

func (s *settings) deployNekoq(ctx context.Context, d *deployment, peer clientPeer) error {
	dir, err := os.MkdirTemp(s.dir, "nekoq-")
	if err != nil {
		return err
	}
	options := process.Options{Bin: s.nekoq, Dir: dir, Nodes: d.nodes, Hosts: d.shape.hosts(), Set: s.set}
	if peer.side == amqpPeer.side {
		options.Set = append([]string{process.WithAMQP}, s.set...)
	}

	start := startNekoq
	if d.shape.security != nil {
		start = startSecureNekoq
	}
	if d.nekoq, err = start(ctx, options); err != nil {
		return err
	}
	d.stop, d.leadAtFirst = d.nekoq.close, d.nekoq.leadAtFirst
	for _, n := range d.nekoq.nodes {
		listeners := map[string]string{etcdPeer.side: n.Etcd, jetStreamPeer.side: n.NATS, amqpPeer.side: n.AMQP}
		d.addrs, d.procs = append(d.addrs, listeners[peer.side]), append(d.procs, n.Process)
	}

	if d.shape.security != nil {
		token, err := d.nekoq.addUser(ctx, d.login)
		if err != nil {
			return err
		}
		d.login.tls = d.nekoq.nodes[0].TLS
		if peer != etcdPeer { // etcd's client exchanges the password for a token itself
			d.login.password = token
		}
	}
	return d.awaitFirstLeads(ctx)
}

func (s *nekoqSide) leadAtFirst(ctx context.Context) error {
	leader, err := s.leader(ctx)
	if err != nil || leader == s.nodes[0] {
		return err
	}
	_, err = s.c.TransferLeadership(ctx, s.nodes[0].ID)
	return errors.Join(errOtherLeader, err)
}

func (s *settings) deployEtcd(ctx context.Context, d *deployment) error {
	etcd, err := startEtcd(ctx, s.etcd, 1, d.nodes, d.shape)
	if err != nil {
		return err
	}
	d.addrs, d.procs, d.stop, d.leadAtFirst = etcd.clients[0].Endpoints(), etcd.procs, etcd.close, etcd.leadAtFirst

	if d.shape.security != nil {
		return etcd.enableAuthentication(ctx, d.login)
	}
	return nil
}

func (s *etcdSide) leadAtFirst(ctx context.Context) error {
	c := s.clients[0]
	status, err := c.Status(ctx, c.Endpoints()[0])
	if err != nil || status.Leader == status.Header.MemberId {
		return err
	}
	_, err = c.MoveLeader(ctx, status.Header.MemberId) // only the leader accepts it, and c uses the members in turn
	return errors.Join(errOtherLeader, err)
}

func (s *settings) deployJetStream(d *deployment) error {
	cluster, err := s.startShapedNATS(d.nodes, d.shape)
	if err == nil {
		d.addrs, d.procs, d.stop, d.leadAtFirst = cluster.urls, cluster.procs, cluster.close, cluster.leadAtFirst
	}
	return err
}

// deployRabbitMQ also declares the queue at the first node, which thereby leads it.
func (s *settings) deployRabbitMQ(ctx context.Context, d *deployment) (*process.RabbitMQ, error) {
	dir, err := os.MkdirTemp(s.dir, "rabbitmq-")
	if err != nil {
		return nil, err
	}
	options := process.RabbitMQOptions{Dir: dir, Nodes: d.nodes, Hosts: d.shape.hosts()}
	if options.Script, options.ErlangDir, err = s.findRabbitMQ(); err != nil {
		return nil, err
	}
	if d.shape.security != nil {
		if err := d.shape.security.configureRabbitMQ(&options); err != nil {
			return nil, err
		}
	}

	cluster, err := options.Start(ctx)
	if err != nil {
		return nil, err
	}
	d.addrs, d.procs = cluster.Addrs, cluster.Nodes
	d.stop = func() {
		cluster.Kill()
		_ = os.RemoveAll(dir)
	}

	q, err := d.openAMQPQueue(ctx)
	if err != nil {
		return nil, err
	}
	defer q.close()
	s.recordPeer(fmt.Sprintf("RabbitMQ %s", q.conns[0].Properties["version"]))
	return cluster, nil
}
