package legacymqtt

import (
	"context"
	"errors"
	"fmt"

	"github.com/nats-io/nats.go"
)

// storeReleased stores a publish with QoS 2 for its subscribers, before nats-server gets its PUBREL. The server
// deletes the held message even if its own attempt to store it fails, as in an election, and then completes the
// repeated PUBREL. The message ID is the server's, so the stream drops that attempt as a duplicate.
func (c *conn) storeReleased(b *Server, clientID string, packetID uint16) error {
	mayPublish := c.mayPublish.Load()
	if mayPublish == nil || clientID == "" { // without an ID, a client cannot repeat its PUBREL
		return nil
	}

	ctx, cancel := context.WithTimeout(b.Ctx, requestTimeout)
	defer cancel()
	js, err := b.Conn.JetStream()
	if err != nil {
		return err
	}
	held, err := js.GetLastMsg(heldStream, fmt.Sprintf("%s%s.%d", heldPrefix, clientID, packetID), nats.Context(ctx))
	if errors.Is(err, nats.ErrMsgNotFound) {
		return nil
	}
	if err != nil {
		return err
	}

	if subject := held.Header.Get(subjectHeader); (*mayPublish)(subject) {
		m := &nats.Msg{Subject: MessagesPrefix + subject, Header: nats.Header{mqttHeader: {"2"}}, Data: held.Data}
		_, err = js.PublishMsg(m, nats.MsgId(fmt.Sprint("q2-", held.Sequence)), nats.Context(ctx))
	}
	return err
}
