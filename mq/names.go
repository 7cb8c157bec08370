package mq

import (
	"net/url"
	"strings"

	"nekoq/mq/api"
	"nekoq/mq/internal/table/topology"
	"nekoq/services/errs"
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
