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

// valueBytes is the size of the values that make the state large. They don't compress.
const valueBytes = 64 << 10

// backups measures what a backup costs the puts beside it, and how long it takes to take, check and
// restore one.
func (s *settings) backups(ctx context.Context) error {
	neko, err := s.startCluster(ctx, "backup", 1)
	if err != nil {
		return err
	}
	defer neko.close()
	count := s.backupMiB << 20 / valueBytes
	err = fillWith(ctx, 16, 0, count, func(ctx context.Context, i int) error {
		var seed [32]byte
		binary.BigEndian.PutUint64(seed[:], uint64(i))
		value := make([]byte, valueBytes)
		_, _ = rand.NewChaCha8(seed).Read(value) // it never fails
		return neko.put(ctx, fmt.Sprintf("large/%08d", i), value)
	})
	if err != nil {
		return err
	}

	operator, err := client.New(client.Config{Endpoints: process.Endpoints(neko.nodes)}) // a backup is another program's
	if err != nil {
		return err
	}
	defer operator.Close()

	printHeader(fmt.Sprintf("puts of 256 B beside a backup of %d MiB, one node; ratio: with a backup to without", s.backupMiB))
	put := func(ctx context.Context, worker, n int) error {
		return neko.put(ctx, key(worker, n), make([]byte, 256))
	}
	for _, clients := range s.clients {
		var alone, beside []measurement
		for range s.rounds {
			r, err := runLoad(ctx, clients, s.duration, put, neko.cpu)
			if err != nil {
				return err
			}
			alone = append(alone, r)

			end := keepBackingUp(ctx, operator)
			r, err = runLoad(ctx, clients, s.duration, put, neko.cpu)
			if failed := end(); failed != nil {
				return failed
			}
			if err != nil {
				return err
			}
			beside = append(beside, r)
		}
		for i, m := range []measurement{medianByRate(alone), medianByRate(beside)} {
			ratio := ""
			if i == 1 {
				ratio = fmt.Sprintf("%.2f", m.rate()/medianByRate(alone).rate())
			}
			fmt.Printf(rowFormat, "put, Go client", strconv.Itoa(clients), []string{"alone", "beside"}[i], fmt.Sprintf("%.0f", m.rate()),
				m.p50.Round(time.Microsecond), m.p99.Round(time.Microsecond), fmt.Sprintf("%.1f", m.microsPerOp(m.server)), fmt.Sprintf("%.1f", m.microsPerOp(m.client)), ratio)
		}
	}
	return s.putBack(ctx, neko)
}

// keepBackingUp takes one backup after the other until end is called.
func keepBackingUp(ctx context.Context, c *client.Client) (end func() error) {
	ctx, stop := context.WithCancel(ctx)
	ended := make(chan error, 1)
	go func() {
		for ctx.Err() == nil {
			b, err := c.TakeBackup(ctx, client.BackupRequest{})
			if err == nil {
				_, err = io.Copy(io.Discard, b)
				b.Close()
			}
			if err != nil && ctx.Err() == nil {
				ended <- err
				return
			}
		}
		ended <- nil
	}()
	return func() error { stop(); return <-ended }
}

// putBack takes a backup with the commands for it, and times each step.
func (s *settings) putBack(ctx context.Context, neko *nekoqSide) error {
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
