package mqtt

import (
	"context"
	"encoding/base64"
	"encoding/binary"
	"slices"

	"github.com/zeebo/xxh3"

	"nekoq/internal/clusterversion"
	"nekoq/internal/wake"
	"nekoq/mq/internal/table/mqtttable"
	"nekoq/services/errs"
	"nekoq/services/replica"
	"nekoq/services/state"
)

// Event logs and other streams are stored by nats-server, so no command can write to them. A message of QoS 1 or 2
// is therefore appended to its stream first, and submitted only when the stream has it. In the other order,
// subscribers would get what a full log rejects, and get it again with each of the client's attempts.

// appendState is what a publish knows of its stream.
type appendState struct {
	stream string // the stream that has yet to get the message, or ""
	number uint64 // among the appends of the session, once it has one; see mqtttable.Appends
}

func (r *request) awaitsAppend() bool { return r.isLoggedPublish() && r.publish.append.stream != "" }

// streamOf returns the stream that captures a subject in use, or "". topic is NekoQ's topic that owns the subject.
func (s *Service) streamOf(topic, subject string) (stream string) {
	if topic != "" && s.deps.MQ.IsLog(topic) {
		stream = topic
	} else if link := s.bus.link(); link != nil {
		stream = link.StreamOf(subject)
	}
	if stream == "" || !hasCopy(subject) {
		return ""
	}

	// The nodes of an earlier release neither serve resends nor count appends.
	version, err := replica.Read(context.Background(), s.deps.Replica, replica.Stale, (*state.View).ClusterVersion)
	if err == nil && version < clusterversion.LoggedMQTT {
		return ""
	}
	return stream
}

// startAppend takes the lane of a connection for the append of its first publishes. That has a goroutine of its
// own, so that a stream without a leader delays no other connection. The caller holds mu.
func (b *batcher) startAppend(c *connection) {
	l := &c.requests
	count := min(len(l.queue), maxPerBatch)
	if l.repeats > 0 {
		count = 1
	}
	requests := slices.Clone(l.queue[:count])
	l.busy = true

	go func() {
		c.appendRun(requests)
		b.requeue(c, remainder{repeatsPublish: requests[0].awaitsAppend()})
	}()
}

// appendRun makes one attempt for as many of the requests as can be in flight together.
func (c *connection) appendRun(requests []*request) {
	s := c.listener.service
	run := c.selectRun(requests)
	if err := s.read(c.session.Context(), replica.Stale, func(view *state.View) error { return c.numberRun(view, run) }); err != nil {
		c.requests.failed = true // the next attempt withdraws the publishes
		c.fail(err)
		return
	}
	run = slices.DeleteFunc(run, func(r *request) bool { return !r.awaitsAppend() })

	writes := make([]*streamWrite, len(run))
	for i, r := range run {
		p := r.publish
		p.streamID = c.streamIDOf(p)
		writes[i] = &streamWrite{stream: p.append.stream, copy: copyOf(p.message, true /* logged */), isResend: p.isResend()}
	}
	s.streams.write(c.session.Context(), writes)

	for i, r := range run {
		c.finishAppend(r, writes[i])
	}
}

// isResend reports whether NATS subscribers may have got the message, from this connection or an earlier one.
func (p *publish) isResend() bool { return p.isDup || p.wasCopied }

// selectRun returns the first publishes with a stream, up to one that must wait for their commands.
func (c *connection) selectRun(requests []*request) (run []*request) {
	s := c.listener.service
	packetIDs := map[uint16]bool{}
	for _, r := range requests {
		if r.awaitsAppend() {
			c.recheckAppend(r)
		}

		switch p := r.publish; {
		case p == nil:
		case p.qos == 0: // its copy reaches the stream only in its turn
			if s.streamOf(s.topicOf(p.subject), s.subjectInUse(p.subject)) != "" {
				return run
			}
		case p.cause != nil && p.mode == mqtttable.Final: // it may close the connection, and the later ones come again
			return run
		case p.append.number == 0 && !r.awaitsAppend():
		case packetIDs[p.id]: // it repeats an earlier one, which only the state can tell
			return run
		case r.awaitsAppend() && p.isResend() != requests[0].publish.isResend():
			return run
		default:
			packetIDs[p.id] = true
			run = append(run, r)
		}
	}
	return run
}

// recheckAppend runs before each attempt, because permissions, topics and streams may have changed while it waited.
func (c *connection) recheckAppend(r *request) {
	if c.requests.failed || wake.IsClosed(c.done) { // the client repeats it after its reconnect [MQTT-4.4.0-1]
		r.withdraw(mqtttable.Denied, errBehindFailure)
		return
	}

	c.recheck(r)
	if r.needsCommand() {
		c.listener.service.addressRequest(r)
	}
}

// numberRun numbers the publishes that have no number yet. The session's count is current, because the
// connection has no command on its way.
func (c *connection) numberRun(view *state.View, run []*request) error {
	backlog, err := mqtttable.ReadBacklog(view, c.backlog)
	if err != nil {
		return err
	}

	for _, r := range run {
		p := r.publish
		if r.awaitsAppend() {
			isDuplicate, err := r.op.Publish.IsUnreleased(view, c.backlog, &p.Message)
			if err != nil {
				return err
			}
			if isDuplicate { // the stream got it before its first PUBREC
				p.append.stream = ""
				continue
			}
		}

		latest := backlog.Appends.Latest(p.qos)
		if p.append.number == 0 {
			p.append.number = *latest + 1
		}
		*latest = max(*latest, p.append.number)
	}
	return nil
}

// streamIDOf returns the ID by which a stream recognizes a message that it has already. It covers the content,
// because a device that has restarted sends other messages in the place of those that it has not completed.
func (c *connection) streamIDOf(p *publish) string {
	key := binary.BigEndian.AppendUint64(nil, c.backlog)
	key = binary.BigEndian.AppendUint64(key, p.append.number)
	key = binary.BigEndian.AppendUint16(key, p.id)
	key = append(key, p.qos)
	return streamID(append(key, c.clientID...), p.message)
}

func streamID(key []byte, m *message) string {
	key = binary.BigEndian.AppendUint64(key, xxh3.HashSeed(m.Payload, xxh3.HashString(m.Topic)))
	sum := xxh3.Hash128(key).Bytes()
	return "mqtt-" + base64.RawURLEncoding.EncodeToString(sum[:])
}

// finishAppend starts the action for the result of an attempt. A full stream gets that of a full queue.
func (c *connection) finishAppend(r *request, write *streamWrite) {
	p := r.publish
	p.wasCopied = p.wasCopied || write.wasSent

	outcome := outcomeOfAppend(write.err)
	switch p.mode.ActionFor(outcome) {
	case mqtttable.Accept:
		r.op.Publish.Append = p.append.number
	case mqtttable.Repeat, mqtttable.AwaitRoom:
		c.listener.service.metrics.noteWait(p.Topic, write.err)
		return
	default:
		r.reject(outcome, write.err)
	}
	p.append.stream = ""
}

func outcomeOfAppend(err error) mqtttable.Outcome {
	switch {
	case err == nil:
		return mqtttable.OK
	case errs.Has(err, errs.QuotaExceeded):
		return mqtttable.Full
	case errs.Has(err, errs.InvalidArgument):
		return mqtttable.Rejected
	}
	return mqtttable.Later
}
