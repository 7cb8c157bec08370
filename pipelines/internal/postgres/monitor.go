package postgres

import (
	"context"
	"fmt"
	"time"

	"github.com/jackc/pgx/v5/pgconn"

	"nekoq/internal/wake"
)

const (
	pingInterval = time.Second
	// probePings is the number of pings after which the monitor tries a new connection.
	probePings = 30
)

// watch measures the slot, and ends the source when the server shuts down. The server waits until its whole log is
// confirmed or the stream is closed, and a blocked sink keeps Read from doing either.
func (s *source) watch() {
	defer s.db.close()
	ticker := time.NewTicker(min(pingInterval, s.interval))
	defer ticker.Stop()

	var measured time.Time
	for pings := 1; ; pings++ {
		if time.Since(measured) >= s.interval {
			s.measure()
			measured = time.Now()
		}
		if !wake.Wait(s.ctx, ticker.C) {
			return
		}

		// A fast shutdown ends the SQL connection. A smart one only refuses new connections.
		err := s.db.use(s.ctx, s.ping)
		if err == nil && pings%probePings == 0 {
			err = s.probe()
		}
		if err != nil && sqlState(err) != stateTooManyConnections {
			s.cancel(fmt.Errorf("the connection to the server has ended: %w", err))
			return
		}
	}
}

func (s *source) ping(conn *pgconn.PgConn) error {
	ctx, cancel := context.WithTimeout(s.ctx, connectTimeout)
	defer cancel()
	return conn.Ping(ctx)
}

// probe returns an error if the server refuses connections because it is shutting down.
func (s *source) probe() error {
	ctx, cancel := context.WithTimeout(s.ctx, closeTimeout)
	defer cancel()
	conn, err := s.db.connect(ctx, s.env, false)
	if err == nil {
		disconnect(conn)
	} else if sqlState(err) == stateCannotConnectNow {
		return err
	}
	return nil
}

func (s *source) measure() {
	// A runtime of an earlier epoch may have created its slot after this one looked.
	_ = s.slot.dropBefore(s.ctx, s.env.Task.Epoch)
	if bytes, err := s.slot.retained(s.ctx); err == nil {
		s.retained.Store(bytes)
	}
	if facts, err := readFailoverFacts(s.ctx, s.slot); err == nil {
		s.waits.set(waitStandby, facts.waiting())
	}
}
