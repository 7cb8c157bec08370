package mqtttable

import (
	"slices"

	"nekoq/internal/statetable"
	"nekoq/mq/internal/table/stored"
	"nekoq/services/errs"
	"nekoq/services/record"
	"nekoq/services/state"
)

// Below cluster version 4, nats-server kept the state of MQTT in streams. Any node can import them, in parts
// that each name the position at which they begin.

var importKey = []byte("import")

// Progress is a row of Meta.
type Progress struct {
	Position
	Open    bool   // the listeners accept clients
	Problem string // why the last attempt failed
	Skipped []string
}

// Position is the next record of the streams. It stays zero if there were none.
type Position struct{ Step, Record, Message uint64 }

// Fields defines the stored encoding.
func (p *Position) Fields(c *record.Codec) {
	c.Uint(&p.Step)
	c.Uint(&p.Record)
	c.Uint(&p.Message)
}

// Fields defines the stored encoding.
func (p *Progress) Fields(c *record.Codec) {
	p.Position.Fields(c)
	c.Bool(&p.Open)
	c.String(&p.Problem)
	record.List(c, &p.Skipped, (*record.Codec).String)
}

// ReadProgress returns the state of the import.
func ReadProgress(r state.Reader) (Progress, error) {
	progress, _, err := statetable.Read[Progress](r, Meta, importKey)
	return progress, err
}

// Import is the payload of KindImport.
type Import struct {
	From, To Position
	Items    []Item
	Open     bool
	Problem  string
}

// Fields defines the stored encoding.
func (p *Import) Fields(c *record.Codec) {
	p.From.Fields(c)
	p.To.Fields(c)
	record.List(c, &p.Items, record.Struct[Item])
	c.Bool(&p.Open)
	c.String(&p.Problem)
}

// Item is one imported record. It has one of Session, Queued, Received and Retained.
type Item struct {
	ClientID string

	Session    *ImportedSession
	Queued     *Publication // for the backlog, at the QoS of its delivery
	Source     uint64       // the sequence of Queued in its stream, by which backlogs share its body
	Received   uint16       // the packet ID of a delivery that awaits its PUBCOMP
	Retained   *Publication
	Unreleased uint16 // if set, Queued is instead a publish of the client that awaits the PUBREL with this packet ID
}

// ImportedSession is a persistent session of MQTT 3.1.1.
type ImportedSession struct {
	Owner         string
	Subscriptions []Change
}

// Fields defines the stored encoding.
func (i *Item) Fields(c *record.Codec) {
	c.String(&i.ClientID)
	record.Optional(c, &i.Session, func(c *record.Codec, s *ImportedSession) {
		c.String(&s.Owner)
		record.List(c, &s.Subscriptions, record.Struct[Change])
	})
	record.Optional(c, &i.Queued, record.Struct[Publication])
	c.Uint(&i.Source)
	record.Uint(c, &i.Received)
	record.Optional(c, &i.Retained, record.Struct[Publication])
	record.Uint(c, &i.Unreleased)
}

const (
	// importedBodies is the first of the numbers that sources have.
	importedBodies = 1 << 63
	// firstImported keeps the next packet IDs away from those that nats-server starts with, since a client
	// may still hold some.
	firstImported = BacklogIDs / 2
)

func applyImport(tx *state.Tx, p Import) ([]byte, error) {
	progress := stored.MustRead[Progress](tx, Meta, importKey)
	if progress.Position != p.From || (progress.Open && (p.From != Position{} || p.Problem != "")) {
		return nil, errs.New(errs.Conflict, "another node has continued the import of MQTT's streams")
	}

	u := begin(tx, Limits{})
	for i := range p.Items {
		u.importItem(&p.Items[i])
	}
	u.finish()

	progress.Position = p.To
	progress.Open = p.Open
	progress.Problem = p.Problem
	tx.Put(Meta, importKey, record.Encode(&progress))
	return nil, nil
}

// importItem leaves alone what clients have stored, which they can if the streams turn up late.
func (u *update) importItem(item *Item) {
	if item.Retained != nil {
		if m, err := record.Decode[Message](item.Retained.Message); err == nil && !u.has(Retained, []byte(m.Topic)) {
			content := u.newContent(item.Retained, 0)
			content.Position = u.nextPosition() // no existing gap has room for it
			u.retain(m.Topic, content, item.Retained.QoS, 0 /* from */)
		}
		return
	}

	s := u.session(item.ClientID)
	b := u.backlog(s.Backlog)
	switch {
	case s.Revision != 0:
	case item.Session != nil && b == nil:
		s.create()
		s.Login = Login{Owner: item.Session.Owner, Version: protocol311, Expiry: Forever}
		s.Since = u.now
		s.save()

		b = u.backlog(s.Backlog)
		b.Opened = firstImported
		b.Next = firstImported
		for i := range item.Session.Subscriptions {
			u.changeSubscription(b, &item.Session.Subscriptions[i], 0 /* position */)
		}
	case b == nil:
	case item.Queued != nil && item.Unreleased != 0:
		u.tx.Put(Unreleased, pairKey(b.number, uint64(item.Unreleased)), record.Encode(item.Queued))
	case item.Queued != nil:
		u.push(b, &Entry{Content: u.newContent(item.Queued, importedBodies+item.Source), Options: Options{QoS: item.Queued.QoS}})
	case item.Received != 0:
		received := Entry{Options: Options{QoS: 2}, Received: true, ID: item.Received}
		u.push(b, &received)
		u.open(b, b.Next-1, &received) // these come first
	}
}

// ReadHeld returns the imported message that awaits a PUBREL, or nil. nats-server published a message only then.
func ReadHeld(r state.Reader, backlog uint64, packetID uint16) (*Publication, error) {
	encoded, _ := r.Get(Unreleased, pairKey(backlog, uint64(packetID)))
	if !holdsPublication(encoded) {
		return nil, nil
	}
	held, err := record.Decode[Publication](slices.Clone(encoded))
	return &held, err
}

// publishHeld publishes the result of ReadHeld once. Its packet ID stays until a release of its own.
func (u *update) publishHeld(from uint64, op *Op) Outcome {
	key := pairKey(from, uint64(op.Release))
	if held, _ := u.tx.Get(Unreleased, key); !holdsPublication(held) {
		return Existed
	}

	outcome := u.publish(from, op.Publish)
	if outcome == OK || outcome == Unstored {
		u.tx.Put(Unreleased, key, nil)
	}
	return outcome
}

// certificates matches the copies of Sparkplug's birth messages that nats-server retained. Nothing keeps them
// current, so those that a release has imported are deleted.
const certificates = "$sparkplug/certificates/spBv1.0/#"

func scheduleCertificateRemoval(tx *state.Tx) {
	hadStreams := stored.MustRead[Progress](tx, Meta, importKey).Position != Position{}
	if hadStreams {
		tx.Put(Timers, timerKey(1, timerCertificates, nil), nil)
	}
}

// removeCertificates deletes some of them, from a topic on, and sets a timer for the rest.
func removeCertificates(u *update, from string) {
	scan := RetainedScan{Filter: certificates, From: from}
	rows, err := scan.Next(u.tx, maxRows, u.now, func(topic string, m *RetainedMessage) bool {
		if m.Position == 0 { // otherwise a client has published it since the upgrade
			u.deleteRetained(topic)
		}
		return true
	})
	must(err)

	u.rows += rows
	if !scan.Done {
		u.setTimer(1, timerCertificates, []byte(scan.From))
	}
}

// Skip is the payload of KindSkip.
type Skip struct{ Stream string }

// Fields defines the stored encoding.
func (p *Skip) Fields(c *record.Codec) { c.String(&p.Stream) }

func applySkip(tx *state.Tx, p Skip) ([]byte, error) {
	progress := stored.MustRead[Progress](tx, Meta, importKey)
	if progress.Open {
		return nil, errs.New(errs.FailedPrecond, "the import of MQTT's streams is complete, so there is nothing to skip")
	}

	if !slices.Contains(progress.Skipped, p.Stream) {
		progress.Skipped = append(progress.Skipped, p.Stream)
		tx.Put(Meta, importKey, record.Encode(&progress))
		tx.Note(state.Note{Kind: "mqtt_import", Name: []byte(p.Stream), Action: "skip"})
	}
	return record.Encode(&progress), nil
}
