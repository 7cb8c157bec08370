package etcd

import (
	"slices"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"google.golang.org/protobuf/encoding/protowire"
)

// This file encodes and decodes the most frequent messages without reflection, at a tenth of the cost of
// the protobuf library. Anything that it does not support falls back to the library. Tests check that
// both give the same result.

// decodeFast decodes b into v. It returns false if the protobuf library must decode b instead. The byte
// fields of v alias b.
func decodeFast(b []byte, v any) bool {
	switch m := v.(type) {
	case *pb.PutRequest:
		return decodePut(b, m)
	case *pb.RangeRequest:
		return decodeRange(b, m)
	case *pb.DeleteRangeRequest:
		return decodeDelete(b, m)
	case *pb.LeaseKeepAliveRequest:
		return decodeFields(b, &m.ID)
	case *pb.TxnRequest:
		return decodeTxn(b, m)
	}
	return false
}

// wireField is the value of one protobuf field: a varint or bytes. Its store methods copy the value to
// dst, and report whether the field has the expected wire type.
type wireField struct {
	varint bool
	n      uint64
	b      []byte
}

func (f wireField) storeBool(dst *bool) bool {
	*dst = f.n != 0
	return f.varint
}

func (f wireField) storeBytes(dst *[]byte) bool {
	*dst = f.b
	return !f.varint
}

func storeInt[T ~int32 | ~int64](f wireField, dst *T) bool {
	*dst = T(f.n)
	return f.varint
}

// eachField calls fn for each field of b, and reports whether all were decoded. fn returns false for an
// unknown field or an unexpected wire type, which ends the iteration.
func eachField(b []byte, fn func(n protowire.Number, f wireField) bool) bool {
	for len(b) > 0 {
		num, typ, n := protowire.ConsumeTag(b)
		if n < 0 {
			return false
		}
		b = b[n:]

		var f wireField
		switch typ {
		case protowire.VarintType:
			f.varint = true
			f.n, n = protowire.ConsumeVarint(b)
		case protowire.BytesType:
			f.b, n = protowire.ConsumeBytes(b)
			f.b = f.b[:len(f.b):len(f.b)]
		default:
			return false
		}

		if n < 0 || !fn(num, f) {
			return false
		}
		b = b[n:]
	}
	return true
}

// decodeFields decodes the field with the number n into the pointer dst[n-1].
func decodeFields(b []byte, dst ...any) bool {
	return eachField(b, func(n protowire.Number, f wireField) bool {
		if int(n) > len(dst) {
			return false
		}
		switch v := dst[n-1].(type) {
		case *[]byte:
			return f.storeBytes(v)
		case *int64:
			return storeInt(f, v)
		case *int32:
			return storeInt(f, v)
		case *bool:
			return f.storeBool(v)
		}
		return false
	})
}

func decodePut(b []byte, m *pb.PutRequest) bool {
	return decodeFields(b, &m.Key, &m.Value, &m.Lease, &m.PrevKv, &m.IgnoreValue, &m.IgnoreLease)
}

func decodeRange(b []byte, m *pb.RangeRequest) bool {
	return decodeFields(b, &m.Key, &m.RangeEnd, &m.Limit, &m.Revision, (*int32)(&m.SortOrder), (*int32)(&m.SortTarget),
		&m.Serializable, &m.KeysOnly, &m.CountOnly, &m.MinModRevision, &m.MaxModRevision, &m.MinCreateRevision, &m.MaxCreateRevision)
}

func decodeDelete(b []byte, m *pb.DeleteRangeRequest) bool {
	return decodeFields(b, &m.Key, &m.RangeEnd, &m.PrevKv)
}

func decodeTxn(b []byte, m *pb.TxnRequest) bool {
	return eachField(b, func(n protowire.Number, f wireField) bool {
		if f.varint {
			return false
		}
		switch n {
		case 1:
			c := &pb.Compare{}
			m.Compare = append(m.Compare, c)
			return decodeCompare(f.b, c)
		case 2:
			op := &pb.RequestOp{}
			m.Success = append(m.Success, op)
			return decodeOp(f.b, op)
		case 3:
			op := &pb.RequestOp{}
			m.Failure = append(m.Failure, op)
			return decodeOp(f.b, op)
		}
		return false
	})
}

func decodeCompare(b []byte, m *pb.Compare) bool {
	return eachField(b, func(n protowire.Number, f wireField) bool {
		switch n {
		case 1:
			return storeInt(f, &m.Result)
		case 2:
			return storeInt(f, &m.Target)
		case 3:
			return f.storeBytes(&m.Key)

		case 4:
			m.TargetUnion = &pb.Compare_Version{Version: int64(f.n)}
			return f.varint
		case 5:
			m.TargetUnion = &pb.Compare_CreateRevision{CreateRevision: int64(f.n)}
			return f.varint
		case 6:
			m.TargetUnion = &pb.Compare_ModRevision{ModRevision: int64(f.n)}
			return f.varint
		case 7:
			m.TargetUnion = &pb.Compare_Value{Value: f.b}
			return !f.varint
		case 8:
			m.TargetUnion = &pb.Compare_Lease{Lease: int64(f.n)}
			return f.varint

		case 64:
			return f.storeBytes(&m.RangeEnd)
		}
		return false
	})
}

// decodeOp decodes one operation of a transaction. It leaves two cases to the protobuf library: nested
// transactions, whose depth the library limits, and an operation that occurs twice, which the library
// merges.
func decodeOp(b []byte, m *pb.RequestOp) bool {
	return eachField(b, func(n protowire.Number, f wireField) bool {
		if f.varint || m.Request != nil {
			return false
		}
		switch n {
		case 1:
			r := &pb.RangeRequest{}
			m.Request = &pb.RequestOp_RequestRange{RequestRange: r}
			return decodeRange(f.b, r)
		case 2:
			r := &pb.PutRequest{}
			m.Request = &pb.RequestOp_RequestPut{RequestPut: r}
			return decodePut(f.b, r)
		case 3:
			r := &pb.DeleteRangeRequest{}
			m.Request = &pb.RequestOp_RequestDeleteRange{RequestDeleteRange: r}
			return decodeDelete(f.b, r)
		}
		return false
	})
}

// encodeFast appends the encoding of v to b. It returns false if the protobuf library must encode v instead.
func encodeFast(b []byte, v any) ([]byte, bool) {
	switch m := v.(type) {
	case *pb.PutResponse:
		return appendPut(b, m), true
	case *pb.RangeResponse:
		return appendRange(b, m), true
	case *pb.RangeStreamResponse:
		return appendRangePart(b, m), true
	case *pb.DeleteRangeResponse:
		return appendDeleted(b, m), true
	case *pb.LeaseKeepAliveResponse:
		b = appendVarint(appendHeader(b, m.Header), 2, uint64(m.ID))
		return appendVarint(b, 3, uint64(m.TTL)), true
	case *pb.TxnResponse:
		return appendTxn(b, m)
	case *pb.WatchResponse:
		return appendWatch(b, m)
	}
	return b, false
}

func appendVarint(b []byte, num protowire.Number, v uint64) []byte {
	if v == 0 {
		return b
	}
	return protowire.AppendVarint(protowire.AppendTag(b, num, protowire.VarintType), v)
}

func appendBool(b []byte, num protowire.Number, v bool) []byte {
	return appendVarint(b, num, protowire.EncodeBool(v))
}

func appendBytes(b []byte, num protowire.Number, v []byte) []byte {
	if len(v) == 0 {
		return b
	}
	return protowire.AppendBytes(protowire.AppendTag(b, num, protowire.BytesType), v)
}

// appendMessage appends an embedded message. Its length prefix is known only after the body is written,
// so one byte is reserved, and the body is moved if the prefix needs more.
func appendMessage(b []byte, num protowire.Number, appendBody func(b []byte) []byte) []byte {
	b = append(protowire.AppendTag(b, num, protowire.BytesType), 0)
	start := len(b)
	b = appendBody(b)

	size := len(b) - start
	if size < 128 {
		b[start-1] = byte(size)
		return b
	}

	extra := protowire.SizeVarint(uint64(size)) - 1
	b = append(b, make([]byte, extra)...)
	copy(b[start+extra:], b[start:start+size])
	protowire.AppendVarint(b[:start-1], uint64(size))
	return b
}

func appendHeader(b []byte, h *pb.ResponseHeader) []byte {
	if h == nil {
		return b
	}
	return appendMessage(b, 1, func(b []byte) []byte {
		b = appendVarint(b, 1, h.ClusterId)
		b = appendVarint(b, 2, h.MemberId)
		b = appendVarint(b, 3, uint64(h.Revision))
		return appendVarint(b, 4, h.RaftTerm)
	})
}

func sizeVarint(num protowire.Number, v uint64) int {
	if v == 0 {
		return 0
	}
	return protowire.SizeTag(num) + protowire.SizeVarint(v)
}

func sizeBytes(num protowire.Number, v []byte) int {
	if len(v) == 0 {
		return 0
	}
	return protowire.SizeTag(num) + protowire.SizeBytes(len(v))
}

// appendKV appends a KeyValue. It computes the size first, because appendMessage would have to move a long value.
func appendKV(b []byte, num protowire.Number, kv *mvccpb.KeyValue) []byte {
	if kv == nil {
		return b
	}
	size := sizeBytes(1, kv.Key) + sizeVarint(2, uint64(kv.CreateRevision)) + sizeVarint(3, uint64(kv.ModRevision)) +
		sizeVarint(4, uint64(kv.Version)) + sizeBytes(5, kv.Value) + sizeVarint(6, uint64(kv.Lease))
	b = protowire.AppendVarint(protowire.AppendTag(b, num, protowire.BytesType), uint64(size))
	b = appendBytes(b, 1, kv.Key)
	b = appendVarint(b, 2, uint64(kv.CreateRevision))
	b = appendVarint(b, 3, uint64(kv.ModRevision))
	b = appendVarint(b, 4, uint64(kv.Version))
	b = appendBytes(b, 5, kv.Value)
	return appendVarint(b, 6, uint64(kv.Lease))
}

func appendPut(b []byte, m *pb.PutResponse) []byte {
	return appendKV(appendHeader(b, m.Header), 2, m.PrevKv)
}

func appendRange(b []byte, m *pb.RangeResponse) []byte {
	if len(m.Kvs) > 1 { // allocate once instead of growing repeatedly
		const overhead = 64
		size := overhead
		for _, kv := range m.Kvs {
			size += len(kv.GetKey()) + len(kv.GetValue()) + overhead
		}
		b = slices.Grow(b, size)
	}

	b = appendHeader(b, m.Header)
	for _, kv := range m.Kvs {
		b = appendKV(b, 2, kv)
	}
	return appendVarint(appendBool(b, 3, m.More), 4, uint64(m.Count))
}

func appendRangePart(b []byte, m *pb.RangeStreamResponse) []byte {
	if m.RangeResponse == nil {
		return b
	}
	return appendMessage(b, 1, func(b []byte) []byte { return appendRange(b, m.RangeResponse) })
}

func appendDeleted(b []byte, m *pb.DeleteRangeResponse) []byte {
	b = appendVarint(appendHeader(b, m.Header), 2, uint64(m.Deleted))
	for _, kv := range m.PrevKvs {
		b = appendKV(b, 3, kv)
	}
	return b
}

func appendTxn(b []byte, m *pb.TxnResponse) ([]byte, bool) {
	start := len(b)
	b = appendBool(appendHeader(b, m.Header), 2, m.Succeeded)
	for _, r := range m.Responses {
		known := true
		b = appendMessage(b, 3, func(b []byte) []byte {
			switch r := r.GetResponse().(type) {
			case *pb.ResponseOp_ResponseRange:
				return appendMessage(b, 1, func(b []byte) []byte { return appendRange(b, r.ResponseRange) })
			case *pb.ResponseOp_ResponsePut:
				return appendMessage(b, 2, func(b []byte) []byte { return appendPut(b, r.ResponsePut) })
			case *pb.ResponseOp_ResponseDeleteRange:
				return appendMessage(b, 3, func(b []byte) []byte { return appendDeleted(b, r.ResponseDeleteRange) })
			}
			known = false
			return b
		})
		if !known {
			return b[:start], false
		}
	}
	return b, true
}

// appendWatch encodes watch events and progress notifications. It returns false for the other responses,
// which are rare.
func appendWatch(b []byte, m *pb.WatchResponse) ([]byte, bool) {
	if m.Created || m.Canceled || m.CompactRevision != 0 || m.CancelReason != "" {
		return b, false
	}
	b = appendVarint(appendHeader(b, m.Header), 2, uint64(m.WatchId))
	b = appendBool(b, 7, m.Fragment)
	for _, e := range m.Events {
		b = appendMessage(b, 11, func(b []byte) []byte {
			b = appendVarint(b, 1, uint64(e.Type))
			return appendKV(appendKV(b, 2, e.Kv), 3, e.PrevKv)
		})
	}
	return b, true
}
