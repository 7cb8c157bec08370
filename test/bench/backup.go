package main

import (
	"context"
	"encoding/binary"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"time"

	"nekoq/client"
	"nekoq/services/testkit/process"
)

// valueBytes is the size of the incompressible values that fill the state.
const valueBytes = 64 << 10

// measureBackups measures how much a backup slows concurrent puts, and how long it takes to create,
// verify and restore a backup.
func (s *settings) measureBackups(ctx context.Context) error {
	neko, err := s.startCluster(ctx, "backup", 1)
	if err != nil {
		return err
	}
	defer neko.close()
	if err := s.fillForBackup(ctx, neko); err != nil {
		return err
	}

	backupClient, err := client.New(client.Config{Endpoints: process.Endpoints(neko.nodes)}) // not shared with the puts, as in real use
	if err != nil {
		return err
	}
	defer backupClient.Close()

	printHeader(fmt.Sprintf("puts of 256 B beside a backup of %d MiB, one node; ratio: with a backup to without", s.backupMiB))
	put := func(ctx context.Context, worker, n int) error {
		return neko.put(ctx, key(worker, n), make([]byte, 256))
	}
	for _, clients := range s.clients {
		var baseline, duringBackup []measurement
		for range s.rounds {
			r, err := runLoad(ctx, clients, s.duration, put, neko.cpu)
			if err != nil {
				return err
			}
			baseline = append(baseline, r)

			stopBackups := startBackupLoop(ctx, backupClient)
			r, err = runLoad(ctx, clients, s.duration, put, neko.cpu)
			if backupErr := stopBackups(); backupErr != nil {
				return backupErr
			}
			if err != nil {
				return err
			}
			duringBackup = append(duringBackup, r)
		}
		for i, m := range []measurement{medianByRate(baseline), medianByRate(duringBackup)} {
			ratio := ""
			if i == 1 {
				ratio = fmt.Sprintf("%.2f", m.rate()/medianByRate(baseline).rate())
			}
			fmt.Printf(rowFormat, "put, Go client", strconv.Itoa(clients), []string{"alone", "beside"}[i], fmt.Sprintf("%.0f", m.rate()),
				m.p50.Round(time.Microsecond), m.p99.Round(time.Microsecond),
				fmt.Sprintf("%.1f", m.microsPerOp(m.server)), fmt.Sprintf("%.1f", m.microsPerOp(m.client)), ratio)
		}
	}
	return s.timeBackupCommands(ctx, neko)
}

func (s *settings) fillForBackup(ctx context.Context, neko *nekoqSide) error {
	count := s.backupMiB << 20 / valueBytes
	return parallelForN(ctx, 16, 0, count, func(ctx context.Context, i int) error {
		var seed [32]byte
		binary.BigEndian.PutUint64(seed[:], uint64(i))
		value := make([]byte, valueBytes)
		_, _ = rand.NewChaCha8(seed).Read(value) // never fails
		return neko.put(ctx, fmt.Sprintf("large/%08d", i), value)
	})
}

// startBackupLoop takes backups back to back until stopBackups is called.
func startBackupLoop(ctx context.Context, c *client.Client) (stopBackups func() error) {
	ctx, stop := context.WithCancel(ctx)
	done := make(chan error, 1)
	go func() {
		for ctx.Err() == nil {
			b, err := c.TakeBackup(ctx, client.BackupRequest{})
			if err == nil {
				_, err = io.Copy(io.Discard, b)
				b.Close()
			}
			if err != nil && ctx.Err() == nil {
				done <- err
				return
			}
		}
		done <- nil
	}()
	return func() error { stop(); return <-done }
}

// timeBackupCommands creates, verifies and restores a backup with the CLI, and prints the time of each step.
func (s *settings) timeBackupCommands(ctx context.Context, neko *nekoqSide) error {
	file, dir := filepath.Join(s.dir, "backup.nqb"), filepath.Join(s.dir, "restored")
	fmt.Println()
	for _, step := range []struct {
		name string
		args []string
	}{
		{"taken", []string{"backup", file, "--endpoints", process.Endpoints(neko.nodes)[0]}},
		{"checked", []string{"backup", "verify", file}},
		{"restored", []string{"restore", file, "--data-dir", dir}},
	} {
		began := time.Now()
		if out, err := exec.CommandContext(ctx, s.nekoq, step.args...).CombinedOutput(); err != nil {
			return fmt.Errorf("%v: %w: %s", step.args, err, out)
		}
		fmt.Printf("%s in %v\n", step.name, time.Since(began).Round(10*time.Millisecond))
	}

	info, err := os.Stat(file)
	if err != nil {
		return err
	}
	fmt.Printf("the file has %d MiB\n", info.Size()>>20)
	return nil
}
