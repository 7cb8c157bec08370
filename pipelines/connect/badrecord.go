package connect

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"

	mqapi "nekoq/mq/api"
	"nekoq/mq/cloudevents"
	"nekoq/pipelines/connector"
)

// The headers of a message in on_error.
const (
	errorHeader    = "nekoq-error"
	pipelineHeader = "nekoq-pipeline"
	partHeader     = "nekoq-part"            // such as 2/3
	sizeHeader     = "nekoq-size"            // of the whole data, if it is split
	omittedHeader  = "nekoq-omitted-headers" // how many the topic would not accept
)

var ownHeaders = []string{errorHeader, pipelineHeader, partHeader, sizeHeader, omittedHeader}

const (
	maxParts   = 64
	maxHeaders = 4096 // of a message
	// A topic counts up to headerOverhead more for each header, and messageOverhead for the ID and the rest.
	headerOverhead, messageOverhead = 6, 96
	// splitOverhead is the room for the headers that splitting adds.
	splitOverhead = 96
)

// errorTopicLimit reports that a bad record is larger than a message of on_error may be.
type errorTopicLimit struct {
	error
	bytes int
}

// badMessages returns a bad record as messages that a topic accepts, whatever the sink rejected it for.
// limit is the topic's size limit, or 0 until a message has exceeded it.
func badMessages(r connector.Record, reason, pipeline string, limit int) []connector.Record {
	if r.Key != "" && r.Original == nil { // an AMQP message may have any key
		r.Key = cloudevents.KeyOf(r.Key)
	}
	headers := slices.DeleteFunc(slices.Clone(r.Headers), func(h mqapi.Header) bool { return slices.Contains(ownHeaders, h.Name) })
	count := len(headers)
	headers = slices.DeleteFunc(headers, func(h mqapi.Header) bool {
		return h.Name == "" || strings.ContainsAny(h.Name, ":\r\n") || strings.ContainsAny(h.Value, "\r\n")
	})

	describe := func(headers mqapi.Headers, reason string) {
		r.Headers = append(slices.Clip(headers), mqapi.Header{Name: errorHeader, Value: reason}, mqapi.Header{Name: pipelineHeader, Value: pipeline})
		if omitted := count - len(headers); omitted > 0 {
			r.Headers = append(r.Headers, mqapi.Header{Name: omittedHeader, Value: strconv.Itoa(omitted)})
		}
	}
	headers, reason = headers[:min(len(headers), maxHeaders-len(ownHeaders))], strings.Join(strings.Fields(reason), " ")
	describe(headers, reason)
	if limit == 0 || messageSize(&r) <= limit {
		return []connector.Record{r}
	}

	// Every part repeats the key and the headers, so they must leave room for data.
	if r.Original != nil && r.Key != "" {
		r.Key = cloudevents.KeyOf(r.Key)
	}
	r.Original = nil
	if len(r.Key) > limit/8 {
		r.Key = ""
	}
	describe(shortestHeaders(headers, limit/4), clip(reason, limit/4))
	return split(r, limit)
}

func messageSize(r *connector.Record) int {
	return r.Size() + headerOverhead*len(r.Headers) + messageOverhead
}

// shortestHeaders returns as many headers as fit into a number of bytes, in their order.
func shortestHeaders(headers mqapi.Headers, room int) mqapi.Headers {
	size := func(h mqapi.Header) int { return len(h.Name) + len(h.Value) + headerOverhead }
	for _, h := range slices.SortedFunc(slices.Values(headers), func(a, b mqapi.Header) int { return cmp.Compare(size(a), size(b)) }) {
		if room -= size(h); room < 0 {
			return slices.DeleteFunc(slices.Clone(headers), func(other mqapi.Header) bool { return size(other) >= size(h) })
		}
	}
	return headers
}

// split spreads the data of a record over messages. A record that needs more than maxParts stays whole, so
// the topic rejects it and the pipeline stops.
func split(r connector.Record, limit int) (parts []connector.Record) {
	if messageSize(&r) <= limit || len(r.Data) == 0 {
		return []connector.Record{r}
	}
	room := max(limit-(messageSize(&r)-len(r.Data))-splitOverhead, 1)
	total := (len(r.Data) + room - 1) / room
	if total > maxParts {
		return []connector.Record{r}
	}

	for data := range slices.Chunk(r.Data, room) {
		headers := append(slices.Clip(r.Headers),
			mqapi.Header{Name: partHeader, Value: fmt.Sprintf("%d/%d", len(parts)+1, total)},
			mqapi.Header{Name: sizeHeader, Value: strconv.Itoa(len(r.Data))})
		parts = append(parts, connector.Record{Key: r.Key, Headers: headers, Data: data})
	}
	return parts
}
