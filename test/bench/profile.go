package main

import (
	"bufio"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"time"

	"nekoq/services/testkit/process"
)

// An observer is called when the measured interval of a run begins, and stop is called when it ends.
type observer func() (stop func() error)

func unobserved() func() error { return func() error { return nil } }

// serverProfiler returns an observer that writes a CPU profile of each node into the directory of
// -server-profile. A later round of a row replaces the files of an earlier one.
func (s *settings) serverProfiler(ctx context.Context, neko *nekoqSide, row string) observer {
	if s.serverProfile == "" || neko == nil {
		return unobserved
	}

	prefix := filepath.Join(s.serverProfile, strings.NewReplacer(", ", "-", " ", "-", "/", "-per-").Replace(row))
	return func() func() error {
		profileCtx, cancel := context.WithCancel(ctx)
		results := make(chan error, len(neko.nodes))
		for _, n := range neko.nodes {
			go func() { results <- saveProfile(profileCtx, n, prefix+"."+n.ID+".pprof") }()
		}

		return func() (err error) {
			cancel()
			for range neko.nodes {
				err = errors.Join(err, <-results)
			}
			return err
		}
	}
}

// saveProfile profiles a node until ctx ends. The pprof handler wants the duration in
// advance, but it also stops, and still responds, when the client closes its sending side.
func saveProfile(ctx context.Context, node *process.Nekoq, path string) error {
	addr := node.HTTP
	conn, err := net.Dial("tcp", addr)
	if err != nil {
		return err
	}
	defer conn.Close()

	request := "GET /debug/pprof/profile?seconds=600 HTTP/1.1\r\nHost: " + addr + "\r\n"
	if node.TLS != nil {
		conn = tls.Client(conn, &tls.Config{RootCAs: node.TLS.RootCAs, ServerName: node.Host()})
		request += "Authorization: Bearer " + node.Token + "\r\n"
	}
	if _, err := io.WriteString(conn, request+"\r\n"); err != nil {
		return err
	}

	<-ctx.Done()
	if err := errors.Join(conn.(interface{ CloseWrite() error }).CloseWrite(), conn.SetReadDeadline(time.Now().Add(time.Minute))); err != nil {
		return err
	}
	response, err := http.ReadResponse(bufio.NewReader(conn), nil)
	if err != nil {
		return fmt.Errorf("CPU profile of %s: %w", addr, err)
	}
	defer response.Body.Close()

	profile, err := io.ReadAll(response.Body)
	if err != nil {
		return fmt.Errorf("CPU profile of %s: %w", addr, err)
	}
	if response.StatusCode != http.StatusOK {
		return fmt.Errorf("CPU profile of %s: %s: %s", addr, response.Status, profile)
	}
	return os.WriteFile(path, profile, 0o644)
}
