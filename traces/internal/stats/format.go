package stats

import (
	"encoding/binary"
	"hash/crc32"

	"nekoq/services/record"
)

// A file is a sequence of frames, each with summaries of one service:
//
//	frame   = length:uint32 crc32c:uint32 payload
//	payload = service:bytes (operation:bytes role:byte summary:bytes)...
//
// A series may occur in many frames, and its value is their sum. The version is the suffix of the file's name.
const (
	fileSuffix  = ".v1"
	headerBytes = 8
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// frames holds the payload of each service.
type frames map[string][]byte

func (f frames) add(s series, summary []byte) {
	payload := f[s.service]
	if payload == nil {
		payload = record.AppendBytes(nil, s.service)
	}
	f[s.service] = appendEntry(payload, s, summary)
}

func appendEntry(payload []byte, s series, summary []byte) []byte {
	payload = append(record.AppendBytes(payload, s.operation), byte(s.role))
	return record.AppendBytes(payload, summary)
}

func (f frames) encode() (data []byte) {
	for _, payload := range f {
		data = appendFrame(data, payload)
	}
	return data
}

// byBucket encodes each summary for its minute, hour and day.
func byBucket(cells Summaries[cell]) map[bucket]frames {
	buckets := map[bucket]frames{}
	for key, summary := range cells {
		encoded := summary.Encode()
		for _, step := range Steps {
			b := bucket{step, step.floor(key.minute)}
			if buckets[b] == nil {
				buckets[b] = frames{}
			}
			buckets[b].add(key.series, encoded)
		}
	}
	return buckets
}

type frame struct {
	checksum uint32
	payload  []byte
}

func (f frame) intact() bool { return crc32.Checksum(f.payload, castagnoli) == f.checksum }

func appendFrame(data, payload []byte) []byte {
	data = binary.LittleEndian.AppendUint32(data, uint32(len(payload)))
	data = binary.LittleEndian.AppendUint32(data, crc32.Checksum(payload, castagnoli))
	return append(data, payload...)
}

// cutFrame returns the first frame of data if it is complete. It does not verify the checksum.
func cutFrame(data []byte) (f frame, rest []byte, ok bool) {
	if len(data) < headerBytes {
		return f, nil, false
	}
	length, rest := binary.LittleEndian.Uint32(data), data[headerBytes:]
	if length == 0 || uint64(length) > uint64(len(rest)) {
		return f, nil, false
	}
	return frame{binary.LittleEndian.Uint32(data[4:]), rest[:length]}, rest[length:], true
}

// decodeFrames visits the encoded summaries of the wanted services up to the first damaged frame,
// and reports whether there was none.
func decodeFrames(data []byte, wanted func(service string) bool, visit func(series, []byte) error) (intact bool) {
	for len(data) > 0 {
		frame, after, ok := cutFrame(data)
		if !ok {
			return false
		}
		data = after

		r := record.NewReader(frame.payload)
		service := string(r.Bytes())
		if !wanted(service) {
			continue
		}
		if !frame.intact() {
			return false
		}

		for r.Len() > 0 {
			s, summary := series{service, string(r.Bytes()), role(r.Byte())}, r.Bytes()
			if r.Failed() || visit(s, summary) != nil {
				return false
			}
		}
	}
	return true
}
