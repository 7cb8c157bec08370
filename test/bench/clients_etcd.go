package main

import (
	"context"
	"time"
)

var etcdPeer = clientPeer{
	"etcd", "etcd",
	"etcd's Go client on both sides, whose callers share the connections of -etcd-connections. Both sync a write to their log before they respond. " +
		"Gets are linearizable. A transaction compares a key's version and puts it.",
}

// etcdWorkload returns the connector of a workload that repeats call on existing keys.
func (s *settings) etcdWorkload(call etcdCall) connector {
	return func(_ context.Context, row clientRow, d *deployment) (*workload, error) {
		server, err := d.login.dialEtcdAPI(d.side, d.addrs, min(row.clients, s.etcdConnections), d.cpu)
		if err != nil {
			return nil, err
		}
		return &workload{close: server.close, measure: func(ctx context.Context, observe observer) (measurement, error) {
			return runObservedLoad(ctx, row.clients, s.duration, server.sideFor(call).op, d.cpu, observe)
		}}, nil
	}
}

func (d *deployment) fillKeySpace(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, 2*time.Minute)
	defer cancel()
	server, err := d.login.dialEtcdAPI(d.side, d.addrs, 1, d.cpu)
	if err != nil {
		return err
	}
	defer server.close()

	if d.shape.security != nil {
		if err := server.checkRestricted(ctx); err != nil {
			return err
		}
	}
	return server.fillKeySpace(ctx)
}
