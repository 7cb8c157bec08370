package broker

import (
	"context"
	"crypto/sha256"
	"errors"
	"net/url"
	"strings"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"nekoq/services/auth"
	"nekoq/services/errs"
)

// nats-server gives the session of an MQTT client id to whoever names the id. So the door notes who has
// connected with each, and refuses other users while the session is there. The notes are a stream beside
// that of the sessions: they are copied, moved and lost together.
const (
	ownersStream   = "$MQTT_owners"
	ownersPrefix   = "$MQTT.owners."
	ownerHeader    = "Nekoq-Owner"
	sessionsStream = "$MQTT_sess"
	sessionsPrefix = "$MQTT.sess."
)

const (
	// claimTime is how long a note counts without a session, which the server makes after the log-in.
	claimTime = time.Minute
	// ownersSweep is how often the notes of ended sessions are deleted. Many clients use an id only once.
	ownersSweep = 10 * time.Minute
)

// sessionKey is the word under which nats-server keeps the session of a client id. That is no promise of
// it: TestMQTTClientIDsHaveOwners tells when it changes.
func sessionKey(clientID string) string {
	const digits = "0123456789ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz"
	sum := sha256.Sum256([]byte(clientID))
	key := sum[:8]
	for i, b := range key {
		key[i] = digits[int(b)%len(digits)]
	}
	return string(key)
}

// claimClientID makes an id that of a user, or refuses with errs.Forbidden. Who may administer the
// streams may take any id, such as that of a user who is gone.
func (b *bridge) claimClientID(ctx context.Context, clientID string, p auth.Principal) error {
	owners, err := b.js.Stream(ctx, ownersStream)
	if errors.Is(err, jetstream.ErrStreamNotFound) {
		owners, err = b.js.CreateStream(ctx, jetstream.StreamConfig{
			Name: ownersStream, Subjects: []string{ownersPrefix + "*"}, MaxMsgsPerSubject: 1, Replicas: b.broker.replicas(),
		})
	}
	if err != nil {
		return err
	}

	key := sessionKey(clientID)
	note, err := owners.GetLastMsgForSubject(ctx, ownersPrefix+key)
	if errors.Is(err, jetstream.ErrMsgNotFound) {
		note = &jetstream.RawStreamMsg{}
	} else if err != nil {
		return err
	}

	// A note without the header is an answer that a client had sent there (answers.go). It names nobody.
	admin := []auth.Demand{{Action: auth.Admin, Resource: auth.Resource{Service: "mq", Kind: "nats"}}}
	isOthers := note.Sequence > 0 && note.Header.Get(ownerHeader) != url.QueryEscape(p.Name)
	if isOthers && !auth.May(auth.NewContext(ctx, p), b.broker.deps.Auth, admin) {
		held, err := b.isHeld(ctx, note, b.broker.deps.Clock.Now())
		if err != nil {
			return err
		}
		if held {
			err := errs.New(errs.Forbidden, "%s may not use the MQTT client ID %q: it belongs to another user", p.Name, clientID)
			auth.Note(b.broker.deps.Auth, p, admin[0], err)
			return err
		}
	}

	// Of two who claim it at once, one fails here and tries again.
	claim := &nats.Msg{Subject: ownersPrefix + key, Header: nats.Header{ownerHeader: {url.QueryEscape(p.Name)}}}
	_, err = b.js.PublishMsg(ctx, claim, jetstream.WithExpectLastSequencePerSubject(note.Sequence))
	return err
}

// isHeld tells whether a note still counts.
func (b *bridge) isHeld(ctx context.Context, note *jetstream.RawStreamMsg, now time.Time) (bool, error) {
	if now.Sub(note.Time) < claimTime {
		return true, nil
	}

	sessions, err := b.js.Stream(ctx, sessionsStream)
	if err == nil {
		_, err = sessions.GetLastMsgForSubject(ctx, sessionsPrefix+strings.TrimPrefix(note.Subject, ownersPrefix))
	}
	if errors.Is(err, jetstream.ErrStreamNotFound) || errors.Is(err, jetstream.ErrMsgNotFound) {
		return false, nil
	}
	return true, err
}

// keepOwnersFew has the leader delete the notes that count no more.
func (d *Door) keepOwnersFew() {
	tick := d.deps.Clock.NewTicker(ownersSweep)
	defer tick.Stop()
	for {
		select {
		case <-tick.C():
		case <-d.ctx.Done():
			return
		}

		leads, _ := d.deps.Service.Leads()
		if b := d.currentBridge(); leads && b != nil {
			if err := b.sweepOwners(d.deps.Clock.Now()); err != nil {
				d.log.Debug("nats: failed to delete the owners of ended MQTT sessions", "error", err)
			}
		}
	}
}

func (b *bridge) sweepOwners(now time.Time) error {
	owners, err := b.js.Stream(b.ctx, ownersStream)
	if err != nil {
		return err
	}

	for next, last := uint64(1), owners.CachedInfo().State.LastSeq; next <= last; {
		note, err := owners.GetMsg(b.ctx, next, jetstream.WithGetMsgSubject(">")) // the first one from there on
		if errors.Is(err, jetstream.ErrMsgNotFound) {
			return nil
		}
		if err != nil {
			return err
		}

		held, err := b.isHeld(b.ctx, note, now)
		if err != nil {
			return err
		}
		if !held {
			_ = owners.DeleteMsg(b.ctx, note.Sequence) // fails if a newer claim has replaced it
		}
		next = note.Sequence + 1
	}
	return nil
}
