package main

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"path/filepath"
	"time"

	"nekoq/hosts/api"
	"nekoq/services/testkit/process"
)

const (
	packageBytes = 100 << 20
	packageNodes = 3
)

// measurePackageUpload compares the upload of a package to three nodes with three hashed, synced copies of the file.
func (s *settings) measurePackageUpload(ctx context.Context) error {
	neko, err := s.startCluster(ctx, "package", packageNodes)
	if err != nil {
		return err
	}
	defer neko.close()

	// Record each node's peak memory before the first upload. It includes the mapped binary.
	peaks := make([]int64, packageNodes)
	for i, n := range neko.nodes {
		peaks[i] = n.Peak()
	}

	path := filepath.Join(neko.dir, "package.tar")
	var copies, servers, clients []float64
	for round := range s.rounds {
		content := io.LimitReader(rand.NewChaCha8([32]byte{byte(round)}), packageBytes)
		if err := writeSynced(path, content); err != nil {
			return err
		}

		// Keep the copies, as the nodes do. Reusing the page cache of a deleted file would be cheaper.
		before := ownCPU()
		for i := range packageNodes {
			if err := copyHashed(path, fmt.Sprintf("%s.%d.%d", path, round, i)); err != nil {
				return err
			}
		}
		copies = append(copies, (ownCPU() - before).Seconds())

		before, serversBefore := ownCPU(), neko.cpu()
		if err := uploadToAll(ctx, neko, path); err != nil {
			return err
		}
		servers, clients = append(servers, (neko.cpu()-serversBefore).Seconds()), append(clients, (ownCPU()-before).Seconds())
	}

	var growth int64
	for i, n := range neko.nodes {
		growth = max(growth, n.Peak()-peaks[i])
	}
	fmt.Printf("\na package of %d MiB to %d nodes, no TLS; processor time, medians of %d\n", packageBytes>>20, packageNodes, s.rounds)
	fmt.Printf("three hashed, synced file copies: %.2f s\n", medianOf(copies))
	fmt.Printf("all nodes: %.2f s, ratio %.2f (target: at most 2); client: %.2f s\n",
		medianOf(servers), medianOf(servers)/medianOf(copies), medianOf(clients))
	fmt.Printf("largest growth of a node's peak memory: %d MiB (target: under 32)\n", growth>>20)
	return nil
}

// uploadToAll uploads a package and waits until every node has it, not only a majority.
func uploadToAll(ctx context.Context, neko *nekoqSide, path string) error {
	p, err := neko.c.Packages().Upload(ctx, api.AppRef{Name: "bench"}, path)
	if err != nil {
		return err
	}

	return process.Until(ctx, time.Minute, func(context.Context) error {
		for _, n := range neko.nodes {
			if _, err := os.Stat(filepath.Join(n.Dir, "hosts", "packages", p.Hash)); err != nil {
				return err
			}
		}
		return nil
	})
}

func copyHashed(from, to string) error {
	in, err := os.Open(from)
	if err != nil {
		return err
	}
	defer in.Close()

	return writeSynced(to, io.TeeReader(in, sha256.New()))
}

func writeSynced(path string, content io.Reader) error {
	_ = os.Remove(path)
	out, err := os.Create(path)
	if err != nil {
		return err
	}

	_, err = io.CopyBuffer(struct{ io.Writer }{out}, content, make([]byte, api.PartBytes))
	return errors.Join(err, out.Sync(), out.Close())
}
