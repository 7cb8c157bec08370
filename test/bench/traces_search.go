package main

import (
	"context"
	"fmt"
	"net/url"
	"path/filepath"
	"slices"
	"time"

	"nekoq/services/testkit/shoptraces"
	"nekoq/traces/api"
)

// searchesOfEachKind is the number of searches for one row of measureAttributeSearch.
const searchesOfEachKind = 20

// measureAttributeSearch measures searches of all services by attribute, and the disk space of the spans with their index.
func (s *settings) measureAttributeSearch(ctx context.Context) error {
	r, err := s.startTraceRig(ctx, "span-search")
	if err != nil {
		return err
	}
	defer r.close()

	var protoBytes int
	var paths []string // of one request in each batch; each has a random ID
	for range 10 * s.spanCount / batchSpans {
		spans, request := r.nextBatch()
		if err := r.export(ctx, request); err != nil {
			return err
		}
		path, _ := spans.At(shoptraces.SpansPerRequest - 1).Attributes().Get("url.path")
		protoBytes, paths = protoBytes+len(request), append(paths, path.Str())
	}

	count := float64(r.batches * batchSpans)
	fmt.Printf("\n## Traces by attribute among %.0f spans\n\n", count)
	w := newTable()
	fmt.Fprintln(w, "\tmedian ms\tslowest ms (goal: at most 2000)")
	for _, kind := range []struct {
		name    string
		matches bool
		filter  func(i int) string
	}{
		{"a rare value", true, func(i int) string { return "url.path=" + paths[i*len(paths)/searchesOfEachKind] }},
		{"no match", false, func(i int) string { return fmt.Sprint("url.path=/api/orders/none-", i) }},
		{"two common values", true, func(int) string { return "http.response.status_code=500 service.version=1.42.0" }},
	} {
		var times []float64
		for i := range searchesOfEachKind {
			start := time.Now()
			if err := r.search(ctx, kind.filter(i), kind.matches); err != nil {
				return err
			}
			times = append(times, time.Since(start).Seconds()*1e3)
		}
		fmt.Fprintf(w, "%s\t%.0f\t%.0f\n", kind.name, medianOf(times), slices.Max(times))
	}

	r.nodes[0].Stop() // stopping writes the last index
	diskBytes, err := dirBytes(filepath.Join(r.nodes[0].Dir, "traces"))
	if err != nil {
		return err
	}
	fmt.Fprintf(w, "\ndisk for a span: %.1f bytes, %.3f of its protobuf of %.0f bytes (goal: at most 0.2)\n",
		float64(diskBytes)/count, float64(diskBytes)/float64(protoBytes), float64(protoBytes)/count)
	return w.Flush()
}

// search fails unless the search is complete, and has matches exactly if it should.
func (r *traceRig) search(ctx context.Context, filter string, matches bool) error {
	var list api.TraceList
	err := r.getJSON(ctx, "/v1/traces?since=24h&attributes="+url.QueryEscape(filter), &list)
	if err == nil && (list.Incomplete || matches != (len(list.Traces) > 0)) {
		err = fmt.Errorf("the search for %s found %d traces (incomplete: %t)", filter, len(list.Traces), list.Incomplete)
	}
	return err
}
