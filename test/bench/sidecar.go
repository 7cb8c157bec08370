package main

import (
	"context"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"time"

	"nekoq/hosts/api"
	"nekoq/services/testkit/process"
)

const sidecarConnections = 32

// Formats of the peers' configuration files. The arguments are the port to listen on and the provider's port.
const (
	caddyConfig = `{
	admin off
	auto_https off
}
http://:%s {
	bind 127.0.0.1
	reverse_proxy 127.0.0.1:%d
}
`
	// nginx runs as a single process, so that all its CPU time is measured.
	nginxConfig = `daemon off;
master_process off;
pid nginx.pid;
events {}
http {
	access_log off;
	client_body_temp_path temp;
	proxy_temp_path temp;
	fastcgi_temp_path temp;
	uwsgi_temp_path temp;
	scgi_temp_path temp;
	keepalive_requests 1000000000;
	server {
		listen 127.0.0.1:%s;
		location / {
			proxy_pass http://orders;
			proxy_http_version 1.1;
			proxy_set_header Connection "";
		}
	}
	upstream orders {
		server 127.0.0.1:%d;
		keepalive 64;
		keepalive_requests 1000000000;
	}
}
`
)

// proxy is a reverse proxy in front of the provider.
type proxy struct {
	name, addr string
	*process.Process
}

// measureSidecar prints the CPU time of a request through the sidecar, Caddy and nginx to the same provider.
func (s *settings) measureSidecar(ctx context.Context) error {
	f, err := s.startFleet(ctx, "sidecar", 1)
	if err != nil {
		return err
	}
	defer f.close()
	addr, providerPort, err := f.deployPair(ctx)
	if err != nil {
		return err
	}

	proxies := []proxy{{"nekoq", addr, f.agents[0]}}
	for _, peer := range []struct {
		name, config string
		args         []string // the path of the configuration file is appended
	}{
		{"caddy", caddyConfig, []string{"run", "--adapter", "caddyfile", "--config"}},
		{"nginx", nginxConfig, []string{"-e", "stderr", "-p", f.dir, "-c"}},
	} {
		p, err := startProxy(ctx, f.dir, peer.name, peer.config, providerPort, peer.args)
		if err != nil {
			return err
		}
		defer p.Kill()
		proxies = append(proxies, p)
	}

	runs := make([][]measurement, len(proxies))
	for range s.rounds {
		for i, p := range proxies {
			r, err := p.measure(ctx, s.duration)
			if err != nil {
				return fmt.Errorf("%s: %w", p.name, err)
			}
			runs[i] = append(runs[i], r)
		}
	}
	printProxies(proxies, runs)
	return nil
}

// deployPair runs a provider and its caller on one host.
func (f *fleet) deployPair(ctx context.Context) (sidecarAddr string, providerPort int, err error) {
	if err := f.addHosts(ctx, "web", 1); err != nil {
		return "", 0, err
	}
	spec, err := ordersSpec("1")
	if err != nil {
		return "", 0, err
	}
	if err := f.deploy(ctx, "orders", "web", spec); err != nil {
		return "", 0, err
	}
	orders, err := f.c.Apps().Get(ctx, api.AppRef{Name: "orders"})
	if err != nil {
		return "", 0, err
	}

	sidecarAddr, err = f.deployCaller(ctx, "web")
	return sidecarAddr, orders.Instances[0].Port, err
}

func startProxy(ctx context.Context, dir, name, config string, providerPort int, args []string) (proxy, error) {
	bin, err := findPeerProgram(name)
	if err != nil {
		return proxy{}, err
	}
	addrs, err := process.FreePorts(1)
	if err != nil {
		return proxy{}, err
	}
	_, port, _ := net.SplitHostPort(addrs[0])
	file := filepath.Join(dir, name+".conf")
	if err := os.WriteFile(file, fmt.Appendf(nil, config, port, providerPort), 0o600); err != nil {
		return proxy{}, err
	}

	p, err := process.Start(dir, name, []string{"XDG_CONFIG_HOME=" + dir, "XDG_DATA_HOME=" + dir}, bin, append(args, file)...)
	if err != nil {
		return proxy{}, err
	}
	err = process.Until(ctx, 30*time.Second, func(context.Context) error {
		conn, err := net.Dial("tcp", addrs[0])
		if err != nil {
			return err
		}
		return conn.Close()
	})
	if err != nil {
		p.Kill()
		return proxy{}, fmt.Errorf("%s: %w\n%s", name, err, p.Logs())
	}
	return proxy{name, addrs[0], p}, nil
}

func (p proxy) measure(ctx context.Context, d time.Duration) (measurement, error) {
	conns, err := newHTTPConns([]string{p.addr}, sidecarConnections)
	if err != nil {
		return measurement{}, err
	}
	defer conns.close()

	request := []byte("GET / HTTP/1.1\r\nHost: " + p.addr + "\r\n\r\n")
	return runLoad(ctx, sidecarConnections, d, func(_ context.Context, worker, _ int) error { return conns.do(worker, request) }, p.CPU)
}

func printProxies(proxies []proxy, runs [][]measurement) {
	cpu := func(runs []measurement) float64 {
		var perOp []float64
		for _, r := range runs {
			perOp = append(perOp, r.microsPerOp(r.server))
		}
		return medianOf(perOp)
	}

	fmt.Printf("\n## Sidecar: a GET of 1 KiB, %d connections, CPU time of the proxy alone\n\n", sidecarConnections)
	w := newTable()
	fmt.Fprintln(w, "side\trequests/s\tp50\tp99\tµs a request\tnekoq / side")
	for i, p := range proxies {
		m := medianByRate(runs[i])
		fmt.Fprintf(w, "%s\t%.0f\t%v\t%v\t%.1f\t%.2f\n", p.name, m.rate(), m.p50.Round(time.Microsecond), m.p99.Round(time.Microsecond),
			cpu(runs[i]), cpu(runs[0])/cpu(runs[i]))
	}
	_ = w.Flush()
}
