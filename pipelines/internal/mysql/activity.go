package mysql

import (
	"context"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"

	"nekoq/pipelines/internal/silence"
)

const (
	serverName = "CONCAT(@@hostname, ':', @@port)"

	// identitySQL returns the client's address too, because a restarted server uses the same IDs again.
	identitySQL = "SELECT " + serverName + ", id, host FROM information_schema.processlist WHERE id = CONNECTION_ID()"
	// activitySQL returns a row even if the thread is gone. Every account sees its own threads.
	activitySQL = "SELECT " + serverName + ", p.command, p.state FROM (SELECT 1) one " +
		"LEFT JOIN information_schema.processlist p ON p.id = ? AND p.host = ?"
)

// clientWaits are the states of a thread that waits for its client, in MariaDB's and MySQL's words.
var clientWaits = []string{"Reading from net", "Writing to net", "Receiving from client", "Sending to client"}

// thread is the server's end of a connection. It is asked for over other connections, when that one is silent.
type thread struct {
	server   server
	identity atomic.Pointer[threadIdentity]
}

// threadIdentity is zero if the connection has no thread of its own, as behind a proxy that pools them.
type threadIdentity struct{ server, id, client string }

// identify notes the thread of a new connection.
func (t *thread) identify(ctx context.Context, c *conn) error {
	rows, err := c.query(ctx, identitySQL)
	if err != nil && errorCode(err) == 0 { // a proxy may refuse the statement
		return err
	}

	var id threadIdentity
	announced := strconv.FormatUint(uint64(c.client.GetConnectionID()), 10)
	if len(rows) == 1 && len(rows[0]) == 3 && rows[0][1] == announced {
		id = threadIdentity{server: rows[0][0], id: announced, client: rows[0][2]}
	}
	t.identity.Store(&id)
	return nil
}

func (t *thread) peer() silence.Peer { return silence.Peer{Ask: t.activity, End: t.end} }

func (t *thread) activity(ctx context.Context) silence.Activity {
	switch id := t.identity.Load(); {
	case id == nil:
		return silence.Working // connecting has its own timeout
	case id.id == "":
		return silence.Unknown
	}

	c, err := t.server.open(ctx)
	if err != nil {
		return silence.Unknown
	}
	defer c.close()
	return t.activityOn(ctx, c)
}

func (t *thread) activityOn(ctx context.Context, c *conn) silence.Activity {
	id := t.identity.Load()
	row, err := c.queryRow(ctx, 3, activitySQL, id.id, id.client)
	if err != nil || row[0] != id.server { // a load balancer may have chosen another
		return silence.Unknown
	}

	command, state := row[1], row[2]
	switch {
	case command == "":
		return silence.Gone
	case command == "Sleep", slices.Contains(clientWaits, state):
		return silence.Idle
	case strings.Contains(state, "has sent all binlog"): // its heartbeats should arrive
		return silence.Idle
	}
	return silence.Working
}

// end asks again, because KILL knows only the ID, and this connection may reach another server.
func (t *thread) end(ctx context.Context) {
	c, err := t.server.open(ctx)
	if err != nil {
		return
	}
	defer c.close()

	if t.activityOn(ctx, c) == silence.Idle {
		_, _ = c.exec(ctx, "KILL "+t.identity.Load().id) // if it fails, wait_timeout ends the session
	}
}
