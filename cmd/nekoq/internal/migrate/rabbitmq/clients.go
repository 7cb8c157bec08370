package rabbitmq

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"

	"nekoq/cmd/nekoq/internal/migrate"
	"nekoq/cmd/nekoq/internal/migrate/accounts"
	"nekoq/internal/sleep"
	"nekoq/services/errs"
)

const (
	// consumerGrace is how long the consumers of a frozen broker get to acknowledge their messages.
	consumerGrace = 2 * time.Second
	// lockoutType tracks the earlier connection limit of each of RabbitMQ's virtual hosts that admits no
	// connections. It is valid only while isFrozen.
	lockoutType    = "connection limit"
	hostLimits     = "vhost-limits"
	maxConnections = "max-connections"
)

// closeClients closes the consumers of temporary queues last, so that they receive all that the others have published.
func (s *source) closeClients(ctx context.Context, run *migrate.Run, permissions []accounts.RabbitPermission) error {
	temporary, err := s.awaitEmptyTemporary(ctx, run)
	if err != nil {
		return err
	}
	last, err := s.consumersOf(ctx, temporary)
	if err != nil {
		return err
	}
	all, err := s.listClients(ctx, run.Report, permissions)
	if err != nil {
		return err
	}

	first := slices.DeleteFunc(all, func(name string) bool { return slices.Contains(last, name) })
	if err := s.closeConnections(ctx, first); err != nil || len(last) == 0 {
		return err
	}
	if !sleep.For(ctx, trackingDelay) {
		return ctx.Err()
	}
	if _, err := s.awaitEmptyTemporary(ctx, run); err != nil {
		return err
	}
	return s.closeConnections(ctx, last)
}

func (s *source) closeConnections(ctx context.Context, names []string) error {
	for _, name := range names {
		if _, err := s.request(ctx, http.MethodDelete, pathOf("connections", name)+withoutStatistics, nil); migrate.IgnoreNotFound(err) != nil {
			return err
		}
	}
	return nil
}

// consumersOf returns the connections of other programs that consume from the queues, as far as the statistics show.
func (s *source) consumersOf(ctx context.Context, queues []*queue) (names []string, _ error) {
	if len(queues) == 0 {
		return nil, nil
	}
	var consumers []struct {
		Queue   resource
		Tag     string `json:"consumer_tag"`
		Channel any    `json:"channel_details"` // an empty list while it is unknown
	}
	if err := s.get(ctx, "/consumers", &consumers); err != nil && !errs.Has(err, errs.FailedPrecond) { // statistics may be off
		return nil, err
	}

	for _, c := range consumers {
		channel, _ := c.Channel.(map[string]any)
		name, _ := channel["connection_name"].(string)
		isConsumed := func(q *queue) bool { return q.VHost == c.Queue.VHost && q.Name == c.Queue.Name }
		if name != "" && !strings.HasPrefix(c.Tag, "nekoq-migrate-") && slices.ContainsFunc(queues, isConsumed) {
			names = append(names, name)
		}
	}
	return names, nil
}

// evict closes the consumers that have reconnected and hold up the drain, and locks them out until endLockout.
// Read permissions cannot do this, since the command may share their user. It waits while closing a consumer could
// drop a message.
func (s *source) evict(ctx context.Context, run *migrate.Run, movable []*queue) error {
	var held, fragile []*queue
	for _, q := range s.synced.queues {
		switch {
		case s.mover.remaining(q) == 0:
		case q.AutoDelete || !slices.Contains(movable, q):
			fragile = append(fragile, q)
		default:
			held = append(held, q)
		}
	}
	if consumed, err := s.mover.withConsumers(ctx, fragile); err != nil || len(consumed) > 0 {
		return err
	}
	holders, err := s.consumersOf(ctx, held)
	if err != nil || len(holders) == 0 {
		return err
	}

	for _, q := range held {
		if err := s.lockOut(ctx, run, q.VHost); err != nil {
			return err
		}
	}
	return s.closeConnections(ctx, holders)
}

func (s *source) lockOut(ctx context.Context, run *migrate.Run, host string) error {
	limit, err := s.connectionLimit(ctx, host)
	if err != nil || limit == "0" {
		return err
	}
	if err := run.Track(ctx, migrate.Object{Type: lockoutType, Name: host, Data: []byte(limit)}); err != nil {
		return err
	}
	return s.setConnectionLimit(ctx, host, "0")
}

// endLockout restores the connection limits, except those that somebody has changed since.
func (s *source) endLockout(ctx context.Context, run *migrate.Run) error {
	for host, earlier := range run.Tracked(lockoutType) {
		limit, err := s.connectionLimit(ctx, host)
		if limit == "0" {
			err = s.setConnectionLimit(ctx, host, string(earlier))
		}
		if migrate.IgnoreNotFound(err) != nil {
			return err
		}
	}
	return nil
}

// connectionLimit returns "" if there is none.
func (s *source) connectionLimit(ctx context.Context, host string) (string, error) {
	var limits []struct{ Value map[string]json.Number }
	if err := s.get(ctx, pathOf(hostLimits, host), &limits); err != nil || len(limits) == 0 {
		return "", err
	}
	return limits[0].Value[maxConnections].String(), nil
}

func (s *source) setConnectionLimit(ctx context.Context, host, limit string) error {
	method := http.MethodPut
	body := fmt.Appendf(nil, `{"value": %s}`, limit)
	if limit == "" {
		method = http.MethodDelete
		body = nil
	}
	_, err := s.request(context.WithoutCancel(ctx), method, pathOf(hostLimits, host, maxConnections), body) // as in setWrite
	return err
}
