package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"nekoq/services/testkit/process"
)

// jobPeer is a job library to compare with. The program in test/jobpeers runs it.
type jobPeer struct {
	name, durability string
	sync             string // value of the store's fsync setting
}

var jobPeers = []jobPeer{
	{"river", "SQLite in the worker's process, synced before a run (synchronous FULL)", "FULL"},
	{"asynq", "redis, synced before a run (appendfsync always)", "always"},
	{"asynq", "redis, may lose a second (appendfsync everysec)", "everysec"},
}

// compareWithJobPeers measures a burst of jobs that are due in the same second, on one node each of
// NekoQ, River and asynq.
func (s *settings) compareWithJobPeers(ctx context.Context) error {
	root, err := moduleRoot(ctx)
	if err != nil {
		return err
	}
	bin := filepath.Join(s.dir, "jobpeers")
	if out, err := exec.CommandContext(ctx, "go", "build", "-C", filepath.Join(root, "test/jobpeers"), "-o", bin).
		CombinedOutput(); err != nil {
		return fmt.Errorf("building the peers: %w\n%s", err, out)
	}

	printJobsHeader("Jobs that are due in one second beside River and asynq, one node; NekoQ has synced a due time before its run is sent")
	if s.opSelected("nekoq") {
		if err := s.withJobCluster(ctx, 1, workerTarget, s.measureJobBurst); err != nil {
			return err
		}
	}

	for _, peer := range jobPeers {
		for round := 0; round < s.rounds && s.opSelected(peer.name); round++ {
			if err := s.measurePeerBurst(ctx, bin, peer); err != nil {
				return fmt.Errorf("%s: %w", peer.name, err)
			}
		}
	}
	return nil
}

func moduleRoot(ctx context.Context) (string, error) {
	out, err := exec.CommandContext(ctx, "go", "list", "-m", "-f", "{{.Dir}}", "nekoq").Output()
	if err != nil {
		return "", fmt.Errorf("this part runs only inside the repository: %w", err)
	}
	return strings.TrimSpace(string(out)), nil
}

func (s *settings) measurePeerBurst(ctx context.Context, bin string, peer jobPeer) error {
	dir, err := os.MkdirTemp(s.dir, peer.name)
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)

	store := "file:" + filepath.Join(dir, "river.db") + "?_pragma=journal_mode(WAL)&_pragma=synchronous(" + peer.sync + ")"
	var servers []*process.Process
	if peer.name == "asynq" {
		redis, addr, err := startRedis(ctx, "redis-server", dir, peer.sync)
		if err != nil {
			return err
		}
		defer redis.Kill()
		store, servers = addr, append(servers, redis)
	}

	// River polls for upcoming jobs every five seconds, so it needs that much lead time.
	due := time.Now().Add(10*time.Second + time.Duration(s.burstJobs)*300*time.Microsecond).Truncate(time.Second)
	report := filepath.Join(dir, "late.json")
	worker, err := process.Start(dir, peer.name, nil, bin,
		"-peer", peer.name, "-store", store, "-jobs", strconv.Itoa(s.burstJobs), "-due", strconv.FormatInt(due.Unix(), 10), "-report", report)
	if err != nil {
		return err
	}
	defer worker.Kill()

	pause(ctx, time.Until(due)-10*time.Millisecond)
	serverCPU, workerCPU := totalCPU(servers), worker.CPU()
	delays, err := awaitReport(ctx, worker, report)
	if err != nil {
		return fmt.Errorf("%w\n%s", err, worker.Logs())
	}
	printDelays(peer.name+", "+peer.durability, delays, slices.Max(delays), totalCPU(servers)-serverCPU, worker.CPU()-workerCPU)
	return nil
}

func awaitReport(ctx context.Context, worker *process.Process, path string) (delays []time.Duration, err error) {
	for {
		select {
		case <-worker.Done():
			return nil, errors.New("it ended without a report")
		case <-ctx.Done():
			return nil, ctx.Err()
		case <-time.After(10 * time.Millisecond):
		}

		if text, err := os.ReadFile(path); err == nil && json.Unmarshal(text, &delays) == nil {
			return delays, nil
		}
	}
}

func portOf(addr string) string {
	_, port, _ := net.SplitHostPort(addr)
	return port
}
