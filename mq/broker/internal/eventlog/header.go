package eventlog

import (
	"maps"
	"math"
	"slices"
	"strings"

	"github.com/nats-io/nats.go"

	"nekoq/services/errs"
	"nekoq/services/record"
)

const (
	// maxHeaderBytes is JetStream's limit for all headers of a message, in the wire format.
	maxHeaderBytes = math.MaxUint16
	// headerDelimiters are the printable characters that nats.go does not send in a header's name.
	headerDelimiters = `"(),/:;<=>?@[\]{}`

	headerStart = "NATS/1.0\r\n"
	lineEnd     = "\r\n"
)

// headerSize returns the size of a message's headers in the wire format.
func headerSize(m *nats.Msg) int { return m.Size() - len(m.Subject) - len(m.Reply) - len(m.Data) }

// checkHeaders rejects the headers that a stream cannot store. number is that of the message in its batch.
func checkHeaders(m *nats.Msg, number int) error {
	for name := range m.Header {
		if name == "" || strings.ContainsFunc(name, isInvalidInName) {
			return errs.New(errs.InvalidArgument,
				"headers: message %d has the header %.80q, but in an event log a name consists of printable ASCII characters other than the space and %s",
				number, name, headerDelimiters).With(errs.Detail{Field: "headers"})
		}
	}

	if size := headerSize(m); size > maxHeaderBytes {
		return errs.New(errs.InvalidArgument,
			"headers: those of message %d have %d bytes, but an event log accepts at most %d; move the largest, %.80q, into the body",
			number, size, maxHeaderBytes, largestHeader(m.Header)).With(errs.Detail{Field: "headers"})
	}
	return nil
}

func isInvalidInName(r rune) bool {
	return r <= ' ' || r > '~' || strings.ContainsRune(headerDelimiters, r)
}

func largestHeader(header nats.Header) (largest string) {
	maxSize := 0
	for _, name := range slices.Sorted(maps.Keys(header)) {
		if size := len(name) + len(strings.Join(header[name], "")); size > maxSize {
			largest = name
			maxSize = size
		}
	}
	return largest
}

// reproduceHeader returns the block of size bytes from which nats.go has parsed header, with the names sorted.
// It knows the two forms that clients write, "name: value" and "name:value", and reports false for any other.
func reproduceHeader(header nats.Header, size int) (block []byte, ok bool) {
	if header == nil { // there is none, or it is malformed
		return nil, size == 0
	}

	block = encodeHeader(header, ": ", size)
	if len(block) != size {
		block = encodeHeader(header, ":", size)
	}
	return block, len(block) == size
}

func encodeHeader(header nats.Header, separator string, capacity int) []byte {
	block := append(make([]byte, 0, capacity), headerStart...)
	for _, name := range record.SortedKeys(nil, header) {
		for _, value := range header[name] {
			block = append(block, name...)
			block = append(block, separator...)
			block = append(block, value...)
			block = append(block, lineEnd...)
		}
	}
	return append(block, lineEnd...)
}
