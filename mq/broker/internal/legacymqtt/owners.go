package legacymqtt

import (
	"context"
	"errors"
	"net/url"
	"strings"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"nekoq/internal/natsserver"
	"nekoq/services/auth"
	"nekoq/services/errs"
)

// nats-server gives an MQTT session to any client that sends its client ID. The broker therefore records
// which user connected with each ID, and rejects other users while the session exists. These owner
// records are stored in a stream, like the sessions, so that both are replicated, moved and lost
// together.
const (
	ownersStream   = "$MQTT_owners"
	ownersPrefix   = "$MQTT.owners."
	ownerHeader    = "Nekoq-Owner"
	sessionsStream = "$MQTT_sess"
	sessionsPrefix = "$MQTT.sess."
)

// claimGracePeriod is how long an owner record is valid without a session, which the server creates only after login.
const claimGracePeriod = time.Minute

var asAdmin = auth.Demand{Action: auth.Admin, Resource: auth.Resource{Service: "mq", Kind: "nats"}}

// claimClientID records p as the owner of a client ID, or returns errs.Forbidden if another user holds
// it. An administrator of mq/nats may take over any ID, such as that of a deleted user.
func (b *Server) claimClientID(ctx context.Context, clientID string, p auth.Principal) error {
	owners, err := b.JetStream.Stream(ctx, ownersStream)
	if errors.Is(err, jetstream.ErrStreamNotFound) {
		owners, err = b.JetStream.CreateStream(ctx, jetstream.StreamConfig{
			Name: ownersStream, Subjects: []string{ownersPrefix + "*"}, MaxMsgsPerSubject: 1, Replicas: b.Hooks.Replicas(),
		})
	}
	if err != nil {
		return err
	}

	key := natsserver.Hash(clientID)
	record, err := owners.GetLastMsgForSubject(ctx, ownersPrefix+key)
	if errors.Is(err, jetstream.ErrMsgNotFound) {
		record = &jetstream.RawStreamMsg{}
	} else if err != nil {
		return err
	}

	// A record without the header is a response that a client directed into the stream
	// (see package broker). It matches no user.
	ownedByOther := record.Sequence > 0 && record.Header.Get(ownerHeader) != url.QueryEscape(p.Name)
	if ownedByOther && !auth.May(auth.NewContext(ctx, p), b.Hooks.Auth, []auth.Demand{asAdmin}) {
		held, err := b.isHeld(ctx, record)
		if err != nil {
			return err
		}
		if held {
			err := errs.New(errs.Forbidden, "%s may not use the MQTT client ID %q: it belongs to another user", p.Name, clientID)
			auth.Note(b.Hooks.Auth, p, asAdmin, err)
			return err
		}
	}

	// If two clients claim the ID concurrently, one fails here and has to reconnect.
	claim := &nats.Msg{Subject: ownersPrefix + key, Header: nats.Header{ownerHeader: {url.QueryEscape(p.Name)}}}
	_, err = b.JetStream.PublishMsg(ctx, claim, jetstream.WithExpectLastSequencePerSubject(record.Sequence))
	return err
}

// isHeld reports whether an owner record is still valid: it is recent, or its session exists.
func (b *Server) isHeld(ctx context.Context, record *jetstream.RawStreamMsg) (bool, error) {
	if b.Hooks.Clock.Now().Sub(record.Time) < claimGracePeriod {
		return true, nil
	}

	sessions, err := b.JetStream.Stream(ctx, sessionsStream)
	if err == nil {
		_, err = sessions.GetLastMsgForSubject(ctx, sessionsPrefix+strings.TrimPrefix(record.Subject, ownersPrefix))
	}
	if errors.Is(err, jetstream.ErrStreamNotFound) || errors.Is(err, jetstream.ErrMsgNotFound) {
		return false, nil
	}
	return true, err
}
