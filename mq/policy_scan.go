package mq

import (
	"bytes"
	"cmp"
	"context"
	"strings"
	"time"

	"nekoq/internal/leader"
	"nekoq/internal/vhost"
	"nekoq/mq/internal/declaration"
	"nekoq/mq/internal/table/amqptable"
	"nekoq/mq/internal/table/topology"
	"nekoq/services/record"
	"nekoq/services/replica"
)

// The limits of one step of a policy scan.
const (
	policyStepChanges = 256
	policyStepTime    = 100 * time.Millisecond
)

// scanPolicies runs on the leader, and applies changed policies to the existing exchanges and queues. Virtual
// hosts take turns.
func (n *node) scanPolicies(ctx context.Context, _ uint64) {
	var host string
	loop := leader.Loop{Clock: n.clock, Events: n.events, Subscriptions: []leader.Subscription{{Topic: topology.TopicPolicyScans}}}
	loop.Run(ctx, func(leader.Wakeup) leader.Next {
		topo := n.topology()
		host = cmp.Or(topo.NextPolicyScan(host), topo.NextPolicyScan(""))
		if host == "" {
			return leader.Wait()
		}

		step := record.Encode(n.nextPolicyStep(topo, host))
		ctx, cancel := context.WithTimeout(ctx, 10*time.Second)
		defer cancel()
		if _, err := replica.Submit(replica.AsNode(ctx, "mq"), n.replica, amqptable.KindApplyPolicies, step); err != nil {
			n.log.Warn("mq: failed to apply policies; will retry", "vhost", host, "error", err)
			return leader.Sleep(time.Second)
		}
		return leader.Again()
	})
}

func (n *node) nextPolicyStep(topo *topology.Topology, host string) *amqptable.ApplyPolicies {
	scan := topo.PolicyScan(host)
	prefix := vhost.Prefix(host)
	start := time.Now()
	step := &amqptable.ApplyPolicies{Host: host, From: scan, Exchanges: map[string]topology.ExchangePolicy{}}
	step.To = topology.PolicyScan{Revision: scan.Revision, InQueues: true}

	visit := func(name string, add func(*amqptable.ApplyPolicies, *topology.Topology, string) error) bool {
		if !vhost.Same(name, prefix) {
			return strings.HasPrefix(name, prefix)
		}
		if err := add(step, topo, name); err != nil {
			n.log.Error("mq: a queue or exchange keeps its previous policy", "name", name, "error", err)
		}
		if len(step.Exchanges)+len(step.Queues) < policyStepChanges && time.Since(start) < policyStepTime {
			return true
		}
		step.To = scan
		step.To.From = name + "\x00"
		return false
	}

	from := max(scan.From, prefix)
	if scan.InQueues {
		topo.AscendQueues(from, func(name string, _ topology.Queue) bool { return visit(name, addOutdatedQueue) })
	} else {
		step.To.Started = scan.Started
		topo.AscendTopics(from, func(name string, _ topology.Topic) bool { return visit(name, addOutdatedExchange) })
	}
	return step
}

func addOutdatedExchange(step *amqptable.ApplyPolicies, topo *topology.Topology, name string) error {
	topic := topo.SharedTopic(name)
	if topic.Exchange == nil {
		return nil
	}
	policy, err := declaration.MatchExchange(topo, name)
	if err == nil && policy != topic.Policy {
		step.Exchanges[name] = policy
	}
	return err
}

func addOutdatedQueue(step *amqptable.ApplyPolicies, topo *topology.Topology, name string) error {
	queue, _ := topo.GetQueue(name)
	if queue.AMQP == nil {
		return nil
	}
	config, err := declaration.Configure(topo, name, &queue, queue.AMQP.Settings)
	if err == nil && (config.Applied != queue.Applied || !bytes.Equal(config.Policy, queue.Policy)) {
		step.Queues = append(step.Queues, amqptable.ConfigureQueue{Name: name, Revision: queue.Revision, Config: config})
	}
	return err
}
