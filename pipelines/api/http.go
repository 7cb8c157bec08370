package api

import (
	"fmt"
	"maps"
	"net/url"
	"slices"
	"time"

	"golang.org/x/net/http/httpguts"

	"nekoq/services/errs"
	"nekoq/services/operation"
)

const (
	maxHTTPRate        = 6_000_000 // as for webhooks
	maxHTTPConcurrency = 64
)

// HTTPSink posts records as CloudEvents.
type HTTPSink struct {
	URL     Credential            `json:"url" doc:"URL to post to."`
	Headers map[string]Credential `json:"headers,omitempty" maxCount:"32" maxKeyBytes:"256" doc:"Additional request headers."`
	Secret  *Credential           `json:"secret,omitempty" doc:"Standard Webhooks signing key."`
	Batch   bool                  `json:"batch,omitempty" doc:"Send each batch as one request in the CloudEvents batch format, instead of one request for each record."`
	Timeout operation.Duration    `json:"timeout,omitempty" doc:"Time limit of a request, 100ms to 10m. Defaults to 30s."`

	Rate        int  `json:"rate,omitempty" doc:"Maximum requests per minute of the whole pipeline. Default 0 (no limit)."`
	Concurrency int  `json:"concurrency,omitempty" doc:"Concurrent requests of each task, 1 (the default) to 64. Each key keeps its order."`
	Unordered   bool `json:"unordered,omitempty" doc:"Also send records of one key concurrently. Requires a concurrency above 1."`
}

func (h *HTTPSink) validate() error {
	if err := checkURL("sink.http.url", &h.URL, httpSchemes); err != nil {
		return err
	}
	if _, err := url.Parse(h.URL.Value); err != nil {
		return rejected("sink.http.url", "the URL is malformed; percent-encode special characters")
	}
	if t := time.Duration(h.Timeout); t != 0 && (t < 100*time.Millisecond || t > 10*time.Minute) {
		return errs.Invalid("sink.http.timeout", h.Timeout, "100ms to 10m")
	}
	if h.Rate < 0 || h.Rate > maxHTTPRate {
		return errs.Invalid("sink.http.rate", h.Rate, fmt.Sprintf("0 (no limit) to %d requests per minute", maxHTTPRate))
	}
	if h.Concurrency < 0 || h.Concurrency > maxHTTPConcurrency {
		return errs.Invalid("sink.http.concurrency", h.Concurrency, fmt.Sprintf("1 to %d", maxHTTPConcurrency))
	}
	if h.Unordered && h.Concurrency < 2 {
		return rejected("sink.http.unordered", "set concurrency to 2 or more, or leave unordered out")
	}

	for _, name := range slices.Sorted(maps.Keys(h.Headers)) {
		if !httpguts.ValidHeaderFieldName(name) {
			return errs.Invalid("sink.http.headers", name, "the name of an HTTP header")
		}
		if !httpguts.ValidHeaderFieldValue(h.Headers[name].Value) {
			return rejected("sink.http.headers."+name, "remove the line breaks and control characters from the value")
		}
	}
	return nil
}
