package main

import (
	"bytes"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"slices"
	"time"

	"nekoq/client"
	"nekoq/services/testkit/process"
)

// measureClientTLS compares the client port with and without TLS, on one server that accepts both.
func (s *settings) measureClientTLS(ctx context.Context) error {
	cert, err := makeCertificate(s.dir)
	if err != nil {
		return err
	}
	tlsSettings := *s
	tlsSettings.set = append(slices.Clone(s.set), "tls.native=optional", "tls.cert_file="+cert.certFile, "tls.key_file="+cert.keyFile)
	neko, err := tlsSettings.startCluster(ctx, "tls", 1)
	if err != nil {
		return err
	}
	defer neko.close()
	value := bytes.Repeat([]byte("v"), 256)
	if err := parallelFor(ctx, 0, keySpace, func(ctx context.Context, i int) error { return neko.put(ctx, key(0, i), value) }); err != nil {
		return err
	}

	printHeader("client port without and with TLS 1.3, 1 node, 256 B values; Raft log synced before the response; the ratio is how much slower TLS is")
	for _, clients := range s.clients {
		for _, connPerClient := range []bool{false, true} {
			if connPerClient && clients == 1 {
				continue
			}
			if err := s.compareTLS(ctx, neko, cert.roots, clients, connPerClient, value); err != nil {
				return err
			}
		}
	}
	return nil
}

func (s *settings) compareTLS(
	ctx context.Context, neko *nekoqSide, roots *x509.CertPool, clients int, connPerClient bool, value []byte,
) error {
	conns, label := 1, "one connection"
	if connPerClient {
		conns, label = clients, "one each"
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
		s.compare(ctx, "put, "+label, clients, side{"plain", put(plain), neko.cpu}, side{"TLS", put(secured), neko.cpu}),
		s.compare(ctx, "get, "+label, clients, side{"plain", get(plain), neko.cpu}, side{"TLS", get(secured), neko.cpu}))
}
