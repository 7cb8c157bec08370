// Package otlp decodes, validates and encodes the messages of the OpenTelemetry protocol. It bounds
// what a request may cost before it decodes it.
//
// It holds no state. Package traces, its transports and the agent import it.
package otlp

import (
	"bytes"
	"context"
	"io"
	"net/http"
	"strings"

	"github.com/klauspost/compress/gzip"
	"google.golang.org/grpc/codes"

	"nekoq/services/errs"
	"nekoq/services/memory"
	"nekoq/traces/api"
)

// Signal is a kind of telemetry, named as in the path /v1/SIGNAL.
type Signal string

// The signals that NekoQ accepts.
const (
	Traces Signal = "traces"
	Logs   Signal = "logs"
)

// Format is an encoding, named by its content type.
type Format string

// The encodings of OTLP.
const (
	Protobuf Format = "application/x-protobuf"
	JSON     Format = "application/json"
)

// ViaHeader lists the clusters that have forwarded a request, separated by commas.
const ViaHeader = "Nekoq-Via"

// NoMetrics explains the rejection of the third signal, which SDKs send by default.
const NoMetrics = "NekoQ accepts OTLP traces and logs, but no metrics; set OTEL_METRICS_EXPORTER=none, or send them elsewhere with OTEL_EXPORTER_OTLP_METRICS_ENDPOINT"

// Request is an export request that has not been decoded.
type Request struct {
	Signal Signal
	Format Format
	Body   []byte
	Gzip   bool
}

// Decode measures the request, reserves the memory for it from the account of ctx, and decodes it.
func (r Request) Decode(ctx context.Context) (Batch, error) {
	body, err := r.inflate()
	if err != nil {
		return nil, err
	}

	reserve := func(bytes int) error { return memory.Reserve(ctx, bytes/memory.Copies) }
	if r.Gzip {
		if err := reserve(len(body)); err != nil {
			return nil, err
		}
	}
	if r.Format == JSON {
		if err := reserve(transcodeGrowth * len(body)); err != nil {
			return nil, err
		}
		if body, err = transcode(r.Signal, body); err != nil {
			return nil, err
		}
	}

	m, err := measure(r.Signal, body)
	if err != nil {
		return nil, err
	}
	if err := reserve(m.cost + len(body)); err != nil {
		return nil, err
	}
	if m.needsRepair {
		if err := reserve(repairGrowth * len(body)); err != nil {
			return nil, err
		}
		body = repair(nil, rootOf(r.Signal), body)
	}

	batch := newBatch(r.Signal)
	if err := batch.UnmarshalProto(body); err != nil {
		return nil, malformed(err.Error())
	}
	return batch, nil
}

func (r Request) inflate() ([]byte, error) {
	if !r.Gzip {
		return r.Body, nil
	}

	var body []byte
	z, err := gzip.NewReader(bytes.NewReader(r.Body))
	if err == nil {
		body, err = io.ReadAll(io.LimitReader(z, api.MaxRequestBytes+1))
	}
	switch {
	case err != nil:
		return nil, errs.New(errs.InvalidArgument, "body: not valid gzip, which Content-Encoding declares: %v", err)
	case len(body) > api.MaxRequestBytes:
		return nil, errs.New(errs.TooLarge, "body: exceeds the limit of %d bytes after decompression; send smaller batches", api.MaxRequestBytes)
	}
	return body, nil
}

func malformed(why string) error {
	const maxShown = 300
	return errs.New(errs.InvalidArgument, "body: not a valid OTLP request: %s", strings.ToValidUTF8(why[:min(len(why), maxShown)], "?"))
}

// Status returns the HTTP status and the gRPC code of an error. OTLP clients retry by these alone.
func Status(code errs.Code) (int, codes.Code) {
	info := errs.InfoOf(code)
	switch {
	case info.Status == http.StatusTooManyRequests:
		return info.Status, codes.Unavailable
	case info.Retryable:
		return http.StatusServiceUnavailable, codes.Unavailable
	}

	switch info.Status {
	case http.StatusBadRequest, http.StatusUnsupportedMediaType:
		return info.Status, codes.InvalidArgument
	case http.StatusUnauthorized:
		return info.Status, codes.Unauthenticated
	case http.StatusForbidden:
		return info.Status, codes.PermissionDenied
	case http.StatusNotFound:
		return info.Status, codes.Unimplemented
	case http.StatusConflict:
		return info.Status, codes.FailedPrecondition
	case http.StatusRequestEntityTooLarge:
		return info.Status, codes.ResourceExhausted
	case 499:
		return info.Status, codes.Canceled
	}
	return info.Status, codes.Internal
}
