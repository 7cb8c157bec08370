package main

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"math"
	"net/http"
	"path/filepath"
	"runtime"
	"slices"
	"time"

	"go.opentelemetry.io/collector/pdata/pcommon"
	"go.opentelemetry.io/collector/pdata/ptrace"
	tracepb "go.opentelemetry.io/proto/otlp/trace/v1"
	"google.golang.org/protobuf/proto"

	"nekoq/services/operation"
	"nekoq/services/testkit/shoptraces"
	"nekoq/traces/api"
)

const (
	batchSpans     = 512
	shopServices   = 10
	spansPerSecond = 20_000 // background load of measurePutsWithSpans
)

// traceRig is one node that receives the spans of a shop over OTLP/HTTP.
type traceRig struct {
	*nekoqSide
	shop    *shoptraces.Generator
	batches int
}

func (s *settings) startTraceRig(ctx context.Context, name string) (*traceRig, error) {
	unlimited := *s
	unlimited.set = append([]string{"traces.max_records_per_second=100000000"}, s.set...)
	node, err := unlimited.startCluster(ctx, name, 1)
	return &traceRig{nekoqSide: node, shop: shoptraces.New(1)}, err
}

// nextBatch returns new spans of the next service, and the request that carries them.
func (r *traceRig) nextBatch() (ptrace.SpanSlice, []byte) {
	td := r.shop.Batch(fmt.Sprint("shop-", r.batches%shopServices), batchSpans/shoptraces.SpansPerRequest, time.Now())
	r.batches++
	request, _ := new(ptrace.ProtoMarshaler).MarshalTraces(td) // it cannot fail
	return td.ResourceSpans().At(0).ScopeSpans().At(0).Spans(), request
}

// export sends an OTLP request, and fails unless every span is accepted. On success the response is empty
// or has an empty partial_success.
func (r *traceRig) export(ctx context.Context, request []byte) error {
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, r.nodes[0].URL("/v1/traces"), bytes.NewReader(request))
	if err != nil {
		return err
	}
	req.Header.Set("Content-Type", "application/x-protobuf")
	res, err := r.nodes[0].Do(req)
	if err != nil {
		return err
	}
	defer res.Body.Close()

	body, err := io.ReadAll(res.Body)
	if err == nil && (res.StatusCode != http.StatusOK || len(body) > 2) {
		err = fmt.Errorf("export: %s: %q", res.Status, body)
	}
	return err
}

func (r *traceRig) getJSON(ctx context.Context, path string, response any) error {
	body, err := r.nodes[0].Get(ctx, path)
	if err != nil {
		return err
	}
	return json.Unmarshal(body, response)
}

// measureSpanIngestion measures the CPU time and disk space per span, and the error of the percentiles.
func (s *settings) measureSpanIngestion(ctx context.Context) error {
	r, err := s.startTraceRig(ctx, "spans")
	if err != nil {
		return err
	}
	defer r.close()

	var (
		ours, theirs []float64
		protoBytes   int
		durations    = map[string][]time.Duration{} // the first service's span durations, by operation
		batches      = s.spanCount / batchSpans
	)
	for range s.rounds {
		var last [][]byte
		start := r.cpu()
		for range batches {
			first := r.batches%shopServices == 0
			spans, request := r.nextBatch()
			if err := r.export(ctx, request); err != nil {
				return err
			}
			protoBytes, last = protoBytes+len(request), append(last[max(0, len(last)-15):], request)
			for _, span := range spans.All() {
				if first {
					durations[span.Name()] = append(durations[span.Name()], time.Duration(span.EndTimestamp()-span.StartTimestamp()))
				}
			}
		}
		node := r.cpu() - start

		unmarshal, err := unmarshalCPU(last, batches)
		if err != nil {
			return err
		}
		count := float64(batches * batchSpans)
		ours, theirs = append(ours, node.Seconds()*1e6/count), append(theirs, unmarshal.Seconds()*1e6/count)
	}

	worst, err := r.percentileError(ctx, durations)
	if err != nil {
		return err
	}
	_, memory := r.nodes[0].Memory()
	r.nodes[0].Stop() // stopping writes the last index
	diskBytes, err := dirBytes(filepath.Join(r.nodes[0].Dir, "traces"))
	if err != nil {
		return err
	}

	count := float64(r.batches * batchSpans)
	fmt.Printf("\n## %.0f spans over OTLP/HTTP in batches of %d; the node then has %d MiB\n\n", count, batchSpans, memory>>20)
	w := newTable()
	fmt.Fprintln(w, "\tnekoq\tbeside\tresult\tgoal")
	fmt.Fprintf(w, "CPU time of a span\t%.2f µs\tproto.Unmarshal %.2f µs\t%.2f\tat most 1.5\n",
		medianOf(ours), medianOf(theirs), medianOf(ours)/medianOf(theirs))
	fmt.Fprintf(w, "disk for a span\t%.0f bytes\tprotobuf %.0f bytes\t%.2f\tat most 0.2\n",
		float64(diskBytes)/count, float64(protoBytes)/count, float64(diskBytes)/float64(protoBytes))
	fmt.Fprintf(w, "worst error of p50, p95 and p99\t%d operations\texact values\t%.2f %%\tat most 2 %%\n", len(durations), 100*worst)
	return w.Flush()
}

// unmarshalCPU returns the CPU time of decoding count requests with the generated OTLP types. TracesData
// has the wire format of a request, and needs no gRPC.
func unmarshalCPU(requests [][]byte, count int) (time.Duration, error) {
	runtime.GC()
	start := ownCPU()
	for i := range count {
		if err := proto.Unmarshal(requests[i%len(requests)], new(tracepb.TracesData)); err != nil {
			return 0, err
		}
	}
	return ownCPU() - start, nil
}

// percentileError returns the largest relative error of a percentile of the first service's operations.
func (r *traceRig) percentileError(ctx context.Context, durations map[string][]time.Duration) (worst float64, err error) {
	var metrics api.Metrics
	if err := r.getJSON(ctx, "/v1/traces/metrics?service=shop-0&since=24h", &metrics); err != nil {
		return 0, err
	}
	if len(metrics.Operations) != len(durations) {
		return 0, fmt.Errorf("the metrics have %d operations, want %d", len(metrics.Operations), len(durations))
	}

	for _, op := range metrics.Operations {
		exact := slices.Sorted(slices.Values(durations[op.Name]))
		if op.Count != float64(len(exact)) {
			return 0, fmt.Errorf("operation %q has a count of %g, want %d", op.Name, op.Count, len(exact))
		}
		for percent, got := range map[int]operation.Duration{50: op.P50, 95: op.P95, 99: op.P99} {
			worst = max(worst, math.Abs(float64(got)/float64(exact[(len(exact)*percent+99)/100-1])-1))
		}
	}
	return worst, nil
}

func dirBytes(dir string) (sum int64, err error) {
	err = filepath.WalkDir(dir, func(_ string, entry fs.DirEntry, err error) error {
		if err != nil || entry.IsDir() {
			return err
		}
		info, err := entry.Info()
		if err == nil {
			sum += info.Size()
		}
		return err
	})
	return sum, err
}

// measureTraceLookup compares the time of getting a trace on two nodes, one of which has ten times the spans.
func (s *settings) measureTraceLookup(ctx context.Context) error {
	var (
		rigs [2]*traceRig
		ids  [2][]pcommon.TraceID // one trace ID per batch
	)
	for i, count := range []int{s.spanCount, 10 * s.spanCount} {
		r, err := s.startTraceRig(ctx, fmt.Sprint("trace-", count))
		if err != nil {
			return err
		}
		defer r.close()
		rigs[i] = r

		for range count / batchSpans {
			spans, request := r.nextBatch()
			if err := r.export(ctx, request); err != nil {
				return err
			}
			ids[i] = append(ids[i], spans.At(r.batches%batchSpans).TraceID())
		}
	}

	var p50, cpu [2][]float64
	for range s.rounds {
		for i, r := range rigs {
			result, err := runLoad(ctx, 1, s.duration, func(ctx context.Context, _, n int) error {
				const stride = 7919 // a prime, so that old and new traces alternate
				return r.getTrace(ctx, ids[i][n*stride%len(ids[i])])
			}, r.cpu)
			if err != nil {
				return err
			}
			p50[i], cpu[i] = append(p50[i], result.p50.Seconds()*1e6), append(cpu[i], result.microsPerOp(result.server))
		}
	}

	fmt.Print("\n## A trace by ID\n\n")
	w := newTable()
	fmt.Fprintln(w, "spans stored\tp50 µs\tserver µs\tmemory MiB")
	for i, r := range rigs {
		_, memory := r.nodes[0].Memory()
		fmt.Fprintf(w, "%d\t%.0f\t%.0f\t%d\n", r.batches*batchSpans, medianOf(p50[i]), medianOf(cpu[i]), memory>>20)
	}
	fmt.Fprintf(w, "ratio (goal: at most 2)\t%.2f\t%.2f\n", medianOf(p50[1])/medianOf(p50[0]), medianOf(cpu[1])/medianOf(cpu[0]))
	return w.Flush()
}

func (r *traceRig) getTrace(ctx context.Context, id pcommon.TraceID) error {
	var trace api.Trace
	err := r.getJSON(ctx, "/v1/traces/"+id.String(), &trace)
	if err == nil && len(trace.Spans) != shoptraces.SpansPerRequest {
		err = fmt.Errorf("trace %s has %d spans, want %d", id, len(trace.Spans), shoptraces.SpansPerRequest)
	}
	return err
}

// measurePutsWithSpans compares the p99 of puts with and without a steady flow of spans.
func (s *settings) measurePutsWithSpans(ctx context.Context) error {
	r, err := s.startTraceRig(ctx, "puts-beside-spans")
	if err != nil {
		return err
	}
	defer r.close()

	// The requests are made beforehand, so that their CPU time does not delay the puts.
	requests := make([][]byte, 100)
	for i := range requests {
		_, requests[i] = r.nextBatch()
	}
	value := make([]byte, 256)
	put := func(ctx context.Context, w, _ int) error { return r.put(ctx, fmt.Sprint("put/", w), value) }

	var baseline, withSpans, rates []float64
	for range s.rounds {
		result, err := runLoad(ctx, regularCallers, s.duration, put, nil)
		if err != nil {
			return err
		}
		baseline = append(baseline, result.p99.Seconds()*1e6)

		stop := r.startExporting(ctx, requests)
		result, err = runLoad(ctx, regularCallers, s.duration, put, nil)
		rate, exportErr := stop()
		if err := errors.Join(err, exportErr); err != nil {
			return err
		}
		withSpans, rates = append(withSpans, result.p99.Seconds()*1e6), append(rates, rate)
	}

	fmt.Printf("\n## p99 of the puts of %d callers\n\n", regularCallers)
	w := newTable()
	fmt.Fprintf(w, "alone\t%.0f µs\nbeside %.0f spans a second\t%.0f µs\n", medianOf(baseline), medianOf(rates), medianOf(withSpans))
	fmt.Fprintf(w, "ratio (goal: at most 1.5)\t%.2f\n", medianOf(withSpans)/medianOf(baseline))
	return w.Flush()
}

// startExporting exports spansPerSecond in the background. stop ends the export and returns the achieved rate.
func (r *traceRig) startExporting(ctx context.Context, requests [][]byte) (stop func() (float64, error)) {
	loopCtx, cancel := context.WithCancel(ctx)
	start, sent, done := time.Now(), 0, make(chan error, 1)
	go func() {
		var err error
		for ; err == nil && loopCtx.Err() == nil; sent++ {
			err = r.export(ctx, requests[sent%len(requests)])
			pause(loopCtx, time.Until(start.Add(time.Duration(sent+1)*batchSpans*time.Second/spansPerSecond)))
		}
		done <- err
	}()

	return func() (float64, error) {
		cancel()
		err := <-done
		return float64(sent*batchSpans) / time.Since(start).Seconds(), err
	}
}
