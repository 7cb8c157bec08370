package mqttimport

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"maps"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"nekoq/internal/natsserver"
	"nekoq/mq/internal/mqtttopic"
	"nekoq/mq/internal/table/mqtttable"
)

// storedSession is a record of nats-server. Its maps have NATS patterns as keys.
type storedSession struct {
	ID        string           `json:"id"`
	Clean     bool             `json:"clean"`
	QoS       map[string]uint8 `json:"subs"`
	Consumers map[string]struct {
		Name    string `json:"durable_name"`
		Subject string `json:"filter_subject"`
	} `json:"cons"`
}

// parentSuffix marks the second consumer of a filter that ends in /#, which gets the messages of the parent.
const parentSuffix = " fwc"

// idEscape began the escape of a character that nats-server does not accept in a client ID.
const idEscape = "\uffff"

var idUnescaper = strings.NewReplacer(idEscape+"d", ".", idEscape+"a", "*", idEscape+"g", ">", idEscape+"s", " ",
	idEscape+"t", "\t", idEscape+"r", "\r", idEscape+"n", "\n", idEscape+"f", "\f", idEscape+"e", idEscape)

// clientID returns the client's own ID for one that nats-server has stored.
func clientID(stored string) string { return idUnescaper.Replace(stored) }

// ownerOf returns "" for a client ID that was used without authentication.
func (r *reader) ownerOf(id string) (user string) {
	if m := r.get(ownersStream, ownersPrefix+natsserver.Hash(id), 1); m != nil {
		user, _ = url.QueryUnescape(m.Header.Get(ownerHeader))
	}
	return user
}

func (r *reader) addSession(m *jetstream.RawStreamMsg) {
	s := new(storedSession)
	if json.Unmarshal(m.Data, s) != nil || s.Clean || m.Subject != sessionsPrefix+natsserver.Hash(s.ID) || !r.fits(s.ID) {
		return // nats-server would not resume it
	}

	if r.next.To.Message == 0 {
		r.addSubscriptions(s)
		r.addReleases(s.ID)
	}
	r.addBacklog(s)
}

func (r *reader) addSubscriptions(s *storedSession) {
	session := &mqtttable.ImportedSession{Owner: r.ownerOf(s.ID)}
	size := len(s.ID)
	for _, pattern := range slices.Sorted(maps.Keys(s.QoS)) {
		filter := mqtttopic.LiteralFilterOf(pattern)
		if !mqtttopic.IsDivided(filter) && mqtttopic.IsFilter(filter) && r.fits(filter) {
			session.Subscriptions = append(session.Subscriptions, mqtttable.Change{Filter: filter, Subscription: &mqtttable.Subscription{QoS: min(s.QoS[pattern], 2)}})
			size += len(filter)
		}
	}
	r.add(mqtttable.Item{ClientID: clientID(s.ID), Session: session}, size)
}

func (r *reader) addReleases(id string) {
	subject := releasesPrefix + natsserver.Hash(id)
	for m := r.get(releasesStream, subject, 1); m != nil; m = r.get(releasesStream, subject, m.Sequence+1) {
		packetID, _ := strconv.ParseUint(m.Header.Get("Nmqtt-PubRel"), 10, 16)
		r.add(mqtttable.Item{ClientID: clientID(id), Received: uint16(packetID)}, len(id))
	}
}

// cursor reads what is left for one consumer of a session.
type cursor struct {
	pattern string // in the stream
	filter  string
	qos     uint8
	head    *jetstream.RawStreamMsg
}

// addBacklog merges the messages of a session's consumers in the order of the stream.
func (r *reader) addBacklog(s *storedSession) {
	for cursors := r.openCursors(s); ; {
		cursors = slices.DeleteFunc(cursors, func(c *cursor) bool { return c.head == nil })
		if len(cursors) == 0 {
			return
		}

		m := slices.MinFunc(cursors, func(a, b *cursor) int { return cmp.Compare(a.head.Sequence, b.head.Sequence) }).head
		subject := strings.TrimPrefix(m.Subject, MessagesPrefix)
		granted := uint8(0)
		for _, c := range cursors {
			if c.head.Sequence != m.Sequence {
				continue
			}
			if mqtttopic.Matches(c.filter, mqtttopic.LiteralNameOf(subject)) {
				granted = max(granted, c.qos)
			}
			c.head = r.get(mqttStream, c.pattern, m.Sequence+1)
		}

		if published := m.Header.Get(mqttHeader); granted > 0 && (published == "1" || published == "2") {
			queued := publicationOf(subject, m.Data, min(granted, published[0]-'0'))
			r.add(mqtttable.Item{ClientID: clientID(s.ID), Queued: queued, Source: m.Sequence}, len(s.ID)+len(queued.Message))
		}
		r.next.To.Message = m.Sequence + 1
		r.flushIfFull()
	}
}

func (r *reader) openCursors(s *storedSession) (cursors []*cursor) {
	for pattern, config := range s.Consumers {
		if !r.canUse(mqttStream) {
			return nil
		}
		consumer, err := r.streams[mqttStream].PushConsumer(r.Ctx, config.Name)
		if errors.Is(err, jetstream.ErrConsumerNotFound) && r.isUnlisted(config.Name) {
			r.Importer.Log.Warn("mqtt: nats-server had lost the queued messages of a subscription", "client_id", clientID(s.ID), "subject", pattern)
			continue
		}
		if !r.check(mqttStream, err) {
			return nil
		}

		if parent, ok := strings.CutSuffix(pattern, parentSuffix); ok {
			pattern = parent + ".>"
		}
		head := r.get(mqttStream, config.Subject, max(r.lastDone(consumer.CachedInfo())+1, r.next.To.Message))
		cursors = append(cursors, &cursor{config.Subject, mqtttopic.LiteralFilterOf(pattern), s.QoS[pattern], head})
	}
	return cursors
}

// isUnlisted confirms that a consumer does not exist. A node that is starting also denies those that do.
func (r *reader) isUnlisted(consumer string) bool {
	var err error
	if r.consumers == nil {
		ctx, cancel := context.WithTimeout(r.Ctx, time.Minute) // for all pages
		defer cancel()
		r.consumers, err = collect(r.streams[mqttStream].ConsumerNames(ctx))
	}
	return r.check(mqttStream, err) && !r.consumers[consumer]
}

// lastDone returns the sequence up to which a consumer needs no message. Its unacknowledged messages are
// repeated, together with any acknowledged ones among them.
func (r *reader) lastDone(info *jetstream.ConsumerInfo) uint64 {
	switch {
	case info.NumAckPending == 0:
		return info.Delivered.Stream
	case info.AckFloor.Stream > 0:
		return info.AckFloor.Stream
	}

	// A replicated consumer has no floor before its first acknowledgement. Counting its deliveries backwards
	// leaves out the messages from before the subscription.
	for sequences := []uint64{0}; ; {
		m := r.get(mqttStream, info.Config.FilterSubject, sequences[len(sequences)-1]+1)
		if m == nil || m.Sequence > info.Delivered.Stream {
			return sequences[max(0, len(sequences)-1-int(info.Delivered.Consumer))]
		}
		sequences = append(sequences, m.Sequence)
	}
}
