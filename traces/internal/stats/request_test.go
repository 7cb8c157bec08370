package stats

import (
	"testing"

	"github.com/stretchr/testify/require"
	"go.opentelemetry.io/collector/pdata/pcommon"
	"go.opentelemetry.io/collector/pdata/ptrace"
)

func TestRolesOfSpans(t *testing.T) {
	type attributes = map[string]any
	const server, client, consumer = ptrace.SpanKindServer, ptrace.SpanKindClient, ptrace.SpanKindConsumer
	root, child := pcommon.SpanID{}, pcommon.SpanID{1}

	for _, c := range []struct {
		kind       ptrace.SpanKind
		parent     pcommon.SpanID
		attributes attributes
		want       role
	}{
		{server, child, nil, roleRequest},
		{client, child, nil, roleNone},
		{ptrace.SpanKindInternal, root, nil, roleRequest},
		{ptrace.SpanKindProducer, root, nil, roleCall},
		{consumer, root, attributes{"messaging.operation.type": "process"}, roleRequest},
		{client, root, attributes{"messaging.operation.type": "receive"}, roleNone},
		{consumer, root, attributes{"messaging.operation": "receive"}, roleNone},
		{consumer, child, attributes{"messaging.operation": "receive"}, roleRequest},
		{consumer, root, attributes{"messaging.operation": "receive", "messaging.system": "rabbitmq"}, roleRequest},
		{client, root, attributes{"url.full": "http://n1/v1/mq/queues/mail/take"}, roleNone},
		{client, root, attributes{"url.full": "http://n1/v1/scheduling/workers/w1/poll"}, roleNone},
		{client, root, attributes{"http.url": "http://n1/v1/warehouse/watch?prefix=a&wait=30s"}, roleNone},
		{client, root, attributes{"url.full": "http://n1/v1/mq/queues/mail/settle"}, roleCall},
		{client, root, attributes{"url.full": 7}, roleCall},
	} {
		span := ptrace.NewSpan()
		span.SetKind(c.kind)
		span.SetParentSpanID(c.parent)
		require.NoError(t, span.Attributes().FromRaw(c.attributes))

		require.Equal(t, c.want, roleOf(span), "%+v", c)
	}
}

func TestCallsAreExportedAsRequestsOnlyWithoutOthers(t *testing.T) {
	f := open(t, t.TempDir(), 0)
	asCall := func(_ int, span ptrace.Span) { span.SetKind(ptrace.SpanKindClient) }
	f.add("shop", 1, nil)
	f.add("shop", 5, asCall)
	f.add("script", 3, asCall)
	f.flush()

	counts := map[series]float64{}
	for key, summary := range f.exported.totals {
		counts[key] = summary.Count
	}
	require.Equal(t, map[series]float64{
		{"shop", "get", roleRequest}: 1, {"shop", "get", roleNone}: 5, {"script", "get", roleRequest}: 3,
	}, counts)
}
