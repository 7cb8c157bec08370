package main

import (
	"context"
	"fmt"
	"strings"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"nekoq/internal/sleep"
	"nekoq/services/testkit/process"
)

const (
	migrationNodes   = 3 // of every cluster
	migrationPrefix  = "many/"
	migrationTimeout = 30 * time.Minute // for one step
	mirrorWindow     = 20 * time.Second

	copyRowFormat = "| %s | %d | %.1f | %.0f | %d | %.1f | %.1f |\n"
)

// measureMigration compares `nekoq migrate etcd` with `etcdctl make-mirror`, from the same source.
func (s *settings) measureMigration(ctx context.Context) error {
	etcdctl, err := findPeerProgram("etcdctl")
	if err != nil {
		return err
	}
	source, err := s.startMigrationSource(ctx, s.keys)
	if err != nil {
		return err
	}
	defer source.close()

	fmt.Printf("\n## Copy of %d keys of 256 B from etcd, %d nodes in each cluster; one run a side\n\n", s.keys, migrationNodes)
	fmt.Println("| command | keys | s | keys/s | its peak RSS, MiB | its CPU, s | target's CPU, s |\n|---|---|---|---|---|---|---|")
	ours, err := s.copyToNekoq(ctx, source)
	if err != nil {
		return err
	}
	theirs, err := s.mirrorToEtcd(ctx, etcdctl, source)
	if err != nil {
		return err
	}

	fmt.Printf("\nRatio %.1f. The rate of make-mirror is that of its first %s at most.\n", ours/theirs, mirrorWindow)
	return nil
}

// startMigrationSource starts an etcd cluster that has a number of keys.
func (s *settings) startMigrationSource(ctx context.Context, keys int) (*etcdSide, error) {
	source, err := s.startEtcd(ctx, migrationNodes)
	if err != nil {
		return nil, err
	}

	const txnOps = 128 // etcd's default limit
	err = parallelForN(ctx, 8, 0, (keys+txnOps-1)/txnOps, func(ctx context.Context, txn int) error {
		var puts []clientv3.Op
		for i := txn * txnOps; i < min((txn+1)*txnOps, keys); i++ {
			puts = append(puts, clientv3.OpPut(fmt.Sprintf("%s%08d", migrationPrefix, i), etcdValue))
		}
		_, err := source.clients[0].Txn(ctx).Then(puts...).Commit()
		return err
	})
	if err != nil {
		source.close()
		return nil, err
	}
	return source, nil
}

func (s *settings) startMigration(source *etcdSide, target *nekoqSide, flags ...string) (*process.Process, error) {
	args := []string{"migrate", "etcd", source.urls(), "--endpoints", strings.Join(process.Endpoints(target.nodes), ",")}
	return process.Start(target.dir, "migrate"+strings.Join(flags, ""), nil, s.nekoq, append(args, flags...)...)
}

// copyToNekoq prints a row, and returns the keys per second from the command's start to its exit.
func (s *settings) copyToNekoq(ctx context.Context, source *etcdSide) (float64, error) {
	target, err := s.startCluster(ctx, "migrate", migrationNodes)
	if err != nil {
		return 0, err
	}
	defer target.close()
	reader, err := dialEtcdAPI("nekoq", target.etcdAddrs(), 1, nil)
	if err != nil {
		return 0, err
	}
	defer reader.close()

	began, cpuBefore := time.Now(), target.cpu()
	command, err := s.startMigration(source, target)
	if err != nil {
		return 0, err
	}
	defer command.Kill()

	// The peak in the exit status would include this process's memory from before the exec.
	var peak int64
	var cpu time.Duration
	for ctx.Err() == nil && time.Since(began) < migrationTimeout && sleep.Unless(command.Done(), 10*time.Millisecond) {
		peak, cpu = max(peak, command.Peak()), max(cpu, command.CPU())
	}
	took, targetCPU := time.Since(began), target.cpu()-cpuBefore
	command.Kill()
	if command.ExitCode() != 0 {
		return 0, exitError(command)
	}

	if err := checkCopied(ctx, reader.clients[0], s.keys); err != nil {
		return 0, err
	}
	rate := float64(s.keys) / took.Seconds()
	fmt.Printf(copyRowFormat, "nekoq migrate etcd", s.keys, took.Seconds(), rate, peak>>20, cpu.Seconds(), targetCPU.Seconds())
	return rate, nil
}

// mirrorToEtcd prints a row, and returns the keys per second within mirrorWindow.
func (s *settings) mirrorToEtcd(ctx context.Context, etcdctl string, source *etcdSide) (float64, error) {
	target, err := s.startEtcd(ctx, migrationNodes)
	if err != nil {
		return 0, err
	}
	defer target.close()
	leader, err := target.leaderURL(ctx) // the fastest destination
	if err != nil {
		return 0, err
	}

	began, cpuBefore := time.Now(), target.cpu()
	command, err := process.Start(s.dir, "make-mirror", nil, etcdctl, "make-mirror", "--endpoints", source.urls(), leader)
	if err != nil {
		return 0, err
	}
	defer command.Kill()

	copied := 0
	for copied < s.keys && time.Since(began) < mirrorWindow {
		if !sleep.Unless(command.Done(), 100*time.Millisecond) {
			return 0, exitError(command)
		}
		if copied, err = countCopied(ctx, target.clients[0]); err != nil {
			return 0, err
		}
	}
	if copied == 0 {
		return 0, fmt.Errorf("make-mirror copied nothing in %s:\n%s", mirrorWindow, command.Logs())
	}

	took, targetCPU := time.Since(began), target.cpu()-cpuBefore
	rate := float64(copied) / took.Seconds()
	fmt.Printf(copyRowFormat, "etcdctl make-mirror", copied, took.Seconds(), rate, command.Peak()>>20, command.CPU().Seconds(), targetCPU.Seconds())
	return rate, nil
}

func countCopied(ctx context.Context, c *clientv3.Client) (int, error) {
	resp, err := c.Get(ctx, migrationPrefix, clientv3.WithPrefix(), clientv3.WithCountOnly())
	if err != nil {
		return 0, err
	}
	return int(resp.Count), nil
}

func checkCopied(ctx context.Context, c *clientv3.Client, keys int) error {
	copied, err := countCopied(ctx, c)
	if err == nil && copied != keys {
		return fmt.Errorf("the copy has %d of %d keys", copied, keys)
	}
	return err
}

func exitError(command *process.Process) error {
	return fmt.Errorf("the command exited with %d:\n%s", command.ExitCode(), command.Logs())
}
