package main

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"net/http"
	"os"
	"time"

	"nekoq/services/testkit/process"
)

func (s *settings) compareWithConsul(ctx context.Context) error {
	return s.measureSDKRows(ctx, "Consul's HTTP API beside Consul, with values of 200 bytes; one node each", []sdkRow{
		{"list, 10,000 keys", 1, [2]string{"nekoq", "consul"}, s.openConsulList},
	})
}

// consulList reads all keys under a prefix from either side.
type consulList struct {
	*backend
	prefixURL string
}

func (s *settings) openConsulList(ctx context.Context, side string) (contender, error) {
	addrs, err := process.FreePorts(1)
	if err != nil {
		return nil, err
	}
	var servers *backend
	if side == "nekoq" {
		servers, err = s.startNekoqBackend(ctx, 1, startNekoq, "consul.listen="+addrs[0])
	} else {
		servers, err = s.startConsul(ctx, addrs[0])
	}
	if err != nil {
		return nil, err
	}

	list := consulList{servers, "http://" + addrs[0] + "/v1/kv/bench/"}
	if err := list.fill(ctx); err != nil {
		list.close()
		return nil, err
	}
	return list, nil
}

func (s *settings) startConsul(ctx context.Context, httpAddr string) (*backend, error) {
	bin, err := cachedProgram("consul", "consul")
	if err != nil {
		if bin, err = findPeerProgram("consul"); err != nil {
			return nil, err
		}
	}
	if err := s.recordPeerProgram(ctx, bin); err != nil {
		return nil, err
	}
	dir, err := os.MkdirTemp(s.dir, "consul-")
	if err != nil {
		return nil, err
	}
	addrs, err := process.FreePorts(2)
	if err != nil {
		return nil, err
	}

	ports := fmt.Sprintf("ports { http = %s, server = %s, serf_lan = %s, serf_wan = -1, dns = -1 }", portOf(httpAddr), portOf(addrs[0]), portOf(addrs[1]))
	consul, err := process.Start(dir, "consul", nil, bin, "agent", "-server", "-bootstrap", "-bind", "127.0.0.1", "-data-dir", dir,
		"-hcl", ports, "-hcl", "disable_update_check = true", "-hcl", "performance { raft_multiplier = 1 }")
	if err != nil {
		return nil, err
	}
	return &backend{cpu: consul.CPU, stop: consul.Kill}, nil
}

func (l consulList) fill(ctx context.Context) error {
	value := bytes.Repeat([]byte("x"), smallTask)
	put := func(ctx context.Context, i int) error {
		_, err := requestConsul(ctx, http.MethodPut, fmt.Sprintf("%s%06d", l.prefixURL, i), value)
		return err
	}

	// The first put waits for a leader.
	if err := process.Until(ctx, time.Minute, func(ctx context.Context) error { return put(ctx, 0) }); err != nil {
		return err
	}
	return parallelForN(ctx, 50, 1, listedKeys, put)
}

// run counts the keys without decoding them, which would take longer than either server.
func (l consulList) run(ctx context.Context, d time.Duration) (measurement, error) {
	return runLoad(ctx, 1, d, func(ctx context.Context, _, _ int) error {
		body, err := requestConsul(ctx, http.MethodGet, l.prefixURL+"?recurse", nil)
		if keys := bytes.Count(body, []byte(`"Key":`)); err == nil && keys != listedKeys {
			return fmt.Errorf("the list has %d keys, want %d", keys, listedKeys)
		}
		return err
	}, l.cpu)
}

func (l consulList) close() { l.stop() }

func requestConsul(ctx context.Context, method, url string, body []byte) ([]byte, error) {
	request, err := http.NewRequestWithContext(ctx, method, url, bytes.NewReader(body))
	if err != nil {
		return nil, err
	}
	// Go asks for gzip by default, on which Consul would spend most of its time, for no gain on loopback.
	request.Header.Set("Accept-Encoding", "identity")

	response, err := http.DefaultClient.Do(request)
	if err != nil {
		return nil, err
	}
	defer response.Body.Close()

	content, err := io.ReadAll(response.Body)
	if err == nil && response.StatusCode != http.StatusOK {
		err = fmt.Errorf("%s %s: %s: %s", method, url, response.Status, content)
	}
	return content, err
}
