package rabbitmq

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"strings"

	"nekoq/cmd/nekoq/internal/migrate"
	"nekoq/internal/vhost"
	"nekoq/mq/api"
	"nekoq/services/errs"
)

// hostType tracks NekoQ's virtual hosts that the migration writes to. Those that it has created have data.
const hostType = "virtual host"

// predatesHosts reports whether a release without virtual hosts began the migration. It may share / with other
// queues, which RabbitMQ's policies must not reach.
func predatesHosts(run *migrate.Run) bool {
	return len(run.Tracked(hostType)) == 0 && len(run.Tracked(createdType)) > 0
}

// scope says which virtual hosts move, and where to.
type scope struct {
	virtualHost string // empty for all
	into        string // empty to keep the name
}

func (s scope) includes(host string) bool { return s.virtualHost == "" || s.virtualHost == host }

func (s scope) target(host string) string { return cmp.Or(s.into, host) }

// stored returns NekoQ's name for an object of RabbitMQ.
func (s scope) stored(host, name string) string { return vhost.Join(s.target(host), name) }

// identity ends the identity of the source. It omits the target /, the only one that earlier releases had.
func (s scope) identity() string {
	switch target := s.target(s.virtualHost); target {
	case "":
		return "/*"
	case vhost.Default:
		return pathOf(s.virtualHost)
	default:
		return pathOf(s.virtualHost, target)
	}
}

// resume keeps a migration in / that has begun there.
func (s *scope) resume(identity string) {
	if earlier := (scope{cmp.Or(s.virtualHost, vhost.Default), vhost.Default}); s.into == "" && earlier.identity() == identity {
		*s = earlier
	}
}

// queuesPath lists the queues in the management API.
func (s scope) queuesPath() string { return strings.TrimSuffix(pathOf("queues", s.virtualHost), "/") }

// virtualHost is an item of the export.
type virtualHost struct {
	Name     string
	Metadata struct {
		Description      string
		Tags             any    // a list, or "undefined"
		DefaultQueueType string `json:"default_queue_type"`
	}
}

func (h *virtualHost) spec() (spec api.VirtualHostSpec) {
	if h.Metadata.DefaultQueueType == quorum {
		spec.DefaultQueueType = quorum
	}
	if h.Name != vhost.Default && h.Metadata.Description != "undefined" {
		spec.Description = h.Metadata.Description
	}
	tags, _ := h.Metadata.Tags.([]any)
	for _, tag := range tags {
		if text, _ := tag.(string); text != "" {
			spec.Tags = append(spec.Tags, text)
		}
	}
	return spec
}

// checkNoMerge rejects a virtual host that the migration would share with queues or exchanges of NekoQ.
func (s *source) checkNoMerge(ctx context.Context, run *migrate.Run, snap *snapshot) error {
	if s.merge || (s.virtualHost != "" && run.Record != nil) { // that one was checked when the migration began
		return nil
	}

	tracked := run.Tracked(hostType)
	for _, host := range slices.Sorted(maps.Keys(snap.hosts)) {
		if _, checked := tracked[host]; checked {
			continue
		}
		switch objects, err := objectsIn(ctx, run, host); {
		case err != nil:
			return err
		case len(objects) > 0:
			return errs.New(errs.FailedPrecond, "NekoQ's virtual host %q already has the %s %q; share the virtual host with --merge, or choose another with --into",
				host, objects[0].Kind, vhost.Local(objects[0].Name))
		}
	}
	return nil
}

// objectsIn names NekoQ's queues and exchanges in a virtual host. In /, it omits those of other protocols.
func objectsIn(ctx context.Context, run *migrate.Run, host string) (objects []api.Definition, _ error) {
	add := func(kind, name string, isAMQP bool) {
		if d := (api.Definition{Kind: kind, Name: name}); !isBuiltin(d) && (isAMQP || host != vhost.Default) {
			objects = append(objects, d)
		}
	}

	queues := &api.ListQueuesRequest{VirtualHost: host}
	for {
		page, err := migrate.Call(ctx, run, &api.ListQueues, queues)
		if err != nil {
			return nil, migrate.IgnoreNotFound(err)
		}
		for _, q := range page.Queues {
			add(api.QueueDefinition, q.Name, q.AMQP != nil)
		}
		if page.NextPageToken == "" {
			break
		}
		queues.PageToken = page.NextPageToken
	}

	topics := &api.ListTopicsRequest{VirtualHost: host}
	for {
		page, err := migrate.Call(ctx, run, &api.ListTopics, topics)
		if err != nil {
			return nil, err
		}
		for _, t := range page.Topics {
			add(api.ExchangeDefinition, t.Name, t.Exchange != nil)
		}
		if page.NextPageToken == "" {
			break
		}
		topics.PageToken = page.NextPageToken
	}
	return objects, nil
}

// createHosts creates the virtual hosts that NekoQ lacks. The others keep their settings.
func createHosts(ctx context.Context, run *migrate.Run, snap *snapshot) error {
	tracked := run.Tracked(hostType)
	for _, name := range slices.Sorted(maps.Keys(snap.hosts)) {
		req := &api.SetVirtualHostRequest{VirtualHost: name, VirtualHostSpec: snap.hosts[name]}
		host, err := migrate.Call(ctx, run, &api.GetVirtualHost, &api.GetVirtualHostRequest{VirtualHost: name})
		switch _, known := tracked[name]; {
		case errs.Has(err, errs.NotFound):
			if err = run.Track(ctx, migrate.Object{Type: hostType, Name: name, Data: []byte("created")}); err == nil {
				_, err = migrate.Call(ctx, run, &api.SetVirtualHost, req)
			}
		case err == nil && !known && !predatesHosts(run):
			if (host.DefaultQueueType == quorum) != (req.DefaultQueueType == quorum) {
				run.Report.Change(hostType, name, "it keeps the default queue type that it has in NekoQ")
			}
			err = run.Track(ctx, migrate.Object{Type: hostType, Name: name})
		}
		if err != nil {
			return err
		}
	}
	return nil
}
