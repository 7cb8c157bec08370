package main

import (
	"context"
	"fmt"
	"strings"
	"time"
)

const (
	// debianPython has python3-etcd3, which conda-forge lacks.
	debianPython = "/usr/bin/python3"

	putKeys, listedKeys = 1000, 10_000
)

// compareSDKKeys measures puts and lists of the SDKs beside the gRPC clients of etcd.
func (s *settings) compareSDKKeys(ctx context.Context) error {
	python, err := s.preparePython(ctx)
	if err != nil {
		return err
	}
	python.interpreter = debianPython
	typescript, err := s.prepareTypeScript(ctx)
	if err != nil {
		return err
	}

	var rows []sdkRow
	for _, l := range []language{python, typescript} {
		for _, callers := range s.sdk.callers {
			rows = append(rows, s.keyRow(l, "put", formatCallers(callers), callers, putKeys))
		}
	}
	rows = append(rows, s.keyRow(python, "list", "10,000 keys", 1, listedKeys))
	return s.measureSDKRows(ctx, "Values of 200 bytes, beside etcd with python-etcd3 and etcd3 for Node.js; "+s.sdk.describeNodes(), rows)
}

func (s *settings) keyRow(l language, operation, detail string, callers, keys int) sdkRow {
	open := func(ctx context.Context, side string) (contender, error) {
		servers, err := s.startKeyBackend(ctx, side)
		if err != nil {
			return nil, err
		}
		servers.env = append(servers.env, fmt.Sprintf("BENCH_KEYS=%d", keys))
		c, err := s.startSDKClient(ctx, l, side, servers, smallTask)
		if err != nil {
			return nil, err
		}

		if _, err := c.program.call(request{Operation: "put", Callers: 50, Calls: keys}); err != nil {
			c.close()
			return nil, err
		}
		return keySide{c, operation, callers}, nil
	}
	return sdkRow{fmt.Sprintf("%s %s, %s", l.name, operation, detail), callers, [2]string{"nekoq", "etcd"}, open}
}

func (s *settings) startKeyBackend(ctx context.Context, side string) (*backend, error) {
	if side == "nekoq" {
		return s.startSDKBackend(ctx)
	}

	etcd, err := s.startEtcd(ctx, 1)
	if err != nil {
		return nil, err
	}
	env := []string{"BENCH_ETCD=" + strings.TrimPrefix(etcd.urls(), "http://"), "ETCDCTL_ENDPOINTS=" + etcd.urls()}
	return &backend{env: env, cpu: etcd.cpu, stop: etcd.close}, nil
}

// keySide is a key-value store with its client.
type keySide struct {
	*sdkClient
	operation string
	callers   int
}

func (k keySide) run(_ context.Context, d time.Duration) (measurement, error) {
	r := request{Operation: k.operation, Callers: k.callers, Seconds: d.Seconds()}
	if k.operation == "put" {
		return k.measurePuts(r)
	}
	return k.measure(r) // the client counts the keys of each list
}

// measurePuts fails unless each put has made one revision. A key must exist already.
func (c *sdkClient) measurePuts(r request) (measurement, error) {
	before, err := c.program.call(request{Operation: "revision"})
	if err != nil {
		return measurement{}, err
	}
	m, err := c.measure(r)
	if err != nil {
		return m, err
	}

	after, err := c.program.call(request{Operation: "revision"})
	if err == nil && after.Count-before.Count != m.ops {
		err = fmt.Errorf("%d puts have made %d revisions", m.ops, after.Count-before.Count)
	}
	return m, err
}
