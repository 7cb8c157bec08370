package raftnode

import (
	"context"
	"encoding/binary"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"nekoq/services/errs"
	"nekoq/services/record"
	"nekoq/services/replica/internal/group"
)

// outcomeChunked marks a response to a forwarded batch that is too large for one frame, which can happen
// because transactions return what they read. The leader stores the response and sends only a header:
//
//	byte 3: response ID, length (uvarint)
//
// The follower then fetches the chunks from the same node with MethodForwardRest. Each request holds the
// ID and an offset (uvarint), and each response is one chunk.
const outcomeChunked byte = 3

const (
	// responseChunkBytes is the size of a chunk, and of the largest response that is sent directly. It is
	// well below the frame limit between nodes, which is at least 16 MiB.
	responseChunkBytes = 4 << 20
	// maxResponseBytes limits one stored response. A batch of 1,024 results of 32 MiB each would exceed
	// the leader's memory.
	maxResponseBytes = 512 << 20
	// maxStoredResponseBytes limits the total size of stored responses. Above it the oldest are evicted,
	// and their writes fail with outcome_unknown.
	maxStoredResponseBytes = 512 << 20
	// fetchTimeout is how long a stored response is kept without a chunk being fetched.
	fetchTimeout = 10 * time.Second
)

// responseStore holds large responses until followers have fetched them.
type responseStore struct {
	mu    sync.Mutex
	byID  map[uint64]*storedResponse
	order []uint64 // IDs, oldest first
	bytes int
}

type storedResponse struct {
	data   []byte
	expiry *time.Timer
}

// put stores data and appends to dst the header that is sent in its place.
func (s *responseStore) put(data, dst []byte) []byte {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.byID == nil {
		s.byID = map[uint64]*storedResponse{}
	}

	// Evict the oldest responses until data fits.
	for len(s.order) > 0 && s.bytes+len(data) > maxStoredResponseBytes {
		s.dropLocked(s.order[0])
	}

	id := rand.Uint64() // random, so that an ID from before a restart matches nothing
	s.byID[id] = &storedResponse{data: data, expiry: time.AfterFunc(fetchTimeout, func() { s.drop(id) })}
	s.order = append(s.order, id)
	s.bytes += len(data)

	dst = binary.AppendUvarint(append(dst, outcomeChunked), id)
	return binary.AppendUvarint(dst, uint64(len(data)))
}

// appendChunk appends the chunk at offset to dst. It deletes the response after its last chunk.
func (s *responseStore) appendChunk(id, offset uint64, dst []byte) ([]byte, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	stored := s.byID[id]
	if stored == nil || offset >= uint64(len(stored.data)) {
		return nil, errs.New(errs.NotFound, "the rest of the response is no longer available")
	}

	rest := stored.data[offset:]
	if len(rest) <= responseChunkBytes {
		s.dropLocked(id)
	} else {
		rest = rest[:responseChunkBytes]
		stored.expiry.Reset(fetchTimeout)
	}

	return append(dst, rest...), nil
}

func (s *responseStore) drop(id uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.dropLocked(id)
}

func (s *responseStore) dropLocked(id uint64) {
	stored := s.byID[id]
	if stored == nil {
		return
	}

	stored.expiry.Stop()
	delete(s.byID, id)
	s.bytes -= len(stored.data)
	if i := slices.Index(s.order, id); i >= 0 {
		s.order = slices.Delete(s.order, i, i+1)
	}
}

// serveForwardRest handles MethodForwardRest.
func (n *Node) serveForwardRest(_ context.Context, req, dst []byte) ([]byte, error) {
	r := record.NewReader(req)
	id, offset := r.Uint(), r.Uint()
	if r.Failed() || r.Len() > 0 {
		return nil, errs.New(errs.ProtocolViolation, "the request for the rest of a response cannot be decoded")
	}
	return n.responses.appendChunk(id, offset, dst)
}

// fetchFullResponse returns resp, or fetches the real response from node if resp is an outcomeChunked
// header. The batch has already been executed, so every error is outcome_unknown. A change of leader does
// not cancel the fetch, because the old leader holds the response.
func (n *Node) fetchFullResponse(node string, resp []byte) ([]byte, error) {
	if len(resp) == 0 || resp[0] != outcomeChunked {
		return resp, nil
	}

	r := record.NewReader(resp[1:])
	id, size := r.Uint(), r.Uint()
	if r.Failed() || r.Len() > 0 || size > maxResponseBytes {
		return nil, group.Unknown(fmt.Errorf("the header of a response of %d bytes cannot be decoded", size))
	}

	ctx, cancel := context.WithTimeout(n.ctx, n.cfg.LeaderPatience)
	defer cancel()
	full := make([]byte, 0, size)
	for uint64(len(full)) < size {
		req := binary.AppendUvarint(binary.AppendUvarint(nil, id), uint64(len(full)))
		chunk, err := n.peers.Call(ctx, node, MethodForwardRest, req)
		if err != nil {
			return nil, group.Unknown(err)
		}
		if len(chunk) == 0 || uint64(len(full)+len(chunk)) > size {
			return nil, group.Unknown(fmt.Errorf("invalid part of %d bytes in a response of %d bytes", len(chunk), size))
		}
		full = append(full, chunk...)
	}
	return full, nil
}
