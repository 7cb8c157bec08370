package mesh

import (
	"context"
	"encoding/binary"
	"time"

	"nekoq/internal/sleep"
	"nekoq/internal/wake"
	"nekoq/naming/internal/registry"
	"nekoq/services/record"
	"nekoq/services/wire"
)

// Serve registers the replication methods on the peer port.
func (m *Mesh) Serve(mux *wire.Mux) {
	mux.Streaming(methodChanges, "naming.changes", m.sendChanges)
	mux.Streaming(methodCopy, "naming.copy", m.sendCopy)
	mux.Streaming(methodLock, "naming.lock", m.serveLock)
	mux.Unary(methodDigest, "naming.digest", func(_ context.Context, _, dst []byte) ([]byte, error) {
		return digestResponse{m.advertisedState(), m.isRestored(), m.reg.Digest()}.append(dst), nil
	})
	mux.Unary(methodPing, "naming.ping", func(_ context.Context, _, dst []byte) ([]byte, error) { return dst, nil })
	mux.Unary(methodPush, "naming.tell", func(_ context.Context, payload, dst []byte) ([]byte, error) {
		r := record.NewReader(payload)
		from := string(r.Bytes())
		_, err := m.reg.Merge(r.Rest(), from, false /* isCopy */, nil)
		return dst, err
	})
}

// sendChanges streams the change log to a peer in batches, omitting the changes that the peer receives directly.
func (m *Mesh) sendChanges(ctx context.Context, payload []byte, send func(msg []byte) error) error {
	req, err := readChangesRequest(payload)
	if err != nil {
		return err
	}
	var buf []byte
	sendMessage := func(c changesMessage) error {
		c.run = m.reg.Run()
		buf = c.append(buf[:0])
		return send(buf)
	}

	pos, sentPos, opened := req.pos, req.pos, false
	gap := req.run != m.reg.Run()
	for {
		// An outdated table could revive removed instances, so send no entries until it is resynchronized.
		if m.advertisedState() == stateOutdated {
			if err := sendMessage(changesMessage{gap: true, pos: m.reg.Position()}); err != nil {
				return err
			}
			for m.advertisedState() == stateOutdated {
				if !sleep.For(ctx, 10*batchInterval) {
					return ctx.Err()
				}
			}
			gap = true
		}

		var chunk []byte
		if !gap {
			var ok bool
			chunk, pos, ok = m.reg.Changes(pos, req.node, req.direct, changesChunkBytes)
			gap = !ok
		}
		if gap {
			pos = m.reg.Position()
		}
		if gap || !opened || chunk != nil || pos-sentPos > 1<<14 {
			if err := sendMessage(changesMessage{gap: gap, pos: pos, chunk: chunk}); err != nil {
				return err
			}
			sentPos, opened, gap = pos, true, false
		}
		if len(chunk) >= changesChunkBytes {
			continue
		}

		sent := time.Now()
		if !wake.Wait(ctx, m.reg.Wait(pos)) {
			return ctx.Err()
		}
		if !sleep.For(ctx, batchInterval-time.Since(sent)) {
			return ctx.Err()
		}
	}
}

func (m *Mesh) sendCopy(_ context.Context, payload []byte, send func(msg []byte) error) error {
	wanted, err := readBuckets(payload)
	if err != nil {
		return err
	}
	return m.sendBuckets(wanted, send)
}

func (m *Mesh) sendBuckets(wanted *[registry.Buckets]bool, send func(chunk []byte) error) error {
	var c registry.Cursor
	for {
		chunk := m.reg.Copy(&c, copyChunkBytes, wanted)
		if chunk == nil {
			return nil
		}
		if err := send(chunk); err != nil {
			return err
		}
	}
}

// The messages of the replication protocol follow. Decoders accept bytes after the known fields, so that
// nodes of different versions interoperate.

func withSender(node string, body []byte) []byte {
	return append(record.AppendBytes(make([]byte, 0, len(node)+1+len(body)), node), body...)
}

// changesRequest opens a stream of the changes starting at pos.
type changesRequest struct {
	node   string // the requesting node
	run    uint64 // the process whose change log pos refers to; see registry.Registry.Run
	pos    uint64
	direct []string // the other nodes that the requester follows directly
}

func (req changesRequest) append(b []byte) []byte {
	b = record.AppendUints(record.AppendBytes(b, req.node), req.run, req.pos, uint64(len(req.direct)))
	for _, id := range req.direct {
		b = record.AppendBytes(b, id)
	}
	return b
}

func readChangesRequest(b []byte) (req changesRequest, err error) {
	r := record.NewReader(b)
	req.node, req.run, req.pos = string(r.Bytes()), r.Uint(), r.Uint()
	req.direct = make([]string, r.Count())
	for i := range req.direct {
		req.direct[i] = string(r.Bytes())
	}
	r.Rest()
	return req, r.Err("a request for changes")
}

// changesMessage is one message of the change stream.
type changesMessage struct {
	gap   bool // the changes before pos are unavailable and must be copied
	run   uint64
	pos   uint64
	chunk []byte
}

func (c changesMessage) append(b []byte) []byte {
	return append(record.AppendUints(record.AppendBool(b, c.gap), c.run, c.pos), c.chunk...)
}

func readChanges(b []byte) (c changesMessage, err error) {
	r := record.NewReader(b)
	c.gap, c.run, c.pos = r.Bool(), r.Uint(), r.Uint()
	c.chunk = r.Rest()
	return c, r.Err("changes from another node")
}

type digestResponse struct {
	state    int32
	restored bool
	digest   registry.Digest
}

func (resp digestResponse) append(b []byte) []byte {
	b = append(b, byte(resp.state))
	for _, v := range resp.digest {
		b = binary.BigEndian.AppendUint64(b, v)
	}
	return record.AppendBool(b, resp.restored)
}

func readDigest(b []byte) (resp digestResponse, err error) {
	r := record.NewReader(b)
	resp.state = int32(r.Byte())
	for i := range resp.digest {
		if v := r.Take(8); v != nil {
			resp.digest[i] = binary.BigEndian.Uint64(v)
		}
	}
	resp.restored = r.Bool()
	r.Rest()
	return resp, r.Err("the digest from another node")
}

func appendBuckets(b []byte, wanted *[registry.Buckets]bool) []byte {
	bits := make([]byte, registry.Buckets/8)
	for i, w := range wanted {
		if w {
			bits[i/8] |= 1 << (i % 8)
		}
	}
	return append(b, bits...)
}

func readBuckets(b []byte) (*[registry.Buckets]bool, error) {
	r := record.NewReader(b)
	bits := r.Take(registry.Buckets / 8)
	r.Rest()
	if err := r.Err("a request for a copy"); err != nil {
		return nil, err
	}
	out := &[registry.Buckets]bool{}
	for i := range out {
		out[i] = bits[i/8]&(1<<(i%8)) != 0
	}
	return out, nil
}
