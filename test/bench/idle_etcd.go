package main

import (
	"context"
	"errors"
	"fmt"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
)

// etcdWatches is a set of watches of etcd's Go client, each of one of watchedKeys keys.
type etcdWatches struct {
	connections []*etcdAPISide
	channels    []clientv3.WatchChan
}

// putter is a cluster that the benchmark can write to.
type putter interface {
	put(ctx context.Context, worker int, key string, value []byte) error
}

// openEtcdWatches opens a connection for each watchesPerClient watches, to the nodes in turn.
func openEtcdWatches(ctx context.Context, addrs []string, count int) (*etcdWatches, error) {
	w := &etcdWatches{channels: make([]clientv3.WatchChan, count)}
	for i := range count / watchesPerClient {
		connection, err := dialEtcdAPI("watches", []string{addrs[i%len(addrs)]}, 1, nil)
		if err != nil {
			w.close()
			return nil, err
		}
		w.connections = append(w.connections, connection)
	}

	// Watch returns when the server has created the watch.
	err := parallelForN(ctx, 64, 0, count, func(_ context.Context, i int) error {
		c := w.connections[i/watchesPerClient].clients[0]
		w.channels[i] = c.Watch(ctx, key(0, i%watchedKeys))
		return nil
	})
	if err != nil {
		w.close()
		return nil, err
	}
	return w, nil
}

// checkAlive writes each watched key once, and fails unless every watch receives its event.
func (w *etcdWatches) checkAlive(ctx context.Context, cluster putter) error {
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()

	err := parallelFor(ctx, 0, watchedKeys, func(ctx context.Context, i int) error {
		return cluster.put(ctx, i, key(0, i), messageBody)
	})
	if err != nil {
		return err
	}

	for i, channel := range w.channels {
		if err := awaitEtcdEvent(ctx, channel); err != nil {
			return fmt.Errorf("a put did not reach watch %d of %d: %w", i+1, len(w.channels), err)
		}
	}
	return nil
}

func awaitEtcdEvent(ctx context.Context, channel clientv3.WatchChan) error {
	select {
	case response := <-channel:
		if len(response.Events) == 0 {
			return errors.Join(errors.New("the watch has ended"), response.Err())
		}
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

func (w *etcdWatches) close() {
	for _, connection := range w.connections {
		connection.close()
	}
}
