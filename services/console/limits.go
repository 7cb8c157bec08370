package console

import (
	"context"
	"fmt"

	"nekoq/internal/share"
)

// SharedLimit is a limit that teams share, and of which the operator is warned.
type SharedLimit struct {
	// Name identifies the limit. It is the key of its setting, if it has one.
	Name string
	// Items says what is counted, in the plural: "instances", "packages".
	Items string
	// Node is this node's ID if each node has a limit of its own, and empty for a limit of the cluster.
	Node string
	// Remedy and Link are those of the notice.
	Remedy string
	Link   string
	// Usage returns the current usage. It runs often, so it must be cheap while the limit is far away.
	Usage func(ctx context.Context) share.Usage
}

// Rule returns the rule that names the largest holders from 80 % of the limit.
func (l SharedLimit) Rule() Rule {
	return Rule{Code: "limit_nearly_reached", Judge: l.judge}
}

func (l SharedLimit) judge(ctx context.Context) []Notice {
	usage := l.Usage(ctx)
	limit := usage.Limit
	if !share.NearlyReached(limit.Max, usage.Used) {
		return nil
	}

	subject, items := l.Name, l.Items
	if l.Node != "" {
		subject += " on " + l.Node
		items += " on node " + l.Node
	}

	text := fmt.Sprintf("The %s are at %s of %s (%s)", items, limit.Format(usage.Used), limit.Format(limit.Max), l.Name)
	if holders := usage.ListLargest(); holders != "" {
		text += ": " + holders
	}

	notice := Notice{Code: "limit_nearly_reached", Severity: Warn, Subject: subject, Text: text, Remedy: l.Remedy, Link: l.Link}
	if usage.Used >= limit.Max {
		notice.Code, notice.Severity = "limit_reached", Bad
	}
	return []Notice{notice}
}
