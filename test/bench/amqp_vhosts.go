package main

import (
	"context"
	"fmt"
	"strconv"

	"nekoq/client"
	"nekoq/mq/api"
)

// measureVirtualHosts runs the AMQP rows on two NekoQ clusters. The clients of the first use one of 100 virtual
// hosts, which has 100 policies. One of them limits their queue.
func (s *settings) measureVirtualHosts(ctx context.Context) error {
	var clusters [2]*deployment
	for i := range clusters {
		clusters[i] = newDeployment("nekoq", 3, plainShape)
		err := s.deploy(ctx, clusters[i], amqpPeer)
		defer clusters[i].stop()
		if err != nil {
			return err
		}
	}
	if err := clusters[0].addVirtualHosts(ctx, 100); err != nil {
		return err
	}

	printHeader("AMQP, 3 nodes; a side is the number of virtual hosts and of policies")
	for _, row := range s.filterRows(s.clientRows()) {
		if row.peer != amqpPeer {
			continue
		}
		var runs [2][]measurement
		for run := range 2 * s.rounds {
			w, err := row.connect(ctx, row, clusters[run%2])
			if err != nil {
				return err
			}
			m, err := w.measure(ctx, unobserved)
			w.close()
			if err != nil {
				return fmt.Errorf("%s: %w", row.name(), err)
			}
			runs[run%2] = append(runs[run%2], m)
		}
		printMedians(row.work, row.clients, [2]string{"100", "0"}, runs)
	}
	return nil
}

func (d *deployment) addVirtualHosts(ctx context.Context, n int) error {
	d.vhost = "team-0"
	for i := range n {
		name := "team-" + strconv.Itoa(i)
		if _, err := d.nekoq.c.MQ().CreateVirtualHost(ctx, name, client.VirtualHostSpec{}); err != nil {
			return err
		}

		spec := api.PolicySpec{Pattern: "^" + name, Priority: int64(i), Definition: []byte(`{"delivery-limit": 5, "dead-letter-exchange": "amq.fanout"}`)}
		if i == 0 {
			spec.Pattern = "^orders$"
		}
		policy := &api.SetPolicyRequest{PolicyID: api.PolicyID{VirtualHost: d.vhost, Name: name}, PolicySpec: spec}
		if _, err := client.Call(ctx, d.nekoq.c, &api.SetPolicy, policy); err != nil {
			return err
		}
	}
	return nil
}
