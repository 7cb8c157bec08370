package main

import (
	"context"
	"fmt"
	"strconv"
	"time"

	"github.com/nats-io/nats.go"

	"nekoq/services/testkit/process"
)

// measureCoreNATS compares NekoQ's NATS listener with a standalone nats-server, on subjects that belong to no topic.
func (s *settings) measureCoreNATS(ctx context.Context) error {
	for _, nodes := range s.nodes {
		if err := s.measureCoreNATSOnCluster(ctx, nodes); err != nil {
			return fmt.Errorf("%d nodes: %w", nodes, err)
		}
	}
	return nil
}

func (s *settings) measureCoreNATSOnCluster(ctx context.Context, nodes int) error {
	neko, err := s.startCluster(ctx, "nats", nodes)
	if err != nil {
		return err
	}
	defer neko.close()
	standalone, err := s.startNATS(ctx, nodes)
	if err != nil {
		return err
	}
	defer standalone.close()

	var ours, theirs natsPairs
	defer ours.close()
	defer theirs.close()
	if err := ours.connect(ctx, neko.nodes[0].NATS, neko.nodes[nodes-1].NATS); err != nil {
		return err
	}
	if err := theirs.connect(ctx, standalone.urls[0], standalone.urls[nodes-1]); err != nil {
		return err
	}

	printHeader(fmt.Sprintf("Core NATS, 256 B, %d node(s), senders on the first and subscribers on the last; neither side stores anything", nodes))
	for _, clients := range s.clients {
		if err := s.compare(ctx, "request-reply", clients, side{"nekoq", ours.request, neko.cpu},
			side{"nats", theirs.request, standalone.cpu}); err != nil {
			return err
		}
	}
	return s.compare(ctx, "publish 100, delivered", batchClients,
		side{"nekoq", ours.publishHundred, neko.cpu}, side{"nats", theirs.publishHundred, standalone.cpu})
}

// natsPairs is a set of senders, each with its own subject and a subscriber that echoes requests.
type natsPairs struct {
	senders, subscribers [natsConnections]*nats.Conn
	subjects             [natsConnections]string
}

func (p *natsPairs) connect(ctx context.Context, senderURL, subscriberURL string) (err error) {
	echo := func(m *nats.Msg) {
		if m.Reply != "" {
			_ = m.Respond(m.Data) // an error shows up as a failed request
		}
	}

	for i := range natsConnections {
		p.subjects[i] = "core." + strconv.Itoa(i)
		if p.senders[i], err = dialNATS(ctx, senderURL); err != nil {
			return err
		}
		if p.subscribers[i], err = dialNATS(ctx, subscriberURL); err != nil {
			return err
		}
		if _, err := p.subscribers[i].Subscribe(p.subjects[i], echo); err != nil {
			return err
		}

		// Wait until the subscription has propagated to the sender's node.
		err = process.Until(ctx, 30*time.Second, func(context.Context) error {
			_, err := p.senders[i].Request(p.subjects[i], nil, time.Second)
			return err
		})
		if err != nil {
			return err
		}
	}
	return nil
}

func (p *natsPairs) request(ctx context.Context, worker, _ int) error {
	i := worker % natsConnections
	_, err := p.senders[i].RequestWithContext(ctx, p.subjects[i], messageBody)
	return err
}

// publishHundred sends the last of 100 messages as a request, so that no sender runs ahead of its subscriber.
func (p *natsPairs) publishHundred(ctx context.Context, worker, n int) error {
	i := worker % natsConnections
	for range 99 {
		if err := p.senders[i].Publish(p.subjects[i], messageBody); err != nil {
			return err
		}
	}
	return p.request(ctx, worker, n)
}

func (p *natsPairs) close() {
	for i := range natsConnections {
		p.senders[i].Close()
		p.subscribers[i].Close()
	}
}
