package stats

import (
	"cmp"
	"regexp"

	"go.opentelemetry.io/collector/pdata/ptrace"
)

// longPollURL matches the long polls of NekoQ and Consul. The listed routes have wait in their body.
var longPollURL = regexp.MustCompile(
	`/v1/(.*[?&]wait=|(mq/queues/.+/(take|next)|scheduling/workers/.+/poll)(\?|$)|warehouse/(locks|elections)/)`)

// role says whether a span counts for the rate and latency of its service. The values are stored.
type role byte

const (
	roleNone    role = 0
	roleRequest role = 1

	// roleCall is a call that a service makes outside any request, such as a poll of its database. Hundreds of them
	// would hide the failures of a few requests, so they count only for a service that has no requests, such as a script.
	roleCall role = 2
)

func roleOf(span ptrace.Span) role {
	switch kind := span.Kind(); {
	case kind == ptrace.SpanKindServer:
		return roleRequest
	case kind != ptrace.SpanKindConsumer && !span.ParentSpanID().IsEmpty(), isWait(span):
		return roleNone
	case kind == ptrace.SpanKindClient, kind == ptrace.SpanKindProducer:
		return roleCall
	}
	return roleRequest
}

// isWait reports whether a span covers a wait for work, which takes longest when the service is idle.
// It reads the attributes of both the current and the earlier semantic conventions.
func isWait(span ptrace.Span) bool {
	attribute := func(key string) string {
		if value, ok := span.Attributes().Get(key); ok {
			return value.Str()
		}
		return ""
	}

	if cmp.Or(attribute("messaging.operation.type"), attribute("messaging.operation")) == "receive" {
		// Some libraries also call the handling of a message "receive". Such a span has the producer as its
		// parent, if that is traced. RabbitMQ has no blocking receive at all.
		return span.ParentSpanID().IsEmpty() && attribute("messaging.system") != "rabbitmq"
	}
	return span.Kind() == ptrace.SpanKindClient && longPollURL.MatchString(cmp.Or(attribute("url.full"), attribute("http.url")))
}
