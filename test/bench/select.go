package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
)

// part is a group of measurements that -parts selects.
type part struct {
	name  string
	run   func(context.Context) error
	sides []string // values that -only accepts; nil if the part always runs all sides
}

// allParts returns the parts in the order in which they run.
func (s *settings) allParts() []part {
	return []part{
		{"clients", s.measureStandardClients, []string{"nekoq", "jetstream", "rabbitmq", "etcd"}},
		{"secure", s.measureSecureClients, []string{"nekoq", "jetstream", "rabbitmq", "etcd"}},
		{"delivery", s.measureDelivery, []string{"nekoq", "jetstream", "rabbitmq"}},
		{"zones", s.measureZones, []string{"nekoq", "jetstream", "rabbitmq", "etcd"}},
		{"isolation", s.measureIsolation, []string{"nekoq", "etcd"}},
		{"kv", s.measureKV, []string{"nekoq", "etcd"}},
		{"tls", s.measureClientTLS, []string{"plain", "TLS"}},
		{"peers", s.measurePeerTLS, []string{"plain", "TLS"}},
		{"etcd", s.measureEtcdAPI, []string{"nekoq", "etcd"}},
		{"rest", s.measureREST, []string{"nekoq", "gin"}},
		{"dns", s.measureDNS, []string{"nekoq", "miekg"}},
		{"ids", s.measureIDs, []string{"nekoq"}},
		{"failover", s.measureFailover, []string{"nekoq"}},
		{"start", s.measureStartup, []string{"nekoq"}},
		{"million", s.measureManyKeys, []string{"nekoq", "etcd"}},
		{"replicas", s.measureReplicas, nil},
		{"capacity", s.measureCapacity, []string{"nekoq"}},
		{"idle", idlePart{s}.measure, nil},
		{"expiry", s.measureExpiry, []string{"nekoq", "etcd"}},
		{"mq", s.compareWithJetStream, []string{"nekoq", "jetstream"}},
		{"nats", s.measureCoreNATS, []string{"nekoq", "nats"}},
		{"mqtt", s.measureMQTT, []string{"nekoq", "nats"}},
		{"rabbitmq", s.compareWithRabbitMQ, []string{"nekoq", "rabbitmq"}},
		{"amqp-memory", s.measureAMQPMemory, []string{"nekoq", "rabbitmq"}},
		{"amqp-vhosts", s.measureVirtualHosts, []string{"nekoq"}},
		{"amqp-queues", s.measureTemporaryQueues, []string{"nekoq"}},
		{"scale", s.measureQueueScale, []string{"nekoq"}},
		{"naming", s.measureDiscovery, []string{"nekoq", "gin"}},
		{"jobs", s.measureJobs, []string{"nekoq"}},
		{"ledger", s.checkJobsAcrossFailovers, []string{"nekoq"}},
		{"jobpeers", s.compareWithJobPeers, nil},
		{"trust", s.measureSecurity, []string{"on", "off"}},
		{"backup", s.measureBackups, []string{"nekoq"}},
		{"recovery", s.measureRecovery, []string{"nekoq"}},
		{"migrate", s.measureMigration, nil},
		{"cut-over", s.measureCutOver, []string{"nekoq"}},
		{"package", s.measurePackageUpload, nil},
		{"noisy", s.measureNoisyNeighbour, []string{"beside", "alone"}},
		{"sdk-python", s.measurePythonSDK, nil},
		{"sdk-typescript", s.measureTypeScriptSDK, nil},
		{"celery", s.compareWithCelery, []string{"nekoq", "celery"}},
		{"bullmq", s.compareWithBullMQ, []string{"nekoq", "bullmq"}},
		{"sdk-keys", s.compareSDKKeys, []string{"nekoq", "etcd"}},
		{"prefetch", s.measurePrefetch, []string{"default", "256"}},
		{"launch", s.measureLaunch, []string{"nekoq"}},
		{"consul", s.compareWithConsul, []string{"nekoq", "consul"}},
		{"endurance", s.checkEndurance, []string{"nekoq"}},
		{"sidecar", s.measureSidecar, nil},
		{"supervise", s.measureSupervision, nil},
		{"command", s.measureHostCommand, nil},
		{"agents", s.measureIdleAgents, []string{"nekoq"}},
		{"rollout", s.measureRollout, []string{"nekoq"}},
		{"pipeline-changes", s.measureChangeCapture, nil},
		{"pipeline-replica", s.measureTableReplication, nil},
		{"pipeline-copy", s.measureInitialCopy, nil},
		{"pipeline-copy-time", s.measureCopyTime, nil},
		{"pipeline-file", s.measureFilePipeline, nil},
		{"pipeline-queue", s.measureQueuePipeline, nil},
		{"pipeline-latency", s.measurePipelineLatency, nil},
		{"pipeline-move", s.measureTaskFailover, []string{"nekoq"}},
		{"pipeline-memory", s.measurePipelineMemory, []string{"nekoq"}},
		{"spans", s.measureSpanIngestion, []string{"nekoq"}},
		{"span-search", s.measureAttributeSearch, []string{"nekoq"}},
		{"trace", s.measureTraceLookup, []string{"nekoq"}},
		{"spans-puts", s.measurePutsWithSpans, []string{"nekoq"}},
	}
}

func (s *settings) partNames() []string {
	var names []string
	for _, p := range s.allParts() {
		names = append(names, p.name)
	}
	return names
}

// selectParts sets s.parts from the value of -parts.
func (s *settings) selectParts(list string) error {
	s.parts = map[string]bool{}
	for name := range strings.SplitSeq(list, ",") {
		if !slices.Contains(s.partNames(), name) {
			return fmt.Errorf("-parts: unknown part %q; the parts are %s", name, strings.Join(s.partNames(), ", "))
		}
		s.parts[name] = true
	}
	return nil
}

// checkOnly rejects an -only that a selected part would ignore, or that leaves it nothing to run.
func (s *settings) checkOnly() error {
	for _, p := range s.allParts() {
		switch {
		case s.only == "" || !s.parts[p.name] || slices.Contains(p.sides, s.only):
		case p.sides == nil:
			return fmt.Errorf("-only %s: the part %s always runs all its sides; select other parts with -parts", s.only, p.name)
		default:
			return fmt.Errorf("-only %s: the part %s has no such side, only %s; name one of those, or select other parts with -parts",
				s.only, p.name, strings.Join(p.sides, ", "))
		}
	}
	return nil
}

// checkBase rejects the flags and parts that a comparison with -base would ignore.
func (s *settings) checkBase() (err error) {
	if s.base == "" {
		return nil
	}

	flag.Visit(func(f *flag.Flag) {
		if f.Name != "base" && !slices.Contains(baseFlags, f.Name) {
			err = fmt.Errorf("-%s does not work with -base, which accepts only -%s", f.Name, strings.Join(baseFlags, ", -"))
		}
		if f.Name != "parts" {
			return
		}
		for name := range strings.SplitSeq(f.Value.String(), ",") {
			if !slices.Contains(baseParts, name) {
				err = fmt.Errorf("the part %s does not work with -base, which compares only %s", name, strings.Join(baseParts, ", "))
			}
		}
	})
	return err
}

// checkClients validates the flags of the parts that have rows, so that a mistake is reported before any measurement.
func (s *settings) checkClients() error {
	standard, delivery := s.parts["clients"] || s.parts["secure"], s.parts["delivery"]
	switch {
	case s.chart != "" && !standard && !delivery:
		return errors.New("-chart needs the part clients or delivery: add one to -parts")
	case s.serverProfile != "" && !standard && !delivery && !s.parts["zones"] && !s.parts["isolation"] && !s.parts["capacity"] && !s.parts["recovery"]:
		return errors.New("-server-profile needs the part clients, secure, delivery, zones, isolation, capacity or recovery: add one to -parts")
	case s.chart != "" && s.only != "":
		return fmt.Errorf("-chart needs both sides: leave out -only %s", s.only)
	case s.serverProfile != "" && !s.sideSelected("nekoq"):
		return fmt.Errorf("-server-profile needs the side nekoq: leave out -only %s", s.only)
	}

	needsRows := (s.serverProfile != "" && !s.parts["capacity"]) || len(s.parts) == 1
	var all, selected []clientRow
	if standard {
		all, selected = s.clientRows(), s.selectedRows()
	}
	if delivery {
		all, selected = append(all, s.deliveryRows()...), append(selected, s.filterRows(s.deliveryRows())...)
	}
	if len(all) > 0 && needsRows && len(selected) == 0 {
		return fmt.Errorf("no row passes -match, -nodes and -only; the rows are:%s", listRows(all))
	}
	if s.chart != "" && !slices.ContainsFunc(selected, func(r clientRow) bool { return r.peer != noPeer }) {
		return fmt.Errorf("-chart: no row with a peer passes -match and -nodes; the rows are:%s", listRows(all))
	}
	if s.parts["zones"] && len(all) == 0 && needsRows && len(s.filterRows(s.zoneRows())) == 0 {
		return fmt.Errorf("no row of the part zones passes -match and -only; the rows are:%s", listRows(s.zoneRows()))
	}
	if s.parts["isolation"] && len(s.parts) == 1 && !s.hasFloods() {
		var names []string
		for _, f := range floods() {
			names = append(names, f.name)
		}
		return fmt.Errorf("no row of the part isolation passes -match and -only; the side etcd has only those of nats.go:\n  %s", strings.Join(names, "\n  "))
	}

	if s.chart != "" {
		dir := filepath.Dir(s.chart)
		if info, err := os.Stat(dir); err != nil || !info.IsDir() {
			return fmt.Errorf("-chart %s: create the directory %s first", s.chart, dir)
		}
	}
	return nil
}

func listRows(rows []clientRow) string {
	var list strings.Builder
	for _, row := range rows {
		fmt.Fprintf(&list, "\n  %s (%s)", row.name(), strings.Join(row.sides(), " and "))
	}
	return list.String()
}
