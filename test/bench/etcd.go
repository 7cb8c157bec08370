package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"nekoq/services/testkit/process"
)

// etcdSide is etcd with its default durability: every entry of its
// write-ahead log is fdatasynced before it is acknowledged.
type etcdSide struct {
	dir           string
	procs         []*process.Process
	args          [][]string
	hosts         process.Hosts
	bin           string
	clients       []*clientv3.Client
	activeClients int // how many of the clients share the load
}

func (s *settings) startEtcd(ctx context.Context, nodes int) (*etcdSide, error) {
	if err := s.findEtcd(ctx); err != nil {
		return nil, err
	}
	return startEtcd(ctx, s.etcd, s.etcdConnections, nodes, plainShape)
}

func startEtcd(ctx context.Context, bin string, conns, nodes int, sh shape) (*etcdSide, error) {
	dir, err := os.MkdirTemp("", "bench-etcd-")
	if err != nil {
		return nil, err
	}
	s := &etcdSide{dir: dir, bin: bin, hosts: sh.hosts()}
	addrs, err := process.FreePorts(3 * nodes)
	if err != nil {
		return nil, err
	}

	scheme, anonymous := "http://", login{}
	if sh.security != nil {
		scheme, anonymous.tls = "https://", sh.security.login.tls
	}
	var initial, peers, endpoints []string
	for i := range nodes {
		peers = append(peers, scheme+s.hosts.Of(i).Addr(addrs[2*i]))
		endpoints = append(endpoints, scheme+s.hosts.Of(i).Addr(addrs[2*i+1]))
		initial = append(initial, fmt.Sprintf("e%d=%s", i+1, peers[i]))
	}

	for i := range nodes {
		s.args = append(s.args, []string{
			"--name", fmt.Sprintf("e%d", i+1), "--data-dir", filepath.Join(dir, fmt.Sprintf("e%d", i+1)),
			"--listen-peer-urls", peers[i], "--initial-advertise-peer-urls", peers[i],
			"--listen-client-urls", endpoints[i], "--advertise-client-urls", endpoints[i],
			"--initial-cluster", strings.Join(initial, ","), "--initial-cluster-state", "new",
			"--quota-backend-bytes", "8589934592", "--log-level", "error",
		})
		if sh.security != nil {
			s.args[i] = append(s.args[i], sh.security.etcdFlags()...)
			// On a TLS port that it shares with HTTP, etcd serves gRPC through net/http, which is much slower.
			s.args[i] = append(s.args[i], "--listen-client-http-urls", scheme+s.hosts.Of(i).Addr(addrs[2*nodes+i]))
		}
	}
	if err := s.startNodes(); err != nil {
		s.close()
		return nil, err
	}

	api, err := anonymous.dialEtcdAPI("etcd", endpoints, conns, s.cpu)
	if err != nil {
		s.close()
		return nil, err
	}
	s.clients, s.activeClients = api.clients, conns

	if err := s.awaitReady(ctx); err != nil {
		s.close()
		return nil, err
	}
	return s, nil
}

func (s *etcdSide) startNodes() error {
	for i, a := range s.args {
		p, err := s.hosts.Of(i).Start(s.dir, fmt.Sprintf("etcd%d", i+1), []string{"ETCD_UNSUPPORTED_ARCH="}, s.bin, a...)
		if err != nil {
			return err
		}
		s.procs = append(s.procs, p)
	}
	return nil
}

func (s *etcdSide) awaitReady(ctx context.Context) error {
	return process.Until(ctx, 60*time.Second, func(ctx context.Context) error {
		ctx, cancel := context.WithTimeout(ctx, time.Second)
		defer cancel()
		_, err := s.clients[0].Get(ctx, "ready")
		return err
	})
}

func (s *etcdSide) restart(ctx context.Context) (time.Duration, error) {
	for _, p := range s.procs {
		p.Stop()
	}
	s.procs = nil
	began := time.Now()
	if err := s.startNodes(); err != nil {
		return 0, err
	}
	err := s.awaitReady(ctx)
	return time.Since(began), err
}

func (s *etcdSide) put(ctx context.Context, worker int, key string, value []byte) error {
	_, err := s.clients[worker%s.activeClients].Put(ctx, key, string(value))
	return err
}

func (s *etcdSide) get(ctx context.Context, worker int, key string) error {
	r, err := s.clients[worker%s.activeClients].Get(ctx, key)
	if err == nil && len(r.Kvs) != 1 {
		return fmt.Errorf("key %q: %d values", key, len(r.Kvs))
	}
	return err
}

// tuneConnections tries f with 1, 4, 16, … connections for d each, and selects the fastest number.
func (s *etcdSide) tuneConnections(ctx context.Context, clients int, d time.Duration, f op) error {
	best, rate := s.activeClients, 0.0
	for n := 1; n <= len(s.clients); n *= 4 {
		s.activeClients = n
		r, err := runLoad(ctx, clients, d, f, nil)
		if err != nil && !errors.Is(err, errNoOperations) {
			return err
		}
		if err == nil && r.rate() > rate {
			best, rate = n, r.rate()
		}
	}
	s.activeClients = best
	return nil
}

func (s *etcdSide) cpu() (sum time.Duration) {
	for _, p := range s.procs {
		sum += p.CPU()
	}
	return sum
}

// urls returns the members' client URLs, separated by commas.
func (s *etcdSide) urls() string { return strings.Join(s.clients[0].Endpoints(), ",") }

func (s *etcdSide) leaderURL(ctx context.Context) (string, error) {
	for _, url := range s.clients[0].Endpoints() {
		status, err := s.clients[0].Status(ctx, url)
		if err != nil || status.Leader == status.Header.MemberId {
			return url, err
		}
	}
	return "", errors.New("etcd has no leader")
}

func (s *etcdSide) server() *process.Process { return s.procs[0] }

func (s *etcdSide) close() {
	for _, c := range s.clients {
		_ = c.Close()
	}
	for _, p := range s.procs {
		p.Kill()
	}
	_ = os.RemoveAll(s.dir)
}
