package stats

import (
	"encoding/binary"
	"errors"
	"math"

	"github.com/DataDog/sketches-go/ddsketch"
	"github.com/DataDog/sketches-go/ddsketch/mapping"
	"github.com/DataDog/sketches-go/ddsketch/store"

	"nekoq/services/operation"
	"nekoq/traces/api"
)

// indexMapping has a relative error of 1 %. It is part of the stored format.
var indexMapping, _ = mapping.NewLogarithmicMapping(0.01)

// Summary describes a set of spans. Summaries merge without loss. The zero value is empty.
type Summary struct {
	Spans  uint64  // received, regardless of their weight
	Count  float64 // weighted
	Errors float64 // weighted

	sketch *ddsketch.DDSketch // of nanoseconds
}

func (s *Summary) durations() *ddsketch.DDSketch {
	if s.sketch == nil {
		s.sketch = ddsketch.NewDDSketchFromStoreProvider(indexMapping, store.BufferedPaginatedStoreConstructor)
	}
	return s.sketch
}

func (s *Summary) add(nanoseconds, weight float64, failed bool) {
	s.Spans++
	s.addWeight(nanoseconds, weight, failed)
}

// addWeight adds to the weight of a span that this summary, or another of its series, already has.
func (s *Summary) addWeight(nanoseconds, weight float64, failed bool) {
	s.Count += weight
	if failed {
		s.Errors += weight
	}
	_ = s.durations().AddWithCount(nanoseconds, weight) // both are in range
}

// Merge adds the spans of another summary.
func (s *Summary) Merge(other *Summary) {
	s.Spans += other.Spans
	s.Count += other.Count
	s.Errors += other.Errors
	_ = s.durations().MergeWith(other.durations()) // the mappings are equal
}

// Figures returns the counts and percentiles.
func (s *Summary) Figures() api.Figures {
	quantile := func(q float64) operation.Duration {
		// The sketch would round the rank down, and so hide the one slow span among a few.
		n := s.durations().GetCount()
		nearestRank := q*n - 1e-6
		value, err := s.durations().GetValueAtQuantile(nearestRank / max(n-1, nearestRank))
		if err != nil {
			return 0 // no spans
		}
		return operation.Duration(math.Round(value))
	}
	return api.Figures{Count: s.Count, Errors: s.Errors, P50: quantile(0.5), P95: quantile(0.95), P99: quantile(0.99)}
}

// Encode returns the form in which a summary is stored and sent to other nodes.
func (s *Summary) Encode() []byte {
	b := binary.AppendUvarint(make([]byte, 0, 64), s.Spans)
	b = binary.LittleEndian.AppendUint64(b, math.Float64bits(s.Count))
	b = binary.LittleEndian.AppendUint64(b, math.Float64bits(s.Errors))
	s.durations().Encode(&b, true)
	return b
}

// MergeEncoded adds the spans of an encoded summary.
func (s *Summary) MergeEncoded(b []byte) error {
	spans, n := binary.Uvarint(b)
	if n <= 0 || len(b) < n+16 {
		return errors.New("truncated span summary")
	}

	s.Spans += spans
	s.Count += math.Float64frombits(binary.LittleEndian.Uint64(b[n:]))
	s.Errors += math.Float64frombits(binary.LittleEndian.Uint64(b[n+8:]))
	return s.durations().DecodeAndMergeWith(b[n+16:])
}

// Summaries are summaries by name or time.
type Summaries[K comparable] map[K]*Summary

// At returns the summary of a key, which it adds if needed.
func (m Summaries[K]) At(key K) *Summary {
	s := m[key]
	if s == nil {
		s = new(Summary)
		m[key] = s
	}
	return s
}

// absorb adds a summary that the caller no longer uses.
func (m Summaries[K]) absorb(key K, s *Summary) {
	if existing := m[key]; existing != nil {
		existing.Merge(s)
	} else {
		m[key] = s
	}
}

// Encode encodes each summary.
func (m Summaries[K]) Encode() map[K][]byte {
	encoded := make(map[K][]byte, len(m))
	for key, s := range m {
		encoded[key] = s.Encode()
	}
	return encoded
}

// MergeEncoded adds what Encode returned.
func (m Summaries[K]) MergeEncoded(encoded map[K][]byte) error {
	for key, b := range encoded {
		if err := m.At(key).MergeEncoded(b); err != nil {
			return err
		}
	}
	return nil
}
