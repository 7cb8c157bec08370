package rabbitmq

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"strings"

	"nekoq/client"
	"nekoq/cmd/nekoq/internal/migrate"
	"nekoq/cmd/nekoq/internal/migrate/accounts"
	"nekoq/internal/rabbitpolicy"
	"nekoq/mq/api"
	"nekoq/services/errs"
)

// operationalPlugins start the names of the plug-ins that applications do not miss.
var operationalPlugins = []string{
	"rabbitmq_management", "rabbitmq_web_dispatch", "rabbitmq_prometheus", "rabbitmq_peer_discovery", "rabbitmq_top", "rabbitmq_delayed_message_exchange",
}

// Inspect implements migrate.Copier.
func (s *source) Inspect(ctx context.Context, run *migrate.Run) error {
	s.takesOver = run.Record != nil
	if run.Mode == migrate.CutOver && isFrozen(run) { // that of a killed command would keep this one out too
		if err := s.endLockout(ctx, run); err != nil {
			return err
		}
	}
	snap, p, err := s.readAndPlan(ctx, run)
	if err != nil {
		return err
	}

	if run.Mode == migrate.Follow || run.Mode == migrate.CutOver {
		var background context.Context
		background, s.stop = context.WithCancel(ctx)
		go s.keepAlive.run(background, run)
	}
	if _, err := s.listClients(ctx, run.Report, snap.accounts.Permissions); err != nil {
		return err
	}

	safe, risky := s.mover.splitByRisk(run, snap.queues, p.maxMessageBytes)
	if run.Mode == migrate.CutOver {
		if err := s.mover.checkNoConsumers(ctx, risky); err != nil {
			return err
		}
	}

	if run.Mode == migrate.DryRun {
		obstacles, err := s.findObstacles(ctx, run, safe)
		if err != nil {
			return err
		}
		for _, name := range slices.Sorted(maps.Keys(obstacles)) {
			run.Report.Leave("queue", name, "%s", obstacles[name])
		}
		if err := s.mover.reportEmptied(ctx, run, snap, safe); err != nil {
			return err
		}
	}

	run.Report.Move("virtual hosts", int64(len(snap.hosts)))
	p.count(run.Report)
	if _, err := checkPolicies(ctx, run, snap); err != nil {
		return err
	}
	run.Report.Move("messages", int64(totalMessages(safe)))
	if run.Mode == migrate.Copy || run.Mode == migrate.DryRun {
		run.Notef("only --follow and --cut-over move messages, and find those above NekoQ's limit of %d bytes", p.maxMessageBytes)
		run.Notef("the TTLs, length limits and x-expires of the copied queues apply only after --cut-over, so run it even if no message has to move")
	}

	// All checks run, so that the report is complete. The first failure is returned.
	results := []error{
		accounts.FromRabbitMQ(snap.accounts).Inspect(ctx, run),
		s.checkReadable(snap),
		p.check(),
		s.checkNoMerge(ctx, run, snap),
		s.checkCrossings(ctx, run, snap, p),
		checkListener(ctx, run),
		s.checkRoom(ctx, run, snap),
		s.reportPlugins(ctx, run.Report),
	}
	return cmp.Or(results...)
}

func totalMessages(queues []*queue) (total int) {
	for _, q := range queues {
		total += q.Messages
	}
	return total
}

// checkReadable rejects a user who may not take the messages of every queue. Trying would change the queues.
func (s *source) checkReadable(snap *snapshot) error {
	for _, p := range snap.accounts.Permissions {
		if p.User != s.user || !s.includes(p.VHost) {
			continue
		}
		pattern, err := rabbitpolicy.Compile(cmp.Or(p.Read, matchesNothing))
		for _, q := range snap.queues {
			allowed := q.VHost != p.VHost
			if err == nil && !allowed {
				allowed, err = pattern(q.Name)
			}
			if !allowed {
				return errs.New(errs.Forbidden, "RabbitMQ's user %q may not read the queue %q in %q; give it the read permission .*, or set --source-user", s.user, q.Name, q.VHost)
			}
		}
	}
	return nil
}

// checkListener keeps messages from moving to where their consumers cannot follow.
func checkListener(ctx context.Context, run *migrate.Run) error {
	if run.Mode != migrate.Follow && run.Mode != migrate.CutOver {
		return nil
	}

	listener, err := client.Call(ctx, run.Client, &api.GetAMQP, &api.AMQPRequest{})
	if err != nil || listener.Address != "" {
		return err
	}
	return errs.New(errs.FailedPrecond, "the AMQP listener of NekoQ's node %s is off; set mq.amqp.listen on each node", listener.Node)
}

// checkRoom estimates the backlog from the statistics, which may lack the last seconds.
func (s *source) checkRoom(ctx context.Context, run *migrate.Run, snap *snapshot) error {
	const messageOverhead = 256 // properties and rows

	sizes, err := s.backlogBytes(ctx)
	if err != nil {
		return err
	}

	bytes := int64(totalMessages(snap.queues)) * messageOverhead
	for _, size := range sizes {
		bytes += size
	}
	return run.CheckDisk(ctx, bytes)
}

// backlogBytes returns the size of the bodies in each queue, by its stored name.
func (s *source) backlogBytes(ctx context.Context) (map[string]int64, error) {
	var queues []struct {
		VHost, Name, Type string
		Bytes             int64 `json:"message_bytes"`
	}
	err := s.get(ctx, s.queuesPath()+"?columns=vhost,name,type,message_bytes", &queues)

	sizes := map[string]int64{}
	for _, q := range queues {
		if q.Type == classic || q.Type == quorum {
			sizes[s.stored(q.VHost, q.Name)] = q.Bytes
		}
	}
	return sizes, err
}

func (s *source) reportPlugins(ctx context.Context, report *migrate.Report) error {
	var nodes []struct {
		Name    string
		Plugins []string `json:"enabled_plugins"`
	}
	if err := s.get(ctx, "/nodes?columns=name,enabled_plugins", &nodes); err != nil {
		return err
	}

	for _, node := range nodes {
		if node.Plugins == nil {
			report.Change("node", node.Name, "RabbitMQ has no statistics of it, so its plug-ins are unknown; none moves")
		}
		for _, plugin := range node.Plugins {
			if !slices.ContainsFunc(operationalPlugins, func(prefix string) bool { return strings.HasPrefix(plugin, prefix) }) {
				report.Leave("plug-in", plugin, "NekoQ does not run RabbitMQ's plug-ins")
			}
		}
	}
	return nil
}

// reportSurroundings names what the export has besides the topology and the users in the scope.
func (s scope) reportSurroundings(report *migrate.Report, all *export) {
	if s.into != "" && s.into != s.virtualHost {
		report.Change("virtual host", s.virtualHost, "it becomes %s, so change the clients' URLs", s.into)
	}
	for _, other := range all.VHosts {
		if !s.includes(other.Name) && all.uses(other.Name) {
			report.Change("virtual host", other.Name, "it stays in RabbitMQ, since only the one in the URL moves")
		}
	}

	for _, p := range all.Parameters {
		if s.includes(p.VHost) && p.Component != operatorPolicy && p.Component != hostLimits {
			report.Leave(p.Component, p.Name, "NekoQ has no equivalent")
		}
	}
}

func reportQueue(report *migrate.Report, q *queue, majorVersion int) {
	if q.Messages > 0 {
		report.Change("message", "", "its TTL and its count of deliveries start again")
	}
	if _, limited := q.deliveryLimit(); limited && q.expires() > 0 {
		report.Risk("queue", q.stored, "it expires with its messages if they cannot move for %d ms, since renewing it would use up its delivery limit; "+
			"lift either limit by policy, or move its producers first, let its consumers empty it, and delete it", q.expires())
	}
	if q.expires() > 0 {
		report.Change("queue", q.stored, "once its consumers have moved, it expires in RabbitMQ unless --follow keeps running")
	}
	if limit, limited := q.deliveryLimit(); limited && limit >= minDeliveryLimit {
		report.Change("queue", q.stored, "each interrupted attempt to move a message counts towards RabbitMQ's delivery limit of %d", limit)
	}
	if q.Type == quorum && q.effective("x-delivery-limit") == nil {
		report.Change("queue", q.stored, "it gets a delivery limit of %s, as in RabbitMQ 4; a policy can set another", defaultDeliveryLimit)
	}
	if q.Type == quorum && majorVersion >= 4 {
		report.Change("quorum queue", "", "NekoQ orders by priority only with x-max-priority")
	}
}
