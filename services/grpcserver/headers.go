package grpcserver

import (
	"encoding/base64"
	"fmt"
	"strconv"
	"strings"
	"time"

	"golang.org/x/net/http2/hpack"
	"google.golang.org/grpc/metadata"
)

// Limits of a header block. Sizes count the encoded bytes of all its frames.
const (
	// maxHeaderBlock is the size above which a request is rejected.
	maxHeaderBlock = 64 << 10
	// maxSkippedBlock is the size above which the connection is closed, and matches grpc-go's limit. Up
	// to it, an oversized block is still decoded, so that the HPACK tables stay in sync and the
	// connection's other requests can continue.
	maxSkippedBlock  = 16 << 20
	maxHeaderFields  = 256
	defaultTableSize = 4 << 10 // HPACK's default dynamic table
)

// requestHeader is a decoded header block. custom holds the fields that become gRPC metadata.
type requestHeader struct {
	method, path, contentType, encoding string
	authority, acceptEncoding           string        // only used for plain HTTP requests
	timeout                             time.Duration // 0 for none
	contentLength                       int64         // negative if absent
	custom                              []hpack.HeaderField
	numFields                           int
	grpcError                           string // why the block is invalid for gRPC, or ""
	tooLarge                            bool   // exceeds maxHeaderBlock; the fields were discarded
	malformed                           bool   // violates HTTP/2
	sawRegular                          bool   // a field other than a pseudo-header was seen
	pseudo                              uint8  // bit set of the pseudo-headers seen
}

// The pseudo headers of a request.
const (
	pseudoMethod = 1 << iota
	pseudoPath
	pseudoScheme
	pseudoAuthority
	pseudoAll = pseudoMethod | pseudoPath | pseudoScheme | pseudoAuthority
)

// addField validates and records a decoded field.
func (h *requestHeader) addField(f hpack.HeaderField) {
	if h.numFields++; h.numFields > maxHeaderFields {
		h.grpcError = "too many header fields"
		return
	}
	if f.IsPseudo() {
		h.addPseudoField(f)
		return
	}
	h.sawRegular = true

	switch f.Name {
	case "content-type":
		h.contentType = f.Value
	case "grpc-encoding":
		h.encoding = f.Value
	case "grpc-timeout":
		d, ok := parseTimeout(f.Value)
		if !ok {
			h.grpcError = "malformed grpc-timeout: " + f.Value
		}
		h.timeout = d
	case "te":
		h.malformed = h.malformed || f.Value != "trailers"
	case "content-length":
		n, err := strconv.ParseUint(f.Value, 10, 63)
		h.malformed = h.malformed || err != nil || (h.contentLength >= 0 && h.contentLength != int64(n))
		h.contentLength = int64(n)
	case "accept-encoding":
		h.acceptEncoding = f.Value
	case "grpc-accept-encoding":
	case "connection", "proxy-connection", "keep-alive", "transfer-encoding", "upgrade":
		h.malformed = true
	default:
		if !isValidField(f) {
			h.malformed = true
			return
		}
		h.custom = append(h.custom, f)
	}
}

// addPseudoField records a pseudo-header. Each may appear once, and only before all regular fields.
func (h *requestHeader) addPseudoField(f hpack.HeaderField) {
	bit := uint8(0)
	switch f.Name {
	case ":method":
		h.method, bit = f.Value, pseudoMethod
	case ":path":
		h.path, bit = f.Value, pseudoPath
		h.malformed = h.malformed || f.Value == ""
	case ":scheme":
		bit = pseudoScheme
	case ":authority":
		h.authority, bit = f.Value, pseudoAuthority
	}
	h.malformed = h.malformed || bit == 0 || h.sawRegular || h.pseudo&bit != 0
	h.pseudo |= bit
}

// isValidField reports whether HTTP/2 allows the field (RFC 9113, 8.2.1).
func isValidField(f hpack.HeaderField) bool {
	for i := range len(f.Name) {
		if c := f.Name[i]; c <= ' ' || c >= 0x7f || c == ':' || ('A' <= c && c <= 'Z') {
			return false
		}
	}
	for i := range len(f.Value) {
		if c := f.Value[i]; c == 0 || c == '\r' || c == '\n' {
			return false
		}
	}
	return f.Name != ""
}

// fieldValue returns the value of the first field with the given name.
func fieldValue(fields []hpack.HeaderField, name string) (string, bool) {
	for _, f := range fields {
		if f.Name == name {
			return f.Value, true
		}
	}
	return "", false
}

// toMetadata converts header fields to gRPC metadata. It skips binary fields that are not valid base64.
func toMetadata(fields []hpack.HeaderField) metadata.MD {
	md := make(metadata.MD, len(fields))
	for _, f := range fields {
		v := f.Value
		if strings.HasSuffix(f.Name, "-bin") {
			b, err := base64.RawStdEncoding.DecodeString(strings.TrimRight(v, "="))
			if err != nil {
				continue
			}
			v = string(b)
		}
		md[f.Name] = append(md[f.Name], v)
	}
	return md
}

// maxTimeout caps grpc-timeout. Some clients send the largest possible value to mean "never", which would
// overflow when added to the current time.
const maxTimeout = 100 * 365 * 24 * time.Hour

// parseTimeout parses a grpc-timeout value: up to 8 digits and a unit.
func parseTimeout(v string) (time.Duration, bool) {
	n := len(v) - 1
	if n < 1 || n > 8 {
		return 0, false
	}

	var unit time.Duration
	switch v[n] {
	case 'H':
		unit = time.Hour
	case 'M':
		unit = time.Minute
	case 'S':
		unit = time.Second
	case 'm':
		unit = time.Millisecond
	case 'u':
		unit = time.Microsecond
	case 'n':
		unit = time.Nanosecond
	default:
		return 0, false
	}

	var d time.Duration
	for i := range n {
		if v[i] < '0' || v[i] > '9' {
			return 0, false
		}
		d = 10*d + time.Duration(v[i]-'0')
	}

	if d > maxTimeout/unit {
		return maxTimeout, true
	}
	return max(d*unit, 1), true
}

// percentEncode encodes a status message for the grpc-message trailer.
func percentEncode(s string) string {
	needsEncoding := func(r rune) bool { return r < ' ' || r > '~' || r == '%' }
	if !strings.ContainsFunc(s, needsEncoding) {
		return s
	}
	out := make([]byte, 0, len(s)+16)
	for _, c := range []byte(s) {
		if needsEncoding(rune(c)) {
			out = fmt.Appendf(out, "%%%02X", c)
		} else {
			out = append(out, c)
		}
	}
	return string(out)
}
