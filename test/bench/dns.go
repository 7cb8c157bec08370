package main

import (
	"bytes"
	"context"
	"encoding/binary"
	"fmt"
	"net"
	"net/http"
	"os"
	"time"

	"github.com/miekg/dns"

	"nekoq/services/testkit/process"
)

// dnsEnv is the environment variable that makes this program run serveDNS at the given address.
const dnsEnv = "NEKOQ_BENCH_DNS"

// dnsInstances is the number of SRV records in a response.
const dnsInstances = 10

// measureDNS compares SRV queries with a bare server that uses the same DNS library and prebuilt records.
func (s *settings) measureDNS(ctx context.Context) error {
	neko, err := s.startCluster(ctx, "dns", 0)
	if err != nil {
		return err
	}
	defer neko.close()
	if err := registerForDNS(ctx, neko.httpAddrs()[0]); err != nil {
		return err
	}

	addrs, err := process.FreePorts(1)
	if err != nil {
		return err
	}
	exe, err := os.Executable()
	if err != nil {
		return err
	}
	bare, err := process.Start(s.dir, "miekg", []string{dnsEnv + "=" + addrs[0]}, exe)
	if err != nil {
		return err
	}
	defer bare.Kill()

	printHeader(fmt.Sprintf("DNS beside a bare server of the same library, miekg/dns (SRV with %d answers and their addresses, over UDP)",
		dnsInstances))
	for _, clients := range s.clients {
		a, err := newDNSConns(ctx, neko.nodes[0].DNS, clients)
		if err != nil {
			return err
		}
		b, err := newDNSConns(ctx, addrs[0], clients)
		if err != nil {
			return err
		}
		err = s.compare(ctx, "SRV", clients, side{"nekoq", a.query, neko.cpu}, side{"miekg", b.query, bare.CPU})
		a.close()
		b.close()
		if err != nil {
			return err
		}
	}
	return nil
}

func registerForDNS(ctx context.Context, addr string) error {
	for i := range dnsInstances {
		body := fmt.Sprintf(`{"instances": [{"service": "web", "id": "w%d", "addresses": ["10.0.0.%d"], "port": 8080}], "forever": true}`, i, i+1)
		req, err := http.NewRequestWithContext(ctx, http.MethodPost, "http://"+addr+"/v1/naming/instances", bytes.NewReader([]byte(body)))
		if err != nil {
			return err
		}
		req.Header.Set("Content-Type", "application/json")
		res, err := http.DefaultClient.Do(req)
		if err != nil {
			return err
		}
		_ = res.Body.Close()
		if res.StatusCode != http.StatusOK {
			return fmt.Errorf("registration: status %d", res.StatusCode)
		}
	}
	return nil
}

// dnsConns is a DNS load generator with one UDP socket per client and a pre-encoded query.
type dnsConns struct {
	conns    []net.Conn
	question []byte
}

func newDNSConns(ctx context.Context, addr string, clients int) (*dnsConns, error) {
	m := new(dns.Msg)
	m.SetQuestion("web.svc.nekoq.", dns.TypeSRV)
	m.SetEdns0(4096, false)
	question, err := m.Pack()
	if err != nil {
		return nil, err
	}
	d := &dnsConns{question: question}
	for range clients {
		c, err := net.Dial("udp", addr)
		if err != nil {
			d.close()
			return nil, err
		}
		d.conns = append(d.conns, c)
	}
	return d, process.Until(ctx, 10*time.Second, func(ctx context.Context) error { return d.query(ctx, 0, 0) })
}

func (d *dnsConns) close() {
	for _, c := range d.conns {
		_ = c.Close()
	}
}

func (d *dnsConns) query(_ context.Context, worker, _ int) error {
	c := d.conns[worker]
	_ = c.SetDeadline(time.Now().Add(5 * time.Second))
	if _, err := c.Write(d.question); err != nil {
		return err
	}
	var resp [4096]byte
	n, err := c.Read(resp[:])
	if err != nil {
		return err
	}
	if n < 12 || resp[3]&0xf != 0 || binary.BigEndian.Uint16(resp[6:]) != dnsInstances {
		return fmt.Errorf("an answer of %d bytes: % x", n, resp[:min(n, 12)])
	}
	return nil
}

// serveDNS runs the baseline server. It builds its records once, and encodes them for each query.
func serveDNS(addr string) error {
	var answers, extras []dns.RR
	for i := range dnsInstances {
		target := fmt.Sprintf("0a0000%02x.addr.nekoq.", i+1)
		answers = append(answers, &dns.SRV{
			Hdr:      dns.RR_Header{Name: "web.svc.nekoq.", Rrtype: dns.TypeSRV, Class: dns.ClassINET},
			Priority: 1, Weight: 256, Port: 8080, Target: target,
		})
		extras = append(extras, &dns.A{
			Hdr: dns.RR_Header{Name: target, Rrtype: dns.TypeA, Class: dns.ClassINET},
			A:   net.IPv4(10, 0, 0, byte(i+1)),
		})
	}
	srv := &dns.Server{Addr: addr, Net: "udp", Handler: dns.HandlerFunc(func(w dns.ResponseWriter, r *dns.Msg) {
		m := new(dns.Msg)
		m.SetReply(r)
		m.Compress = true
		m.Answer, m.Extra = answers, append(extras[:len(extras):len(extras)], r.IsEdns0())
		_ = w.WriteMsg(m)
	})}
	return srv.ListenAndServe()
}
