package mq

import (
	"context"
	"fmt"
	"net/url"
	"strings"

	"nekoq/internal/clusterversion"
	"nekoq/mq/api"
	"nekoq/mq/internal/table/topology"
	"nekoq/services/errs"
	"nekoq/services/replica"
	"nekoq/services/state"
)

// checkTopicName validates a topic's name for its kind and level.
func checkTopicName(req *api.SetTopicRequest) error {
	if err := api.CheckResourceName("topic", req.Topic); err != nil {
		return err
	}

	switch plain := topology.IsPlainName(req.Topic); {
	case plain && isInbox(req.Topic+"."):
		return errs.Invalid("topic", req.Topic, "another name: _INBOX and _INBOX_ are reserved for replies")
	case !plain && (req.Kind == "log" || req.Level == api.AtMostOnce):
		return errs.Invalid("topic", req.Topic,
			"1 to 128 letters, digits, _ or -, because the name of an event log or at_most_once topic is a NATS subject")
	}
	return nil
}

// checkNameSupported rejects a name that a node of an older release would turn into a NATS subject.
func (s *Service) checkNameSupported(ctx context.Context, name string) error {
	if topology.IsPlainName(name) {
		return nil
	}
	return s.requireVersion(ctx, clusterversion.AMQP, fmt.Sprintf("the name %q, which is not 1 to 128 letters, digits, _ or -", name))
}

// requireVersion rejects a feature until all nodes are upgraded. The version never decreases, so only
// a rejection needs a linearizable read.
func (s *Service) requireVersion(ctx context.Context, needed uint32, feature string) (err error) {
	var version uint32
	for _, c := range []replica.Consistency{replica.Stale, replica.Linearizable} {
		version, err = replica.Read(ctx, s.replica, c, (*state.View).ClusterVersion)
		if err != nil || version >= needed {
			return err
		}
	}
	return state.ErrVersionTooOld(feature, needed, version)
}

// groupLabel names a group as QUEUE/GROUP, or as QUEUE for the default group, with the queue percent-encoded.
func groupLabel(queue, group string) string {
	return strings.TrimSuffix(url.PathEscape(queue)+"/"+group, "/")
}

// portalLink returns the path of the page of one of the "topics" or "queues".
func portalLink(kind, name string) string {
	if name == "." || name == ".." {
		name += "\x00" // keeps browsers from resolving the segment
	}
	return "/portal/messages/" + kind + "/" + url.PathEscape(name)
}
