package simulation

import (
	"context"
	"slices"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"go.opentelemetry.io/collector/pdata/pcommon"
	"go.opentelemetry.io/collector/pdata/ptrace"

	"nekoq/services/testkit/wait"
	"nekoq/traces/api"
)

var traceID = pcommon.TraceID{1}

// startTraces stores one span of a trace on each node. A query must return a member's span or name the
// member as missing. The span of a node that leaves the cluster goes with it.
func startTraces(w *workload) (check func()) {
	founders := slices.Clone(w.cluster.Nodes)
	query := func(ctx context.Context, a *actor) (missing []string, ok bool) {
		trace, err := a.Traces().Get(ctx, traceID.String())
		if !a.record(err, "get %d spans, missing %s", len(trace.Spans), trace.MissingNodes) {
			return nil, false
		}
		for i, n := range founders {
			found := slices.ContainsFunc(trace.Spans, func(span api.Span) bool { return span.Name == n.ID() })
			if w.members[i].Load() == n && found == slices.Contains(trace.MissingNodes, n.ID()) {
				w.Errorf("%s: the span of %s is present: %t, but the missing nodes are %s", a.name, n.ID(), found, trace.MissingNodes)
			}
		}
		return trace.MissingNodes, true
	}

	var readers []*actor
	for member := range clusterSize {
		readers = append(readers, w.newActor("reader", member))
		exportSpan(readers[member], member)
	}
	for member, a := range readers {
		a.repeat(time.Second, func(ctx context.Context, _ string) { query(ctx, a) })
		w.withoutQuorum = append(w.withoutQuorum, func() {
			if w.members[member].Load() == founders[member] {
				missing, _ := query(w.Context(), a)
				assert.GreaterOrEqual(w, len(missing), clusterSize-1, "nodes that %s misses in a total partition", a.name)
			}
		})
	}

	return func() {
		for _, a := range readers {
			wait.For(w, "a complete trace", func() bool {
				missing, ok := query(w.Context(), a)
				return ok && len(missing) == 0
			})
		}
	}
}

// exportSpan stores a span that is named after the actor's node.
func exportSpan(a *actor, member int) {
	traces := ptrace.NewTraces()
	span := traces.ResourceSpans().AppendEmpty().ScopeSpans().AppendEmpty().Spans().AppendEmpty()
	span.SetTraceID(traceID)
	span.SetSpanID(pcommon.SpanID{1, byte(member)})
	span.SetName(a.w.members[member].Load().ID())
	span.SetStartTimestamp(pcommon.NewTimestampFromTime(time.Now()))
	span.SetEndTimestamp(span.StartTimestamp())

	encoded, err := new(ptrace.ProtoMarshaler).MarshalTraces(traces)
	require.NoError(a.w, err)
	_, err = a.Traces().Export(a.w.Context(), api.ExportRequest{Service: "web", Traces: encoded})
	require.NoError(a.w, err)
}
