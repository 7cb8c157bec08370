package etcd

import (
	"bytes"
	"context"
	"errors"
	"io"
	"net/http"

	"github.com/grpc-ecosystem/grpc-gateway/v2/runtime"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"nekoq/services/doors"
	"nekoq/services/errs"
	"nekoq/services/grpcserver"
	"nekoq/services/memory"
)

// admitWork rejects new work while the node is in maintenance. A keep-alive continues running work.
func (s *Door) admitWork(ctx context.Context) error {
	if s.deps.Admit == nil {
		return nil
	}
	if err := s.deps.Admit(); err != nil && ctx.Value(keepAliveKey{}) == nil {
		return grpcError(ctx, err)
	}
	return nil
}

// requireLogin rejects an unauthenticated caller, who needs neither large requests nor idle streams.
func (s *Door) requireLogin(ctx context.Context) error {
	acc, err := s.resolveAccess(ctx, false /* final */)
	for retry := true; retry; retry = s.retryIfAuthChanged(ctx, &acc, &err) {
		if err == nil {
			err = acc.requireUser()
		}
	}
	return err
}

// maxElements limits one list of a request, and maxParts limits the total of its messages and list
// elements. The size limit is not enough: an empty element takes two bytes on the wire and a hundred when
// decoded.
func (c *Config) maxElements() int { return max(c.MaxTxnOps, 1024) }
func (c *Config) maxParts() int    { return 64 * c.maxElements() }

// maxNesting bounds messages within messages. A nested transaction takes two levels.
const maxNesting = 512

// checkMessage rejects an encoded request that has too many parts, before it is decoded into v.
func (s *Door) checkMessage(b []byte, v any) error {
	const maxUncheckedBytes = 1 << 10
	m, ok := v.(proto.Message)
	if !ok || len(b) <= maxUncheckedBytes {
		return nil
	}

	c := partCounter{maxElements: s.cfg.maxElements(), remaining: s.cfg.maxParts()}
	if c.fits(b, m.ProtoReflect().Descriptor(), 0) {
		return nil
	}
	if _, txn := v.(*pb.TxnRequest); txn {
		return rpctypes.ErrGRPCTooManyOps
	}
	return status.Errorf(codes.InvalidArgument, "etcdserver: a list in the request exceeds the limit of %d elements", c.maxElements)
}

// partCounter counts the messages and list elements of an encoded request.
type partCounter struct{ maxElements, remaining int }

// fits reports whether the encoded message b is within the limits. It accepts malformed input, which the
// decoder then rejects.
func (c *partCounter) fits(b []byte, desc protoreflect.MessageDescriptor, depth int) bool {
	var elements [8]int // indexed by field number; all list fields are below 8
	for len(b) > 0 {
		number, typ, tag := protowire.ConsumeTag(b)
		if tag < 0 {
			return true
		}
		size := protowire.ConsumeFieldValue(number, typ, b[tag:])
		if size < 0 {
			return true
		}
		value, f := b[tag:tag+size], desc.Fields().ByNumber(number)
		b = b[tag+size:]
		if f == nil || (!f.IsList() && f.Message() == nil) {
			continue
		}

		count := &elements[int(number)%len(elements)]
		*count++
		if f.Kind() == protoreflect.EnumKind { // enums may be packed
			*count += size - 1
		}
		if c.remaining--; c.remaining < 0 || *count > c.maxElements || depth > maxNesting {
			return false
		}
		if f.Message() != nil && typ == protowire.BytesType {
			if inner, _ := protowire.ConsumeBytes(value); !c.fits(inner, f.Message(), depth+1) {
				return false
			}
		}
	}
	return true
}

// admitJSON does for the JSON gateway what requireLogin and checkMessage do for gRPC. The
// gateway needs its own checks because it decodes a request before it calls the server.
func (s *Door) admitJSON(api *runtime.ServeMux) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		counted := io.TeeReader(r.Body, &doors.JSONCounter{MaxValues: 2 * s.cfg.maxParts(), MaxElements: s.cfg.maxElements()})
		if !isClientStream(r) {
			body, err := s.readJSON(api, r, counted)
			if err != nil {
				writeGatewayError(r.Context(), nil, nil, w, r, err)
				return
			}
			counted = bytes.NewReader(body)
		}

		inner := r.WithContext(r.Context())
		inner.Body = io.NopCloser(counted)
		api.ServeHTTP(w, inner)
	})
}

func isClientStream(r *http.Request) bool {
	return r.URL.Path == "/v3/watch" || r.URL.Path == "/v3/lease/keepalive"
}

// readJSON reads a body, and authenticates its sender as soon as it is known to be large.
func (s *Door) readJSON(api *runtime.ServeMux, r *http.Request, src io.Reader) ([]byte, error) {
	var body bytes.Buffer
	if r.ContentLength <= grpcserver.LargeRequest {
		if _, err := io.CopyN(&body, src, grpcserver.LargeRequest+1); err != nil {
			return body.Bytes(), bodyError(r, err)
		}
	}

	// Build the context that the server would get from the gateway: with the request's metadata, but
	// without the values of this connection.
	ctx, cancel := context.WithTimeout(s.ctx, requestTimeout)
	defer cancel()
	ctx, err := runtime.AnnotateIncomingContext(ctx, api, r, r.URL.Path)
	if err == nil {
		err = s.requireLogin(ctx)
	}
	if err != nil {
		return nil, err
	}

	_, err = body.ReadFrom(src)
	return body.Bytes(), bodyError(r, err)
}

// bodyError converts an error from reading the body of r to a gRPC status. It returns nil for io.EOF.
func bodyError(r *http.Request, err error) error {
	switch {
	case err == nil, err == io.EOF:
		return nil
	case errs.Has(err, errs.TooManyRequests):
		return rpctypes.ErrGRPCRequestTooManyRequests
	case errs.Has(err, errs.TooLarge) && r.URL.Path == "/v3/kv/txn":
		return rpctypes.ErrGRPCTooManyOps
	}
	if e, ok := errors.AsType[*errs.Error](err); ok {
		return status.Error(codes.InvalidArgument, "etcdserver: "+e.Message)
	}
	return status.Error(codes.InvalidArgument, err.Error())
}

// reserveJSONMemory reserves the memory for encoding a response as JSON. Only a read is rejected for lack
// of memory, because a write has already taken effect.
func reserveJSONMemory(ctx context.Context, _ http.ResponseWriter, m proto.Message) error {
	var isRead bool
	switch m := m.(type) {
	case *pb.RangeResponse:
		isRead = true
	case *pb.TxnResponse:
		isRead = hasOnlyRanges(m)
	default:
		return nil
	}

	err := memory.FromContext(ctx).Cover(int64(proto.Size(m)))
	if isRead {
		return grpcError(ctx, err)
	}
	return nil
}

func hasOnlyRanges(t *pb.TxnResponse) bool {
	for _, op := range t.Responses {
		if nested := op.GetResponseTxn(); op.GetResponseRange() == nil && (nested == nil || !hasOnlyRanges(nested)) {
			return false
		}
	}
	return true
}
