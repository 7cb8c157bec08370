package mqtt

import (
	"context"
	"math"

	"nekoq/internal/share"
	"nekoq/mq/api"
	"nekoq/mq/internal/mqtttopic"
	"nekoq/mq/internal/table/mqtttable"
	"nekoq/services/auth"
	"nekoq/services/errs"
	"nekoq/services/replica"
	"nekoq/services/state"
)

// maxKeptPrefixes limits the prefixes that are in memory while the largest are searched. There can be millions.
const maxKeptPrefixes = 1024

// retainedUsage returns the size of the retained messages. It is 0 while the state cannot be read.
func (s *Service) retainedUsage(ctx context.Context) share.Usage {
	limit := share.Limit{Max: s.cfg.TotalRetainedBytes, Holders: share.Prefix, InBytes: true}
	usage := share.Usage{Limit: limit}
	_ = s.read(ctx, replica.Stale, func(view *state.View) error {
		total, err := mqtttable.ReadRetainedUsage(view)
		usage = s.retainers.Usage(limit, int64(total.Bytes), func() map[string]int64 { return largestPrefixes(view, limit) })
		return err
	})
	return usage
}

// largestPrefixes returns the sizes of some prefixes, among them the largest that could be read.
func largestPrefixes(view *state.View, limit share.Limit) map[string]int64 {
	kept := map[string]int64{}
	_ = mqtttable.ScanRetainedPrefixes(view, func(prefix string, bytes int64) {
		kept[prefix] = bytes
		if len(kept) < maxKeptPrefixes {
			return
		}

		largest := share.Measure(limit, kept).Largest
		clear(kept)
		for _, holder := range largest {
			kept[holder.Name] = holder.Amount
		}
	})
	return kept
}

func (s *Service) errRetainedFull(ctx context.Context) error {
	return errs.New(errs.QuotaExceeded, "too many retained messages: %s; delete some, or raise mq.mqtt.total_retained_bytes", s.retainedUsage(ctx))
}

func (s *Service) deleteRetained(ctx context.Context, req *api.DeleteMQTTRetainedRequest) (*api.MQTTRemoved, error) {
	switch {
	case req.Filter != "" && req.Topic != "":
		return nil, errs.Invalid("filter", req.Filter, "either a topic or a filter")
	case req.Filter != "":
		return s.deleteMatching(ctx, req.Filter)
	case !mqtttopic.IsName(req.Topic):
		return nil, errs.Invalid("topic", req.Topic, "an MQTT topic without wildcards, or else a filter")
	}

	if err := s.authorizeDeletion(ctx, req.Topic); err != nil {
		return nil, err
	}
	return s.remove(ctx, mqtttable.Remove{What: mqtttable.RemoveRetained, Name: req.Topic})
}

// authorizeDeletion checks that the caller may publish to some MQTT topics.
func (s *Service) authorizeDeletion(ctx context.Context, topics ...string) error {
	if !s.isEnforced() {
		return nil
	}

	demands := make([]auth.Demand, len(topics))
	for i, topic := range topics {
		demands[i] = s.onName(auth.Write, topic)
	}
	return auth.Ask(ctx, s.deps.Auth, demands)
}

// maxDeletedBytes limits the topics in the command that deletes their messages.
const maxDeletedBytes = 256 << 10

// deleteMatching deletes as many of the retained messages that match a filter as one command can.
func (s *Service) deleteMatching(ctx context.Context, filter string) (*api.MQTTRemoved, error) {
	if !mqtttopic.IsFilter(filter) {
		return nil, errs.Invalid("filter", filter, "an MQTT topic filter, in which + is a whole level and # the last one")
	}

	var topics []string
	scan := mqtttable.RetainedScan{Filter: filter}
	err := s.read(ctx, replica.Linearizable, func(view *state.View) error {
		bytes := 0
		_, err := scan.Next(view, math.MaxInt, s.now(view), func(topic string, _ *mqtttable.RetainedMessage) bool {
			if len(topics) == mqtttable.MaxRemoved || bytes >= maxDeletedBytes {
				return false
			}
			topics = append(topics, topic)
			bytes += len(topic)
			return true
		})
		return err
	})
	if err != nil || len(topics) == 0 {
		return &api.MQTTRemoved{}, err
	}

	err = s.authorizeDeletion(ctx, topics...)
	if errs.Has(err, errs.Forbidden) { // the denial names a topic that may be hidden from the caller
		return nil, errs.New(errs.Forbidden, "%s may not write every MQTT topic that %.200q matches; narrow the filter", auth.FromContext(ctx).Name, filter)
	}
	if err != nil {
		return nil, err
	}

	removed, err := s.remove(ctx, mqtttable.Remove{What: mqtttable.RemoveRetained, Name: filter, Topics: topics})
	if err != nil {
		return nil, err
	}

	removed.Deleted = len(topics)
	removed.More = !scan.Done
	return removed, nil
}
