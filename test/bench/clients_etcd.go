package main

import (
	"context"
)

var etcdPeer = clientPeer{
	"etcd", "etcd",
	"etcd's Go client on both sides, whose callers share the connections of -etcd-connections. Both sync a write to their log before they respond. " +
		"Gets are linearizable. A transaction compares a key's version and puts it.",
}

// etcdWorkload returns the start function of a workload that repeats call on existing keys.
func (s *settings) etcdWorkload(call etcdCall) func(context.Context, clientRow, string) (*workload, error) {
	return func(ctx context.Context, row clientRow, side string) (*workload, error) {
		w, server, err := s.startEtcdAPI(ctx, side, row.nodes)
		if err != nil {
			return nil, err
		}
		if err := server.fillKeySpace(ctx); err != nil {
			w.close()
			return nil, err
		}

		w.measure = func(ctx context.Context, observe observer) (measurement, error) {
			return runObservedLoad(ctx, row.clients, s.duration, server.sideFor(call).op, server.cpu, observe)
		}
		return w, nil
	}
}

func (s *settings) startEtcdAPI(ctx context.Context, side string, nodes int) (*workload, *etcdAPISide, error) {
	if side != "nekoq" {
		etcd, err := s.startEtcd(ctx, nodes)
		if err != nil {
			return nil, nil, err
		}
		return &workload{close: etcd.close}, &etcdAPISide{name: side, clients: etcd.clients, cpu: etcd.cpu}, nil
	}

	neko, err := s.startCluster(ctx, "clients", nodes)
	if err != nil {
		return nil, nil, err
	}
	server, err := dialEtcdAPI(side, neko.etcdAddrs(), s.etcdConnections, neko.cpu)
	if err != nil {
		neko.close()
		return nil, nil, err
	}
	return &workload{nekoq: neko, close: func() { server.close(); neko.close() }}, server, nil
}
