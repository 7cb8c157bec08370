package connect

import (
	"crypto/sha256"
	"fmt"
	"regexp"
	"slices"
	"strconv"

	"nekoq/client"
	mqapi "nekoq/mq/api"
	"nekoq/pipelines/api"
	"nekoq/pipelines/connector"
	"nekoq/services/errs"
)

// publication is the publishes of one commit.
type publication struct {
	parts []*part
	open  map[destination]*part // the last part of each

	errorLimit int
}

// destination is a topic or a queue.
type destination struct{ topic, queue string }

func destinationOf(sink *api.Sink, r *connector.Record) destination {
	if r.Topic != "" {
		return destination{topic: r.Topic}
	}
	return destination{topic: sink.Topic, queue: sink.Queue}
}

// part is one publish request.
type part struct {
	destination
	messages  []mqapi.NewMessage
	originals []mqapi.Original // by message
	bytes     int
	indexes   []int               // of the messages among the good records; nil for bad records
	bad       []*connector.Record // by message; nil for good records
}

func (p *publication) addGood(sink *api.Sink, records []connector.Record) {
	for i := range records {
		r := &records[i]
		target, message := destinationOf(sink, r), outboundOf(*r)
		message.addPath(r, target)

		to := p.add(target, message)
		to.indexes = append(to.indexes, i)
	}
}

// addBad takes the limit of the last errorTopicLimit, or 0. It drops skipped records, which need no onError.
func (p *publication) addBad(onError *api.OnError, t *api.Task, records []connector.Record, limit int) {
	redact := redactorOf(t)
	clear(p.open)
	p.errorLimit = limit
	for _, r := range records {
		if isSkipped(t, &r) {
			continue
		}
		whole := outboundOf(r)
		for _, m := range badMessages(whole.Record, redact(r.Err.Error()), t.Pipeline, limit) {
			message := outbound{Record: m}
			if m.Original != nil {
				message.original = whole.original
			}
			to := p.add(destination{topic: onError.Topic}, message)
			to.bad = append(to.bad, &r)
		}
	}
}

func (p *publication) add(target destination, r outbound) *part {
	size := r.Size()
	to := p.open[target]
	if to == nil || len(to.messages) == api.MaxBatchRecords || to.bytes+size > api.MaxBatchBytes {
		to = &part{destination: target}
		if p.open == nil {
			p.open = map[destination]*part{}
		}
		p.open[target], p.parts = to, append(p.parts, to)
	}
	to.bytes += size
	to.messages = append(to.messages, mqapi.NewMessage{Key: r.Key, Headers: r.Headers, Content: mqapi.Content{Data: r.Data}})

	if slices.Equal(r.original.Headers, r.Headers) {
		r.original.Headers = nil
	}
	to.originals = append(to.originals, r.original)
	return to
}

// step returns a plain publish where that will do.
func (p *part) step(runtime string) client.Step {
	hasOriginals := slices.ContainsFunc(p.originals, func(o mqapi.Original) bool { return o.Properties != nil })
	if p.queue == "" && !hasOriginals {
		return client.PublishStep(p.topic, p.messages...)
	}
	return client.NewStep(&mqapi.Forward, &mqapi.ForwardRequest{
		Runtime: runtime, Topic: p.topic, Queue: p.queue, Messages: p.messages, Originals: p.originals,
	})
}

// deduplicate gives each message an ID that is the same when the task reads its record again.
func (p *publication) deduplicate(t *api.Task) {
	for _, part := range p.parts {
		for i := range part.messages {
			m := &part.messages[i]
			r := connector.Record{Headers: m.Headers}
			sum := sha256.Sum256(fmt.Appendf(nil, "%q %q%s %s", r.Attribute("source"), r.Attribute("id"), m.Headers.Get(partHeader), m.Data))
			m.ID = fmt.Sprintf("%s-%d-%x", t.ID, t.Epoch, sum[:16])
		}
	}
}

// steps returns the first steps of a transaction.
func (p *publication) steps(runtime string) []client.Step {
	steps := make([]client.Step, len(p.parts), len(p.parts)+2)
	for i, part := range p.parts {
		steps[i] = part.step(runtime)
	}
	return steps
}

// explain attributes the error of a transaction to a record, or to the size of the batch.
func (p *publication) explain(err error) error {
	if err == nil {
		return nil
	}
	step, message := indexIn(err, "steps"), indexIn(err, "message")
	if step >= len(p.parts) {
		return err
	}
	if step >= 0 && message < 0 { // the limits of a request are checked before its messages are numbered
		message = slices.IndexFunc(p.parts[step].messages, func(m mqapi.NewMessage) bool { return len(m.Headers) > maxHeaders })
	}

	switch {
	case step < 0 || message < 0:
		if errs.Has(err, errs.TooLarge) || (errs.Has(err, errs.QuotaExceeded) && p.exceedsLimitOf(err)) {
			return tooLarge{err}
		}
		return err
	case p.parts[step].indexes == nil:
		if limit := sizeLimitIn(err); limit > 0 && limit != p.errorLimit {
			return errorTopicLimit{err, limit}
		} else if limit > 0 {
			err = errs.New(errs.TooLarge, "it exceeds %d messages of %d bytes; raise the topic's max_message_bytes and restart the pipeline, or skip the record",
				maxParts, limit)
		}
		r := p.parts[step].bad[message]
		return blockedBy(r, fmt.Errorf("record %s is bad (%w), and on_error does not accept it: %w", describe(r), r.Err, err))
	}
	reason := fmt.Errorf("sink: %s", positionInRequest.ReplaceAllString(errs.From(err).Message, "${1}"))
	return connector.Rejected{{Index: p.parts[step].indexes[message], Err: reason}}
}

// positionInRequest matches the part of an error that only makes sense beside the transaction.
var positionInRequest = regexp.MustCompile(`^step \d+: (?:messages: (message) \d+)?`)

// exceedsLimitOf reports whether a full queue would reject the publication even when it is empty.
func (p *publication) exceedsLimitOf(err error) bool {
	sizes := map[string]int{}
	for _, part := range p.parts {
		sizes["max_messages"] += len(part.messages)
		sizes["max_bytes"] += 2 * part.bytes // with room for what a queue counts beside them
		for i := range part.messages {
			sizes["x-max-length-bytes"] += len(part.messages[i].Data)
		}
	}
	if count := sizes["max_messages"]; count > 1 { // with a limit of 0, a single message waits for a consumer
		sizes["x-max-length"] = count
	}

	return slices.ContainsFunc(errs.From(err).Details, func(d errs.Detail) bool {
		limit, err := strconv.Atoi(d.Limit)
		return err == nil && sizes[d.Field] > limit
	})
}

// indexIn returns the zero-based number that an error's details give for a field, or -1.
func indexIn(err error, field string) int {
	for _, d := range errs.From(err).Details {
		if n, err := strconv.Atoi(d.Value); err == nil && d.Field == field && d.Limit == "" {
			return n - 1
		}
	}
	return -1
}

// sizeLimitIn returns the size limit that a message has exceeded, or 0.
func sizeLimitIn(err error) int {
	for _, d := range errs.From(err).Details {
		if n, err := strconv.Atoi(d.Limit); err == nil && d.Field == "messages" {
			return n
		}
	}
	return 0
}
