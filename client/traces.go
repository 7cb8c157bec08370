package client

import (
	"context"
	"iter"
	"time"

	"nekoq/internal/backoff"
	"nekoq/services/errs"
	"nekoq/services/operation"
	"nekoq/traces/api"
)

const (
	// logPollWait is how long one request of FollowLogs waits for a record.
	logPollWait = 20 * time.Second
	// logRetryPause is the pause of FollowLogs after a temporary error.
	logRetryPause = time.Second
	// logPollLimit is the largest page that the server returns.
	logPollLimit = 1000
)

// Traces reads traces, span metrics and logs. Responses merge the data of all nodes, and name the
// nodes that did not respond in MissingNodes. Applications send their data with an OpenTelemetry SDK.
type Traces struct{ c *Client }

// Traces returns the API of traces, span metrics and logs.
func (c *Client) Traces() Traces { return Traces{c} }

// Get returns the spans of a trace, whose ID is 32 hexadecimal digits.
func (t Traces) Get(ctx context.Context, traceID string) (api.Trace, error) {
	return value(Call(ctx, t.c, &api.GetTrace, &api.TraceRequest{TraceID: traceID}))
}

// Find returns recent, slow or failed traces of a service, or the traces with some attributes (see [api.AttributeFilter]).
func (t Traces) Find(ctx context.Context, r api.FindRequest) (api.TraceList, error) {
	return value(Call(ctx, t.c, &api.FindTraces, &r))
}

// Services returns the requests, errors and latency of each service. The zero Period is the last hour.
func (t Traces) Services(ctx context.Context, p api.Period) (api.ServiceList, error) {
	return value(Call(ctx, t.c, &api.ListServices, &api.ServicesRequest{Period: p}))
}

// Metrics returns the span metrics of a service by time and by operation.
func (t Traces) Metrics(ctx context.Context, r api.MetricsRequest) (api.Metrics, error) {
	return value(Call(ctx, t.c, &api.GetMetrics, &r))
}

// Map returns the calls between services in a sample of traces.
func (t Traces) Map(ctx context.Context, p api.Period) (api.Map, error) {
	return value(Call(ctx, t.c, &api.GetMap, &api.MapRequest{Period: p}))
}

// Logs searches logs. With r.After it waits up to r.Wait for new records.
func (t Traces) Logs(ctx context.Context, r api.LogsRequest) (api.LogList, error) {
	if _, hasDeadline := ctx.Deadline(); !hasDeadline && r.Wait > 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, r.Waits()+t.c.cfg.Timeout)
		defer cancel()
	}
	return value(Call(ctx, t.c, &api.FindLogs, &r))
}

// FollowLogs yields the response to r, and then the matching records as they arrive, each once.
// A response may have no records.
//
// It yields every error. After a temporary one, such as a lost connection, it continues at its
// cursor unless the caller leaves the loop. It ends with any other error, with an error of the
// first request, and with ctx.
func (t Traces) FollowLogs(ctx context.Context, r api.LogsRequest) iter.Seq2[api.LogList, error] {
	return func(yield func(api.LogList, error) bool) {
		r := r // the sequence may be used again
		list, err := t.Logs(ctx, r)
		if !yield(list, err) || err != nil {
			return
		}

		r.After, r.Period, r.Limit, r.Wait = list.Cursor, api.Period{}, logPollLimit, operation.Duration(logPollWait)
		for {
			list, err := t.Logs(ctx, r)
			if !yield(list, err) {
				return
			}
			if err == nil {
				r.After = list.Cursor
				continue
			}

			if ctx.Err() != nil || t.c.ctx.Err() != nil || !isTemporaryReadError(err) {
				return
			}
			if err := t.c.sleep(ctx, backoff.Jitter(logRetryPause)); err != nil {
				yield(api.LogList{}, err)
				return
			}
		}
	}
}

func isTemporaryReadError(err error) bool {
	e := errs.From(err)
	return e.Retryable() || e.Code == errs.OutcomeUnknown || e.Code == errs.DeadlineExceeded
}

// Export sends spans and logs that are encoded as OTLP protobuf. A retry can store them twice.
func (t Traces) Export(ctx context.Context, r api.ExportRequest) (api.Exported, error) {
	return value(Call(ctx, t.c, &api.Export, &r))
}

// Sampling returns the default sampling rate and the services that have their own.
func (t Traces) Sampling(ctx context.Context) (api.SamplingList, error) {
	return value(Call(ctx, t.c, &api.ListSampling, &operation.Empty{}))
}

// SetSampling sets the share of traces, from 0 to 1, that a service should record. An empty
// service sets the default.
func (t Traces) SetSampling(ctx context.Context, service string, rate float64) error {
	_, err := Call(ctx, t.c, &api.SetSampling, &api.Sampling{SamplingRequest: api.SamplingRequest{Service: service}, Rate: rate})
	return err
}

// DeleteSampling returns a service to the default rate. An empty service resets the default.
func (t Traces) DeleteSampling(ctx context.Context, service string) error {
	_, err := Call(ctx, t.c, &api.DeleteSampling, &api.SamplingRequest{Service: service})
	return err
}
