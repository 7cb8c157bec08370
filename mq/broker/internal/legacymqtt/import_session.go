package legacymqtt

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
	"nekoq/mq/broker/internal/legacymqtt/mqttfilter"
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

// ownerOf returns "" for a client ID that was used without authentication.
func (im *importer) ownerOf(id string) (user string) {
	if m := im.get(ownersStream, ownersPrefix+natsserver.Hash(id), 1); m != nil {
		user, _ = url.QueryUnescape(m.Header.Get(ownerHeader))
	}
	return user
}

func (im *importer) addSession(m *jetstream.RawStreamMsg) {
	s := new(storedSession)
	if json.Unmarshal(m.Data, s) != nil || s.Clean || m.Subject != sessionsPrefix+natsserver.Hash(s.ID) || !im.fits(s.ID) {
		return // nats-server would not resume it
	}

	if im.next.To.Message == 0 {
		im.addSubscriptions(s)
		im.addReleases(s.ID)
	}
	im.addBacklog(s)
}

func (im *importer) addSubscriptions(s *storedSession) {
	session := &mqtttable.ImportedSession{Owner: im.ownerOf(s.ID)}
	size := len(s.ID)
	for _, pattern := range slices.Sorted(maps.Keys(s.QoS)) {
		filter := mqtttopic.LiteralFilterOf(pattern)
		if !mqtttopic.IsDivided(filter) && mqtttopic.IsFilter(filter) && im.fits(filter) {
			session.Subscriptions = append(session.Subscriptions, mqtttable.Change{Filter: filter, Subscription: &mqtttable.Subscription{QoS: min(s.QoS[pattern], 2)}})
			size += len(filter)
		}
	}
	im.add(mqtttable.Item{ClientID: mqttfilter.ClientID(s.ID), Session: session}, size)
}

func (im *importer) addReleases(id string) {
	subject := releasesPrefix + natsserver.Hash(id)
	for m := im.get(releasesStream, subject, 1); m != nil; m = im.get(releasesStream, subject, m.Sequence+1) {
		packetID, _ := strconv.ParseUint(m.Header.Get("Nmqtt-PubRel"), 10, 16)
		im.add(mqtttable.Item{ClientID: mqttfilter.ClientID(id), Received: uint16(packetID)}, len(id))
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
func (im *importer) addBacklog(s *storedSession) {
	for cursors := im.openCursors(s); ; {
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
			c.head = im.get(mqttStream, c.pattern, m.Sequence+1)
		}

		if published := m.Header.Get(mqttHeader); granted > 0 && (published == "1" || published == "2") {
			queued := publicationOf(subject, m.Data, min(granted, published[0]-'0'))
			im.add(mqtttable.Item{ClientID: mqttfilter.ClientID(s.ID), Queued: queued, Source: m.Sequence}, len(s.ID)+len(queued.Message))
		}
		im.next.To.Message = m.Sequence + 1
		im.flushIfFull()
	}
}

func (im *importer) openCursors(s *storedSession) (cursors []*cursor) {
	for pattern, config := range s.Consumers {
		if !im.canUse(mqttStream) {
			return nil
		}
		consumer, err := im.streams[mqttStream].PushConsumer(im.Ctx, config.Name)
		if errors.Is(err, jetstream.ErrConsumerNotFound) && im.isUnlisted(config.Name) {
			im.Hooks.Log.Warn("mqtt: nats-server had lost the queued messages of a subscription", "client_id", mqttfilter.ClientID(s.ID), "subject", pattern)
			continue
		}
		if !im.check(mqttStream, err) {
			return nil
		}

		if parent, ok := strings.CutSuffix(pattern, parentSuffix); ok {
			pattern = parent + ".>"
		}
		head := im.get(mqttStream, config.Subject, max(im.lastDone(consumer.CachedInfo())+1, im.next.To.Message))
		cursors = append(cursors, &cursor{config.Subject, mqtttopic.LiteralFilterOf(pattern), s.QoS[pattern], head})
	}
	return cursors
}

// isUnlisted confirms that a consumer does not exist. A node that is starting also denies those that do.
func (im *importer) isUnlisted(consumer string) bool {
	var err error
	if im.consumers == nil {
		ctx, cancel := context.WithTimeout(im.Ctx, time.Minute) // for all pages
		defer cancel()
		im.consumers, err = collect(im.streams[mqttStream].ConsumerNames(ctx))
	}
	return im.check(mqttStream, err) && !im.consumers[consumer]
}

// lastDone returns the sequence up to which a consumer needs no message. Its unacknowledged messages are
// repeated, together with any acknowledged ones among them.
func (im *importer) lastDone(info *jetstream.ConsumerInfo) uint64 {
	switch {
	case info.NumAckPending == 0:
		return info.Delivered.Stream
	case info.AckFloor.Stream > 0:
		return info.AckFloor.Stream
	}

	// A replicated consumer has no floor before its first acknowledgement. Counting its deliveries backwards
	// leaves out the messages from before the subscription.
	for sequences := []uint64{0}; ; {
		m := im.get(mqttStream, info.Config.FilterSubject, sequences[len(sequences)-1]+1)
		if m == nil || m.Sequence > info.Delivered.Stream {
			return sequences[max(0, len(sequences)-1-int(info.Delivered.Consumer))]
		}
		sequences = append(sequences, m.Sequence)
	}
}
