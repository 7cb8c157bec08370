package webhook

import (
	"cmp"
	"maps"
	"net/http"
	"slices"
	"strconv"
	"strings"

	"golang.org/x/net/http/httpguts"

	"nekoq/internal/lazyregexp"
	"nekoq/mq/cloudevents"
	"nekoq/services/errs"
)

// reservedHeader matches the headers that describe the connection or the message.
var reservedHeader = lazyregexp.New(`(?i)^(connection|expect|keep-alive|proxy-connection|te|trailer|transfer-encoding|upgrade|` +
	`content-(encoding|length|type)|webhook-(id|timestamp|signature|request-.*)|(ce|nekoq)-.*)$`)

// CanonicalHeaders validates the headers of a webhook, and returns them by their canonical names.
// Its errors do not quote values.
func CanonicalHeaders(headers map[string]string) (map[string]string, error) {
	canonical := map[string]string{}
	for _, name := range slices.Sorted(maps.Keys(headers)) {
		key, value := http.CanonicalHeaderKey(name), headers[name]
		_, repeated := canonical[key]

		switch {
		case !httpguts.ValidHeaderFieldName(name):
			return nil, errs.New(errs.InvalidArgument, "headers: invalid HTTP header name; use letters, digits and -, such as X-Api-Key").
				With(errs.Detail{Field: "headers"})
		case reservedHeader().MatchString(name):
			return nil, errs.Invalid("headers", name, "a header that the sender does not set itself")
		case repeated:
			return nil, errs.Invalid("headers", name, "no duplicate names, ignoring case")
		case !httpguts.ValidHeaderFieldValue(value):
			return nil, errs.Invalid("headers", name, "a value without line breaks or control characters")
		case key == "Host" && !httpguts.ValidHostHeader(value):
			return nil, errs.Invalid("headers", name, "a host name, with or without a port")
		}
		canonical[key] = value
	}
	return canonical, nil
}

// Limits on a message's headers that common servers accept, with a margin for the sender's own headers.
const (
	safeHeaderBytes = 6 << 10
	safeHeaderLines = 60
)

// omittedHeader carries the number of headers that were omitted because of their size.
const omittedHeader = "Nekoq-Omitted-Headers"

// measure returns the size of the headers whose names begin with prefix.
func measure(h http.Header, prefix string) (bytes, lines int) {
	for name, values := range h {
		if strings.HasPrefix(name, prefix) {
			bytes, lines = bytes+lineBytes(name, values), lines+len(values)
		}
	}
	return bytes, lines
}

func lineBytes(name string, values []string) (bytes int) {
	for _, value := range values {
		bytes += len(name) + len(": ") + len(value) + len("\r\n")
	}
	return bytes
}

func withinSafeLimits(h http.Header) bool {
	bytes, lines := measure(h, "")
	return bytes <= safeHeaderBytes && lines <= safeHeaderLines
}

// removeLongAttributes removes all attributes of an event if they use more than half of the safe limits.
// The caller must then send them in the body.
func removeLongAttributes(h http.Header) (removed bool) {
	bytes, lines := measure(h, "Ce-")
	if bytes+len(h.Get("Content-Type")) <= safeHeaderBytes/2 && lines <= safeHeaderLines/2 {
		return false
	}
	maps.DeleteFunc(h, func(name string, _ []string) bool { return strings.HasPrefix(name, "Ce-") })
	return true
}

// removeLongHeaders removes a message's own headers, longest first, until the rest fits.
func removeLongHeaders(h http.Header) {
	names := slices.DeleteFunc(slices.Sorted(maps.Keys(h)), func(name string) bool {
		return !strings.HasPrefix(name, cloudevents.HeaderPrefix) && name != "Nekoq-Reply-To"
	})
	slices.SortStableFunc(names, func(a, b string) int { return cmp.Compare(lineBytes(b, h[b]), lineBytes(a, h[a])) })

	bytes, lines := measure(h, "")
	for i, name := range names {
		if bytes <= safeHeaderBytes && lines <= safeHeaderLines {
			return
		}
		bytes, lines = bytes-lineBytes(name, h[name]), lines-len(h[name])
		delete(h, name)
		h.Set(omittedHeader, strconv.Itoa(i+1))
	}
}
