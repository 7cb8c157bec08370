package mesh

import (
	"context"
	"encoding/binary"
	"time"

	"nekoq/internal/sleep"
	"nekoq/naming/internal/registry"
	"nekoq/services/record"
	"nekoq/services/wire"
)

// Serve adds the calls of other nodes to their port.
func (m *Mesh) Serve(mux *wire.Mux) {
	mux.Streaming(methodChanges, "naming.changes", m.sendChanges)
	mux.Streaming(methodCopy, "naming.copy", m.sendCopy)
	mux.Unary(methodDigest, "naming.digest", func(_ context.Context, _, dst []byte) ([]byte, error) {
		return digestAnswer{m.said(), m.reg.Digest()}.append(dst), nil
	})
	mux.Unary(methodTell, "naming.tell", func(_ context.Context, req, dst []byte) ([]byte, error) {
		r := record.NewReader(req)
		from := string(r.Bytes())
		_, err := m.reg.Merge(r.Rest(), from, false, nil)
		return dst, err
	})
}

// sendChanges tells another node what this one takes in, but for what that one has itself. What
// comes within a moment goes together.
func (m *Mesh) sendChanges(ctx context.Context, req []byte, send func(msg []byte) error) error {
	q, err := readChangesRequest(req)
	if err != nil {
		return err
	}
	var buf []byte
	tell := func(c changes) error {
		c.run = m.reg.Run()
		buf = c.append(buf[:0])
		return send(buf)
	}

	at, told, opened := q.at, q.at, false
	gap := q.run != m.reg.Run()
	for {
		// Who may have what has ended elsewhere tells nothing until it knows better.
		if m.said() == outdated {
			if err := tell(changes{gap: true, at: m.reg.Position()}); err != nil {
				return err
			}
			for m.said() == outdated {
				if !sleep.For(ctx, 10*pace) {
					return ctx.Err()
				}
			}
			gap = true
		}

		var chunk []byte
		if !gap {
			var ok bool
			chunk, at, ok = m.reg.Changes(at, q.node, q.has, changesBytes)
			gap = !ok
		}
		if gap {
			at = m.reg.Position()
		}
		if gap || !opened || chunk != nil || at-told > 1<<14 {
			if err := tell(changes{gap: gap, at: at, chunk: chunk}); err != nil {
				return err
			}
			told, opened, gap = at, true, false
		}
		if len(chunk) >= changesBytes {
			continue
		}

		sent := time.Now()
		select {
		case <-m.reg.Wait(at):
		case <-ctx.Done():
			return ctx.Err()
		}
		if !sleep.For(ctx, pace-time.Since(sent)) {
			return ctx.Err()
		}
	}
}

func (m *Mesh) sendCopy(_ context.Context, req []byte, send func(msg []byte) error) error {
	wanted, err := readBuckets(req)
	if err != nil {
		return err
	}
	var c registry.Cursor
	for {
		chunk := m.reg.Copy(&c, copyBytes, wanted)
		if chunk == nil {
			return nil
		}
		if err := send(chunk); err != nil {
			return err
		}
	}
}

// What travels. Nodes of two versions understand each other: what follows the known fields is
// left alone.

func appendFrom(node string, chunk []byte) []byte {
	return append(record.AppendBytes(make([]byte, 0, len(node)+1+len(chunk)), node), chunk...)
}

// changesRequest asks for what changes from a position on.
type changesRequest struct {
	node string // who asks
	run  uint64 // of the node that is asked, when the position was told
	at   uint64
	has  []string // nodes whose changes come there directly
}

func (q changesRequest) append(b []byte) []byte {
	b = record.AppendUints(record.AppendBytes(b, q.node), q.run, q.at, uint64(len(q.has)))
	for _, id := range q.has {
		b = record.AppendBytes(b, id)
	}
	return b
}

func readChangesRequest(b []byte) (q changesRequest, err error) {
	r := record.NewReader(b)
	q.node, q.run, q.at = string(r.Bytes()), r.Uint(), r.Uint()
	q.has = make([]string, r.Count())
	for i := range q.has {
		q.has[i] = string(r.Bytes())
	}
	r.Rest()
	return q, r.Err("a request for changes")
}

// changes is one message of the stream.
type changes struct {
	gap   bool // what was before at is not there any more
	run   uint64
	at    uint64
	chunk []byte
}

func (c changes) append(b []byte) []byte {
	return append(record.AppendUints(record.AppendBool(b, c.gap), c.run, c.at), c.chunk...)
}

func readChanges(b []byte) (c changes, err error) {
	r := record.NewReader(b)
	c.gap, c.run, c.at = r.Bool(), r.Uint(), r.Uint()
	c.chunk = r.Rest()
	return c, r.Err("changes from another node")
}

type digestAnswer struct {
	state  int32
	digest registry.Digest
}

func (a digestAnswer) append(b []byte) []byte {
	b = append(b, byte(a.state))
	for _, v := range a.digest {
		b = binary.BigEndian.AppendUint64(b, v)
	}
	return b
}

func readDigest(b []byte) (a digestAnswer, err error) {
	r := record.NewReader(b)
	a.state = int32(r.Byte())
	for i := range a.digest {
		if v := r.Take(8); v != nil {
			a.digest[i] = binary.BigEndian.Uint64(v)
		}
	}
	r.Rest()
	return a, r.Err("the digest from another node")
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
