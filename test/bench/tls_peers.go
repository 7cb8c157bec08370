package main

import (
	"bytes"
	"context"
	"fmt"
	"time"

	"nekoq/client"
	"nekoq/services/operation"
	peerapi "nekoq/services/peer/api"
	"nekoq/services/testkit/process"
)

// measurePeerTLS compares three-node clusters with and without TLS between the nodes. Clients do not use TLS.
func (s *settings) measurePeerTLS(ctx context.Context) error {
	plain, err := s.startCluster(ctx, "peers-plain", 3)
	if err != nil {
		return err
	}
	defer plain.close()
	secured, err := s.startCluster(ctx, "peers-tls", 3)
	if err != nil {
		return err
	}
	defer secured.close()

	// Both clusters start without TLS. Enable it on the second while it runs.
	began := time.Now()
	if _, err := client.Call(ctx, secured.c, &peerapi.ChangeSecurity, &peerapi.SecurityRequest{Change: "secure"}); err != nil {
		return err
	}
	err = process.Until(ctx, time.Minute, func(ctx context.Context) error {
		status, err := client.Call(ctx, secured.c, &peerapi.GetSecurity, &operation.Empty{})
		if err == nil && status.Phase != "secure" {
			err = fmt.Errorf("the cluster waits for %s", status.WaitsFor)
		}
		return err
	})
	if err != nil {
		return err
	}

	printHeader(fmt.Sprintf("three nodes without and with mutual TLS between them, 256 B values; Raft log synced on a majority before the response; the second cluster was secured in %s",
		time.Since(began).Round(100*time.Millisecond)))
	value := bytes.Repeat([]byte("v"), 256)
	put := func(n *nekoqSide) op {
		return func(ctx context.Context, worker, i int) error { return n.put(ctx, key(worker, i), value) }
	}
	for _, clients := range s.clients {
		if err := s.compare(ctx, "put, 3 nodes", clients, side{"plain", put(plain), plain.cpu},
			side{"TLS", put(secured), secured.cpu}); err != nil {
			return err
		}
	}
	return nil
}
