package main

import (
	"bytes"
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"time"

	"nekoq/client"
	"nekoq/services/clock"
	"nekoq/services/doors/tlsdoor"
	"nekoq/services/testkit/process"
)

// overTLS compares the native door with and without TLS: one server takes both.
func (s *settings) overTLS(ctx context.Context) error {
	files, roots, err := makeCertificate(ctx, filepath.Join(s.dir, "certificate"))
	if err != nil {
		return err
	}
	with := *s
	with.set = append(slices.Clone(s.set), "tls.native=optional", "tls.cert_file="+files[0], "tls.key_file="+files[1])
	neko, err := with.startCluster(ctx, "tls", 1)
	if err != nil {
		return err
	}
	defer neko.close()
	value := bytes.Repeat([]byte("v"), 256)
	if err := fill(ctx, 0, keySpace, func(ctx context.Context, i int) error { return neko.put(ctx, key(0, i), value) }); err != nil {
		return err
	}

	printHeader("client port without and with TLS 1.3, 1 node, 256 B values; Raft log synced before the response; the ratio is how much slower TLS is")
	for _, clients := range s.clients {
		for _, each := range []bool{false, true} {
			if each && clients == 1 {
				continue
			}
			if err := s.compareTLS(ctx, neko, roots, clients, each, value); err != nil {
				return err
			}
		}
	}
	return nil
}

func (s *settings) compareTLS(ctx context.Context, neko *nekoqSide, roots *x509.CertPool, clients int, each bool, value []byte) error {
	conns, how := 1, "one connection"
	if each {
		conns, how = clients, "one each"
	}
	var plain, secured []*client.Client
	defer func() {
		for _, c := range slices.Concat(plain, secured) {
			_ = c.Close()
		}
	}()
	for range conns {
		for to, conf := range map[*[]*client.Client]*tls.Config{&plain: nil, &secured: {RootCAs: roots}} {
			c, err := client.New(client.Config{Endpoints: process.Endpoints(neko.nodes), TLS: conf, Timeout: 20 * time.Second})
			if err != nil {
				return err
			}
			*to = append(*to, c)
			if err := c.Ping(ctx); err != nil {
				return err
			}
		}
	}

	put := func(all []*client.Client) op {
		return func(ctx context.Context, worker, n int) error {
			_, err := all[worker%conns].KV().Put(ctx, key(worker, n), value)
			return err
		}
	}
	get := func(all []*client.Client) op {
		return func(ctx context.Context, worker, n int) error {
			_, err := all[worker%conns].KV().Get(ctx, key(worker, n))
			return err
		}
	}
	return errors.Join(
		s.compare(ctx, "put, "+how, clients, side{"plain", put(plain), neko.cpu}, side{"TLS", put(secured), neko.cpu}),
		s.compare(ctx, "get, "+how, clients, side{"plain", get(plain), neko.cpu}, side{"TLS", get(secured), neko.cpu}))
}

// makeCertificate writes a certificate and its key, and gives what trusts it.
func makeCertificate(ctx context.Context, folder string) (files [2]string, roots *x509.CertPool, err error) {
	own, _, err := tlsdoor.OpenOwn(folder, clock.System())
	if err != nil {
		return files, nil, err
	}
	pair, err := own.IssueDoor(ctx, []string{"127.0.0.1"})
	if err != nil {
		return files, nil, err
	}

	key, err := x509.MarshalPKCS8PrivateKey(pair.PrivateKey)
	if err != nil {
		return files, nil, err
	}
	for i, block := range []*pem.Block{{Type: "CERTIFICATE", Bytes: pair.Certificate[0]}, {Type: "PRIVATE KEY", Bytes: key}} {
		files[i] = filepath.Join(folder, fmt.Sprintf("door%d.pem", i))
		if err := os.WriteFile(files[i], pem.EncodeToMemory(block), 0o600); err != nil {
			return files, nil, err
		}
	}

	roots = x509.NewCertPool()
	roots.AddCert(own.Bundle()[0])
	return files, roots, nil
}
