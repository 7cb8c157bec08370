package main

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"

	"nekoq/services/testkit/process"
)

// etcdVersion is the default version to compare with. Debian and conda-forge only have 3.4.
const etcdVersion = "v3.7.1"

// findPeer locates or builds the program of a peer, unless -only excludes it.
func (s *settings) findPeer(ctx context.Context, peer clientPeer) error {
	switch {
	case !s.sideSelected(peer.side):
	case peer == etcdPeer:
		return s.findEtcd(ctx)
	case peer == jetStreamPeer:
		return s.findNATS(ctx)
	}
	return nil
}

// findEtcd sets s.etcd to the path of the etcd binary. Without -etcd it uses etcdVersion, which is built
// on first use.
func (s *settings) findEtcd(ctx context.Context) error {
	if s.etcd == "" {
		cache, err := os.UserCacheDir()
		if err != nil {
			return fmt.Errorf("%w: give -etcd", err)
		}
		s.etcd = filepath.Join(cache, "nekoq", "peers", "etcd-"+etcdVersion)

		if _, err := os.Stat(s.etcd); err != nil {
			fmt.Fprintf(os.Stderr, "building %s\n", s.etcd)
			if out, err := exec.CommandContext(ctx, "test/peers/etcd", s.etcd, etcdVersion).CombinedOutput(); err != nil {
				return fmt.Errorf("build etcd %s: %w: run from the root of the repository, or give -etcd\n%s", etcdVersion, err, out)
			}
		}
	}
	return s.recordPeerProgram(ctx, s.etcd)
}

// findNATS sets s.nats to the path of the nats-server binary. Without -nats it builds the version that NekoQ embeds.
func (s *settings) findNATS(ctx context.Context) (err error) {
	if s.nats == "" {
		if s.nats, err = process.Build(ctx, s.dir, "github.com/nats-io/nats-server/v2"); err != nil {
			return err
		}
	}
	return s.recordPeerProgram(ctx, s.nats)
}

// findRabbitMQ returns RabbitMQ's start script and the directory of its Erlang. With -rabbitmq, Erlang comes from the PATH.
func (s *settings) findRabbitMQ() (script, erlangDir string, err error) {
	if s.rabbitmq != "" {
		return s.rabbitmq, "", nil
	}

	cache, err := os.UserCacheDir()
	if err != nil {
		return "", "", fmt.Errorf("%w: give -rabbitmq", err)
	}
	prefix := filepath.Join(cache, "nekoq", "rabbitmq-server")
	return filepath.Join(prefix, "lib/rabbitmq/sbin/rabbitmq-server"), filepath.Join(prefix, "bin"), nil
}

func (s *settings) recordPeerProgram(ctx context.Context, program string) error {
	out, err := exec.CommandContext(ctx, program, "--version").Output()
	if err != nil {
		return fmt.Errorf("%s --version: %w", program, err)
	}
	version, _, _ := strings.Cut(string(out), "\n")
	s.recordPeer(version)
	return nil
}

var peersMu sync.Mutex // guards settings.peers while clusters start concurrently

// recordPeer adds a product and its version to the last line of the output.
func (s *settings) recordPeer(version string) {
	peersMu.Lock()
	defer peersMu.Unlock()
	if !slices.Contains(s.peers, version) {
		s.peers = append(s.peers, version)
	}
}
